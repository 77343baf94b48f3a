"""Replicas of a compacted topic give the same table, also after one was away while tombstones and markers expired."""

import os
import time

import pytest
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder

from harness import paths
from harness.clients import kcat
from harness.cluster import CORELOG, dotted, wait_for
from harness.coordinators import OFFSETS, TRANSACTIONS, TransactionalProducer, ask_leader, errors, is_stable
from harness.logs import delete_records, replica
from harness.loopfs import LoopFs
from harness.observe import metric
from harness.process import run
from harness.tiered import health, warnings

pytestmark = pytest.mark.corelog
EAGER = {"cleanup_policy": "compact", "delete_retention_ms": 200, "segment_ms": 50, "min_cleanable_dirty_ratio": 0}
TOPIC, BROKER = 2, 4
PREFERRED_LEADER_NOT_AVAILABLE = 80
PROPERTIES = {"offsets_topic_num_partitions": 1, "transaction_state_log_num_partitions": 1, "log_cleaner_backoff_ms": 50}


@pytest.fixture(scope="module")
def nodes(module_clusters):
    return module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], replica_fetch_max_bytes=4096, **PROPERTIES)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def configure(cluster, kind, name, **configs):
    configs = [{"Name": key, "Value": str(value)} for key, value in dotted(configs).items()]
    assert not errors(cluster.ask(44, 1, Resources=[{"ResourceType": kind, "ResourceName": name, "Configs": configs}]))


def write(cluster, topic, producer=None, sequence=0, **records):
    """One batch. A value of None is a tombstone."""
    who = (producer.who["ProducerId"], producer.who["ProducerEpoch"], sequence) if producer else (-1, -1, -1)
    batch = DefaultRecordBatchBuilder(2, 0, bool(producer), *who, 1 << 20)
    for offset, (key, value) in enumerate(records.items()):
        batch.append(offset, int(time.time() * 1000), key.encode(), value and value.encode(), [])
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": bytes(batch.build())}]}]
    ask_leader(cluster, topic, 0, 12, TransactionalId=producer and producer.topic, Acks=-1, TimeoutMs=30000, TopicData=data)


def table(cluster, topic, leader):
    """What a consumer of committed records builds when `leader` leads."""
    cluster.move_leader(topic, leader)
    out = run(kcat(cluster, "-C", "-t", topic, "-e", "-Z", "-X", "fetch.wait.max.ms=10", "-f", "%k %s\n")).out
    return {key: value for key, value in dict(line.split() for line in out.splitlines()).items() if value != "NULL"}


def stored(broker, topic):
    """`(batch, record)` for each record in the replica's files."""
    return [(batch, record) for batch in map(DefaultRecordBatch, broker.batches(topic)) for record in batch]


def values(broker, topic, key):
    return [record.value for _, record in stored(broker, topic) if key.encode() in record.key]


def compact_until(cluster, topic, condition, churn=None):
    """Only new records make a log due for another round."""
    churn = churn or (lambda: write(cluster, topic, churn="x"))
    wait_for(lambda: (churn(), condition())[1], f"{topic} is compacted", 60)


def compact_until_expired(cluster, topic, brokers, churn=None):
    """Until these brokers have compacted the log after the delete horizons of all that is in it now."""

    def cleaned(broker):
        lines = [line.split() for file in broker.data.glob("cleaner-offset-checkpoint") for line in file.read_text().splitlines()]
        return next((int(line[2]) for line in lines if line[0] == topic), 0)

    def next_round():
        end = cluster.high_watermark(topic)
        compact_until(cluster, topic, lambda: all(cleaned(cluster[id]) > end for id in brokers), churn)

    # A marker gets its horizon in the round after its records went.
    next_round()
    next_round()
    horizon = time.time() + EAGER["delete_retention_ms"] / 1000
    compact_until(cluster, topic, lambda: time.time() > horizon, churn)
    next_round()


def is_untouched(broker):
    return not warnings(broker) and not list(broker.data.glob("*-stray")) and not metric(broker, "corelog_replica_rebuilds_total")


