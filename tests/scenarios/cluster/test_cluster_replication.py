"""Leaders and followers, with Apache Kafka on either side. Brokers 1 and 2 are corelog, broker 3 is Java."""

import contextlib
import os
import uuid

import pytest
from kafka.record.memory_records import MemoryRecords

from harness.cluster import CORELOG, JAVA, SHARDS, wait_for
from harness.tiered import health
from harness.wire import Connection

NOT_LEADER, TIMED_OUT, NOT_ENOUGH_REPLICAS, UNKNOWN_TOPIC_ID = 6, 7, 19, 100
BROKER = 4
both_ways = pytest.mark.parametrize(("leader", "follower"), [(1, 3), (3, 1)])


@pytest.fixture(scope="module")
def nodes(module_clusters):
    selector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"
    limits = {"replica.fetch.max.bytes": 100_000, "replica.fetch.response.max.bytes": 200_000}
    return module_clusters(CORELOG, CORELOG, JAVA, controllers=[CORELOG], racks="abc", replica_selector_class=selector, **limits)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def values(data):
    return [record.value for batch in iter(MemoryRecords(data).next_batch, None) for record in batch]


def stored(cluster, topic, partition=0):
    return values(b"".join(cluster.wait_for_equal_replicas(topic, partition)))


def fetch(cluster, broker, topic, version=12, **fields):
    topics = [{"Topic": topic, "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}]
    return cluster.ask(1, version, cluster[broker], Topics=topics, **fields)["Responses"][0]["Partitions"][0]


def delete_records(cluster, topic, offset):
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]
    leader = cluster.wait_for_leader(topic)
    # Kafka can miss a follower's fetch that arrives while it parks the request. Only another request then sees the low watermark.
    for timeout in [3000] * 10 if leader.kind == JAVA else [30000]:
        result = cluster.ask(21, 2, leader, Topics=topics, TimeoutMs=timeout)["Topics"][0]["Partitions"][0]
        if result["ErrorCode"] != TIMED_OUT:
            break
    return result["ErrorCode"], result["LowWatermark"]


def log_start(cluster, broker, topic):
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Timestamp": -2}]}]
    return cluster.ask(2, 7, cluster[broker], ReplicaId=-2, Topics=topics)["Topics"][0]["Partitions"][0]["Offset"]


def set_rate(cluster, broker, side, rate):
    key, resource = f"{side}.replication.throttled.rate", {"ResourceType": BROKER, "ResourceName": str(broker)}
    configs = [{"Name": key, "ConfigOperation": int(rate is None), "Value": rate}]
    assert cluster.ask(44, 1, cluster[broker], Resources=[{**resource, "Configs": configs}])["Responses"][0]["ErrorCode"] == 0

    def applied():
        result = cluster.ask(32, 4, cluster[broker], Resources=[{**resource, "ConfigurationKeys": [key]}])["Results"][0]
        return rate is None or [config["Value"] for config in result["Configs"]] == [rate]

    wait_for(applied, f"{key} is set")


def test_what_is_acknowledged_is_on_every_replica_whoever_leads(cluster):
    cluster.create_topic("all", [[1, 2, 3]], min_insync_replicas=3)
    sent = []
    for leader in (1, 3, 2, 1):
        cluster.move_leader("all", leader)
        for size in (10, 60_000, 300_000):  # the last is above both limits of a replica fetch
            sent.append(bytes([leader]) * size)
            assert cluster.produce("all", sent[-1:]) == 0
            assert [len(broker.batches("all")) for broker in cluster.brokers] == [len(sent)] * 3
    assert stored(cluster, "all") == sent
    assert cluster.produce("all", [b"x"], via=cluster[2]) == NOT_LEADER


@both_ways
def test_a_deposed_leader_truncates_what_its_successor_lacks(cluster, leader, follower):
    safe, unclean = f"safe-{leader}", f"unclean-{leader}"
    cluster.create_topic(safe, [[leader, follower]], min_insync_replicas=2)
    cluster.create_topic(unclean, [[leader, follower]], unclean_leader_election_enable="true")
    assert [cluster.produce(topic, [b"kept"]) for topic in (safe, unclean)] == [0, 0]
    cluster[follower].freeze()
    for topic in (safe, unclean):
        cluster.wait_for_isr(topic, [leader])
    assert cluster.produce(safe, [b"refused"]) == NOT_ENOUGH_REPLICAS
    assert [cluster.produce(topic, [b"lost", b"lost"], acks=1) for topic in (safe, unclean)] == [0, 0]
    assert values(fetch(cluster, leader, safe)["Records"]) == [b"kept"], "nothing commits below the minimum ISR"
    assert cluster.high_watermark(unclean) == 3
    cluster[leader].freeze()
    cluster[follower].thaw()
    for topic in (safe, unclean):
        cluster.wait_for_leader(topic, follower)
        wait_for(lambda: cluster.produce(topic, [b"new"], acks=1) == 0, "the new leader appends")
    cluster[leader].thaw()
    for topic in (safe, unclean):
        cluster.wait_for_isr(topic)
        assert stored(cluster, topic) == [b"kept", b"new"]


def test_a_record_that_timed_out_is_hidden_until_it_commits(cluster):
    cluster.create_topic("late", [[1, 2]], min_insync_replicas=2)
    cluster[2].freeze()
    assert cluster.produce("late", [b"late"], timeout_ms=100, via=cluster[1]) == TIMED_OUT
    assert fetch(cluster, 1, "late")["HighWatermark"] == 0
    cluster[2].thaw()
    wait_for(lambda: values(fetch(cluster, 1, "late")["Records"]) == [b"late"], "the record commits")


@both_ways
def test_a_new_replica_starts_inside_a_batch_and_a_removed_one_is_deleted(cluster, leader, follower):
    topic = f"start-{leader}"
    cluster.create_topic(topic, [[leader, 2]])
    assert [cluster.produce(topic, [value] * 4) for value in (b"a", b"b", b"c")] == [0] * 3
    assert delete_records(cluster, topic, 6) == (0, 6)
    assert log_start(cluster, 2, topic) == 6
    cluster.reassign(topic, [follower])
    assert stored(cluster, topic) == [b"b"] * 4 + [b"c"] * 4
    assert log_start(cluster, follower, topic) == 6
    wait_for(lambda: not any(cluster[id].partition_dir(topic) for id in (leader, 2)), "the old replicas are deleted")


@both_ways
def test_a_consumer_is_sent_to_the_follower_in_its_rack(cluster, leader, follower):
    topic, rack = f"rack-{leader}", "abc"[follower - 1]
    cluster.create_topic(topic, [[leader, follower]])
    assert cluster.produce(topic, [b"near"]) == 0
    redirected = fetch(cluster, leader, topic, RackId=rack)
    assert (redirected["PreferredReadReplica"], redirected["Records"]) == (follower, b"")
    wait_for(lambda: values(fetch(cluster, follower, topic, RackId=rack)["Records"]) == [b"near"], "the follower serves")
    assert values(fetch(cluster, leader, topic, RackId="b")["Records"]) == [b"near"], "no replica in that rack"
    assert fetch(cluster, follower, topic, version=10)["ErrorCode"] == NOT_LEADER


@pytest.mark.parametrize(("side", "broker"), [("leader", 1), ("follower", 2)])
def test_a_throttled_replica_is_overtaken_until_the_throttle_is_lifted(cluster, side, broker):
    slow, fast = f"slow-{side}", f"fast-{side}"
    cluster.create_topic(slow, [[1]], **{f"{side}.replication.throttled.replicas": f"0:{broker}"})
    cluster.create_topic(fast, [[1]])
    assert not any(cluster.produce(topic, [b"x" * 60_000]) for topic in (slow, fast) * 10)
    set_rate(cluster, broker, side, "1000")
    cluster.reassign(slow, [1, 2], wait=False)
    cluster.reassign(fast, [1, 2])
    assert len(cluster[2].batches(slow)) < 10
    set_rate(cluster, broker, side, None)
    cluster.wait_for_isr(slow, [1, 2])
    assert len(stored(cluster, slow)) == 10


@pytest.mark.corelog
@pytest.mark.parametrize("is_busy", [True, False])
def test_a_follower_learns_the_high_watermark_of_a_partition_without_further_records(make_cluster, is_busy):
    # No refresh of the session brings it, and in a busy session no fetch expires. Broker 3 has one core, so one session.
    waits = {"replica.lag.time.max.ms": 3_600_000, "replica.fetch.wait.max.ms": 20_000 if is_busy else 20}
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **waits).start()
    cluster.create_topic("marks", [[1, 3], [1, 3]])

    def follower_has(high_watermark):
        assert not is_busy or cluster.produce("marks", [b"other"], partition=1) == 0
        return fetch(cluster, 3, "marks")["HighWatermark"] == high_watermark

    # Enough rounds to outlast the short polls that follow a new partition.
    for count in range(1, 31):
        assert cluster.produce("marks", [b"x"]) == 0
        wait_for(lambda: follower_has(count), f"the follower has the high watermark {count}")


