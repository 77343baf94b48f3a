"""Outages of all replicas, with lost page caches and replaced disks: unclean recovery, and the rows of docs/concepts/DURABILITY.md.

Except on a loop device, a lost page cache is imitated by kill -9 and cutting the end off a segment. The brokers do not
sync, as in a cluster across racks: otherwise the journal would restore that end."""

import json
import resource
import shutil
import time

import pytest
from kafka import KafkaProducer

from harness import wire
from harness.cluster import CORELOG, wait_for
from harness.observe import get, metric
from harness.process import run
from harness.tools import ours

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
NOT_ENOUGH_REPLICAS, NO_LEADER = 19, -1
REQUEST_TIMED_OUT, KAFKA_STORAGE_ERROR = 7, 56
RECORDS = 4
QUICK = {"broker_session_timeout_ms": 2000, "broker_heartbeat_interval_ms": 200, "corelog_flush_mode": "never"}


@pytest.fixture(scope="module")
def nodes(module_clusters):
    return module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **QUICK)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def write(cluster, topic, count):
    for n in range(count):
        wait_for(lambda: cluster.produce(topic, [b"record %d" % n]) == 0, f"{topic} takes a record", 30)


def create(cluster, topic, **configs):
    """Returns the acknowledged batches."""
    cluster.create_topic(topic, [[1, 2, 3]], **configs)
    cluster.wait_for_isr(topic)
    write(cluster, topic, RECORDS)
    return cluster.wait_for_equal_replicas(topic)


def kill(*nodes):
    """Freezes all first, so that none sees another one fail."""
    for node in nodes:
        node.freeze()
    for node in nodes:
        node.kill()


def lose_page_cache(broker, topic, kept_batches):
    with open(broker.partition_dir(topic) / f"{0:020}.log", "r+b") as segment:
        segment.truncate(sum(map(len, broker.batches(topic)[:kept_batches])))


def replace_disk(broker):
    shutil.rmtree(broker.data)


def awaited(cluster):
    return json.loads(get(cluster.active_controller(), "/health")[1])["awaited_brokers"]


def assert_waits(cluster, brokers, *topics):
    wait_for(lambda: awaited(cluster) == brokers, lambda: f"the controller waits for {brokers}, not {awaited(cluster)}", 30)
    for topic in topics:
        cluster.wait_for_state(topic, lambda state: state.leader == NO_LEADER, "no leader")


def assert_holds(cluster, topic, batches):
    cluster.wait_for_isr(topic)
    assert cluster.wait_for_equal_replicas(topic) == batches
    wait_for(lambda: cluster.high_watermark(topic) == len(batches), f"all records of {topic} are committed", 30)


@pytest.mark.parametrize("has_elr", [True, False])
def test_an_outage_loses_only_what_every_replica_has_lost(make_cluster, has_elr):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, **QUICK)
    for broker in cluster.brokers:
        broker.combine()
    cluster.start()
    if not has_elr:
        update = {"Feature": "eligible.leader.replicas.version", "MaxVersionLevel": 0, "UpgradeType": 2}
        assert cluster.ask(57, 2, FeatureUpdates=[update])["ErrorCode"] == 0
    kept = {"on-1": (4, 2, 0), "on-2": (1, 4, 3), "on-3": (0, 0, 4), "on-none": (1, 3, 2)}
    written = {topic: create(cluster, topic, min_insync_replicas=2) for topic in kept}
    kill(*cluster.brokers)
    for topic, counts in kept.items():
        for broker, count in zip(cluster.brokers, counts):
            lose_page_cache(broker, topic, count)
    cluster.start()
    for topic, counts in kept.items():
        assert_holds(cluster, topic, written[topic][: max(counts)])


def test_a_wrong_leader_epoch_does_not_elect_a_stale_replica(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **QUICK).start()
    create(cluster, "t", min_insync_replicas=2)
    cluster[3].stop()
    (cluster[3].partition_dir("t") / "leader-epoch-checkpoint").write_text("0\n1\n4 0\n")
    write(cluster, "t", RECORDS)
    kill(cluster[1], cluster[2])
    cluster[3].start()
    assert_waits(cluster, [1, 2], "t")
    cluster.start()
    assert cluster.wait_for_leader("t") is not cluster[3]
    wait_for(lambda: cluster.high_watermark("t") == 2 * RECORDS, "all records are committed", 30)


