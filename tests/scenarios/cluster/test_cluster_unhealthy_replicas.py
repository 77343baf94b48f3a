"""A replica with a full, stalled or damaged disk gives way, says why, and returns by itself."""

import contextlib
import itertools
import json
import os
import shutil
import signal

import pytest
from kafka.record.memory_records import MemoryRecords

from harness.clients import kcat
from harness.cluster import CORELOG, JAVA, wait_for
from harness.coordinators import OFFSETS, TRANSACTIONS, TransactionalProducer, ask_leader, is_stable
from harness.logs import replica
from harness.loopfs import FaultyFs, LoopFs
from harness.observe import get, metric
from harness.paths import SCRATCH
from harness.process import run
from harness.tiered import warnings
from harness.variants import long

pytestmark = pytest.mark.corelog
NOT_LEADER_OR_FOLLOWER, KAFKA_STORAGE_ERROR = 6, 56
#: only the mechanism under test may take a replica out of the ISR within a scenario's deadline
NEVER_LAGS = {"replica_lag_time_max_ms": 600_000}
RECORDS = [b"%d " % n + bytes(400_000) for n in range(7)]


@pytest.fixture(scope="module")
def nodes(module_clusters):
    return module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], replica_lag_time_max_ms=4000)


@pytest.fixture
def cluster(nodes):
    return nodes.start()


@pytest.fixture
def disk():
    disk = LoopFs(SCRATCH / f"replica-{os.getpid()}", "ext4", 32)
    yield disk
    disk.remove()


@pytest.fixture
def slow_disk():
    disk = FaultyFs(SCRATCH / f"stalled-{os.getpid()}", "ext4", 32, "sync")
    yield disk
    disk.remove()


def start_with_disk(cluster, disk):
    """Broker 1 has its logs on `disk`, and its metadata elsewhere."""
    cluster[1].log_dirs = [disk.path / "data"]
    cluster[1].configure(metadata_log_dir=cluster[1].directory / "metadata")
    return cluster.start()


def health(broker):
    return json.loads(get(broker, "/health")[1])


def write(cluster, topic, value, partition=0, via=None):
    """Asks `via` for the leader, and retries as a producer does."""

    def accepted():
        leader = cluster.wait_for_leader(topic, partition=partition, via=via)
        return cluster.produce(topic, [value], partition, timeout_ms=2000, via=leader) == 0

    wait_for(accepted, f"{topic} takes a record", 60)


def read(cluster, topic):
    """All values, as a consumer gets them: it retries after an error or a wrong checksum, and skips what the leader skips."""
    end, found = cluster.high_watermark(topic), {}

    def is_complete():
        partitions = [{"Partition": 0, "FetchOffset": max(found, default=-1) + 1, "PartitionMaxBytes": 1 << 20, "CurrentLeaderEpoch": -1}]
        response = cluster.ask(1, 11, cluster.wait_for_leader(topic), ReplicaId=-1, MaxBytes=1 << 20, SessionEpoch=-1, Topics=[{"Topic": topic, "Partitions": partitions}])
        batches = MemoryRecords(response["Responses"][0]["Partitions"][0]["Records"] or b"")
        while batches.has_next() and (batch := batches.next_batch()).validate_crc():
            found.update({record.offset: record.value for record in batch})
        return end - 1 in found

    wait_for(is_complete, lambda: f"{topic} is read up to {end}: {list(found)}", 60)
    return list(found.values())


def with_segments(cluster, topic, replicas=(1, 2, 3), **configs):
    """A topic of four segments. Returns those of broker 1."""
    cluster.create_topic(topic, [replicas], segment_bytes=1 << 20, **configs)
    for value in RECORDS:
        assert cluster.produce(topic, [value]) == 0
    cluster.wait_for_equal_replicas(topic)
    return sorted(cluster[1].partition_dir(topic).glob("*.log"))


def wait_for_repair(cluster, topic):
    """Broker 1 is online, in sync and has every record, and no old log is left."""
    cluster.wait_for_state(topic, lambda state: state.isr == set(state.replicas) and not state.offline, "all replicas are back")
    assert len(cluster.wait_for_equal_replicas(topic)) >= len(RECORDS)
    wait_for(lambda: all(it["partition"] != f"{topic}-0" for it in health(cluster[1])["replica_faults"]), "the repair ends", 60)
    wait_for(lambda: not list(cluster[1].data.glob(f"{topic}-0.*")), "the old log is deleted", 30)


@pytest.mark.loop_mount
@pytest.mark.parametrize("controller", [CORELOG, *long(JAVA)])
def test_replicas_on_a_full_disk_give_way_and_return(disk, make_cluster, controller):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, CORELOG, controllers=[controller], **NEVER_LAGS), disk)
    for topic, replicas in {"led": [1, 2, 3], "followed": [2, 3, 1], "idle": [1, 2, 3], "single": [1]}.items():
        cluster.create_topic(topic, [replicas], min_insync_replicas=2)
        write(cluster, topic, b"before")
    with open(disk.path / "filler", "wb", buffering=0) as file:
        while not health(cluster[1])["full_log_dirs"]:
            with contextlib.suppress(OSError):
                while True:
                    file.write(bytes(1 << 16))
            cluster.produce("single", [bytes(900_000)])
        for topic in ("led", "followed", "idle"):
            cluster.wait_for_state(topic, lambda state: (state.isr, state.offline) == ({2, 3}, {1}), "broker 1 gives way")
        wanted = [{"Topic": "followed", "Partitions": [{"Partition": 0, "FetchOffset": 1, "PartitionMaxBytes": 1000}]}]
        fetch_error = lambda: cluster.ask(1, 12, cluster[1], Topics=wanted, RackId="a")["Responses"][0]["Partitions"][0]["ErrorCode"]
        # The partition's core may apply the metadata later than the core that answered Metadata.
        wait_for(lambda: fetch_error() == NOT_LEADER_OR_FOLLOWER, "broker 1 refuses consumers", 30)
        write(cluster, "led", b"meanwhile")
        write(cluster, "followed", b"meanwhile")
        assert metric(cluster[2], "kafka_server_replicamanager_isrexpands_total") == 0
        assert read(cluster, "single")[0] == b"before" and cluster.produce("single", [b"refused"]) == KAFKA_STORAGE_ERROR
        cluster.create_topic("new", [[1, 2, 3]])
        write(cluster, "new", b"meanwhile")
    (disk.path / "filler").unlink()
    for topic in ("led", "followed", "idle", "new"):
        cluster.wait_for_state(topic, lambda state: (state.isr, state.offline) == ({1, 2, 3}, set()), "broker 1 is back")
        cluster.wait_for_equal_replicas(topic)
    cluster.move_leader("led", 1)
    assert read(cluster, "led") == [b"before", b"meanwhile"]