def rebuild(cluster, id, topic):
    replica(cluster[id], "--rebuild", f"{topic}-0")
    is_done = lambda: health(cluster[id])["unhealthy_replicas"] == 0 and not warnings(cluster[id])
    wait_for(is_done, lambda: f"the rebuild ends: {health(cluster[id])}", 60)


@pytest.mark.parametrize("leave", ["stop", "freeze"])
def test_a_deleted_key_stays_deleted_and_an_absent_broker_does_not_hold_up_compaction(cluster, leave):
    topic = f"deleted-{leave}"
    cluster.create_topic(topic, [[1, 2, 3]], **EAGER)
    write(cluster, topic, gone="old", kept="old")
    getattr(cluster[3], leave)()
    # This answers a fetch that was waiting.
    write(cluster, topic, churn="x")
    # The batch keeps its offsets when it loses the tombstone.
    write(cluster, topic, gone=None, kept="new")
    compact_until_expired(cluster, topic, (1, 2))
    for id in (1, 2):
        compact_until(cluster, topic, lambda: values(cluster[id], topic, "gone") == [None])
        compact_until(cluster, topic, lambda: metric(cluster[id], "corelog_held_tombstone_bytes", broker=3) > 0)
    if leave == "stop":
        cluster[2].restart()
        wait_for(lambda: metric(cluster[2], "corelog_held_tombstone_bytes", broker=3) > 0, "the metric outlasts a restart", 30)
    cluster.start().wait_for_isr(topic)
    assert is_untouched(cluster[3])
    assert table(cluster, topic, 3) == {"kept": "new", "churn": "x"}
    cluster[3].restart()
    assert [table(cluster, topic, leader) for leader in (2, 3)] == [{"kept": "new", "churn": "x"}] * 2
    compact_until(cluster, topic, lambda: not any(values(cluster[id], topic, "gone") for id in (1, 2, 3)))


def test_held_tombstones_push_no_live_key_out_and_go_from_an_idle_log(cluster):
    cluster.create_topic("sized", [[1, 3]], **{**EAGER, "cleanup_policy": "compact,delete"}, retention_ms=-1, retention_bytes=40_000)
    write(cluster, "sized", kept="old")
    cluster[3].stop()
    for round in range(8):
        write(cluster, "sized", **{f"gone {round} {n:0>90}": None for n in range(100)})
        compact_until_expired(cluster, "sized", [1])
    assert len(values(cluster[1], "sized", "gone")) == 800 and values(cluster[1], "sized", "kept") == [b"old"]
    cluster.start().wait_for_isr("sized")
    wait_for(lambda: not values(cluster[1], "sized", "gone"), "the tombstones go without a write", 30)
    assert values(cluster[1], "sized", "kept") == [b"old"]


def test_retention_by_size_waits_for_the_compaction_that_is_due(make_cluster):
    retention = {"log_initial_task_delay_ms": 0, "log_retention_check_interval_ms": 20, "log_cleaner_io_max_bytes_per_second": 200_000}
    cluster = make_cluster(CORELOG, controllers=[CORELOG], **PROPERTIES, **retention).start()
    for topic in ("busy", "sized"):
        cluster.create_topic(topic, [[1]], **{**EAGER, "cleanup_policy": "delete"}, retention_ms=-1)
        write(cluster, topic, kept="old")
        wait_for(lambda: write(cluster, topic, churn="x" * 20_000) or len(list(cluster[1].data.glob(f"{topic}-0/*.log"))) > 10, "segments")
    configure(cluster, TOPIC, "busy", cleanup_policy="compact")
    configure(cluster, TOPIC, "sized", cleanup_policy="compact,delete", retention_bytes=150_000)
    wait_for(lambda: len(values(cluster[1], "sized", "churn")) < 8, "the log shrinks", 60)
    assert values(cluster[1], "sized", "kept") == [b"old"]


