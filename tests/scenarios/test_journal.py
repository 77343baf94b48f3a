"""The journal of `flush.messages=1`: one sync for many partitions, its replay after a power cut (`POWER_CUTS` rounds on each
file system), and the way back to Apache Kafka."""

import itertools
import os
import subprocess
import threading

import pytest
from harness.console import ask, create_topics
from harness.loopfs import KINDS, LoopFs
from harness.node import Node
from harness.observe import ADMIN, eventually, metric
from harness.paths import CORELOG, SCRATCH
from harness.process import run
from harness.wire import Connection
from kafka.record import MemoryRecords
from kafka.record.default_records import DefaultRecordBatchBuilder

pytestmark = pytest.mark.corelog

ROUNDS = int(os.environ.get("POWER_CUTS", 2))
PARTITIONS = 1000 if "POWER_CUTS" in os.environ else 250


@pytest.fixture(params=KINDS)
def disk(request):
    made = LoopFs(SCRATCH / f"journal-{os.getpid()}-{request.param}", request.param, 2000)
    yield made
    made.remove()


def produce(connection, value, partitions):
    """The offset that each partition acknowledged."""
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30)
    batch.append(0, 1_700_000_000_000, None, value, [])
    records = bytes(batch.build())
    data = [{"Name": "t", "PartitionData": [{"Index": partition, "Records": records} for partition in partitions]}]
    response = connection.ask(0, 9, TransactionalId=None, Acks=-1, TimeoutMs=30000, TopicData=data)
    results = response["Responses"][0]["PartitionResponses"] if response else []
    return {result["Index"]: result["BaseOffset"] for result in results if result["ErrorCode"] == 0}


def read(broker, starts):
    """(partition, offset) -> value, from each partition's offset in `starts` on. None while a partition is not served."""
    partitions = [{"Partition": p, "FetchOffset": offset, "PartitionMaxBytes": 1 << 26} for p, offset in starts.items()]
    response = ask(broker, 1, 12, ReplicaId=-1, MaxBytes=1 << 30, Topics=[{"Topic": "t", "Partitions": partitions}])
    found = {}
    for partition in response["Responses"][0]["Partitions"]:
        assert partition["ErrorCode"] != 1, f"t-{partition['PartitionIndex']} is shorter than before"
        if partition["ErrorCode"]:
            return None
        for batch in iter(MemoryRecords(partition["Records"] or b"").next_batch, None):
            found |= {(partition["PartitionIndex"], record.offset): record.value for record in batch}
    return found


def journal_files(data):
    return [path.name for path in data.rglob("*corelog-journal*")]


def cut_power_and_mount(disk, broker):
    disk.cut_power()
    broker.kill()
    disk.unmount()
    disk.mount()


@pytest.mark.parametrize("journal_bytes", [1 << 30, 0])
def test_the_partitions_of_a_request_share_a_sync_unless_the_journal_is_off(make_broker, journal_bytes):
    broker = make_broker(corelog_shards=1, corelog_flush_journal_bytes=journal_bytes, **ADMIN).start()
    create_topics(broker, "t", partitions=50, flush_messages=1)
    with Connection(broker.address) as connection:
        assert len(produce(connection, b"first", range(50))) == 50
        before = metric(broker, "corelog_core_flushes_total")
        for offset in range(1, 11):
            assert produce(connection, b"next", range(50)) == dict.fromkeys(range(50), offset)
    flushes = metric(broker, "corelog_core_flushes_total") - before
    assert 10 <= flushes <= 250 if journal_bytes else flushes == 500
    assert bool(journal_files(broker.data)) == bool(journal_bytes)
    in_use = run([CORELOG, "replay-journal", broker.data], check=False)
    assert in_use.code == 1 and "in use" in in_use.err
    broker.stop()
    assert journal_files(broker.data) == []