@pytest.mark.loop_mount
def test_a_java_leader_does_not_wait_for_a_follower_with_a_full_disk(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, JAVA, CORELOG, controllers=[CORELOG], **NEVER_LAGS), disk)
    for topic, replicas in {"followed": [2, 3, 1], "single": [1]}.items():
        cluster.create_topic(topic, [replicas], min_insync_replicas=1)
        write(cluster, topic, b"before")
    with open(disk.path / "filler", "wb", buffering=0) as file:
        while not health(cluster[1])["full_log_dirs"]:
            with contextlib.suppress(OSError):
                while True:
                    file.write(bytes(1 << 16))
            cluster.produce("single", [bytes(900_000)])
        cluster.wait_for_state("followed", lambda state: state.isr == {2, 3}, "broker 1 gives way")
        write(cluster, "followed", b"meanwhile")
    (disk.path / "filler").unlink()
    cluster.wait_for_state("followed", lambda state: state.isr == {1, 2, 3}, "broker 1 is back")
    write(cluster, "single", b"after")


@pytest.mark.loop_mount
def test_a_leader_on_a_full_disk_gives_way_only_when_its_follower_has_all_acknowledged_records(disk, make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=60_000, **NEVER_LAGS)
    start_with_disk(cluster, disk)
    for topic, replicas in {"behind": [1, 2], "level": [1, 3], "single": [1]}.items():
        cluster.create_topic(topic, [replicas])
    cluster[2].freeze()
    # More than the fetches that wait at the leader can take.
    values = [b"%d " % n + bytes(900_000) for n in range(12)]
    assert not any(cluster.produce("behind", [value], acks=1, via=cluster[1]) for value in values)
    disk.fill()
    wait_for(lambda: cluster.produce("single", [bytes(900_000)], via=cluster[1]) == KAFKA_STORAGE_ERROR, "the disk is full", 30)
    cluster.wait_for_leader("level", 3, via=cluster[3])
    assert cluster.partitions("behind", via=cluster[3])[0].leader == 1
    cluster[2].thaw()
    cluster.wait_for_leader("behind", 2)
    assert read(cluster, "behind") == values


@pytest.mark.loop_mount
def test_the_last_replica_serves_reads_when_all_disks_fill_together(make_disk, make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=60_000, **NEVER_LAGS)
    disks = {node: make_disk(32) for node in (1, 2)}
    for node, disk in disks.items():
        cluster[node].log_dirs = [disk.path / "data"]
        cluster[node].configure(metadata_log_dir=cluster[node].directory / "metadata")
    cluster.start()
    for topic, replicas in {"shared": [1, 2], "own1": [1], "own2": [2]}.items():
        cluster.create_topic(topic, [replicas])
        write(cluster, topic, b"before")
    # Neither broker can learn that the other gives way.
    controller = cluster.controllers[0]
    controller.freeze()
    for node, disk in disks.items():
        with open(disk.path / "filler", "wb", buffering=0) as file:
            while not health(cluster[node])["full_log_dirs"]:
                with contextlib.suppress(OSError):
                    while True:
                        file.write(bytes(1 << 16))
                cluster.produce(f"own{node}", [bytes(900_000)], via=cluster[node])
    controller.thaw()
    cluster.wait_for_state("shared", lambda state: len(state.offline) == 1, "one broker gives way")
    assert read(cluster, "shared") == [b"before"]
    for disk in disks.values():
        with open(disk.path / "filler", "ab", buffering=0) as file, contextlib.suppress(OSError):
            while True:
                file.write(bytes(1024))
    cluster.ask(19, 7, Topics=[{"Name": "new", "NumPartitions": 1, "ReplicationFactor": 2}], timeoutMs=30000)
    wait_for(lambda: all("until the disk has free space" in cluster[node].read_log() for node in disks), "no log can be created")
    for disk in disks.values():
        (disk.path / "filler").unlink()
    write(cluster, "new", b"after")
    cluster.wait_for_state("shared", lambda state: (state.isr, state.offline) == ({1, 2}, set()), "both are back")
    assert not [line for node in cluster.nodes for line in node.read_log().splitlines() if " WARN " in line and "unclean" in line]


@pytest.mark.loop_mount
def test_replicas_on_a_disk_that_does_not_flush_give_way_and_return(slow_disk, make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_log_dir_stall_timeout_ms=2000, **NEVER_LAGS)
    start_with_disk(cluster, slow_disk).create_topic("flushed", [[1, 2]], flush_messages=1)
    write(cluster, "flushed", b"before")
    slow_disk.device.process.send_signal(signal.SIGSTOP)
    try:
        cluster.produce("flushed", [b"stuck"], timeout_ms=100)
        cluster.wait_for_leader("flushed", 2, via=cluster[2])
        write(cluster, "flushed", b"meanwhile", via=cluster[2])
        wait_for(lambda: "log dir is stalled" in cluster[1].read_log(), "the log names the cause", 30)
    finally:
        slow_disk.device.process.send_signal(signal.SIGCONT)
    cluster.wait_for_isr("flushed")
    assert b"meanwhile" in cluster.wait_for_equal_replicas("flushed")[-1]
    assert metric(cluster[1], "corelog_log_dir_stalled") == 0