def test_transactions_that_ended_while_a_replica_was_away_end_there_too(cluster):
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    producers = {}
    for topic in ("aborted", "committed"):
        cluster.create_topic(topic, [[1, 2, 3]], **EAGER)
        producers[topic] = TransactionalProducer(cluster, topic)
        write(cluster, topic, producers[topic], **{"void" if topic == "aborted" else "churn": "open"})
    cluster[3].stop()
    for topic, producer in producers.items():
        producer.end(commit=topic == "committed")
        wait_for(lambda: is_stable(cluster, topic, 0), "the marker is written")
        compact_until_expired(cluster, topic, [1])
    cluster.start()
    for topic in producers:
        assert table(cluster, topic, 3) == {"churn": "x"} and is_stable(cluster, topic, 0)
    # This marker would commit the aborted record, if its transaction were still open.
    write(cluster, "aborted", producers["aborted"], later="committed")
    producers["aborted"].end(commit=True)
    wait_for(lambda: is_stable(cluster, "aborted", 0), "the marker is written")
    assert table(cluster, "aborted", 3) == {"churn": "x", "later": "committed"}


def test_a_deleted_group_and_an_aborted_offset_do_not_come_back_with_a_coordinator_that_was_away(cluster):
    def commit(group):
        topics = [{"Name": "consumed", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 50}]}]
        ask_leader(cluster, OFFSETS, 8, 8, GroupId=group, GenerationIdOrMemberEpoch=-1, Topics=topics)

    def committed(group):
        topics = [{"Name": "consumed", "PartitionIndexes": [0]}]
        return ask_leader(cluster, OFFSETS, 9, 7, GroupId=group, Topics=topics, RequireStable=True)["Topics"][0]["Partitions"][0]["CommittedOffset"]

    cluster.create_topic("consumed", [[1, 2, 3]])
    for key_type, topic in enumerate((OFFSETS, TRANSACTIONS)):
        cluster.ask(10, 3, Key="any", KeyType=key_type)
        cluster.wait_for_isr(topic)
    cluster.move_leader(OFFSETS, 1)
    configure(cluster, TOPIC, OFFSETS, **EAGER)
    commit("dropped")
    producer = TransactionalProducer(cluster, "consumed")
    producer.send_offset(7)
    cluster[3].stop()
    producer.end(commit=False)
    ask_leader(cluster, OFFSETS, 42, 2, GroupsNames=["dropped"])
    compact_until_expired(cluster, OFFSETS, [1], lambda: commit("busy"))
    cluster.start().move_leader(OFFSETS, 3)
    assert [committed(group) for group in ("dropped", "consumed", "busy")] == [-1, -1, 50]


def test_a_replica_keeps_its_log_after_a_short_absence_and_where_nothing_was_compacted(cluster):
    cluster.create_topic("short", [[1, 2, 3]], **EAGER | {"delete_retention_ms": 86_400_000})
    cluster.create_topic("idle", [[1, 2, 3]], **EAGER)
    for topic in ("short", "idle"):
        write(cluster, topic, gone="old", kept="old")
    cluster[3].stop()
    write(cluster, "short", gone="replaced")
    write(cluster, "short", gone=None)
    compact_until(cluster, "short", lambda: values(cluster[1], "short", "gone") == [None])
    cluster.start()
    write(cluster, "idle", gone=None)
    assert [table(cluster, topic, 3) for topic in ("short", "idle")] == [{"kept": "old", "churn": "x"}, {"kept": "old"}]
    assert is_untouched(cluster[3])


def test_a_leader_keeps_tombstones_for_a_replica_that_copies_slowly(cluster):
    cluster.create_topic("slow", [[1, 2]], **EAGER, leader_replication_throttled_replicas="*")
    write(cluster, "slow", gone="old")
    for n in range(100):
        write(cluster, "slow", **{f"key{n}": "v" * 3000, "churn": "x"})
    compact_until(cluster, "slow", lambda: len(values(cluster[1], "slow", "churn")) < 10)
    configure(cluster, BROKER, "", leader_replication_throttled_rate=3000)
    cluster.reassign("slow", [1, 2, 3], wait=False)
    wait_for(lambda: cluster[3].data.joinpath("slow-0").exists() and values(cluster[3], "slow", "gone"), "the copy has begun", 60)
    write(cluster, "slow", gone=None)
    compact_until_expired(cluster, "slow", [1])
    # The cleaner may be replacing the files.
    wait_for(lambda: values(cluster[1], "slow", "gone") == [None], "the leader has kept the tombstone", 10)
    assert cluster.partitions("slow")[0].isr == {1, 2}
    configure(cluster, BROKER, "", leader_replication_throttled_rate=1 << 30)
    cluster.wait_for_isr("slow", [1, 2, 3])
    # A consumer could otherwise get the value just before a compaction, and miss its expired tombstone just after.
    compact_until(cluster, "slow", lambda: not any(values(cluster[id], "slow", "gone") for id in (1, 3)))
    assert set(table(cluster, "slow", 3)) == {"churn", *(f"key{n}" for n in range(100))}
    assert is_untouched(cluster[3])