@pytest.mark.loop_mount
@pytest.mark.timeout(120 + 60 * ROUNDS)
def test_power_cuts_under_load_and_during_a_start_lose_nothing_acknowledged(disk, make_broker, seed):
    # Small files, so that cuts also fall into checkpoints.
    broker = make_broker(log_dirs=disk.path / "data", corelog_shards=3, corelog_flush_journal_bytes=6 << 20).start()
    create_topics(broker, "t", partitions=PARTITIONS, flush_messages=1)
    starts, total = dict.fromkeys(range(PARTITIONS), 0), 0
    for cut in range(ROUNDS):
        acknowledged, requests, has_enough = {}, seed.randrange(5, 40), threading.Event()

        def load(partitions):
            with Connection(broker.address, timeout=60) as connection:
                for request in itertools.count():
                    value = b"%d %d " % (cut, request) * 50
                    offsets = produce(connection, value, partitions)
                    acknowledged.update(dict.fromkeys(offsets.items(), value))
                    if request == requests:
                        has_enough.set()
                    if len(offsets) < len(partitions):
                        return

        producers = [threading.Thread(target=load, args=(range(first, PARTITIONS, 2),)) for first in (0, 1)]
        for producer in producers:
            producer.start()
        assert has_enough.wait(90), broker.tail()
        cut_power_and_mount(disk, broker)
        for producer in producers:
            producer.join()
        if cut % 2:
            cut_during_the_start(disk, broker, seed)
        broker.start()
        found = eventually(lambda: read(broker, starts), "the records")
        assert acknowledged.items() <= found.items(), f"cut {cut} lost {sorted(acknowledged.keys() - found.keys())[:10]}"
        # The next round also shows that the last record of this one is still there.
        starts |= {partition: offset for partition, offset in sorted(found)}
        total += len(acknowledged)
    print(f"{ROUNDS} cuts, {total} records acknowledged, {broker.log.read_text().count('replayed the journal')} replays")


def cut_during_the_start(disk, broker, seed):
    """As soon as a random segment has changed, or the journal is gone."""
    segment = broker.data / f"t-{seed.randrange(PARTITIONS)}" / f"{0:020}.log"
    changed_at = lambda: segment.exists() and segment.stat().st_mtime_ns
    before = changed_at()
    broker.process = subprocess.Popen(broker.command(), stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    eventually(lambda: changed_at() != before or not any(broker.data.glob(".corelog-journal-*")), "the replay")
    cut_power_and_mount(disk, broker)


@pytest.mark.loop_mount
@pytest.mark.parametrize("disk", KINDS[:1], indirect=True)
def test_apache_kafka_finds_all_records_after_the_replay_command_and_makes_a_journal_invalid(disk, request):
    node = Node(disk.image.parent / "node", log_dirs=disk.path / "data")
    data, starts = disk.path / "data", dict.fromkeys(range(4), 0)
    node.format_by("corelog")
    node.start("corelog")
    request.addfinalizer(lambda: node.process.kill())
    create_topics(node, "t", partitions=4, flush_messages=1)
    with Connection(node.address) as connection:
        acknowledged = {at: b"%d" % n for n in range(20) for at in produce(connection, b"%d" % n, starts).items()}
    assert len(acknowledged) == 80
    cut_power_and_mount(disk, node)
    # Whatever the kernel had written back, the last batch is now only in the journal.
    for segment in data.glob("t-*/*.log"):
        os.truncate(segment, segment.stat().st_size - 1)
    journal = {path: path.read_bytes() for path in data.glob(".corelog-journal-*")}

    verified = run([CORELOG, "verify", data], check=False)
    assert verified.code == 1 and "for 4 segments are only in the journal" in verified.out
    assert f"corelog replay-journal {data}" in run([CORELOG, "takeover", "--check", "--config", node.file], check=False).out
    backup = run([CORELOG, "backup", disk.path / "backup", "--config", node.file], check=False)
    assert backup.code == 1 and "replay-journal" in backup.err
    assert "to 4 segments" in run([CORELOG, "replay-journal", data]).out
    assert "only in the journal" not in run([CORELOG, "verify", data], check=False).out

    # As after kill -9, Kafka finds complete segments beside a journal.
    for path, content in journal.items():
        path.write_bytes(content)
    node.start("kafka")
    assert eventually(lambda: read(node, starts), "the records", 120) == acknowledged
    node.kill()
    for segment in data.glob("t-*/*.log"):
        os.truncate(segment, 0)
    assert "Restored 0 bytes" in run([CORELOG, "replay-journal", data]).out