@pytest.mark.loop_mount
@pytest.mark.parametrize("core", [0, 1])
def test_a_broker_is_fenced_while_a_frozen_file_system_blocks_one_of_its_cores(disk, make_cluster, core):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_log_dir_stall_timeout_ms=2000, **NEVER_LAGS)
    cluster[1].configure(corelog_shards=4)
    start_with_disk(cluster, disk).create_topic("frozen", [[1, 2]] * 4)
    for partition in range(4):
        write(cluster, "frozen", b"before", partition)
    # Partitions go round the cores from a place that the topic id gives. The first core sends the heartbeats.
    on_core = (core - (cluster.metadata("frozen")["Topics"][0]["TopicId"].int >> 96)) % 4
    run(["fsfreeze", "--freeze", disk.path])
    try:
        data = [{"Name": "frozen", "PartitionData": [{"Index": on_core, "Records": cluster[1].batches("frozen")[0]}]}]
        with pytest.raises(ConnectionResetError):
            cluster.ask(0, 9, cluster[1], Acks=-1, TimeoutMs=30000, TopicData=data)
        wait_for(lambda: f"frozen-{on_core}/" in cluster[1].read_log(), "the log names the file", 30)
        wait_for(lambda: cluster.unfenced(cluster[2]) == {2}, "broker 1 is fenced", 60)
        for partition in range(4):
            write(cluster, "frozen", b"meanwhile", partition, via=cluster[2])
    finally:
        run(["fsfreeze", "--unfreeze", disk.path])
    for partition in range(4):
        cluster.wait_for_isr("frozen", partition=partition)
        cluster.wait_for_equal_replicas("frozen", partition)


@pytest.mark.loop_mount
def test_a_leader_whose_only_disk_freezes_hands_over_what_it_has_acknowledged(disk, make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_log_dir_stall_timeout_ms=2000, broker_session_timeout_ms=3_600_000, **NEVER_LAGS)
    cluster[1].configure(corelog_shards=1)
    start_with_disk(cluster, disk).create_topic("t", [[1, 2]])
    write(cluster, "t", b"before")
    cluster[2].freeze()
    # The first may be in the response to the follower's last fetch.
    assert [cluster.produce("t", [value], acks=1, via=cluster[1]) for value in (b"first", b"second")] == [0, 0]
    run(["fsfreeze", "--freeze", disk.path])
    try:
        assert cluster.produce("t", [b"unwritten"], acks=1, timeout_ms=1, via=cluster[1]) != 0
        cluster[2].thaw()
        cluster.wait_for_leader("t", 2, via=cluster[2])
        assert b"second" in cluster[2].batches("t")[-1]
    finally:
        run(["fsfreeze", "--unfreeze", disk.path])


@pytest.mark.loop_mount
def test_a_leader_that_gave_way_for_its_disk_leads_again_when_its_successor_dies(disk, make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_log_dir_stall_timeout_ms=2000, **NEVER_LAGS)
    cluster[1].configure(corelog_log_dir_isolation_enable="true")
    start_with_disk(cluster, disk).create_topic("t", [[1, 2]], min_insync_replicas=2)
    write(cluster, "t", b"before")
    run(["fsfreeze", "--freeze", disk.path])
    try:
        assert cluster.produce("t", [b"unwritten"], timeout_ms=1, via=cluster[1]) != 0
        cluster.wait_for_leader("t", 2, via=cluster[2])
        cluster[2].kill()
    finally:
        run(["fsfreeze", "--unfreeze", disk.path])
    cluster.wait_for_leader("t", 1)
    assert "unclean" not in cluster[100].read_log()


def test_a_wrong_base_offset_does_not_spread_to_a_new_replica(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.create_topic("t", [[1, 2]])
    # Each fetch has one whole batch, so no follower sees the offsets fall.
    assert not any(cluster.produce("t", [bytes(600_000)]) for _ in range(8))
    intact = cluster.wait_for_equal_replicas("t")
    (segment,) = cluster[1].partition_dir("t").glob("*.log")
    overwrite(segment, len(intact[0]) + 7, b"\5")
    cluster.reassign("t", [1, 3])
    assert cluster.wait_for_equal_replicas("t") == intact


def remove(segment, suffixes="*"):
    for file in segment.parent.glob(f"{segment.stem}.{suffixes}"):
        file.unlink()


def overwrite(file, position, data):
    with open(file, "r+b") as opened:
        opened.seek(position)
        opened.write(data)


DAMAGE = {
    "first-segment": lambda segments: remove(segments[0]),
    "middle-segment": lambda segments: remove(segments[1]),
    "middle-log-file": lambda segments: segments[1].unlink(),
    "last-segment": lambda segments: remove(segments[-1]),
    "short-segment": lambda segments: os.truncate(segments[1], 500_000),
    "short-last-segment": lambda segments: os.truncate(segments[-1], 1000),
    "batch-header": lambda segments: overwrite(segments[1], 0, bytes(100)),
    "malformed-id": lambda segments: (segments[0].parent / "partition.metadata").write_text("garbage\n"),
    "missing-id": lambda segments: (segments[0].parent / "partition.metadata").unlink(),
}


@pytest.mark.parametrize("controller", [CORELOG, *long(JAVA)])
def test_logs_that_were_damaged_while_their_leader_was_down_are_repaired(make_cluster, controller):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[controller]).start()
    segments = {topic: with_segments(cluster, topic, min_insync_replicas=2) for topic in DAMAGE}
    for id in (3, 2, 1):
        cluster[id].stop()
    for topic, damage in DAMAGE.items():
        damage(segments[topic])
    cluster[1].start()
    report = wait_for(lambda: (it := health(cluster[1]))["status"] != "unavailable" and it, "the end of its start")
    faults = {it["partition"]: it["fault"].replace("awaiting_replica", "damaged") for it in report["replica_faults"]}
    expected = {"first-segment-0": "damaged", "middle-log-file-0": "damaged", "malformed-id-0": "unopened"}
    if controller == JAVA:
        # A corelog controller takes such logs into its comparison at once.
        expected |= dict.fromkeys(["last-segment-0", "short-last-segment-0", "missing-id-0"], "incomplete")
    assert report["status"] == "degraded" and expected.items() <= faults.items()
    wait_for(lambda: metric(cluster[1], "corelog_unhealthy_replicas", fault="awaiting_replica") >= 4, "the damaged logs go online", 30)
    cluster.wait_for_leader("middle-log-file", 1)
    cluster.start()
    for topic in DAMAGE:
        cluster.wait_for_state(topic, lambda state: state.isr >= {2, 3}, "the intact replicas are in sync")
        assert read(cluster, topic) == RECORDS, topic
    for topic in DAMAGE.keys() - {"missing-id"}:
        wait_for_repair(cluster, topic)
    assert len(cluster.wait_for_equal_replicas("missing-id")) == len(RECORDS)
    wait_for(lambda: health(cluster[1])["status"] == "ok", lambda: f"no fault is left: {health(cluster[1])}", 30)
    assert metric(cluster[1], "corelog_replica_rebuilds_total") == 1, "only for the malformed id"