def test_damage_in_a_compacted_range_is_filled_and_brings_no_deleted_key_back(cluster):
    cluster.create_topic("damaged", [[1, 2, 3]], **EAGER)
    for key in ("gone", "churn", "first", "churn", "second"):
        write(cluster, "damaged", **{key: "secret" if key == "gone" else "x"})
    compact_until_expired(cluster, "damaged", (1, 2, 3))
    cluster[3].stop()
    os.truncate(min(cluster[3].partition_dir("damaged").glob("*.log")), 100)
    write(cluster, "damaged", gone=None)
    compact_until_expired(cluster, "damaged", (1, 2))
    cluster.start()
    wait_for(lambda: health(cluster[3])["status"] == "ok" and is_untouched(cluster[3]), lambda: f"the repair: {health(cluster[3])}", 60)
    assert table(cluster, "damaged", 3) == {"churn": "x", "first": "x", "second": "x"}


@pytest.mark.parametrize("compacts_first", ["follower", "leader"])
def test_a_lost_segment_is_repaired_before_compaction_can_hide_it(cluster, compacts_first):
    topic, keys = f"dirty-{compacts_first}", [f"key{n}" for n in range(8)]
    cluster.create_topic(topic, [[1, 2, 3]], **EAGER, segment_bytes=1 << 20, min_compaction_lag_ms=3_600_000)
    for key in keys:
        write(cluster, topic, **{key: "v" * 600_000})
    cluster[3].stop()
    for file in cluster[3].partition_dir(topic).glob(f"{6:020}.*"):
        file.unlink()
    if compacts_first == "follower":
        cluster.start()
    configure(cluster, TOPIC, topic, min_compaction_lag_ms=0)
    if compacts_first == "leader":
        compact_until_expired(cluster, topic, [1])
        cluster.start()
    compact_until_expired(cluster, topic, [3])
    assert set(table(cluster, topic, 3)) == {*keys, "churn"}


def test_a_lost_segment_that_came_compacted_from_the_leader_is_repaired(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **PROPERTIES)
    cluster[2].properties["log.cleaner.enable"] = "false"
    cluster.start().create_topic("t", [[1]], **EAGER, segment_bytes=1 << 20)
    keys = ("first", "second", "third", "fourth")
    for key in keys:
        write(cluster, "t", **{key: "v" * 600_000, "churn": "x"})
    compact_until_expired(cluster, "t", [1])
    cluster.reassign("t", [1, 2])
    directory = cluster[2].partition_dir("t")
    lost = next(file for file in directory.glob("*.log") if b"second" in file.read_bytes())
    listed = lambda: (directory / "corelog-gaps").read_text().splitlines()[3].split()[1::2]
    wait_for(lambda: str(int(lost.stem)) in listed(), "the segment is flushed and listed", 30)
    cluster[2].stop()
    for file in directory.glob(f"{lost.stem}.*"):
        file.unlink()
    cluster.start()
    wait_for(lambda: values(cluster[2], "t", "second") and health(cluster[2])["status"] == "ok", lambda: f"the repair: {health(cluster[2])}", 60)
    assert set(table(cluster, "t", 2)) == {*keys, "churn"}


