"""Clusters of corelog alone, while operators and faults interfere with each other."""

import pytest
from kafka.record.default_records import DefaultRecordBatchBuilder

from harness.cluster import CORELOG, wait_for
from harness.wire import Connection

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
NOT_LEADER, NOT_ENOUGH_REPLICAS = 6, 19
OFFSETS = "__consumer_offsets"


@pytest.fixture(scope="module")
def nodes(module_clusters):
    return module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], log_segment_delete_delay_ms=0, offsets_topic_num_partitions=1)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def create(cluster, names):
    """Through the controller, so that no broker has to run."""
    topics = [{"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": [1, 2, 3]}]} for name in names]
    results = cluster.ask_controller(cluster[100], 19, 7, Topics=topics, timeoutMs=30000)["Topics"]
    assert {result["ErrorCode"] for result in results} == {0}, results


def delete(cluster, names):
    results = cluster.ask_controller(cluster[100], 20, 5, TopicNames=names, TimeoutMs=30000)["Responses"]
    assert {result["ErrorCode"] for result in results} == {0}, results


def test_topics_that_are_deleted_and_created_in_one_delta_start_empty(cluster):
    names = [f"again-{n}" for n in range(24)]
    create(cluster, names)

    def directories(broker):
        return sorted(path.name for path in broker.data.glob("again-*"))

    for generation in range(3):
        value = b"generation %d" % generation
        if generation:
            for broker in cluster.brokers:
                broker.freeze()
            # This answers the fetches that were waiting, so the next ones get both changes.
            create(cluster, [f"between-{generation}"])
            delete(cluster, names)
            create(cluster, names)
            cluster.start()
        create(cluster, [marker := f"after-{generation}"])
        cluster.wait_for_isr(marker)
        for name in names:
            wait_for(lambda: cluster.produce(name, [value]) == 0, f"{name} takes a record", 30)
            assert all(value in batch for batch in cluster.wait_for_equal_replicas(name))
        for broker in cluster.brokers:
            assert broker.running(), broker.tail()
            wait_for(lambda: directories(broker) == sorted(f"{name}-0" for name in names), lambda: f"only new logs: {directories(broker)}", 30)


@pytest.mark.parametrize("is_standalone", [True, False])
def test_a_topic_is_replaced_while_its_log_moves_to_another_directory(make_cluster, is_standalone):
    cluster = make_cluster(CORELOG, controllers=[] if is_standalone else [CORELOG], log_segment_delete_delay_ms=0)
    broker = cluster[1].configure(log_dirs=2, corelog_shards=5)
    if is_standalone:
        broker.combine()
    cluster.start()
    directories = lambda: [path for root in broker.log_dirs for path in root.glob("moving-0*")]

    def move():
        (target,) = set(broker.log_dirs) - {broker.partition_dir("moving").parent}
        response = cluster.ask(34, 2, Dirs=[{"Path": str(target), "Topics": [{"Name": "moving", "Partitions": [0]}]}])
        assert response["Results"][0]["Partitions"][0]["ErrorCode"] == 0
        return target

    def limit_moves(bytes_per_second):
        config = {"Name": "replica.alter.log.dirs.io.max.bytes.per.second", "Value": str(bytes_per_second)}
        response = cluster.ask(44, 1, Resources=[{"ResourceType": 4, "ResourceName": "1", "Configs": [config]}])
        assert response["Responses"][0]["ErrorCode"] == 0

    # Metadata is applied in order, so the rate is in effect when the topic is served.
    limit_moves(100)
    cluster.create_topic("moving", [[1]])
    for _ in range(2):
        assert cluster.produce("moving", [bytes(100_000)]) == 0
    move()
    wait_for(lambda: len(directories()) == 2 and all(any(file.stat().st_size for file in path.glob("*.log")) for path in directories()), "the copy has begun")
    assert cluster.ask(20, 5, TopicNames=["moving"], TimeoutMs=30000)["Responses"][0]["ErrorCode"] == 0
    wait_for(lambda: not directories(), lambda: f"the log and its copy are gone: {directories()}", 30)
    cluster.create_topic("moving", [[1]])
    assert cluster.produce("moving", [b"new"]) == 0 and cluster.high_watermark("moving") == 1
    limit_moves(1 << 30)
    broker.restart()
    target = move()

    def described():
        results = cluster.ask(35, 4, Topics=[{"Topic": "moving", "Partitions": [0]}])["Results"]
        return [(it["LogDir"], log["IsFutureKey"]) for it in results for topic in it["Topics"] for log in topic["Partitions"]]

    wait_for(lambda: directories() == [target / "moving-0"] and described() == [(str(target), False)], "the new log moves")


