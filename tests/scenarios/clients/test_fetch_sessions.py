"""A fetch, with a session or without, reads only the partitions that changed, and misses none of them."""

import struct
from concurrent.futures import ThreadPoolExecutor

import pytest
from kafka.record.memory_records import MemoryRecordsBuilder

from harness.clients import create_topic
from harness.cluster_admin import wait_for
from harness.observe import metric
from harness.wire import Connection

pytestmark = pytest.mark.corelog
PARTITIONS, SHARDS = 320, 16
OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC, SESSION_NOT_FOUND, INVALID_SESSION_EPOCH = 1, 3, 70, 71
#: longer than a socket's timeout, and than the interval in which a session reads all its partitions anyway
FOREVER_MS = 600_000
#: Gathering the topic takes hundreds of hops once, and afterwards hides a fetch that asks all its partitions.
without_moves = pytest.mark.parametrize("node", [{"corelog_move_partitions": "false"}], indirect=True, ids=["without-moves"])


@pytest.fixture
def node(make_broker, request):
    node = make_broker(corelog_shards=SHARDS, corelog_admin_listener="127.0.0.1:0", **getattr(request, "param", {})).start()
    create_topic(node, "t", PARTITIONS)
    return node


def produce(node, partitions):
    batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 20)
    batch.append(None, None, b"v")
    batch.close()
    data = [{"Name": "t", "PartitionData": [{"Index": index, "Records": bytes(batch.buffer())} for index in partitions]}]
    with Connection(node.address) as connection:
        results = connection.ask(0, 9, Acks=-1, TimeoutMs=30000, TopicData=data)["Responses"][0]["PartitionResponses"]
    assert {result["ErrorCode"] for result in results} == {0}


def after_batches(records, offset):
    """The offset behind the whole batches in `records`, which must begin at `offset`."""
    records = records or b""
    while len(records) >= 12 and (size := 12 + struct.unpack_from(">i", records, 8)[0]) <= len(records):
        assert struct.unpack_from(">q", records)[0] == offset
        offset, records = offset + 1, records[size:]
    return offset


class Consumer:
    """Names in each fetch the partitions whose offset has changed. Every batch has one record."""

    def __init__(self, node):
        self.connection, self.session, self.epoch = Connection(node.address), 0, 0
        self.offsets = dict.fromkeys(range(PARTITIONS), 0)
        self.changed, self.forgotten = set(self.offsets), set()
        assert len(self.fetch(wait_ms=1)) == PARTITIONS and self.session

    def fetch(self, wait_ms=FOREVER_MS, max_bytes=1 << 20):
        asked = [{"Partition": index, "FetchOffset": self.offsets[index], "PartitionMaxBytes": 1 << 20} for index in sorted(self.changed)]
        response = self.connection.ask(
            1, 11, MaxWaitMs=wait_ms, MinBytes=1, MaxBytes=max_bytes, SessionId=self.session, SessionEpoch=self.epoch,
            Topics=[{"Topic": "t", "Partitions": asked}], ForgottenTopicsData=[{"Topic": "t", "Partitions": sorted(self.forgotten)}],
        )
        assert response["ErrorCode"] == 0
        self.session, self.epoch, self.changed, self.forgotten = response["SessionId"], self.epoch + 1, set(), set()
        answers = {it["PartitionIndex"]: it for topic in response["Responses"] for it in topic["Partitions"]}
        for index, answer in answers.items():
            if (offset := after_batches(answer["Records"], self.offsets[index])) > self.offsets[index]:
                self.offsets[index] = offset
                self.changed.add(index)
        return answers


@without_moves
def test_a_fetch_asks_only_the_cores_that_have_new_records(node):
    consumer, rounds = Consumer(node), 40

    def hops_of(work):
        before = metric(node, "corelog_core_hops_total")
        for index in range(rounds):
            work(index)
        return (metric(node, "corelog_core_hops_total") - before) / rounds

    def one_record(index):
        produce(node, [index])
        assert list(consumer.fetch()) == [index]

    # A scrape and a periodic refresh ask every core once. Asking them in each fetch would take 30 hops.
    assert hops_of(lambda _: consumer.fetch(wait_ms=1)) < 2
    assert hops_of(one_record) < 5