def test_accepting_a_hole_with_unknown_transactions_leaves_it_unfilled_and_ends_the_warnings(cluster):
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    cluster.create_topic("doubtful", [[1, 2, 3]], segment_bytes=1 << 20)
    large, producer = "v" * 600_000, TransactionalProducer(cluster, "doubtful")
    write(cluster, "doubtful", first=large)
    write(cluster, "doubtful", producer, void=large)
    write(cluster, "doubtful", third=large)
    producer.end(commit=False)
    wait_for(lambda: is_stable(cluster, "doubtful", 0), "the marker is written")
    cluster[3].stop()
    directory = cluster[3].partition_dir("doubtful")
    for file in {directory / f"{1:020}.log", *directory.glob("*.snapshot"), *directory.glob("*.txnindex")}:
        file.unlink()
    cluster.start()
    expected = {("doubtful-0", "may_differ"), ("doubtful-0", "repair")}
    wait_for(lambda: set(warnings(cluster[3])) == expected, lambda: f"the repair waits: {health(cluster[3])}", 60)
    replica(cluster[3], "--accept", "doubtful-0")
    wait_for(lambda: health(cluster[3])["status"] == "ok", lambda: f"the repair ends: {health(cluster[3])}", 60)
    cluster[3].restart()
    assert set(table(cluster, "doubtful", 3)) == {"first", "third"} and not warnings(cluster[3])


def test_a_repair_from_a_replica_that_never_compacted_brings_no_deleted_key_back(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **PROPERTIES)
    cluster[2].properties["log.cleaner.enable"] = "false"
    cluster.start().create_topic("t", [[1, 2]], **EAGER, segment_bytes=1 << 20)
    # No two of the large values fit into a segment.
    large = "v" * 600_000
    write(cluster, "t", first=large)
    write(cluster, "t", second=large, gone="secret")
    write(cluster, "t", third=large, gone=None)
    compact_until_expired(cluster, "t", [1])
    cluster[1].stop()
    assert not values(cluster[1], "t", "gone")
    for file in cluster[1].partition_dir("t").glob(f"{1:020}.*"):
        file.unlink()
    cluster.start()
    wait_for(lambda: values(cluster[1], "t", "second") and health(cluster[1])["status"] == "ok", lambda: f"the repair: {health(cluster[1])}", 60)
    assert set(table(cluster, "t", 1)) == {"first", "second", "third", "churn"} and is_untouched(cluster[1])

    cluster[2].stop()
    (cluster[2].partition_dir("t") / "partition.metadata").write_text("")
    cluster.start()
    wait_for(lambda: warnings(cluster[2]) == [("t-0", "repair")], "a log that cannot be opened waits for an order", 60)
    assert values(cluster[2], "t", "first") and not list(cluster[2].data.glob("*-stray"))
    replica(cluster[2], "--rebuild", "t-0")
    assert set(table(cluster, "t", 2)) == {"first", "second", "third", "churn"}


@pytest.mark.parametrize(("damaged", "segment", "warning"), [(1, 0, "repair"), (2, 2, "may_differ")], ids=["records", "marker"])
def test_a_repair_does_not_silently_leave_a_transaction_without_its_marker(make_cluster, damaged, segment, warning):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **PROPERTIES).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    # No two of the large values fit into a segment.
    cluster.create_topic("t", [[1, 2]], **{**EAGER, "segment_ms": 3_600_000}, segment_bytes=1 << 20)
    large, producer = "v" * 600_000, TransactionalProducer(cluster, "t")
    churn = lambda: write(cluster, "t", churn=large)
    write(cluster, "t", first=large)
    write(cluster, "t", producer, key="old")
    write(cluster, "t", second=large)
    producer.end(commit=True)
    wait_for(lambda: is_stable(cluster, "t", 0), "the marker is written")
    write(cluster, "t", third=large)
    compact_until_expired(cluster, "t", [1, 2], churn)
    cluster[2].restart(log_cleaner_enable="false")
    cluster.wait_for_isr("t")
    write(cluster, "t", producer, key="new")
    producer.end(commit=True)
    # Offset 2 shares the marker's segment, which a listing can miss while the cleaner replaces it.
    compact_until(cluster, "t", lambda: {record.offset for _, record in stored(cluster[1], "t")} & {2, 3} == {2}, churn)
    cluster[damaged].stop()
    (cluster[damaged].partition_dir("t") / f"{segment:020}.log").unlink()
    cluster.start()
    wait_for(lambda: ("t-0", warning) in warnings(cluster[damaged]), lambda: f"the warning: {health(cluster[damaged])}", 60)
    assert b"old" not in values(cluster[1], "t", "key")


