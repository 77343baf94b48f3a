"""What a node cannot serve, and has no reason to delete, is kept, reported, and restored or dropped by an operator."""

import os
import shutil

import pytest

from harness.cluster import wait_for
from harness.logs import delete_records, flip_bit, read
from harness.observe import ADMIN, metric
from harness.paths import CORELOG
from harness.process import run
from harness.tiered import QUICK, Standalone, Topic, health

pytestmark = pytest.mark.corelog
VALUES = [b"%d " % n + bytes(1000) for n in range(10)]


def stray_logs(broker, *words, check=True):
    return run([CORELOG, "stray-logs", "--override", f"log.dirs={broker.data}", *words], check=check)


def wait_for_status(broker, status):
    wait_for(lambda: health(broker)["status"] == status, lambda: f"{status}: {health(broker)}", 60)


@pytest.fixture
def damaged(make_broker):
    """A node whose topic `t` had a wrong bit in its fourth batch after a crash."""
    node = Standalone(broker := make_broker(**ADMIN).start())
    node.create_topic("t", [[1]])
    assert not any(node.produce("t", [value]) for value in VALUES)
    broker.kill()
    (segment,) = broker.data.glob("t-0/*.log")
    flip_bit(segment, segment.read_bytes().index(VALUES[3]))
    wait_for_status(broker.start(), "degraded")
    return node


def test_the_records_after_damage_are_reported_restored_and_dropped(damaged):
    broker = damaged.broker
    (stray,) = health(broker)["stray_logs"]["logs"]
    assert stray_logs(broker).out.split()[3:] == ["damage", str(stray["bytes"]), stray["path"]]
    assert metric(broker, "corelog_stray_logs_with_missing_records") == 1
    assert "Restored 6 records" in stray_logs(broker, "--restore", stray["path"], "--topic", "t", "--bootstrap-server", broker.address).out
    assert "is not a stray log" in stray_logs(broker, "--drop", broker.data / "t-0", check=False).err
    stray_logs(broker, "--drop", stray["path"])
    wait_for_status(broker, "ok")
    assert list(read(damaged, "t").values()) == VALUES[:3] + VALUES[4:]


@pytest.mark.parametrize("reason", ["log_start", "replica_deleted"])
def test_a_stray_log_goes_when_a_user_deletes_its_records(damaged, reason):
    if reason == "log_start":
        assert damaged.produce("t", VALUES) == 0
        delete_records(damaged, "t", len(VALUES))
    else:
        damaged.ask(20, 5, TopicNames=["t"], TimeoutMs=30000)
    wait_for_status(damaged.broker, "ok")
    assert not list(damaged.broker.data.glob("*-stray"))
    assert metric(damaged.broker, "corelog_log_removed_bytes_total", reason=reason) > 7000


def test_stray_logs_above_a_quarter_of_the_disk_are_reported_and_kept(make_broker):
    broker = make_broker(**ADMIN).start()
    segment = broker.data / f"old-0.{'a' * 32}-stray" / f"{0:020}.log"
    segment.parent.mkdir()
    segment.touch()
    for part, status in [(5, "ok"), (3, "degraded")]:
        os.truncate(segment, shutil.disk_usage(broker.data).total // part)
        broker.restart()
        report = wait_for(lambda: health(broker).get("stray_logs"), "the stray log is listed", 30)
        assert (health(broker)["status"], bool(report["log_dirs_over_limit"])) == (status, status == "degraded")
    segment.unlink()


def test_remote_segments_outlive_metadata_that_lacks_their_topic(make_broker, tmp_path):
    bucket, older = tmp_path / "bucket", tmp_path / "older"
    bucket.mkdir()
    node = Standalone(broker := make_broker(**QUICK, **ADMIN, corelog_remote_url=f"file://{bucket}").start())
    node.wait_for_leader("__remote_log_metadata")
    broker.stop()
    shutil.copytree(metadata := broker.data / "__cluster_metadata-0", older)
    broker.start()
    topic = Topic(node, "newer", local_retention_bytes=1).write(30)
    topic.wait_until_remote()
    broker.stop()
    objects = topic.objects(bucket)
    shutil.rmtree(metadata)
    shutil.move(older, metadata)
    broker.start()
    (stray,) = wait_for(lambda: health(broker)["remote_storage"]["stray_topics"], "the topic is listed", 60)
    assert stray["topic"] == "newer" and objects and topic.objects(bucket) == objects
    stray_logs(broker, f"--drop-remote={stray['topic_id']}")
    wait_for(lambda: not topic.objects(bucket), "the objects are deleted", 60)
