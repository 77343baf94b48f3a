"""The directories that release 0.2.0 left after a crash, with all that format version 4 handles differently.

`RECORD=PROGRAM` has that release's program write them again."""

import os
import shutil
import tarfile
import tempfile
from pathlib import Path

import pytest

from harness.cluster import wait_for
from harness.logs import begin_move, configure, read
from harness.observe import ADMIN
from harness.paths import ROOT
from harness.tiered import Standalone, health

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
ARCHIVE = ROOT / "tests/vectors/crashed-0.2.0.tar.xz"
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
JOURNALED = [b"synced %d" % n for n in range(20)]
#: That release kept a copy as `-future` only while it lacked over 10,000 offsets.
MOVING = [b"moving"] * 40_000


def log_dirs(root):
    return f"{root}/a,{root}/b"


def leave_stray_future_and_journal(broker, root):
    node = Standalone(broker.start())
    node.create_topic("recreated", [[1]], retention_ms=-1)
    assert node.produce("recreated", [b"set aside"]) == 0
    broker.stop()
    next(root.glob("*/recreated-0/partition.metadata")).write_text("version: 0\ntopic_id: AQEBAQEBAQEBAQEBAQEBAQ")
    broker.start()
    node.create_topic("moving", [[1]], retention_ms=-1)
    assert not any(node.produce("moving", MOVING[at : at + 500]) for at in range(0, len(MOVING), 500))
    configure(node, None, RATE, 20_000)
    assert begin_move(node, "moving", next(it for it in sorted(root.iterdir()) if not (it / "moving-0").exists())) == 0
    wait_for(lambda: any(it.stat().st_size for it in root.glob("*/moving-0.*-future/*.log")), "a part is copied", 30)
    node.create_topic("journaled", [[1]], retention_ms=-1, flush_messages=1)
    assert node.produce("journaled", JOURNALED[:1]) == 0
    (segment,) = root.glob("*/journaled-0/*.log")
    synced_bytes = segment.stat().st_size
    assert not any(node.produce("journaled", [value]) for value in JOURNALED[1:])
    broker.kill()
    # As after a power failure: a partition syncs only its first batch by itself.
    os.truncate(segment, synced_bytes)


def record(make_broker, monkeypatch):
    with tempfile.TemporaryDirectory(dir="/tmp") as root, monkeypatch.context() as patched:
        patched.setattr("harness.broker.CORELOG", os.environ["RECORD"])
        leave_stray_future_and_journal(make_broker(log_dirs=log_dirs(root), corelog_shards=1), Path(root))
        with tarfile.open(ARCHIVE, "w:xz") as archive:
            archive.add(root, ".", filter=lambda it: None if it.name.endswith(".corelog-reserve") else it)


def test_a_journal_a_move_and_a_stray_log_of_release_0_2_0_lose_nothing(make_broker, monkeypatch, tmp_path):
    if "RECORD" in os.environ:
        record(make_broker, monkeypatch)
    shutil.unpack_archive(ARCHIVE, root := tmp_path / "released")
    (stray,), (future,) = root.glob("*/recreated-0.*-stray"), root.glob("*/moving-0.*-future")
    assert not any(JOURNALED[-1] in it.read_bytes() for it in root.glob("*/journaled-0/*.log"))

    node = Standalone(broker := make_broker(log_dirs=log_dirs(root), **ADMIN).start())
    assert list(read(node, "journaled").values()) == JOURNALED
    configure(node, None, RATE, 1 << 40)
    wait_for(lambda: list(root.glob("*/moving-0")) == [future.parent / "moving-0"], "the move ends", 60)
    assert list(read(node, "moving").values()) == MOVING
    listed = lambda: [(it["path"], it["cause"]) for it in health(broker).get("stray_logs", {}).get("logs", [])]
    wait_for(lambda: listed() == [(str(stray), "unknown")], lambda: f"only the old stray log stays: {listed()}", 60)
    assert b"set aside" in (stray / f"{0:020}.log").read_bytes()