def test_a_repair_takes_no_deleted_key_from_a_replica_that_missed_its_tombstone(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_tombstone_hold_max_ms=0, **PROPERTIES).start()
    cluster.create_topic("t", [[1, 2]], **EAGER)
    write(cluster, "t", gone="old", kept="old")
    cluster[2].stop()
    write(cluster, "t", churn="x")
    write(cluster, "t", gone=None)
    compact_until_expired(cluster, "t", [1])
    cluster.start().wait_for_isr("t")
    cluster[1].stop()
    min(cluster[1].partition_dir("t").glob("*.log")).unlink()
    cluster.start()
    wait_for(lambda: not health(cluster[1])["replica_faults"] and warnings(cluster[1]), "the repair ends", 60)
    assert {("t-0", "may_differ"), ("t-0", "records_lost")} <= set(warnings(cluster[1]))
    assert not values(cluster[1], "t", "gone") and values(cluster[2], "t", "kept")


@pytest.mark.parametrize("decision", ["rebuild", "accept"])
def test_a_replica_that_was_away_beyond_the_hold_keeps_its_log_and_leads_last(make_cluster, decision):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_tombstone_hold_max_ms=0, **PROPERTIES).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    cluster.create_topic("t", [[1, 2]], **EAGER)
    producer, other = TransactionalProducer(cluster, "t"), TransactionalProducer(cluster, "other")
    write(cluster, "t", other, earlier="committed")
    write(cluster, "t", producer, void="aborted")
    write(cluster, "t", gone="old", kept="old")
    cluster[1].stop()
    write(cluster, "t", churn="x", plain="x")
    producer.end(commit=False)
    other.end(commit=True)
    write(cluster, "t", gone=None)
    wait_for(lambda: is_stable(cluster, "t", 0), "the marker is written")
    compact_until_expired(cluster, "t", [2])
    write(cluster, "t", producer, later="committed")
    producer.end(commit=True)
    cluster.start().wait_for_isr("t")
    cluster[1].restart()
    cluster.wait_for_isr("t")
    assert (health(cluster[1])["status"], warnings(cluster[1])) == ("degraded", [("t-0", "may_differ")])
    assert cluster.elect("t") == PREFERRED_LEADER_NOT_AVAILABLE and not list(cluster[1].data.glob("*-stray"))

    cluster[2].stop()
    cluster.wait_for_leader("t", 1, via=cluster[1])
    assert "no other replica leads" in replica(cluster[1], "--rebuild", "t-0", check=False).err
    cluster.start().wait_for_leader("t", 2)
    expected = {"kept": "old", "churn": "x", "plain": "x", "earlier": "committed", "later": "committed"}
    if decision == "rebuild":
        cluster.wait_for_leader("t", 2, via=cluster[1])
        rebuild(cluster, 1, "t")
        # Nothing tells the deleted key from one that the leader has lost.
        wait_for(lambda: health(cluster[1])["status"] == "degraded", "the old log is compared", 60)
        (stray,) = cluster[1].data.glob("*-stray")
        run([paths.CORELOG, "stray-logs", "--override", f"log.dirs={cluster[1].data}", "--drop", stray])
        wait_for(lambda: health(cluster[1])["status"] == "ok", lambda: f"no stray log is left: {health(cluster[1])}", 60)
    else:
        replica(cluster[1], "--accept", "t-0")
        expected["gone"] = "old"
    wait_for(lambda: cluster.elect("t") == 0, "the replica leads again", 30)
    assert table(cluster, "t", 1) == expected


