"""Appends on XFS with lazytime. With io_uring they run on the core beside other disks, so none may wait for its disk."""

import os
import platform
import re
import signal
from contextlib import contextmanager
from pathlib import Path

import pytest

from harness.cluster import wait_for
from harness.loopfs import FaultyFs
from harness.paths import SCRATCH
from harness.process import run
from harness.tiered import records_of

from scenarios.storage.test_hung_disk import (KAFKA_STORAGE_ERROR, REQUEST_TIMED_OUT, VALUE, WATCHED, frozen, produce_briefly,
                                              start_with_a_topic_on_each_disk, stop_device)

pytestmark = [pytest.mark.corelog, pytest.mark.loop_mount]
HAS_INLINE_WRITES = int(platform.release().split(".")[0]) >= 7


class LazyXfs(FaultyFs):
    MOUNT_OPTIONS = "loop,noatime,lazytime"


@pytest.fixture
def disk():
    disk = LazyXfs(SCRATCH / f"lazy-{os.getpid()}", "xfs", 320, "sync")
    yield disk
    disk.remove()


@contextmanager
def hung(disk):
    stop_device(disk)
    try:
        yield
    finally:
        disk.device.process.send_signal(signal.SIGCONT)


def bytes_through_system_calls(broker):
    return int(re.search(r"wchar: (\d+)", Path(f"/proc/{broker.pid}/io").read_text())[1])


def values(node, topic):
    partitions = [{"Partition": 0, "PartitionMaxBytes": 1 << 26}]
    response = node.ask(1, 12, MaxBytes=1 << 26, Topics=[{"Topic": topic, "Partitions": partitions}])
    return [value for _, value in records_of(response["Responses"][0]["Partitions"][0])]


@pytest.mark.parametrize("backend", ["io_uring", "epoll"])
def test_a_frozen_hung_or_full_disk_holds_up_no_other_disk_and_loses_nothing(disk, make_broker, tmp_path, backend):
    healthy = tmp_path / "healthy"
    broker = make_broker(log_dirs=f"{disk.path}/data,{healthy}", metadata_log_dir=healthy, corelog_io_backend=backend, corelog_flush_mode="never",
                         **WATCHED | {"corelog_log_dir_stall_timeout_ms": 3_600_000})
    node, other, topic = start_with_a_topic_on_each_disk(broker, healthy)
    uses_ring = backend == "io_uring" and HAS_INLINE_WRITES
    assert (f"{disk.path}/data on xfs, appends by io_uring" in broker.read_log()) == uses_ring
    expected = [b"old"]

    def appends_through_the_ring():
        before = bytes_through_system_calls(broker)
        assert node.produce(topic, [VALUE[:50_000]]) == 0
        expected.append(VALUE[:50_000])
        return bytes_through_system_calls(broker) - before < 50_000

    for fault in (frozen, hung):
        wait_for(lambda: appends_through_the_ring() == uses_ring, "appends take their usual path", 30)
        run(["sync", "--file-system", disk.path])
        # The next append needs its page from the disk.
        for segment in (disk.path / "data" / f"{topic}-0").glob("*.log"):
            with open(segment, "rb") as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        with fault(disk):
            for value in (b"first", b"second"):
                assert produce_briefly(node, topic, value=value) in (0, REQUEST_TIMED_OUT)
                expected.append(value)
                assert node.produce(other, [value]) == 0
        wait_for(lambda: node.high_watermark(topic) == len(expected), "the waiting appends are written", 30)

    ballast = disk.fill()
    while (error := node.produce(topic, [VALUE])) == 0:
        expected.append(VALUE)
    assert error == KAFKA_STORAGE_ERROR and node.produce(other, [b"beside a full disk"]) == 0
    ballast.unlink()
    wait_for(lambda: node.produce(topic, [b"last"]) == 0, "the disk takes appends again", 30)
    broker.restart()
    assert values(node, topic) == [*expected, b"last"]