@pytest.mark.corelog
def test_a_high_watermark_alone_takes_no_entry_in_a_busy_followers_response(make_cluster):
    stays_in_sync = {"replica.lag.time.max.ms": 3_600_000, "broker.session.timeout.ms": 3_600_000}
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **stays_in_sync).start()
    cluster.create_topic("deferred", [[1, 2], [1, 2]])
    topic_id, ends = cluster.metadata("deferred")["Topics"][0]["TopicId"], [0, 0]
    cluster[2].freeze()
    with Connection(cluster[1].address) as connection:

        def fetch_as_follower(**fields):
            partitions = [{"Partition": index, "FetchOffset": end, "PartitionMaxBytes": 1 << 20} for index, end in enumerate(ends)]
            return connection.ask(1, 13, ReplicaId=2, Topics=[{"TopicId": topic_id, "Partitions": partitions}], **fields)

        def entries_after_a_record():
            partition = sum(ends) % 2
            assert cluster.produce("deferred", [b"x"], partition, acks=1, via=cluster[1]) == 0
            response = fetch_as_follower(SessionId=session, SessionEpoch=sum(ends) + 1, MinBytes=1, MaxWaitMs=20_000)
            ends[partition] += 1
            return len(response["Responses"][0]["Partitions"])

        session = fetch_as_follower(SessionEpoch=0)["SessionId"]
        entries_after_a_record()
        # From now on each fetch raises the high watermark of the partition that has no new record.
        wait_for(lambda: 1 in (entries_after_a_record(), entries_after_a_record()), "a response has only the partition with a record")
        wait_for(lambda: entries_after_a_record() == 2, "a response has the other partition's high watermark too")