def test_a_new_replica_that_misses_a_marker_during_its_copy_is_reported(make_cluster):
    expiry = {"corelog_tombstone_hold_max_ms": 1, "producer_id_expiration_ms": 1000, "producer_id_expiration_check_interval_ms": 200}
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], replica_fetch_max_bytes=1, **expiry, **PROPERTIES).start()
    for key_type, topic in enumerate((OFFSETS, TRANSACTIONS)):
        cluster.ask(10, 3, Key="any", KeyType=key_type)
        cluster.wait_for_isr(topic)
    cluster.create_topic("t", [[1]], follower_replication_throttled_replicas="*", **EAGER)
    producer = TransactionalProducer(cluster, "t")
    write(cluster, "t", producer, key="x" * 100_000)
    producer.end(commit=True)
    compact_until_expired(cluster, "t", [1])
    cluster.throttle_followers(1)
    cluster.reassign("t", [1, 2], wait=False)
    wait_for(lambda: cluster[2].batches("t"), "the copy begins", 30)
    cluster[2].stop()
    assert len(cluster[2].batches("t")) == 1
    write(cluster, "t", key="new")
    compact_until(cluster, "t", lambda: not any(DefaultRecordBatch(it).is_transactional for it in cluster[1].batches("t")))
    cluster.throttle_followers(1 << 30)
    cluster.start().wait_for_isr("t", [1, 2])
    wait_for(lambda: warnings(cluster[2]) == [("t-0", "may_differ")], "the warning", 30)


def test_the_only_offset_of_a_gap_aborts_the_transaction_that_ended_there(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_tombstone_hold_max_ms=0, **PROPERTIES).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    cluster.create_topic("t", [[1, 2]], **EAGER)
    producers = {name: TransactionalProducer(cluster, name) for name in ("older", "newer")}
    for name, producer in producers.items():
        write(cluster, "t", producer, **{f"void-{name}": "aborted"})
    cluster[1].stop()
    for name, producer in reversed(producers.items()):
        producer.end(commit=False)
        write(cluster, "t", producer, **{name: "committed"})
        producer.end(commit=True)
    wait_for(lambda: is_stable(cluster, "t", 0), "the markers are written")
    compact_until_expired(cluster, "t", [2])
    cluster.start().wait_for_isr("t")
    replica(cluster[1], "--accept", "t-0")
    wait_for(lambda: cluster.elect("t") == 0, "the replica leads again", 30)
    assert table(cluster, "t", 1) == {"churn": "x", "older": "committed", "newer": "committed"}


def test_after_an_unclean_election_a_rebuild_brings_back_the_values_that_a_replica_had_compacted_away(cluster):
    cluster.create_topic("unclean", [[2, 3]], **EAGER)
    write(cluster, "unclean", key="old")
    write(cluster, "unclean", other="old")
    cluster[3].stop()
    write(cluster, "unclean", key="lost")
    compact_until(cluster, "unclean", lambda: values(cluster[2], "unclean", "key") == [b"lost"])
    cluster[2].stop()
    cluster[3].start()
    cluster.elect("unclean", unclean=True)
    cluster.wait_for_leader("unclean", 3)
    cluster.start().wait_for_isr("unclean")
    assert warnings(cluster[2]) == [("unclean-0", "may_differ")] and values(cluster[2], "unclean", "other") == [b"old"]
    rebuild(cluster, 2, "unclean")
    assert [table(cluster, "unclean", leader) for leader in (3, 2)] == [{"key": "old", "other": "old"}] * 2