def test_replicas_with_different_holes_all_end_up_whole_and_fetch_only_those(cluster):
    segments = with_segments(cluster, "holes", min_insync_replicas=2)
    batches = cluster[1].batches("holes")
    for id in (3, 2, 1):
        cluster[id].stop()
    # Each closed segment stays on one broker.
    for id, segment in itertools.permutations(range(3), 2):
        (cluster[id + 1].partition_dir("holes") / segments[segment].name).unlink()
    wait_for_repair(cluster.start(), "holes")
    assert cluster.wait_for_equal_replicas("holes") == batches and read(cluster, "holes") == RECORDS
    assert metric(cluster[1], "corelog_replica_repaired_bytes_total") == sum(map(len, batches[2:6]))


@pytest.mark.parametrize("elections", [[3], [2, 3]], ids=["epoch-begins-in-the-hole", "epoch-lies-in-the-hole"])
def test_a_log_that_has_lost_a_segment_and_its_leader_epochs_gets_all_records_back(cluster, elections):
    topic = f"epochs-{len(elections)}"
    cluster.create_topic(topic, [[1, 2, 3]], segment_bytes=1 << 20, min_insync_replicas=2)
    for offset, value in enumerate(RECORDS):
        if offset in elections:
            cluster.move_leader(topic, 2 + elections.index(offset))
        assert cluster.produce(topic, [value]) == 0
    batches = cluster.wait_for_equal_replicas(topic)
    cluster[1].stop()
    (cluster[1].partition_dir(topic) / f"{2:020}.log").unlink()
    (cluster[1].partition_dir(topic) / "leader-epoch-checkpoint").write_bytes(b"")
    wait_for_repair(cluster.start(), topic)
    assert cluster[1].batches(topic) == batches


def test_a_leader_is_repaired_from_the_old_log_of_a_replica_that_is_rebuilt_from_it(cluster):
    segments = with_segments(cluster, "only-stray", replicas=[1, 2])
    batches = cluster[1].batches("only-stray")
    cluster[2].stop()
    stray = cluster[2].partition_dir("only-stray").rename(cluster[2].data / f"only-stray-0.{'a' * 32}-stray")
    (stray / "corelog-stray.rebuild").touch()
    overwrite(segments[1], 200_000, b"flipped")
    cluster[2].start()
    wait_for_repair(cluster, "only-stray")
    assert cluster.wait_for_equal_replicas("only-stray") == batches
    wait_for(lambda: not stray.exists(), "the old log is deleted", 30)


def test_a_broker_answers_only_the_repairs_that_are_meant_for_it(cluster):
    with_segments(cluster, "addressed")
    topics = [{"TopicId": cluster.metadata("addressed")["Topics"][0]["TopicId"], "Partitions": [{"Partition": 0, "PartitionMaxBytes": 1}]}]
    fetch = lambda rack: cluster.ask(1, 13, cluster[2], ReplicaId=-1, Topics=topics, RackId=rack)
    assert RECORDS[0] in fetch("corelog-repair-2")["Responses"][0]["Partitions"][0]["Records"]
    with pytest.raises(ConnectionError):
        fetch("corelog-repair-3")


@pytest.mark.loop_mount
def test_a_log_that_does_not_fit_twice_is_copied_only_when_an_operator_has_removed_the_old_one(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, controllers=[CORELOG]), disk)
    segments = with_segments(cluster, "large", replicas=[1, 2])
    (disk.path / "filler").write_bytes(bytes(disk.free_bytes() - 2_500_000))
    cluster[1].stop()
    DAMAGE["malformed-id"](segments)
    cluster[1].start()
    (warning,) = wait_for(lambda: health(cluster[1]).get("log_warnings"), "the warning", 30)
    assert (warning["partition"], warning["kind"]) == ("large-0", "repair")
    assert "no room" in replica(cluster[1], "--rebuild", "large-0", check=False).err
    assert all(segment.exists() for segment in segments) and not health(cluster[1])["full_log_dirs"]
    cluster[1].stop()
    shutil.rmtree(segments[0].parent)
    cluster[1].start()
    wait_for_repair(cluster, "large")
    wait_for(lambda: health(cluster[1])["status"] == "ok", lambda: f"no fault is left: {health(cluster[1])}", 30)


@pytest.mark.parametrize("damage", ["middle-segment", "short-segment"])
def test_a_follower_finds_missing_records_that_nobody_reads(cluster, damage):
    segments = with_segments(cluster, f"unread-{damage}", replicas=[2, 1])
    cluster[1].stop()
    DAMAGE[damage](segments)
    cluster[1].start()
    wait_for(lambda: metric(cluster[1], "corelog_replica_repaired_bytes_total") > 0, "the repair", 60)
    wait_for_repair(cluster, f"unread-{damage}")


def test_a_follower_repairs_an_active_segment_that_was_deleted(cluster):
    with_segments(cluster, "unlinked", replicas=[2, 1])[-1].unlink()
    repaired = metric(cluster[1], "corelog_replica_repaired_bytes_total")
    for value in RECORDS:
        write(cluster, "unlinked", value)
    wait_for(lambda: metric(cluster[1], "corelog_replica_repaired_bytes_total") > repaired, "the repair", 60)
    wait_for_repair(cluster, "unlinked")