def test_a_leader_without_a_session_takes_writes_only_while_it_cannot_have_been_replaced(cluster):
    for topic, replicas in {"followed": [1, 2, 3], "abandoned": [1, 3], "single": [1]}.items():
        cluster.create_topic(topic, [replicas])
        assert cluster.produce(topic, [b"replicated"]) == 0
    write = lambda topic: cluster.produce(topic, [b"unreplicated"], acks=1, via=cluster[1])
    cluster[100].freeze()
    cluster[3].freeze()
    wait_for(lambda: write("abandoned") == NOT_LEADER, "the leader refuses", 30)
    assert (write("followed"), write("single")) == (0, 0)
    with Connection(cluster[1].address) as producer:
        assert producer.ask(3, 12, Topics=[])
        data = [{"Name": "abandoned", "PartitionData": [{"Index": 0, "Records": cluster[1].batches("abandoned")[0]}]}]
        response = producer.ask(0, 9, Acks=1, TimeoutMs=30000, TopicData=data)
        assert response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == NOT_LEADER
        assert producer.ask(3, 12, Topics=[]) is None, "a refused producer is made to ask another broker"
    cluster[3].thaw()
    wait_for(lambda: write("abandoned") == 0, "the follower's fetches are enough", 30)


def produce_idempotently(cluster, topic, producer, sequence):
    batch = DefaultRecordBatchBuilder(2, 0, False, producer, 0, sequence, 1 << 20)
    batch.append(0, None, None, b"sequence %d" % sequence, [])
    data = [{"Name": topic, "PartitionData": [{"Index": 0, "Records": bytes(batch.build())}]}]
    return cluster.ask(0, 9, cluster[1], Acks=-1, TimeoutMs=30000, TopicData=data)["Responses"][0]["PartitionResponses"][0]["ErrorCode"]


def test_a_producers_second_batch_does_not_overtake_its_refused_first(cluster):
    cluster.create_topic("ordered", [[1, 3]], min_insync_replicas=2)
    send = lambda producer, sequence: produce_idempotently(cluster, "ordered", producer, sequence)
    wait_for(lambda: send(6, 5) == 0, "the leader is no longer new, and lets an unknown producer begin anywhere")
    cluster[3].stop()
    cluster.wait_for_isr("ordered", [1])
    assert send(7, 0) == NOT_ENOUGH_REPLICAS
    cluster[3].start()
    cluster.wait_for_isr("ordered")
    assert [send(7, 1), send(7, 0), send(7, 1)] == [NOT_LEADER, 0, 0]


def test_a_group_does_not_inherit_the_offsets_of_a_topic_that_was_deleted_while_its_coordinator_was_away(cluster):
    def commit(topic):
        cluster.ask(10, 3, Key="heirs")
        topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 50}]}]
        response = cluster.ask(8, 8, cluster.wait_for_leader(OFFSETS), GroupId="heirs", GenerationIdOrMemberEpoch=-1, Topics=topics)
        return response["Topics"][0]["Partitions"][0]["ErrorCode"] == 0

    def committed():
        response = cluster.ask(9, 7, cluster.wait_for_leader(OFFSETS), GroupId="heirs", Topics=None)
        return response["ErrorCode"] == 0 and [topic["Name"] for topic in response["Topics"]]

    topics = ["deleted", "kept", "replaced"]
    for topic in topics:
        cluster.create_topic(topic, [[1, 2, 3]])
        wait_for(lambda: commit(topic), "the offset is committed")
    cluster.move_leader(OFFSETS, 3)
    assert wait_for(committed, "the coordinator answers") == topics
    cluster[3].freeze()
    delete(cluster, ["deleted", "replaced"])
    create(cluster, ["replaced"])
    cluster.wait_for_leader(OFFSETS, other_than=3)
    wait_for(lambda: committed() == ["kept"], lambda: f"only the offset of the kept topic is left: {committed()}", 30)


@pytest.mark.loop_mount
def test_a_combined_node_gives_up_its_leaderships_while_its_metadata_disk_is_full(make_disk, make_cluster):
    small_disk = make_disk(16)
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, broker_session_timeout_ms=3000)
    *others, full = [node.combine() for node in cluster.brokers]
    full.configure(metadata_log_dir=small_disk.path / "metadata")
    for node in others:
        node.start(wait=False)
    cluster.quorum()
    cluster.start().create_topic("led", [[3, 1, 2]])
    filler = small_disk.path / "filler"
    with open(filler, "wb", buffering=0) as file, pytest.raises(OSError):
        while True:
            file.write(bytes(1024))
    padding = {"Name": "padding", "NumPartitions": 1, "ReplicationFactor": 1, "Configs": [{"Name": "follower.replication.throttled.replicas", "Value": ",".join(f"{n}:9" for n in range(4000))}]}
    assert cluster.ask(19, 7, Topics=[padding], timeoutMs=30000)["Topics"][0]["ErrorCode"] == 0
    cluster.wait_for_leader("led", other_than=3, via=cluster[1])
    wait_for(lambda: cluster.sends_clients_away(full, "led"), "the deposed leader refuses connections", 30)
    cluster.wait_for_isr("led", [1, 2], via=cluster[1])
    wait_for(lambda: cluster.unfenced(via=cluster[1]) == {1, 2}, "it is fenced", 30)
    filler.unlink()
    cluster.wait_for_isr("led")
