"""Moves between log directories where they meet crashes, throttles, DeleteRecords and new replicas."""

import shutil

import pytest

from harness.cluster import CORELOG, wait_for
from harness.logs import begin_move, configure, delete_records, move, read
from harness.tiered import Standalone

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
RATE = "replica.alter.log.dirs.io.max.bytes.per.second"
REPLICA_NOT_AVAILABLE = 9
VALUES = [b"%d " % n + bytes(100_000) for n in range(120)]


@pytest.fixture
def node(make_broker, tmp_path):
    """The topic `t` has `VALUES` in batches of four, in the directory `source`."""
    dirs = [tmp_path / "a", tmp_path / "b"]
    node = Standalone(make_broker(log_dirs=",".join(map(str, dirs))).start())
    node.create_topic("t", [[1]], segment_bytes=1 << 20)
    assert not any(node.produce("t", VALUES[at : at + 4]) for at in range(0, len(VALUES), 4))
    node.target, node.source = sorted(dirs, key=lambda it: (it / "t-0").exists())
    return node


def test_a_log_that_starts_inside_a_batch_moves(node):
    delete_records(node, "t", 22)
    move(node, "t", node.target)
    node.broker.kill()
    node.broker.start()
    assert list(read(node, "t", 22).values()) == VALUES[22:]


@pytest.mark.parametrize("end", ["stop", "kill"])
def test_a_move_resumes_and_obeys_a_raised_throttle(node, end):
    configure(node, None, RATE, 500_000)
    assert begin_move(node, "t", node.target) == 0
    copied = lambda: sorted(node.target.glob("t-0.*-future/*.log"))
    first = wait_for(lambda: copied()[:-2], "the third segment is being copied", 60)[0]
    configure(node, None, RATE, 1)
    written_at = first.stat().st_mtime_ns
    getattr(node.broker, end)()
    assert not (node.target / "t-0").exists()
    node.broker.start()
    assert node.produce("t", [b"meanwhile"]) == 0
    configure(node, None, RATE, 1 << 40)
    wait_for(lambda: not (node.source / "t-0").exists(), "the move ends", 60)
    assert list(read(node, "t").values()) == [*VALUES, b"meanwhile"]
    assert (node.target / "t-0" / first.name).stat().st_mtime_ns == written_at


def test_no_future_log_stays_behind_if_a_start_finds_two_of_one_partition(node):
    node.broker.stop()
    for digit in "12":
        shutil.copytree(node.source / "t-0", node.target / f"t-0.{digit * 32}-future")
    node.broker.start()
    wait_for(lambda: not (node.source / "t-0").exists(), "the move ends", 60)
    assert not list(node.target.glob("*-future"))
    assert list(read(node, "t").values()) == VALUES


def test_a_new_replica_goes_to_the_directory_that_was_named_in_advance(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG])
    cluster[1].log_dirs = [cluster[1].directory / name for name in "ab"]
    cluster.start()
    for topic in ("one", "two", "three"):
        cluster.create_topic(topic, [[2]])
        assert begin_move(cluster, topic, cluster[1].log_dirs[1]) == REPLICA_NOT_AVAILABLE
        cluster.reassign(topic, [2, 1])
        assert cluster[1].partition_dir(topic).parent == cluster[1].log_dirs[1]