def test_one_of_two_replicas_with_wrong_leader_epochs_is_rebuilt_only_on_order(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster.move_leader("t", 2)
    write(cluster, "t", b"next epoch")
    cluster[1].stop()
    segments[1].unlink()
    epochs = segments[0].with_name("leader-epoch-checkpoint")
    epochs.write_text(epochs.read_text().replace(f" {len(RECORDS)}\n", " 1\n"))
    cluster[1].start()
    wait_for(lambda: "two other replicas" in str(health(cluster[1])), "the warning", 60)
    assert metric(cluster[1], "corelog_replica_rebuilds_total") == 0
    replica(cluster[1], "--rebuild", "t-0")
    wait_for_repair(cluster, "t")


def test_an_accepted_loss_does_not_pass_for_compaction_on_a_copy_either(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG]).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].stop()
    cluster[1].stop()
    segments[1].unlink()
    (cluster[1].data / "cleaner-offset-checkpoint").write_text("0\n1\nt 0 6\n")
    cluster[1].start()
    wait_for(lambda: "awaiting_replica" in str(health(cluster[1])), "the repair waits", 30)
    replica(cluster[1], "--accept", "t-0")
    wait_for(lambda: not health(cluster[1])["replica_faults"], "the repair ends", 60)
    cluster.start().wait_for_isr("t")
    assert cluster.ask(45, 0, Topics=[{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Replicas": [3, 2]}]}])["ErrorCode"] == 0
    cluster.wait_for_leader("t", 3, via=cluster[2])
    cluster.wait_for_leader("t", 3, via=cluster[3])
    assert (cluster[3].data / "t-0/corelog-gaps").read_text().splitlines()[-1] == "2 4"


@pytest.mark.parametrize("ending", ["return", "operator", "timeout"])
def test_readers_wait_for_offsets_that_only_an_absent_replica_has(make_cluster, ending):
    wait_ms = 0 if ending == "timeout" else 600_000
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_repair_reader_wait_ms=wait_ms).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].stop()
    cluster[1].stop()
    segments[1].unlink()
    cluster[1].start()
    faults = lambda: [it["fault"] for it in health(cluster[1])["replica_faults"]]
    wait_for(lambda: faults() == ["awaiting_replica"], "the repair waits", 30)
    cluster.high_watermark("t")
    if ending != "timeout":
        partitions = [{"Partition": 0, "FetchOffset": 2, "PartitionMaxBytes": 1 << 20, "CurrentLeaderEpoch": -1}]
        response = cluster.ask(1, 11, cluster[1], ReplicaId=-1, MaxBytes=1 << 20, SessionEpoch=-1, Topics=[{"Topic": "t", "Partitions": partitions}])
        assert response["Responses"][0]["Partitions"][0]["ErrorCode"] == KAFKA_STORAGE_ERROR
        cluster[2].start() if ending == "return" else replica(cluster[1], "--accept", "t-0")
        wait_for(lambda: not faults(), "the repair ends", 30)
    if ending == "operator":
        cluster[1].restart()
    assert read(cluster, "t") == (RECORDS if ending == "return" else RECORDS[:2] + RECORDS[4:])
    assert faults() == (["awaiting_replica"] if ending == "timeout" else [])


def test_nobody_waits_for_an_absent_replica_at_a_gap_that_an_earlier_compaction_left(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.create_topic("t", [[1, 2]])
    assert cluster.produce("t", [b"record"]) == 0
    (batch,) = cluster[1].batches("t")
    cluster[2].stop()
    cluster.wait_for_isr("t", [1])
    cluster[1].stop()
    # A Java follower of a formerly compacted topic has such segments, and no cleaner checkpoint.
    directory = cluster[1].partition_dir("t")
    for file in directory.glob("0*"):
        file.unlink()
    for offsets in [(0, 1), (5, 6), (7, 9), (10,)]:
        (directory / f"{offsets[0]:020}.log").write_bytes(b"".join(offset.to_bytes(8, "big") + bytes(batch[8:]) for offset in offsets))
    cluster[1].start()
    cluster.wait_for_leader("t", 1)
    assert len(read(cluster, "t")) == 7
    cluster.reassign("t", [1, 2, 3], wait=False)
    cluster.wait_for_isr("t", [1, 3])
    assert not warnings(cluster[1])


def test_the_wait_of_readers_also_ends_for_a_segment_that_vanished_under_the_leader(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_repair_reader_wait_ms=0).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].stop()
    # This closes the files.
    cluster[1].restart()
    segments[1].unlink()
    assert read(cluster, "t") == RECORDS[:2] + RECORDS[4:]
    wait_for_repair(cluster.start(), "t")


@pytest.mark.parametrize("is_running", [False, True], ids=["stopped", "running"])
def test_the_wait_of_consumers_also_ends_for_a_torn_segment(make_cluster, is_running):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_repair_reader_wait_ms=0).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].stop()
    cluster[1].restart() if is_running else cluster[1].stop()
    DAMAGE["short-segment"](segments)
    if not is_running:
        cluster[1].start()
    assert read(cluster, "t") == RECORDS[:3] + RECORDS[4:]
    wait_for_repair(cluster.start(), "t")


def test_an_accepted_torn_segment_of_an_only_replica_stays_readable_and_accepted(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[CORELOG]).start()
    segments = with_segments(cluster, "t", replicas=[1])
    cluster[1].stop()
    DAMAGE["short-segment"](segments)
    assert read(cluster.start(), "t") == RECORDS[:3] + RECORDS[4:]
    wait_for(lambda: warnings(cluster[1]) == [("t-0", "records_lost")], "the warning", 30)
    replica(cluster[1], "--accept", "t-0")
    cluster[1].restart()
    assert read(cluster, "t") == RECORDS[:3] + RECORDS[4:] and not warnings(cluster[1])