def test_replaced_disks_that_return_first_wait_for_the_one_with_records(cluster):
    topics = {"replaced": {}, "replaced-unclean": {"unclean_leader_election_enable": "true"}}
    written = {topic: create(cluster, topic, min_insync_replicas=2, **more) for topic, more in topics.items()}
    kill(*cluster.nodes)
    cluster[100].start()
    for broker in cluster[2], cluster[3]:
        replace_disk(broker)
        broker.start()
    assert_waits(cluster, [1], *topics)
    assert metric(cluster[100], "corelog_controller_partitions_awaiting_broker") >= len(topics)
    wait_for(lambda: "wait for the logs of brokers [1]" in cluster[100].tail(), "the log says who is awaited", 30)
    remedy = "--election-type unclean --all-topic-partitions"
    assert remedy in cluster[100].read_log() and remedy in json.loads(get(cluster[100], "/health")[1])["awaited_advice"]
    assert remedy in run([cluster[2].program, "doctor", "--config", cluster[2].file], check=False, timeout=90).out
    cluster.start()
    for topic in topics:
        assert_holds(cluster, topic, written[topic])
    assert awaited(cluster) == []


def test_across_racks_each_replica_has_stored_the_log_start_when_delete_records_is_answered(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG])
    for broker, rack in zip(cluster.brokers, "abc"):
        broker.configure(broker_rack=rack)
    create(cluster.start(), "t")
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 3}]}]
    response = cluster.ask(21, 2, cluster.wait_for_leader("t"), Topics=topics, TimeoutMs=30000)
    assert response["Topics"][0]["Partitions"][0]["LowWatermark"] == 3
    kill(*cluster.brokers)
    for broker in cluster.brokers:
        assert "t 0 3" in (broker.data / "log-start-offset-checkpoint").read_text().splitlines()


@pytest.mark.parametrize(("starved", "error"), [(1, KAFKA_STORAGE_ERROR), (2, REQUEST_TIMED_OUT)], ids=["leader", "follower"])
def test_delete_records_fails_while_a_replica_has_no_descriptor_for_its_checkpoint(make_cluster, starved, error):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.create_topic("t", [[1, 2]])
    assert cluster.produce("t", [b"deleted"] * 3 + [b"kept"]) == 0
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 3}]}]
    with wire.Connection(cluster[1].address) as connection:

        def delete(timeout_ms):
            return connection.ask(21, 2, Topics=topics, TimeoutMs=timeout_ms)["Topics"][0]["Partitions"][0]["ErrorCode"]

        connection.ask(18, 0)
        pid = cluster[starved].process.pid
        limits = resource.prlimit(pid, resource.RLIMIT_NOFILE)
        resource.prlimit(pid, resource.RLIMIT_NOFILE, (0, limits[1]))
        assert delete(2000) == error
        resource.prlimit(pid, resource.RLIMIT_NOFILE, limits)
        assert delete(30000) == 0
    assert "t 0 3" in (cluster[starved].data / "log-start-offset-checkpoint").read_text().splitlines()


@pytest.mark.loop_mount
def test_the_last_rack_syncs_although_the_quorum_was_lost_with_the_other(make_disk, make_cluster):
    disk = make_disk(300)
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **QUICK | {"corelog_flush_mode": "auto", "corelog_shards": 1})
    for broker, rack in zip(cluster.brokers, "aab"):
        broker.configure(broker_rack=rack)
    last = cluster[3]
    last.log_dirs = [disk.path / "data"]
    last.format()
    run(["sync", "--file-system", disk.path])
    create(cluster.start(), "t", min_insync_replicas=2)
    flushes = metric(last, "corelog_core_flushes_total")
    write(cluster, "t", 1)
    written = cluster.wait_for_equal_replicas("t")
    kill(cluster.active_controller(), cluster[1], cluster[2])
    wait_for(lambda: metric(last, "corelog_core_flushes_total") > flushes, "the last rack flushes", 30)
    last.kill()
    disk.cut_power()
    disk.unmount()
    disk.mount()
    assert last.batches("t") == written


@pytest.mark.loop_mount
def test_flushed_records_survive_a_power_cut_on_one_followers_disk(make_disk, make_cluster):
    disk = make_disk(300)
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **QUICK)
    cluster[2].log_dirs = [disk.path / "data"]
    cluster[2].format()
    # The harness does not flush meta.properties.
    disk.unmount()
    disk.mount()
    written = create(cluster.start(), "flushed", min_insync_replicas=2, flush_messages=1)
    kill(*cluster.brokers)
    disk.cut_power()
    disk.unmount()
    disk.mount()
    for broker in cluster[1], cluster[3]:
        replace_disk(broker)
    assert_holds(cluster.start(), "flushed", written)