def test_a_session_gets_every_record_while_its_partitions_come_and_go(node, seed):
    consumer, ends, paused = Consumer(node), dict.fromkeys(range(PARTITIONS), 0), set()
    with ThreadPoolExecutor(1) as producer:
        for _ in range(300):
            resumed = set(seed.sample(sorted(paused), len(paused) // 2))
            consumer.forgotten = set(seed.sample(range(PARTITIONS), seed.choice([0, 0, 3, 200]))) - paused
            paused = (paused - resumed) | consumer.forgotten
            consumer.changed = (consumer.changed | resumed) - paused
            written = seed.sample(range(PARTITIONS), seed.choice([1, 5, 100]))
            producing = producer.submit(produce, node, written)
            for index in written:
                ends[index] += 1
            consumer.fetch(wait_ms=1)
            while any(consumer.offsets[index] < end for index, end in ends.items() if index not in paused):
                assert not paused & consumer.fetch(max_bytes=seed.choice([500, 1 << 20])).keys()
            producing.result()


def test_an_idle_partition_reports_deleted_records_and_a_deleted_topic(node):
    consumer = Consumer(node)
    produce(node, [7])
    assert list(consumer.fetch()) == [7] and not consumer.fetch(wait_ms=1)
    with Connection(node.address) as admin, ThreadPoolExecutor(1) as background:
        admin.ask(21, 1, Topics=[{"Name": "t", "Partitions": [{"PartitionIndex": 7, "Offset": 1}]}], TimeoutMs=30000)
        assert consumer.fetch(wait_ms=0)[7]["LogStartOffset"] == 1
        consumer.offsets[7], consumer.changed = 0, {7}
        assert [consumer.fetch()[7]["ErrorCode"] for _ in range(2)] == [OFFSET_OUT_OF_RANGE] * 2
        consumer.forgotten = {7}
        waiting = background.submit(consumer.fetch)
        wait_for(lambda: metric(node, "corelog_core_waiting_fetches") == 1, "the fetch waits", 30)
        admin.ask(20, 5, TopicNames=["t"], TimeoutMs=30000)
        assert waiting.result()
    assert [answer["ErrorCode"] for answer in consumer.fetch().values()] == [UNKNOWN_TOPIC] * (PARTITIONS - 1)


def fetch_without_session(connection, offsets, wait_ms=FOREVER_MS, max_bytes=1 << 20, isolation=0):
    """Names all partitions of `offsets`, as librdkafka does, and returns their answers."""
    asked = [{"Partition": index, "FetchOffset": offset, "PartitionMaxBytes": 1 << 20} for index, offset in offsets.items()]
    response = connection.ask(
        1, 11, MaxWaitMs=wait_ms, MinBytes=1, MaxBytes=max_bytes, IsolationLevel=isolation, SessionId=0, SessionEpoch=-1,
        Topics=[{"Topic": "t", "Partitions": asked}],
    )
    assert (response["ErrorCode"], response["SessionId"]) == (0, 0)
    answers = [it for topic in response["Responses"] for it in topic["Partitions"]]
    assert [it["PartitionIndex"] for it in answers] == list(offsets)
    return dict(zip(offsets, answers))


@without_moves
def test_a_fetch_without_a_session_asks_only_the_cores_that_have_new_records(node):
    offsets, rounds = dict.fromkeys(range(PARTITIONS), 0), 40
    with Connection(node.address) as connection:
        fetch_without_session(connection, offsets, wait_ms=1)
        before = metric(node, "corelog_core_hops_total")
        for index in range(rounds):
            produce(node, [index])
            answers = fetch_without_session(connection, offsets)
            assert [it for it in answers if answers[it]["Records"]] == [index]
            offsets[index] += 1
        assert (metric(node, "corelog_core_hops_total") - before) / rounds < 5
    assert metric(node, "kafka_server_fetchsessioncache_numincrementalfetchsessions") == 0


@pytest.mark.parametrize("isolation", [0, 1])
def test_a_connection_without_a_session_gets_every_record_and_the_answers_of_a_new_one(node, seed, isolation):
    offsets, ends = dict.fromkeys(range(PARTITIONS), 0), dict.fromkeys(range(PARTITIONS), 0)
    with Connection(node.address) as connection, Connection(node.address) as other, ThreadPoolExecutor(1) as producer:
        for _ in range(40):
            first, paused = seed.randrange(PARTITIONS), set(seed.sample(range(PARTITIONS), seed.choice([0, 0, 3, 200])))
            named = [index for index in [*range(first, PARTITIONS), *range(first)] if index not in paused]
            rewound = seed.choice(named)
            offsets[rewound] = seed.randint(0, offsets[rewound])
            written = seed.sample(range(PARTITIONS), seed.choice([1, 5, 100]))
            producing = producer.submit(produce, node, written)
            for index in written:
                ends[index] += 1
            while any(offsets[index] < ends[index] for index in named):
                asked, max_bytes = {index: offsets[index] for index in named}, seed.choice([2000, 1 << 20])
                for index, answer in fetch_without_session(connection, asked, max_bytes=max_bytes, isolation=isolation).items():
                    offsets[index] = after_batches(answer["Records"], offsets[index])
            producing.result()
            asked = {index: offsets[index] for index in named}
            # A fetch that may not wait reads all its partitions.
            expected = fetch_without_session(other, asked, wait_ms=0, isolation=isolation)
            assert fetch_without_session(connection, asked, wait_ms=1, isolation=isolation) == expected


def test_a_fetch_without_a_session_reports_a_wrong_offset_and_a_deleted_topic(node):
    offsets = dict.fromkeys(range(PARTITIONS), 0)
    with Connection(node.address) as connection, Connection(node.address) as admin, ThreadPoolExecutor(1) as background:
        fetch_without_session(connection, offsets, wait_ms=1)
        for _ in range(2):
            assert fetch_without_session(connection, offsets | {7: 1})[7]["ErrorCode"] == OFFSET_OUT_OF_RANGE
        waiting = background.submit(fetch_without_session, connection, offsets)
        wait_for(lambda: metric(node, "corelog_core_waiting_fetches") == 1, "the fetch waits", 30)
        admin.ask(20, 5, TopicNames=["t"], TimeoutMs=30000)
        assert any(answer["ErrorCode"] for answer in waiting.result().values())
        assert {answer["ErrorCode"] for answer in fetch_without_session(connection, offsets).values()} == {UNKNOWN_TOPIC}


def test_a_session_goes_on_and_ends_on_any_connection(node):
    consumer = Consumer(node)
    for index in range(40):
        consumer.connection.close()
        consumer.connection = Connection(node.address)
        produce(node, [index])
        consumer.fetch()
        assert consumer.offsets == {it: int(it <= index) for it in range(PARTITIONS)}

    def error(epoch):
        with Connection(node.address) as other:
            return other.ask(1, 12, SessionId=consumer.session, SessionEpoch=epoch)["ErrorCode"]

    assert [error(1), error(-1)] == [INVALID_SESSION_EPOCH, 0]
    wait_for(lambda: error(1) == SESSION_NOT_FOUND, "the session has ended")
