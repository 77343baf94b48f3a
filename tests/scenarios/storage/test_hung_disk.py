"""A disk that hangs holds up no other log directory."""

import os
import signal

import pytest

from harness.cluster import wait_for
from harness.logs import delete_records
from harness.loopfs import FaultyFs
from harness.paths import SCRATCH
from harness.tiered import Standalone

pytestmark = [pytest.mark.corelog, pytest.mark.loop_mount]
#: each takes a segment
VALUE = bytes(600_000)


@pytest.fixture
def disk():
    disk = FaultyFs(SCRATCH / f"hung-{os.getpid()}", "ext4", 32, "sync")
    yield disk
    disk.remove()


def test_rolls_checkpoints_and_retention_go_on_beside_a_hung_disk(disk, make_broker, tmp_path):
    healthy = tmp_path / "healthy"
    retention = {"log_retention_check_interval_ms": 50, "log_initial_task_delay_ms": 0}
    node = Standalone(make_broker(log_dirs=f"{disk.path}/data,{healthy}", metadata_log_dir=healthy, **retention).start())
    for topic in ("a", "b"):
        node.create_topic(topic, [[1]], segment_bytes=1 << 20)
        assert node.produce(topic, [VALUE]) == 0
    topic, hung_topic = ("a", "b") if (healthy / "a-0").exists() else ("b", "a")
    assert (disk.path / f"data/{hung_topic}-0").exists()
    checkpoint = healthy / "log-start-offset-checkpoint"
    disk.device.process.send_signal(signal.SIGSTOP)
    try:
        # This gives the hung disk a checkpoint to write.
        delete_records(node, hung_topic, 1)
        for offset in (1, 2):
            assert node.produce(topic, [VALUE]) == 0
            delete_records(node, topic, offset)
            wait_for(lambda: checkpoint.exists() and f"{topic} 0 {offset}" in checkpoint.read_text(), "the checkpoint", 30)
            wait_for(lambda: len(list(healthy.glob(f"{topic}-0/*.log"))) == 1, "the old segment is deleted", 30)
    finally:
        disk.device.process.send_signal(signal.SIGCONT)
