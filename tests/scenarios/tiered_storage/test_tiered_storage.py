"""Tiered storage on a standalone node: uploads, reads, retention, deletion, and a store that fails."""

import contextlib
import ctypes
import json
import shutil
import struct
import time

import crc32c
import pytest
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from harness.clients import franz_consume, java_consume, kcat_consume
from harness.cluster_admin import REQUEST_TIMED_OUT, wait_for
from harness.object_store import Minio
from harness.observe import ADMIN, metric
from harness.paths import CORELOG
from harness.process import run
from harness.share import share
from harness.tiered import (
    EARLIEST, EARLIEST_LOCAL, KAFKA_STORAGE_ERROR, LATEST_TIERED, MAX_TIMESTAMP, OFFSET_OUT_OF_RANGE, PENDING_UPLOAD, QUICK, TIERED,
    Standalone, Topic, health, records_of, timestamp, value,
)

pytestmark = pytest.mark.corelog
INVALID_CONFIG = 40


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    return tmp_path_factory.mktemp("tier")


@pytest.fixture(scope="module")
def node(_module_brokers, root):
    keys = {"corelog.remote.url": f"file://{root}", "corelog.shards": 5, "rsm.config.chunk.size": 512, "remote.fetch.max.wait.ms": 30000}
    internal = {f"{topic}.num.partitions": 1 for topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic")}
    heartbeats = {"group.share.heartbeat.interval.ms": 200, "group.share.min.heartbeat.interval.ms": 200}
    broker = _module_brokers(**QUICK, **ADMIN, **keys, **internal, **heartbeats, group_initial_rebalance_delay_ms=0)
    broker.properties["log.dirs"] = f"{broker.data},{broker.data}2"
    return Standalone(broker.start())


@pytest.fixture(scope="module")
def history(node):
    return Topic(node, "history").write(60).wait_until_remote()


@contextlib.contextmanager
def outage(root):
    """Every request fails while a file stands in the directory's place."""
    (other := root.with_name(root.name + "-file")).write_text("")

    def exchange():
        at_cwd, rename_exchange = -100, 2
        assert ctypes.CDLL(None).renameat2(at_cwd, bytes(root), at_cwd, bytes(other), rename_exchange) == 0

    exchange()
    try:
        yield
    finally:
        exchange()


def properties_file(broker):
    properties = {"listeners": f"PLAINTEXT://{broker.address}", **broker.properties}
    (file := broker.directory / "server.properties").write_text("".join(f"{key}={text}\n" for key, text in properties.items()))
    return file


def doctor(broker):
    findings = json.loads(run([CORELOG, "doctor", "--json", "--config", properties_file(broker)], check=False, timeout=90).out)["findings"]
    return {it["what"]: f"{it['verdict']}: {it['now']}" for it in findings if it["area"] == "tiered storage"}


def configure_broker(node, key, text):
    change = {"Name": key, "ConfigOperation": int(text is None), "Value": text}
    assert node.ask(44, 1, Resources=[{"ResourceType": 4, "ResourceName": "", "Configs": [change]}])["Responses"][0]["ErrorCode"] == 0


def test_clients_read_records_that_are_no_longer_on_the_disk(node, history, root):
    assert history.segment_starts(root) == list(range(0, 60, 10))
    wanted = [value(offset).decode() for offset in range(60)]
    for got in (kcat_consume(node.broker, "history"), franz_consume(node.broker, "history"), java_consume(node.broker, "history", 60)):
        assert [record.value for record in got] == wanted
    wait_for(lambda: metric(node.broker, "kafka_server_brokertopicmetrics_remotelogmetadatacount", topic="history") == 6, "the metric is 6")
    assert metric(node.broker, "kafka_server_brokertopicmetrics_remotefetchbytes_total", topic="history") > 18000
    assert metric(node.broker, "kafka_log_remote_remotelogmanager_remotelogreaderfetchrateandtime_seconds_count") >= 18
    wait_for(lambda: metric(node.broker, "kafka_log_remote_remotestoragethreadpool_remotelogreaderavgidlepercent") == 1, "no download runs")


def test_a_fetch_gets_whole_batches_within_its_limit_even_if_it_does_not_wait(history):
    assert [offset for offset, _ in records_of(history.fetch(13, max_bytes=1, wait_ms=0))] == list(range(10, 15))
    assert [offset for offset, _ in records_of(history.fetch(13, wait_ms=0))] == list(range(10, 20))
    history.check_records(max_bytes=700)


def test_list_offsets_covers_both_tiers(node):
    topic = Topic(node, "offsets").write(30).wait_until_remote()
    answer = lambda marker: topic.list_offset(marker)["Offset"]
    assert [answer(marker) for marker in (EARLIEST, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD, MAX_TIMESTAMP)] == [0, 30, 29, 30, 29]
    topic.write(5)
    assert [answer(at) for at in (0, timestamp(17), timestamp(17) + 1, timestamp(32), timestamp(35), MAX_TIMESTAMP)] == [0, 17, 18, 32, -1, 34]
    assert topic.list_offset(timestamp(17))["LeaderEpoch"] == topic.list_offset(EARLIEST)["LeaderEpoch"] >= 0


def test_a_share_group_reads_the_remote_tier(node, history):
    change = {"Name": "share.auto.offset.reset", "Value": "by_duration:P2D"}
    assert node.ask(44, 1, Resources=[{"ResourceType": 32, "ResourceName": "workers", "Configs": [change]}])["Responses"][0]["ErrorCode"] == 0
    assert sorted(offset for _, _, offset, _, _ in share("rest", node.broker, "history", "workers", 60)) == list(range(60))


def test_read_committed_finds_aborts_in_later_remote_and_local_segments(node):
    topic = Topic(node, "transactions", segment_ms=1)
    producers = {name: KafkaProducer(bootstrap_servers=node.broker.address, transactional_id=name) for name in ("a", "b", "c")}
    for producer in producers.values():
        producer.init_transactions()
        producer.begin_transaction()
    # Each batch is in a segment of its own, since it is much younger than the one before.
    for step, name in enumerate("abcbb"):
        producers[name].send("transactions", name.encode(), timestamp_ms=timestamp(step)).get(60)
    producers["a"].abort_transaction()
    producers["b"].commit_transaction()
    producers["c"].abort_transaction()
    for producer in producers.values():
        producer.close()
    topic.end = 8
    topic.wait_for_offset(-1, 8)

    def committed():
        consumer = KafkaConsumer(bootstrap_servers=node.broker.address, isolation_level="read_committed", auto_offset_reset="earliest")
        consumer.assign([partition := TopicPartition("transactions", 0)])
        got = []
        wait_for(lambda: got.extend(consumer.poll(200).get(partition, [])) or consumer.position(partition) >= 5, "the consumer reaches the markers")
        consumer.close()
        return [record.value for record in got]

    assert topic.configure(local_retention_ms=3_600_000) == 0
    topic.wait_for_offset(EARLIEST_LOCAL, 5)
    assert committed() == [b"b"] * 3
    topic.wait_until_remote()
    assert committed() == [b"b"] * 3


def test_retention_and_delete_records_raise_the_log_start_and_delete_objects(node, root):
    topic = Topic(node, "expiring").write(60).wait_until_remote()
    topics = [{"Name": "expiring", "Partitions": [{"PartitionIndex": 0, "Offset": 13}]}]
    assert node.ask(21, 2, Topics=topics, TimeoutMs=30000)["Topics"][0]["Partitions"][0]["LowWatermark"] == 13
    wait_for(lambda: len(topic.objects(root)) == 15, "the first segment is deleted")
    assert topic.fetch(12)["ErrorCode"] == OFFSET_OUT_OF_RANGE and topic.list_offset(0)["Offset"] == 13
    topic.check_records(13)
    size = max(file.stat().st_size for file in root.glob("expiring-*/0/*.log"))
    assert topic.configure(retention_bytes=size * 5 // 2) == 0
    wait_for(lambda: topic.segment_starts(root) == [30, 40, 50], "three segments are left")
    assert topic.list_offset(EARLIEST)["Offset"] == 30
    assert topic.configure(retention_ms=1000) == 0
    wait_for(lambda: not topic.objects(root), "all segments have expired")
    assert [topic.list_offset(marker)["Offset"] for marker in (EARLIEST, LATEST_TIERED)] == [60, 59]


def test_copying_is_stopped_and_tiering_turned_off_and_on_by_kafkas_rules(node, root):
    topic = Topic(node, "switched").write(20).wait_until_remote()
    stopped = {"remote.log.copy.disable": "true", "local.retention.ms": 1}
    for refused in ({"remote.storage.enable": "false"}, stopped, {"cleanup.policy": "compact"}):
        assert topic.configure(**refused) == INVALID_CONFIG
    assert topic.configure(remote_log_copy_disable="true") == 0
    topic.write(30).check_records()
    assert topic.segment_starts(root) == [0, 10]
    assert topic.configure(remote_storage_enable="false", remote_log_delete_on_disable="true") == 0
    wait_for(lambda: not topic.objects(root), "the objects are deleted")
    assert topic.list_offset(EARLIEST)["Offset"] == 20
    assert topic.configure(**TIERED, remote_log_copy_disable="false") == 0
    topic.wait_until_remote().check_records(20)


@pytest.mark.parametrize("lag", [{"remote.copy.lag.ms": -1, "remote.copy.lag.bytes": 2000}, {"remote.copy.lag.ms": None}], ids=["bytes", "age"])
def test_a_copy_lag_holds_back_the_newest_segments(node, root, lag):
    older_than_offset_10 = int(time.time() * 1000) - timestamp(10)
    topic = Topic(node, f"lagging{len(lag)}", **{key: limit or older_than_offset_10 for key, limit in lag.items()}).write(30)
    topic.wait_for_offset(LATEST_TIERED, 9)
    Topic(node, f"eager{len(lag)}").write(20).wait_until_remote()
    assert topic.segment_starts(root) == [0]
    assert topic.configure(remote_copy_lag_ms=2, local_retention_ms=1) == INVALID_CONFIG
    assert topic.configure(remote_copy_lag_ms=0) == 0
    topic.wait_for_offset(LATEST_TIERED, 19)


def test_an_outage_loses_nothing_blocks_no_local_read_and_leaves_no_object(node, root):
    unread, doomed = (Topic(node, name).write(20).wait_until_remote() for name in ("unread", "doomed"))
    waiting = Topic(node, "waiting")
    with outage(root):
        assert waiting.write(30).configure(local_retention_ms=1) == 0
        doomed.delete()
        wait_for(lambda: health(node.broker)["remote_storage"]["failing_partitions"] == 2, lambda: f"both fail: {health(node.broker)}")
        report = health(node.broker)
        assert report["status"] == "degraded" and report["remote_storage"]["copy_lag_segments"] == 2
        assert metric(node.broker, "corelog_remote_storage_failing") == 1
        assert metric(node.broker, "kafka_server_brokertopicmetrics_remotecopylagsegments", topic="waiting") == 2
        found = doctor(node.broker)
        assert "2 segment(s)" in found["waiting for upload"] and found["the broker's last error"].startswith("deviates: cannot "), found
        both = node.ask(1, 12, MaxWaitMs=30000, MinBytes=1, Topics=[unread.fetch_part(0), waiting.fetch_part(0)])["Responses"]
        assert [len(records_of(topic["Partitions"][0])) for topic in both] == [0, 10]
        assert unread.fetch(0)["ErrorCode"] == unread.list_offset(0)["ErrorCode"] == KAFKA_STORAGE_ERROR
        assert waiting.list_offset(EARLIEST_LOCAL)["Offset"] == 0
    waiting.wait_until_remote().check_records()
    unread.check_records()
    wait_for(lambda: not doomed.objects(root) and len(waiting.objects(root)) == 9, "only the finished segments are left")
    wait_for(lambda: health(node.broker)["status"] == "ok", "the node is healthy again")


def test_a_damaged_object_is_reported_while_other_consumers_read_well(node, history, root):
    topic = Topic(node, "damaged").write(10).wait_until_remote()
    [log] = root.glob("damaged-*/0/*.log")
    intact = log.read_bytes()
    log.write_bytes(bytes(len(intact)))
    assert topic.fetch(0)["ErrorCode"] == KAFKA_STORAGE_ERROR
    history.check_records(50)
    assert f"{log.name} is damaged" in health(node.broker)["remote_storage"]["error"]
    log.write_bytes(intact)
    topic.check_records()
    assert health(node.broker)["remote_storage"]["error"] is None


def test_quotas_hold_back_uploads_and_remote_reads_until_they_are_lifted(node, history):
    keys = [f"remote.log.manager.{kind}.max.bytes.per.second" for kind in ("copy", "fetch")]
    for key in keys:
        configure_broker(node, key, "1")
    configure_broker(node, "remote.fetch.max.wait.ms", "100")
    topic = Topic(node, "throttled").write(30)
    topic.wait_for_offset(LATEST_TIERED, 9)
    wait_for(lambda: records_of(history.fetch(0)), "the first read, which uses up the quota")
    answer = history.fetch(20)
    assert (answer["ErrorCode"], records_of(answer), topic.list_offset(LATEST_TIERED)["Offset"]) == (0, [], 9)
    for key in (*keys, "remote.fetch.max.wait.ms"):
        configure_broker(node, key, None)
    topic.wait_until_remote().check_records()


def test_a_move_to_another_log_directory_keeps_the_remote_records_and_the_producers(node):
    topic = Topic(node, "moved").write(20, producer_id=4711).wait_until_remote()
    (target,) = (path for path in node.broker.directory.glob("data*") if not (path / "moved-0").exists())
    response = node.ask(34, 2, Dirs=[{"Path": str(target), "Topics": [{"Name": "moved", "Partitions": [0]}]}])
    assert response["Results"][0]["Partitions"][0]["ErrorCode"] == 0
    wait_for(lambda: list(node.broker.directory.glob("data*/moved-0")) == [target / "moved-0"], "the log has moved")
    node.broker.restart()
    assert topic.send(15, producer_id=4711)["BaseOffset"] == 15
    topic.write(10, producer_id=4711).wait_until_remote().check_records()


def test_a_start_after_a_kill_uses_the_snapshot_and_ignores_a_damaged_one(node, root):
    topic = Topic(node, "many").write(1100)
    snapshot = node.broker.data / "corelog-remote-log-metadata"
    wait_for(snapshot.exists, "a snapshot is written")
    topic.write(100).configure(local_retention_ms=1)
    node.broker.kill()
    node.broker.start()
    topic.wait_until_remote().check_records(1050)
    assert "remote segments from" in node.broker.read_log()
    wait_for(lambda: len(topic.objects(root)) == 3 * len(set(topic.segment_starts(root))), "an interrupted upload leaves nothing")
    node.broker.stop()
    assert "many 0 0\n" in "".join(file.read_text() for file in node.broker.directory.glob("data*/log-start-offset-checkpoint"))
    for command in (["verify", node.broker.data], ["takeover", "--check", "--config", properties_file(node.broker)]):
        run([CORELOG, *command])
    snapshot.write_bytes(snapshot.read_bytes()[:-9])
    # As after a power cut, which leaves only the epochs of the local segments.
    next(node.broker.directory.glob("data*/many-0/leader-epoch-checkpoint")).write_text("0\n5\n")
    node.broker.start()
    topic.check_records(1150)
    wait_for(lambda: topic.list_offset(EARLIEST)["LeaderEpoch"] >= 0, "the epochs are restored")
    assert topic.list_offset(EARLIEST)["Offset"] == 0


def test_lost_metadata_is_rebuilt_from_the_manifests_and_gives_up_no_record(make_broker, tmp_path):
    node = Standalone(make_broker(**QUICK, **ADMIN, corelog_remote_url=f"file://{tmp_path}").start())
    topic = Topic(node, "t").write(20).wait_until_remote()
    node.broker.stop()
    for directory in node.broker.data.glob("__remote_log_metadata-*"):
        shutil.rmtree(directory)
    next(tmp_path.glob("t-*/0/00000000000000000000-*.rsm-manifest")).unlink()
    node.broker.start()
    topic.check_records(10)
    wait_for(lambda: "from offset 0 to 10" in str(health(node.broker).get("remote_storage")), lambda: f"the gap is named: {health(node.broker)}")
    assert (topic.list_offset(EARLIEST)["Offset"], topic.fetch(0, wait_ms=30000)["ErrorCode"]) == (0, KAFKA_STORAGE_ERROR)
    assert len(topic.objects(tmp_path)) == 5


def test_a_million_remote_segments_fit_into_300_mb(make_broker, tmp_path):
    broker = make_broker(**{**QUICK, "remote.log.manager.task.interval.ms": 30000}, **ADMIN, corelog_remote_url=f"file://{tmp_path}").start()
    node = Standalone(broker)
    node.create_topic("large", [[1]] * 100, remote_storage_enable="true", retention_ms=-1)
    wait_for(lambda: health(broker)["remote_storage"]["ready"], "the metadata topic is read")
    metadata_id, topic_id = (node.metadata(name)["Topics"][0]["TopicId"].bytes for name in ("__remote_log_metadata", "large"))
    broker.stop()
    for partition in broker.data.glob("large-*"):
        (partition / f"{100_000:020}.log").touch()
    # As docs/internals/STORAGE_FORMAT.md describes it.
    segment = struct.Struct(">16sqqqIiiBB")
    segments = b"".join(segment.pack(n.to_bytes(16, "big"), n * 10, n * 10 + 10, 0, 1 << 30, 1, 0, 1, 1) for n in range(10_000))
    partitions = b"".join(struct.pack(">16sii5sqI", topic_id, index, 5, b"large", 0, 10_000) + segments for index in range(100))
    content = struct.pack(">H16sI3q", 1, metadata_id, 3, 0, 0, 0) + partitions
    (broker.data / "corelog-remote-log-metadata").write_bytes(content + struct.pack(">I", crc32c.crc32c(content)))
    broker.start()
    wait_for(lambda: metric(broker, "kafka_server_brokertopicmetrics_remotelogmetadatacount", topic="large") == 1_000_000, "all are known")
    with open(f"/proc/{broker.pid}/status") as status:
        peak_kib = next(int(line.split()[1]) for line in status if line.startswith("VmHWM"))
    print(f"{broker.resident_mib():.0f} MiB resident, {peak_kib >> 10} MiB at most\n{broker.tail(3)}")
    assert peak_kib * 1024 < 300e6
    assert metric(broker, "corelog_remote_storage_requests_total", operation="list") <= 100, "an only replica lists once, at its start"


@pytest.mark.long
def test_a_store_that_hangs_holds_up_neither_local_reads_nor_a_stop(make_broker, tmp_path):
    with contextlib.closing(Minio(tmp_path)) as minio:
        node = Standalone(make_broker(**QUICK, **ADMIN, **(bucket := minio.bucket()).properties()).start())
        remote, local = Topic(node, "remote").write(20).wait_until_remote(), Topic(node, "local")
        minio.pause()
        assert local.write(30).configure(local_retention_ms=1) == 0
        both = node.ask(1, 12, MaxWaitMs=30000, MinBytes=1, Topics=[remote.fetch_part(0), local.fetch_part(0)])["Responses"]
        assert [len(records_of(topic["Partitions"][0])) for topic in both] == [0, 10]
        assert (answer := remote.fetch(0))["ErrorCode"] == 0 and not records_of(answer)
        topics = [{"Name": "remote", "Partitions": [{"PartitionIndex": 0, "Timestamp": 0}]}]
        assert node.ask(2, 11, ReplicaId=-1, Topics=topics, TimeoutMs=200)["Topics"][0]["Partitions"][0]["ErrorCode"] == REQUEST_TIMED_OUT
        node.broker.restart()
        assert local.list_offset(EARLIEST_LOCAL)["Offset"] == 0
        minio.resume()
        local.wait_until_remote().check_records()
        remote.check_records()
        wait_for(lambda: len(bucket.keys()) == 16, lambda: f"only finished segments are left: {bucket.keys()}")