def test_a_restore_keeps_the_partition_and_yields_to_open_transactions_and_to_delete_records(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], **PROPERTIES).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    policies, keys = {"table": "compact", "purged": "delete"}, {f"k{n}": "old" for n in range(20)}
    for topic, policy in policies.items():
        cluster.create_topic(topic, [[1, 2], [3, 2]], cleanup_policy=policy, unclean_leader_election_enable="true")
        write(cluster, topic, first="v")
    cluster[2].stop()
    for topic in policies:
        write(cluster, topic, **keys)
    cluster[1].stop()
    cluster[2].start()
    for topic in policies:
        cluster.wait_for_leader(topic, 2)
    for topic in policies:
        cluster.start().wait_for_isr(topic)
    write(cluster, "table", producer := TransactionalProducer(cluster, "table"), k0=None)
    cluster.move_leader("purged", 1)
    delete_records(cluster, "purged", 1)
    for topic, count in [("table", 19), ("purged", 0)]:
        words = ["--restore", *cluster[1].data.glob(f"{topic}-0.*-stray"), "--topic", topic, "--bootstrap-server", cluster[1].address]
        assert f"Restored {count} records" in run([paths.CORELOG, "stray-logs", "--override", f"log.dirs={cluster[1].data}", *words]).out
    producer.end(commit=True)
    assert cluster.high_watermark("table", 1) == 0 and values(cluster[1], "table", "k0") == [None]


def test_a_transaction_with_a_tombstone_is_not_aborted_while_its_commit_may_follow(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_tombstone_hold_max_ms=0, **PROPERTIES).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    cluster.create_topic("t", [[1, 2]], **EAGER)
    producer = TransactionalProducer(cluster, "t")
    write(cluster, "t", gone="old")
    write(cluster, "t", producer, gone=None)
    cluster[1].stop()
    write(cluster, "t", unrelated=None)
    write(cluster, "t", producer, sequence=1, second="committed")
    producer.end(commit=True)
    wait_for(lambda: is_stable(cluster, "t", 0), "the marker is written")
    compact_until_expired(cluster, "t", [2])
    cluster.start().wait_for_isr("t")
    replica(cluster[1], "--accept", "t-0")
    wait_for(lambda: cluster.elect("t") == 0, "the replica leads again", 30)
    assert table(cluster, "t", 1) == {"churn": "x", "second": "committed"}


def test_recorded_compaction_does_not_explain_the_loss_of_the_first_segment_after_it(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **PROPERTIES).start()
    cluster.create_topic("t", [[1]], **EAGER, segment_bytes=1 << 20)
    write(cluster, "t", kept="x")
    compact_until_expired(cluster, "t", [1])
    configure(cluster, TOPIC, "t", cleanup_policy="delete", segment_ms=3_600_000)
    for key in "first", "second", "third", "fourth":
        write(cluster, "t", **{key: "v" * 600_000})
    cluster.reassign("t", [1, 2])
    # The leader's last round of compaction may end after the copy, so the replicas need not be equal.
    intact = wait_for(lambda: b"fourth" in b"".join(it := cluster[2].batches("t")) and it, "the copy")
    cluster.wait_for_isr("t")
    cluster[2].stop()
    lost = next(file for file in cluster[2].partition_dir("t").glob("*.log") if b"second" in file.read_bytes())
    for file in lost.parent.glob(f"{lost.stem}.*"):
        file.unlink()
    cluster.start()
    wait_for(lambda: cluster[2].batches("t") == intact, lambda: f"the repair: {health(cluster[2])}", 30)


@pytest.mark.loop_mount
def test_compaction_needs_no_room_for_a_second_copy_of_its_log(make_cluster):
    disk = LoopFs(paths.SCRATCH / f"compaction-{os.getpid()}", "ext4", 64)
    try:
        cluster = make_cluster(CORELOG, controllers=[CORELOG], **PROPERTIES)
        cluster[1].log_dirs = [disk.path / "data"]
        cluster[1].configure(metadata_log_dir=cluster[1].directory / "metadata")
        cluster.start().create_topic("t", [[1]], **EAGER, segment_bytes=1 << 20, min_compaction_lag_ms=3_600_000, file_delete_delay_ms=3_600_000)
        for key in range(disk.free_bytes() // 1_000_000):
            write(cluster, "t", **{f"key{key}": "v" * 600_000, "churn": "old"})
        configure(cluster, TOPIC, "t", min_compaction_lag_ms=0)
        wait_for(lambda: (write(cluster, "t", churn="new"), metric(cluster[1], "corelog_cleaner_rounds_total"))[1], "a whole round", 60)
        assert not health(cluster[1])["full_log_dirs"]
        cluster[1].stop()
    finally:
        disk.remove()