def test_a_coordinator_that_skipped_a_hole_loads_again_after_the_repair(make_cluster):
    properties = {"offsets_topic_num_partitions": 1, "offsets_topic_replication_factor": 2, "log_cleaner_enable": "false"}
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_repair_reader_wait_ms=0, **properties).start()
    cluster.create_topic("t", [[1, 2]])
    cluster.ask(10, 3, Key="any", KeyType=0)
    cluster.wait_for_isr(OFFSETS)
    resource = {"ResourceType": 2, "ResourceName": OFFSETS, "Configs": [{"Name": "segment.ms", "Value": "1"}]}
    assert cluster.ask(44, 1, Resources=[resource])["Responses"][0]["ErrorCode"] == 0

    def commit(group):
        topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": 50}]}]
        ask_leader(cluster, OFFSETS, 8, 8, GroupId=group, GenerationIdOrMemberEpoch=-1, Topics=topics)
        return sorted(cluster[1].partition_dir(OFFSETS).glob("*.log"))

    def committed():
        response = ask_leader(cluster, OFFSETS, 9, 7, GroupId="first", Topics=[{"Name": "t", "PartitionIndexes": [0]}])
        return response["Topics"][0]["Partitions"][0]["CommittedOffset"]

    [first] = commit("first")
    wait_for(lambda: len(commit("later")) > 1, "a second segment", 30)
    cluster[2].stop()
    cluster[1].stop()
    remove(first)
    cluster[1].start()
    assert committed() == -1
    cluster.start()
    wait_for(lambda: committed() == 50, "the offset is back", 60)


def test_a_gap_that_no_replica_can_fill_hides_no_later_one(cluster):
    segments = with_segments(cluster, "two-gaps", replicas=[1, 2])
    for value in RECORDS:
        assert cluster.produce("two-gaps", [value]) == 0
    for damaged, lost in (((2, 1), segments[1].name), ((1,), segments[3].name)):
        for id in damaged:
            cluster[id].stop()
            remove(cluster[id].partition_dir("two-gaps") / lost)
        cluster.start().move_leader("two-gaps", 1)
        assert read(cluster, "two-gaps") == RECORDS[:2] + RECORDS[4:] + RECORDS
        wait_for(lambda: not any(health(cluster[id])["unhealthy_replicas"] for id in (1, 2)), "the repairs end", 60)
        cluster.wait_for_isr("two-gaps")
        assert ("two-gaps-0", "records_lost") in warnings(cluster[1])


def test_a_hole_of_many_segments_is_filled_segment_by_segment(cluster):
    with_segments(cluster, "long-hole", replicas=[1, 2])
    for value in RECORDS * 7:
        assert cluster.produce("long-hole", [value]) == 0
    cluster[1].stop()
    segments = lambda: sorted(cluster[1].partition_dir("long-hole").glob("*.log"))
    for segment in segments()[:-1]:
        remove(segment)
    wait_for_repair(cluster.start(), "long-hole")
    assert [segment.stat().st_size >> 20 for segment in segments()] == [8, 8, 3, 0]


@pytest.mark.loop_mount
def test_a_repair_does_not_fill_the_disk_with_segments_that_were_removed_to_make_room(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, controllers=[CORELOG]), disk)
    segments = with_segments(cluster, "t", replicas=[1, 2], min_insync_replicas=2)
    filler = bytes(disk.free_bytes() + 500_000)
    cluster[1].stop()
    for segment in segments[:-1]:
        remove(segment)
    (disk.path / "filler").write_bytes(filler)
    cluster.start()
    wait_for(lambda: "more free bytes" in str(health(cluster[1])), lambda: f"the warning: {health(cluster[1])}", 60)
    write(cluster, "t", b"later")
    assert read(cluster, "t")[: len(RECORDS)] == RECORDS
    replica(cluster[1], "--accept", "t-0")
    wait_for(lambda: not health(cluster[1])["replica_faults"], "the repair ends", 30)


