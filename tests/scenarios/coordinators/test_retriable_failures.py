"""Requests that meet a full disk or an absent coordinator, and offsets that were stored without a topic id."""

import struct
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from kafka.record.default_records import DefaultRecordBatch, DefaultRecordBatchBuilder

from harness.cluster import CORELOG, wait_for
from harness.coordinators import NOT_AVAILABLE, NOT_COORDINATOR, NOT_LEADER, OFFSETS, SHARE_STATE, ask_leader, errors
from harness.wire import Connection

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
STORAGE_ERROR = 56


def produce(node, topic, batch, client_id="wire"):
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": bytes(batch.build())}]}]
    with Connection(node.address, client_id) as connection:
        return connection.ask(0, 9, Acks=-1, TimeoutMs=30000, TopicData=data)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]


@pytest.mark.loop_mount
def test_a_second_batch_does_not_overtake_a_first_whose_write_failed(make_disk, make_cluster):
    def send(producer, sequence, size=1):
        batch = DefaultRecordBatchBuilder(2, 0, False, producer, 0, sequence, 1 << 20)
        batch.append(0, None, None, bytes(size), [])
        return produce(cluster[1], "ordered", batch)

    small_disk = make_disk(64)
    cluster = make_cluster(CORELOG, controllers=[])
    cluster[1].log_dirs = [small_disk.path / "data"]
    cluster[1].combine()
    cluster.start().create_topic("ordered", [[1]])
    assert send(5, 0) == 0
    filler = small_disk.path / "filler"
    with open(filler, "wb", buffering=0) as file, pytest.raises(OSError):
        while True:
            file.write(bytes(65536))
    assert send(7, 0, 900_000) == STORAGE_ERROR
    filler.unlink()
    wait_for(lambda: send(5, 1) == 0, "the disk takes writes again")
    assert [send(7, 1), send(7, 0), send(7, 1)] == [NOT_LEADER, 0, 0]


@pytest.fixture(scope="module")
def nodes(module_clusters):
    share_state = {f"share_coordinator_state_topic_{key}": 1 for key in ("num_partitions", "replication_factor")}
    return module_clusters(CORELOG, CORELOG, controllers=[CORELOG], offsets_topic_num_partitions=1, **share_state)


@pytest.fixture
def cluster(nodes):
    nodes.start().ask(10, 3, Key="any")
    nodes.wait_for_isr(OFFSETS)
    return nodes


def test_an_offset_without_a_topic_id_gets_one_and_is_not_inherited(cluster):
    def committed():
        return [topic["Name"] for topic in ask_leader(cluster, OFFSETS, 9, 7, GroupId="heirs", Topics=None)["Topics"]]

    def last_value(topic):
        records = [record for batch in cluster[2].batches(OFFSETS) for record in DefaultRecordBatch(batch)]
        return [record.value for record in records if topic.encode() in record.key][-1]

    text = lambda value: struct.pack(">h", len(value)) + value.encode()
    now = int(time.time() * 1000)
    version_3 = struct.pack(">hqi", 3, 50, -1) + text("") + struct.pack(">q", now)
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 20)
    for offset, topic in enumerate(("deleted", "kept", "replaced")):
        batch.append(offset, now, struct.pack(">h", 1) + text("heirs") + text(topic) + struct.pack(">i", 0), version_3, [])
    for topic in ("kept", "replaced"):
        cluster.create_topic(topic, [[1, 2]])
    cluster.move_leader(OFFSETS, 1)
    assert produce(cluster[1], OFFSETS, batch, "__admin_client") == 0
    cluster.move_leader(OFFSETS, 2)
    wait_for(lambda: committed() == ["kept", "replaced"] and last_value("replaced") != version_3, "the offsets are written again", 30)
    for broker in cluster.brokers:
        broker.stop()
    assert not errors(cluster.ask_controller(cluster[100], 20, 5, TopicNames=["replaced"], TimeoutMs=30000))
    topics = [{"Name": "replaced", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": [1, 2]}]}]
    cluster[1].start()
    assert not errors(cluster.ask_controller(cluster[100], 19, 7, Topics=topics, timeoutMs=30000))
    cluster.start()
    assert committed() == ["kept"]


def test_delete_groups_is_answered_while_the_share_coordinator_is_away_and_its_retry_leaves_no_progress(cluster):
    groups = ["share-a", "share-b", "share-c"]
    cluster.create_topic("queue", [[1, 2]])
    for group in groups:
        ask_leader(cluster, OFFSETS, 91, 0, GroupId=group, Topics=[{"TopicName": "queue", "Partitions": [{"PartitionIndex": 0, "StartOffset": 0}]}])
    keeper = cluster.wait_for_leader(SHARE_STATE)
    keeper.stop()
    ask_leader(cluster, OFFSETS, 16, 4)
    response = cluster.ask(42, 2, GroupsNames=groups)
    assert all(result["ErrorCode"] in (NOT_AVAILABLE, NOT_COORDINATOR) for result in response["Results"]), response
    # These ask the share coordinator for each group in turn. A Java client gives up after 30 s.
    named = [{"GroupId": group, "Topics": [{"TopicName": "queue", "Partitions": [0]}]} for group in groups]
    with ThreadPoolExecutor() as pool:
        retried = pool.submit(cluster.ask, 42, 2, timeout=30, GroupsNames=groups)
        described = pool.submit(cluster.ask, 90, 0, timeout=30, Groups=named)
    results = retried.result()["Results"] + [group["Topics"][0]["Partitions"][0] for group in described.result()["Groups"]]
    assert [result["ErrorCode"] in (NOT_AVAILABLE, NOT_COORDINATOR) for result in results] == [True] * 6, results
    cluster.start()
    for group in groups:
        ask_leader(cluster, OFFSETS, 42, 2, GroupsNames=[group])
    progress = {record.key: record.value for batch in keeper.batches(SHARE_STATE) for record in DefaultRecordBatch(batch)}
    assert list(progress.values()) == [None] * len(groups)