def test_with_two_in_sync_replicas_one_lost_page_cache_loses_nothing(cluster):
    create(cluster, "two", min_insync_replicas=2)
    cluster[3].stop()
    write(cluster, "two", 2)
    written = cluster.wait_for_equal_replicas("two", replicas=[1, 2])
    cluster[2].kill()
    cluster.wait_for_isr("two", [1])
    assert cluster.produce("two", [b"refused"]) == NOT_ENOUGH_REPLICAS
    cluster[1].kill()
    lose_page_cache(cluster[1], "two", RECORDS + 1)
    for broker in cluster[1], cluster[3]:
        broker.start()
    assert_waits(cluster, [2], "two")
    # The next controller has only the metadata.
    cluster[100].restart()
    assert_waits(cluster, [2], "two")
    cluster.start()
    assert_holds(cluster, "two", written)


def wait_for_a_new_heartbeat(broker):
    """Waits for two responses: the first may belong to a heartbeat that was sent before this call."""
    for _ in range(2):
        since = time.monotonic()
        wait_for(lambda: time.monotonic() - since > metric(broker, "corelog_member_heartbeat_age_seconds"), "a heartbeat response", 30)


def shrink_isr_to_the_leader(cluster, *topics):
    """Afterwards broker 2 lacks two records, and broker 3 one."""
    for stopped in 2, 3:
        cluster[stopped].stop()
        for topic in topics:
            write(cluster, topic, 1)
    return {topic: cluster[1].batches(topic) for topic in topics}


def test_a_single_in_sync_replica_loses_what_it_alone_had_and_no_more(cluster):
    topics = ["one-cut", "one-emptied"]
    for topic in topics:
        create(cluster, topic, min_insync_replicas=1)
    written = shrink_isr_to_the_leader(cluster, *topics)
    # Otherwise the controller cannot tell that the leader outlived its followers, and waits for their logs.
    wait_for_a_new_heartbeat(cluster[1])
    cluster[1].kill()
    lose_page_cache(cluster[1], "one-cut", RECORDS + 1)
    shutil.rmtree(cluster[1].partition_dir("one-emptied"))
    cluster[1].start()
    cluster.wait_for_leader("one-cut", 1)
    assert_waits(cluster, [2, 3], "one-emptied")
    cluster.start()
    for topic in topics:
        assert_holds(cluster, topic, written[topic][:-1])


def test_unclean_elections_take_the_longest_live_log(cluster):
    topics = ["forced", "allowed"]
    for topic in topics:
        create(cluster, topic, min_insync_replicas=1)
    written = shrink_isr_to_the_leader(cluster, *topics)
    cluster[1].stop()
    for broker in cluster[2], cluster[3]:
        broker.start()
    assert_waits(cluster, [1], *topics)
    assert cluster.elect("forced", unclean=True) == 0
    config = {"Name": "unclean.leader.election.enable", "Value": "true"}
    assert cluster.ask(44, 1, Resources=[{"ResourceType": 2, "ResourceName": "allowed", "Configs": [config]}])["Responses"][0]["ErrorCode"] == 0
    for topic in topics:
        assert cluster.wait_for_leader(topic).id == 3
    cluster.start()
    for topic in topics:
        assert_holds(cluster, topic, written[topic][:-1])


def test_with_acks_0_a_lost_record_is_reported_as_delivered(cluster):
    cluster.create_topic("unacknowledged", [[3]])
    producer = KafkaProducer(bootstrap_servers=cluster[3].address, acks=0, enable_idempotence=False)
    producer.send("unacknowledged", b"stored").get(30)
    wait_for(lambda: cluster[3].batches("unacknowledged"), "the first record is stored", 30)
    cluster[3].freeze()
    producer.send("unacknowledged", b"lost").get(30)
    producer.close(0)
    cluster[3].kill()
    assert cluster.start().high_watermark("unacknowledged") == 1


def test_an_only_replica_reports_its_unclean_election_once(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[CORELOG], **QUICK).start()
    elections = lambda: cluster[1].read_log().count("by an unclean election")
    cluster.create_topic("only", [[1]])
    write(cluster, "only", RECORDS)
    kill(cluster[1])
    cluster[1].start()
    write(cluster, "only", 1)
    assert elections() == 1

    def has_recovered():
        segment = next((cluster[100].data / "__cluster_metadata-0").glob("*.log"))
        return '"leaderRecoveryState":0' in ours("dump-log", "--cluster-metadata-decoder", "--files", segment).out

    wait_for(has_recovered, "the end of the recovery", 30)
    cluster[1].restart()
    write(cluster, "only", 1)
    assert elections() == 1