@pytest.mark.loop_mount
def test_oldest_segments_that_would_take_much_of_the_free_room_are_not_fetched_again(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, controllers=[CORELOG]), disk)
    with_segments(cluster, "t", replicas=[1, 2])
    for _ in range(disk.free_bytes() * 2 // 3 // len(RECORDS[0])):
        write(cluster, "t", RECORDS[0])
    cluster[1].stop()
    for segment in sorted(cluster[1].partition_dir("t").glob("*.log"))[:-1]:
        remove(segment)
    cluster.start()
    wait_for(lambda: "more free bytes" in str(health(cluster[1])), lambda: f"the warning: {health(cluster[1])}", 60)
    assert metric(cluster[1], "corelog_replica_repaired_bytes_total") == 0

    # Without a replica that has them, there is nothing to wait for.
    cluster[2].stop()
    for segment in sorted(cluster[2].partition_dir("t").glob("*.log"))[:-1]:
        remove(segment)
    cluster.start()
    wait_for(lambda: not health(cluster[1])["replica_faults"], lambda: f"the repair ends: {health(cluster[1])}", 60)
    assert ("t-0", "records_lost") in warnings(cluster[1])


@pytest.mark.loop_mount
def test_a_repair_gives_up_before_the_compaction_that_waits_for_it_fills_the_disk(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, controllers=[CORELOG]), disk)
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].stop()
    cluster[1].stop()
    segments[1].unlink()
    cluster[1].start()
    wait_for(lambda: "awaiting_replica" in str(health(cluster[1])), "the repair waits", 30)
    for _ in range(disk.free_bytes() * 2 // 3 // len(RECORDS[0])):
        write(cluster, "t", RECORDS[0])
    resource = {"ResourceType": 2, "ResourceName": "t", "Configs": [{"Name": "cleanup.policy", "Value": "compact"}]}
    assert cluster.ask(44, 1, Resources=[resource])["Responses"][0]["ErrorCode"] == 0
    wait_for(lambda: not health(cluster[1])["replica_faults"], "the repair ends", 60)
    assert ("t-0", "records_lost") in warnings(cluster[1])


def test_a_java_follower_passes_a_hole_that_no_replica_can_fill(make_cluster):
    cluster = make_cluster(CORELOG, JAVA, controllers=[CORELOG]).start()
    segments = with_segments(cluster, "t", replicas=[1])
    cluster[1].stop()
    remove(segments[1])
    cluster.start().reassign("t", [1, 2])
    cluster.wait_for_state("t", lambda state: state.isr == {1, 2}, "the follower joins")
    assert warnings(cluster[1]) == [("t-0", "records_lost")]


def test_a_lost_partition_directory_does_not_cost_the_last_broker_its_other_partitions(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    lost, _ = (with_segments(cluster, topic, replicas=[1, 2]) for topic in ("lost", "intact"))
    cluster[2].stop()
    cluster[1].stop()
    shutil.rmtree(lost[0].parent)
    cluster[1].start()
    cluster.wait_for_leader("intact", 1)
    wait_for_repair(cluster.start(), "lost")
    assert read(cluster, "lost") == RECORDS


@pytest.mark.loop_mount
def test_a_repair_that_has_no_room_does_not_stop_the_writes(disk, make_cluster):
    cluster = start_with_disk(make_cluster(CORELOG, CORELOG, controllers=[CORELOG]), disk)
    cluster.create_topic("t", [[1, 2]], segment_bytes=14 << 20, min_insync_replicas=2)
    for _ in range(37):
        write(cluster, "t", RECORDS[0])
    cluster[1].stop()
    segment = min(cluster[1].partition_dir("t").glob("*.log"))
    overwrite(segment, segment.stat().st_size - 100, b"flipped")
    remove(segment, "index")
    cluster.start()
    wait_for(lambda: "more free bytes" in str(health(cluster[1])), lambda: f"the warning: {health(cluster[1])}", 60)
    write(cluster, "t", b"later")


def test_a_missing_segment_that_compaction_has_not_reached_is_repaired(cluster):
    segments = with_segments(cluster, "uncompacted", min_cleanable_dirty_ratio=1)
    resource = {"ResourceType": 2, "ResourceName": "uncompacted", "Configs": [{"Name": "cleanup.policy", "Value": "compact"}]}
    assert cluster.ask(44, 1, Resources=[resource])["Responses"][0]["ErrorCode"] == 0
    cluster[1].stop()
    DAMAGE["middle-segment"](segments)
    cluster.start().move_leader("uncompacted", 1)
    assert read(cluster, "uncompacted") == RECORDS
    wait_for_repair(cluster, "uncompacted")


def test_a_missing_segment_is_remembered_over_a_restart_before_the_rebuild(cluster):
    segments = with_segments(cluster, "remembered", min_insync_replicas=2)
    for id in (3, 2, 1):
        cluster[id].stop()
    remove(segments[0])
    cluster[1].start().restart()
    assert [it["fault"] for it in health(cluster[1])["replica_faults"]] in (["damaged"], ["awaiting_replica"])
    wait_for_repair(cluster.start(), "remembered")
    assert read(cluster, "remembered") == RECORDS


def test_a_leader_whose_partition_directory_is_deleted_stays_up_and_is_rebuilt(cluster):
    shutil.rmtree(with_segments(cluster, "deleted")[0].parent)
    # The second record needs a new segment.
    for value in RECORDS[:2]:
        write(cluster, "deleted", value)
    assert cluster[1].running() and read(cluster, "deleted")[: len(RECORDS)] == RECORDS
    wait_for_repair(cluster, "deleted")


def test_a_wrong_checksum_that_stops_a_new_follower_moves_the_leadership(cluster):
    overwrite(with_segments(cluster, "flipped", replicas=[1, 2])[1], 200_000, b"flipped")
    cluster.reassign("flipped", [1, 2, 3])
    wait_for_repair(cluster, "flipped")
    assert not any(b"flipped" in batch for batch in cluster[1].batches("flipped"))


def test_a_wrong_leader_epoch_that_stops_a_new_follower_is_reported(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], replica_lag_time_max_ms=2000).start()
    overwrite(with_segments(cluster, "t", replicas=[1])[1], 14, b"\x01")
    cluster.reassign("t", [1, 2], wait=False)
    wait_for(lambda: "offset 2: its leader epoch 256" in str(health(cluster[1])), lambda: f"the warning: {health(cluster[1])}", 60)


def test_a_wrong_magic_byte_behind_an_intact_batch_is_repaired(cluster):
    segment = with_segments(cluster, "magic", replicas=[1, 2])[1]
    overwrite(segment, segment.stat().st_size // 2 + 16, b"\x00")
    cluster.reassign("magic", [1, 2, 3])
    wait_for_repair(cluster, "magic")


def test_a_wrong_leader_epoch_in_a_followers_last_batch_is_reported(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    last = with_segments(cluster, "t", replicas=[2, 1])[-1]
    cluster[1].kill()
    overwrite(last, 15, b"\x40")
    cluster[1].start()
    wait_for(lambda: "has the leader epoch 64" in str(health(cluster[1])), lambda: f"the warning: {health(cluster[1])}", 60)
    replica(cluster[1], "--rebuild", "t-0")
    cluster.wait_for_equal_replicas("t")
    assert not warnings(cluster[1])


def test_followers_reach_the_end_of_a_leader_whose_last_batch_is_on_no_replica(cluster):
    with_segments(cluster, "gap-at-end", replicas=[1, 2], min_insync_replicas=2)
    cluster[2].stop()
    assert cluster.produce("gap-at-end", [b"only the leader has this"], acks=1) == 0
    segment = max(cluster[1].partition_dir("gap-at-end").glob("*.log"))
    overwrite(segment, segment.read_bytes().index(b"only the leader"), b"flipped")
    cluster[2].start()
    write(cluster, "gap-at-end", b"later")
    assert read(cluster, "gap-at-end")[: len(RECORDS) + 1] == [*RECORDS, b"later"]


def test_a_consumer_that_retries_a_batch_with_a_wrong_checksum_gets_it_from_another_replica(cluster):
    overwrite(with_segments(cluster, "retried")[1], 200_000, b"flipped")
    assert read(cluster, "retried") == RECORDS
    wait_for_repair(cluster, "retried")


@pytest.mark.parametrize("controller", [CORELOG, JAVA])
def test_a_last_replica_serves_what_it_has(make_cluster, controller):
    cluster = make_cluster(CORELOG, controllers=[controller]).start()
    segments = {topic: with_segments(cluster, topic, replicas=[1]) for topic in ("middle-segment", "last-segment", "malformed-id")}
    cluster[1].stop()
    for topic in segments:
        DAMAGE[topic](segments[topic])
    cluster[1].start()
    assert read(cluster, "middle-segment") == RECORDS[:2] + RECORDS[4:]
    assert read(cluster, "last-segment") == RECORDS[:6]
    assert read(cluster, "malformed-id") == RECORDS
    assert [it["partition"] for it in health(cluster[1])["replica_faults"]] == ["middle-segment-0"]
    assert sorted(warnings(cluster[1])) == [("last-segment-0", "records_lost"), ("middle-segment-0", "records_lost")]


def test_only_the_replicas_of_a_tiered_topic_are_offline(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[JAVA])
    cluster[100].configure(remote_log_storage_system_enable="true", remote_log_storage_manager_class_name="org.example.Store")
    cluster.start()
    for topic in ("plain", "switched"):
        cluster.create_topic(topic, [[1, 2]])
        write(cluster, topic, b"before")

    def configure(**configs):
        changes = [{"Name": key.replace("_", "."), "Value": value} for key, value in configs.items()]
        assert cluster.ask(44, 1, Resources=[{"ResourceType": 2, "ResourceName": "switched", "Configs": changes}])["Responses"][0]["ErrorCode"] == 0

    request = {"Name": "tiered", "NumPartitions": 1, "ReplicationFactor": 2, "Configs": [{"Name": "remote.storage.enable", "Value": "true"}]}
    assert cluster.ask(19, 7, Topics=[request], timeoutMs=30000)["Topics"][0]["ErrorCode"] == 0
    configure(remote_storage_enable="true")
    for topic in ("tiered", "switched"):
        cluster.wait_for_state(topic, lambda state: (state.leader, state.offline) == (-1, {1, 2}), "the replicas are offline")
    cluster[1].restart()
    assert metric(cluster[1], "corelog_unhealthy_replicas", fault="tiered") == 2 and not cluster[1].partition_dir("tiered")
    write(cluster, "plain", b"after")
    configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    assert read(cluster, "switched") == [b"before"]
    cluster.wait_for_isr("switched")


def test_a_damaged_leader_stays_when_its_follower_has_died_unnoticed(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=8000).start()
    segments = with_segments(cluster, "t", replicas=[1, 2])
    cluster[2].freeze()
    DAMAGE["short-segment"](segments)
    partitions = [{"Partition": 0, "FetchOffset": 3, "PartitionMaxBytes": 1 << 20, "CurrentLeaderEpoch": -1}]
    with contextlib.suppress(ConnectionError):
        cluster.ask(1, 11, cluster[1], ReplicaId=-1, MaxBytes=1 << 20, SessionEpoch=-1, Topics=[{"Topic": "t", "Partitions": partitions}])
    wait_for(lambda: health(cluster[1])["replica_faults"], "the damage is found", 30)
    wait_for(lambda: cluster.unfenced(cluster[1]) == {1}, "broker 2 is fenced", 60)
    write(cluster, "t", b"later", via=cluster[1])
    cluster[2].thaw()
    wait_for_repair(cluster, "t")


@pytest.mark.parametrize("lost", [1, 3], ids=["before", "after"])
def test_an_accepted_loss_does_not_make_a_neighbouring_segment_that_vanishes_look_compacted(make_cluster, lost):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.create_topic("t", [[1]], segment_bytes=1 << 20)
    assert not any(cluster.produce("t", [bytes(300_000)]) for _ in range(15))
    segments = sorted(cluster[1].partition_dir("t").glob("*.log"))
    overwrite(segments[2], 400_000, b"damage")
    cluster.reassign("t", [1, 2])
    wait_for(lambda: not health(cluster[1])["replica_faults"], "the repair ends", 60)
    replica(cluster[1], "--accept", "t-0")
    intact = cluster.wait_for_equal_replicas("t")
    assert len(intact) == 14
    cluster[1].stop()
    remove(segments[lost])
    cluster.start()
    wait_for(lambda: cluster[1].batches("t") == intact, lambda: f"the repair: {health(cluster[1])}", 30)


@pytest.mark.parametrize("is_last", [False, True], ids=["inside", "at-the-end"])
def test_a_copy_of_a_log_with_a_damaged_commit_marker_serves_its_transaction(make_cluster, is_last):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], transaction_state_log_num_partitions=1).start()
    cluster.ask(10, 3, Key="any", KeyType=1)
    cluster.wait_for_isr(TRANSACTIONS)
    cluster.create_topic("t", [[1]])
    producer = TransactionalProducer(cluster, "t")
    producer.send(0, "committed")
    producer.end(commit=True)
    wait_for(lambda: is_stable(cluster, "t", 0), "the marker is written")
    (segment,) = cluster[1].partition_dir("t").glob("*.log")
    marker_end = segment.stat().st_size
    if not is_last:
        write(cluster, "t", b"plain")
    overwrite(segment, marker_end - 45, b"damage")
    cluster.reassign("t", [2])
    producer.send(0, "aborted")
    producer.end(commit=False)
    wait_for(lambda: is_stable(cluster, "t", 0), "the marker is written")
    assert run(kcat(cluster, "-C", "-t", "t", "-e", "-f", "%o ")).out.split() == (["0"] if is_last else ["0", "2"])


def test_an_unaccepted_loss_moves_with_its_partition(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    segments = with_segments(cluster, "t", replicas=[1])
    cluster[1].restart()
    segments[1].unlink()
    cluster.reassign("t", [2])
    assert warnings(cluster[2]) == [("t-0", "records_lost")]