@pytest.mark.corelog
def test_a_followers_session_keeps_a_bounded_number_of_unknown_partitions(cluster):
    cores, each = SHARDS[1], 11_000
    topics = [{"TopicId": uuid.UUID(int=777), "Partitions": [{"Partition": index} for index in range(cores * each)]}]
    errors = lambda response: [p["ErrorCode"] for topic in response["Responses"] for p in topic["Partitions"]]
    with Connection(cluster[2].address, timeout=60) as connection:
        first = connection.ask(1, 13, ReplicaId=9, SessionEpoch=0, Topics=topics)
        assert errors(first) == [UNKNOWN_TOPIC_ID] * cores * each
        second = connection.ask(1, 13, ReplicaId=9, SessionId=first["SessionId"], SessionEpoch=1)
        assert cores * 10_000 <= len(errors(second)) < cores * each


@pytest.mark.corelog
@pytest.mark.parametrize("cause", ["election", "reassignment", "damage"])
def test_a_leader_that_could_go_on_gives_way_only_to_a_follower_with_all_acknowledged_records(make_cluster, cause):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=60_000, replica_lag_time_max_ms=600_000).start()
    cluster.create_topic("t", [[1, 2]], segment_bytes=1 << 20)
    leader, values = cluster[1], [b"%d " % n + bytes(900_000) for n in range(15)]
    assert not any(cluster.produce("t", [value]) for value in values[:3])
    cluster[2].freeze()
    # More than the fetches that wait at the leader can take.
    assert not any(cluster.produce("t", [value], acks=1, via=leader) for value in values[3:-1])
    if cause == "damage":
        os.truncate(min(leader.partition_dir("t").glob("*.log")), 0)
        wanted = [{"Topic": "t", "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1000}]}]

        def is_repair_waiting():
            with contextlib.suppress(OSError):
                cluster.ask(1, 12, leader, Topics=wanted)
            return "awaiting_replica" in str(health(leader))

        wait_for(is_repair_waiting, "the leader finds the damage", 30)
    else:
        cluster.reassign("t", [2, 1] if cause == "election" else [2], wait=False, via=leader)
        assert cluster.elect("t", via=leader) == TIMED_OUT
    assert cluster.produce("t", values[-1:], acks=1, via=leader) == 0
    cluster[2].thaw()
    if cause != "damage":
        cluster.wait_for_leader("t", 2)
    assert len(cluster.wait_for_equal_replicas("t", replicas=[2] if cause == "reassignment" else [1, 2])) == len(values)
