"""Replicas of a compacted topic give the same table, also after one was away while tombstones and markers were removed."""

import time

import pytest
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder

from harness.clients import kcat
from harness.cluster import CORELOG, dotted, wait_for
from harness.coordinators import OFFSETS, TRANSACTIONS, TransactionalProducer, ask_leader, errors, is_stable
from harness.process import run

pytestmark = pytest.mark.corelog
EAGER = {"cleanup_policy": "compact", "delete_retention_ms": 200, "segment_ms": 50, "min_cleanable_dirty_ratio": 0}
TOPIC, BROKER = 2, 4


@pytest.fixture(scope="module")
def nodes(module_clusters):
    properties = {"offsets_topic_num_partitions": 1, "transaction_state_log_num_partitions": 1, "replica_fetch_max_bytes": 4096}
    return module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], log_cleaner_backoff_ms=50, **properties)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def configure(cluster, kind, name, **configs):
    configs = [{"Name": key, "Value": str(value)} for key, value in dotted(configs).items()]
    assert not errors(cluster.ask(44, 1, Resources=[{"ResourceType": kind, "ResourceName": name, "Configs": configs}]))


def write(cluster, topic, producer=None, **records):
    """One batch. A value of None is a tombstone."""
    who = (producer.who["ProducerId"], producer.who["ProducerEpoch"], 0) if producer else (-1, -1, -1)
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


def copies(broker, topic):
    return sum("copying the leader's log again" in line and f"{topic}-0" in line for line in broker.read_log().splitlines())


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
    compact_until(cluster, topic, lambda: not values(cluster[1], topic, "gone") and not values(cluster[2], topic, "gone"))
    cluster.start()
    assert table(cluster, topic, 3) == {"kept": "new", "churn": "x"}
    cluster[3].restart()
    assert [table(cluster, topic, leader) for leader in (2, 3)] == [{"kept": "new", "churn": "x"}] * 2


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
        compact_until(cluster, topic, lambda: not any(batch.is_transactional for batch, _ in stored(cluster[1], topic)))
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

    def is_forgotten():
        return not any(batch.is_transactional or b"dropped" in record.key for batch, record in stored(cluster[1], OFFSETS))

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
    compact_until(cluster, OFFSETS, is_forgotten, lambda: commit("busy"))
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
    assert copies(cluster[3], "short") == copies(cluster[3], "idle") == 0


def test_a_leader_keeps_tombstones_for_a_replica_that_copies_slowly(cluster):
    cluster.create_topic("slow", [[1, 2]], **EAGER, leader_replication_throttled_replicas="*")
    write(cluster, "slow", gone="old")
    for n in range(100):
        write(cluster, "slow", **{f"key{n}": "v" * 3000, "churn": "x"})
    compact_until(cluster, "slow", lambda: len(values(cluster[1], "slow", "churn")) < 10)
    configure(cluster, BROKER, "", leader_replication_throttled_rate=3000)
    cluster.reassign("slow", [1, 2, 3], wait=False)
    # The first copy takes longer than delete.retention.ms. The second relies on the leader.
    wait_for(lambda: copies(cluster[3], "slow") and values(cluster[3], "slow", "gone"), "the second copy has begun", 60)
    write(cluster, "slow", gone=None)
    compact_until(cluster, "slow", lambda: not values(cluster[2], "slow", "gone"))
    write(cluster, "slow", round="first")
    write(cluster, "slow", round="second")
    compact_until(cluster, "slow", lambda: values(cluster[1], "slow", "round") == [b"second"])
    # The cleaner may be replacing the files.
    wait_for(lambda: values(cluster[1], "slow", "gone") == [None], "the leader has kept the tombstone", 10)
    assert cluster.partitions("slow")[0].isr == {1, 2}
    configure(cluster, BROKER, "", leader_replication_throttled_rate=1 << 30)
    cluster.wait_for_isr("slow", [1, 2, 3])
    compact_until(cluster, "slow", lambda: not values(cluster[1], "slow", "gone"))
    assert set(table(cluster, "slow", 3)) == {"churn", "round", *(f"key{n}" for n in range(100))}
    assert copies(cluster[3], "slow") == 1


def test_after_an_unclean_election_a_replica_gets_back_the_values_that_it_had_compacted_away(cluster):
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
    cluster.start()
    assert [table(cluster, "unclean", leader) for leader in (3, 2)] == [{"key": "old", "other": "old"}] * 2
