"""`corelog backup`, `verify` and `restore` (docs/operate/BACKUP.md)."""

import itertools
import os
import shutil
import socket
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from harness.clients import create_topic, kcat, rdk_load, rdk_produce, records
from harness.loopfs import LoopFs
from harness.observe import eventually
from harness.paths import CORELOG, SCRATCH
from harness.process import run
from kafka import KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition

pytestmark = pytest.mark.corelog

SMALL = {"offsets_topic_num_partitions": 2, "transaction_state_log_num_partitions": 2}
PARTITIONS = 4
INPUT = TopicPartition("ledger", 0)


def corelog(verb, broker, *words, check=True):
    dirs = broker.properties.get("log.dirs", broker.data)
    return run([CORELOG, verb, "--override", f"log.dirs={dirs}", *words], check=check)


def refusal(*words):
    done = corelog(*words, check=False)
    assert done.code == 1, done
    return done.err


def read_committed(broker, topic):
    return records(run(kcat(broker, "-Cet", topic, "-X", "fetch.wait.max.ms=10", "-f", "%p %o %k\t%s\n")).out)


def with_two_dirs(broker):
    broker.properties["log.dirs"] = f"{broker.data},{broker.directory}/second"
    return broker


def transact(broker, committed, stop):
    """Transaction n writes n to every partition and commits n as an offset. Every third is aborted."""
    producer = KafkaProducer(bootstrap_servers=broker.address, transactional_id="writer", retry_backoff_ms=5)
    producer.init_transactions()
    for n in itertools.takewhile(lambda _: not stop.is_set(), itertools.count(1)):
        producer.begin_transaction()
        for topic, partition in [*(("ledger", p) for p in range(PARTITIONS)), ("compacted", 0), ("expiring", 0)]:
            producer.send(topic, b"%d" % n, key=b"key", partition=partition)
        producer.send_offsets_to_transaction({INPUT: OffsetAndMetadata(n, "", -1)}, "group")
        producer.flush()
        if n % 3:
            producer.commit_transaction()
            committed.append(n)
        else:
            producer.abort_transaction()
    producer.close()


def last_transaction(broker):
    """Checks that all partitions and the group agree on it."""
    successor = KafkaProducer(bootstrap_servers=broker.address, transactional_id="writer")
    successor.init_transactions()  # ends the transaction that was open
    successor.close()
    consumer = KafkaConsumer(bootstrap_servers=broker.address, group_id="group", enable_auto_commit=False)
    last = consumer.committed(INPUT)
    consumer.close()
    found = [(record.partition, int(record.value)) for record in read_committed(broker, "ledger")]
    assert found == [(p, n) for p in range(PARTITIONS) for n in range(1, last + 1) if n % 3]
    assert int(read_committed(broker, "compacted")[-1].value) == last
    return last


def test_backups_during_transactions_compaction_and_retention_show_one_instant(make_broker):
    eager = {"log_retention_check_interval_ms": 20, "log_initial_task_delay_ms": 0, "log_cleaner_backoff_ms": 10}
    broker = with_two_dirs(make_broker(log_segment_delete_delay_ms=0, **SMALL, **eager)).start()
    create_topic(broker, "ledger", PARTITIONS, segment_ms=300)
    create_topic(broker, "compacted", segment_ms=10, cleanup_policy="compact", min_cleanable_dirty_ratio=0)
    create_topic(broker, "expiring", segment_ms=10, retention_ms=30)
    committed, stop, backups = [], threading.Event(), []
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(transact, broker, committed, stop)
        try:
            for number in range(int(os.environ.get("BACKUPS", 4))):
                wanted = len(committed) + 5
                eventually(lambda: len(committed) >= wanted or (writer.done() and writer.result()), "transactions", 90)
                backups.append((broker.directory / f"backup{number}", committed[-1]))
                corelog("backup", broker, backups[-1][0])
        finally:
            stop.set()
        writer.result()
    assert not list(broker.directory.glob("*/__corelog_backup*"))
    for backup, acknowledged in backups:
        restored = with_two_dirs(make_broker(**SMALL))
        corelog("restore", restored, backup)
        assert last_transaction(restored.start()) >= acknowledged
        restored.stop()
        run([CORELOG, "verify", backup])


def filled(broker):
    """Three segments of one record each."""
    create_topic(broker.start(), "t", segment_bytes=1 << 20)
    rdk_produce(broker, "t", [(None, letter * 600_000) for letter in "abc"])
    return broker.directory / "backup"


def letters(broker):
    return "".join(record.value[0] for record in read_committed(broker, "t"))


