"""Partitions change their cores on leaders and followers. Broker 1 has 16 shards, broker 2 has 5, and broker 3 is Java."""

import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from kafka.record.memory_records import MemoryRecordsBuilder

from harness.cluster import CORELOG, JAVA, wait_for
from harness.observe import metric
from harness.variants import long
from harness.wire import Connection

pytestmark = pytest.mark.corelog
PARTITIONS = 32
#: a client's pause between two requests, which keeps the load light
LINGER = 0.02
#: Measured for heartbeats and metadata. Counting these would make a slow machine fail.
IDLE_HOPS_PER_SECOND = 50


@pytest.fixture(scope="module")
def nodes(module_clusters):
    patient = {"broker.session.timeout.ms": 120_000, "replica.lag.time.max.ms": 120_000}
    return module_clusters(CORELOG, CORELOG, JAVA, controllers=[CORELOG], corelog_move_pause_max_ms=2000, **patient)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


def produce(connection, topic, acks):
    """One record to each partition. Returns their offsets."""
    batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 20)
    batch.append(int(time.time() * 1000), None, b"value")
    batch.close()
    data = [{"Index": index, "Records": bytes(batch.buffer())} for index in range(PARTITIONS)]
    response = connection.ask(0, 9, Acks=acks, TimeoutMs=100_000, TopicData=[{"Name": topic, "PartitionData": data}])
    results = response["Responses"][0]["PartitionResponses"]
    assert {result["ErrorCode"] for result in results} == {0}, results
    return {result["BaseOffset"] for result in results}


def moved(broker):
    return metric(broker, "corelog_partitions_moved_total")


@pytest.mark.parametrize("replicas", [[1, 2, 3], *long([3, 1, 2])])
def test_a_light_topic_gathers_on_each_replica_without_an_error(cluster, replicas):
    topic, requests, brokers = f"light-{replicas[0]}", 0, [cluster[1], cluster[2]]
    cluster.create_topic(topic, [replicas] * PARTITIONS)
    for partition in range(PARTITIONS):
        cluster.high_watermark(topic, partition)
    before = [moved(broker) for broker in brokers]

    def hops():
        return sum(metric(broker, "corelog_core_hops_total") for broker in brokers)

    def hops_per_request():
        nonlocal requests
        hops_before, began = hops(), time.monotonic()
        for _ in range(100):
            assert produce(connection, topic, acks=-1) == {requests}
            requests += 1
            time.sleep(LINGER)
        return (hops() - hops_before - IDLE_HOPS_PER_SECOND * (time.monotonic() - began)) / 100

    with Connection(cluster[replicas[0]].address) as connection:
        # Spread over 16 shards a request takes over 40. The scrapes take the rest.
        wait_for(lambda: hops_per_request() < 5 and all(moved(it) > was for it, was in zip(brokers, before)), "the topic is gathered", 120)
        hops_per_request()
    for partition in range(PARTITIONS):
        assert len(cluster.wait_for_equal_replicas(topic, partition)) == requests


def test_a_producer_that_waits_for_a_follower_keeps_waiting_while_its_partitions_move(cluster):
    leader = cluster[1]
    cluster.create_topic("waiting", [[1, 2]] * PARTITIONS)
    before = moved(leader)
    cluster[2].freeze()
    with Connection(leader.address, timeout=120) as waiting, Connection(leader.address) as other, ThreadPoolExecutor() as pool:
        try:
            acknowledged = pool.submit(produce, waiting, "waiting", -1)
            wait_for(lambda: all(leader.batches("waiting", partition) for partition in range(PARTITIONS)), "the batches are written")

            def has_moved():
                produce(other, "waiting", acks=1)
                return moved(leader) - before >= PARTITIONS // 2

            wait_for(has_moved, "the partitions move", 90)
            assert not acknowledged.done(), "the follower has not fetched"
        finally:
            cluster[2].thaw()
        assert acknowledged.result() == {0}