@pytest.mark.loop_mount
@pytest.mark.parametrize("kind, unused", [("xfs", " 0 hard-linked, 0 copied"), ("ext4", " 0 bytes reflinked")])
def test_a_backup_on_the_same_disk_shares_blocks_and_never_changes(make_broker, kind, unused):
    disk = LoopFs(SCRATCH / f"backup-{os.getpid()}", kind, 320)
    broker, restored = make_broker(log_dirs=disk.path / "data"), make_broker(log_dirs=disk.path / "restored")
    try:
        filled(broker)
        backup = disk.path / "backup"
        assert unused in corelog("backup", broker, backup).out
        assert " 0 hard-linked" in corelog("backup", broker, disk.path / "other", "--no-hard-links").out
        corelog("restore", restored, backup)
        links = [path.stat().st_nlink for path in sorted(backup.glob("*/t-0/*.log"))]
        assert links == ([2, 2, 1] if kind == "ext4" else [1, 1, 1])
        # As after a power cut: a closed segment is the active one again.
        broker.kill()
        max(broker.data.glob("t-0/*.log")).unlink()
        for node, expected in (broker, "abx"), (restored, "abcx"):
            rdk_produce(node.start(), "t", [(None, "x")])
            assert letters(node) == expected
        run([CORELOG, "verify", backup])
    finally:
        [node.kill() for node in (broker, restored) if node.running()]
        disk.remove()


def test_partitions_that_were_never_written_are_no_damage(make_broker):
    broker = make_broker().start()
    create_topic(broker, "unused", 3)
    for name, before in [("running", lambda: None), ("stopped", broker.stop)]:
        before()
        corelog("backup", broker, broker.directory / name)
        restored = make_broker()
        corelog("restore", restored, broker.directory / name)
        assert read_committed(restored.start(), "unused") == []
    run([CORELOG, "verify", broker.data])


def test_damage_is_found_and_not_restored(make_broker):
    broker, restored = make_broker(), make_broker()
    backup = filled(broker)
    broker.stop()
    corelog("backup", broker, backup, "--no-hard-links")
    first, _, last = sorted(backup.glob("*/t-0/*.log"))
    flip = lambda path: path.write_bytes(bytes(byte ^ (at == 99) for at, byte in enumerate(path.read_bytes())))
    for path, damage in [
        (first, os.unlink),
        (first, flip),
        (last, lambda path: os.truncate(path, 0)),
        (backup / "log-dir.0/bootstrap.checkpoint", flip),
        (backup / "backup.json", os.unlink),
    ]:
        intact = path.read_bytes()
        damage(path)
        done = run([CORELOG, "verify", backup], check=False)
        assert done.code != 0 and path.name in done.out + done.err
        assert refusal("restore", restored, backup) and not restored.data.exists()
        path.write_bytes(intact)
    first.unlink()
    corelog("restore", restored, backup, "--no-verify")
    assert not (restored.data / ".kafka_cleanshutdown").exists()
    assert letters(restored.start()) == "bc"


def test_mistakes_are_refused(make_broker):
    broker, other = with_two_dirs(make_broker()), with_two_dirs(make_broker())
    backup = filled(broker)
    assert "outside the log directory" in refusal("backup", broker, broker.data / "new" / "backup")
    assert "uses 2 directories" in refusal("backup", broker, backup, "--override", f"log.dirs={broker.data}")
    assert "meta.properties" in refusal("backup", other, backup)
    corelog("backup", broker, backup)
    assert "not empty" in refusal("backup", broker, backup)
    assert "not empty" in refusal("restore", broker, backup)
    assert "node.id is 2" in refusal("restore", other, backup, "--override", "node.id=2")
    assert "2 path(s) in log.dirs" in refusal("restore", make_broker(), backup)


def test_the_links_of_a_command_that_died_are_removed(make_broker):
    broker = make_broker()
    filled(broker)
    with socket.socket(socket.AF_UNIX) as command:
        command.connect(f"\0corelog-{broker.data.stat().st_dev}-{broker.data.stat().st_ino}")
        command.sendall(b"stage-backup MkU3OEVBNTcwNTJENDM2Qg 1")
        command.shutdown(socket.SHUT_WR)
        assert command.recv(100).startswith(b"staged ")
    eventually(lambda: not list(broker.data.glob("__corelog_backup*")), "the links are removed")


def test_a_cluster_replicates_during_backups_and_is_restored_as_a_whole(make_cluster):
    cluster = make_cluster("corelog", "corelog", controllers=["corelog"]).start()
    cluster.create_topic("t", [[1, 2], [2, 1]])
    on = lambda node, verb, name, *more: [CORELOG, verb, "-c", node.directory / "server.properties", node.directory / name, *more]
    load = rdk_load(cluster, "t", "--per-second", 1000, linger_ms=0)
    eventually(lambda: cluster.high_watermark("t"), "records")
    for node in cluster.brokers:
        run(on(node, "backup", "busy"))
        run([CORELOG, "verify", node.directory / "busy"])
    load.finish()
    written = read_committed(cluster, "t")
    for node in reversed(cluster.nodes):
        run(on(node, "backup", "idle"))
    cluster.close()
    for node in cluster.nodes:
        shutil.rmtree(node.data)
        assert "--cluster-node" in run(on(node, "restore", "idle"), check=False).err
        run(on(node, "restore", "idle", "--cluster-node"))
    cluster.start()
    for partition in 0, 1:
        cluster.wait_for_isr("t", partition=partition)
    eventually(lambda: read_committed(cluster, "t") == written, "all records")
