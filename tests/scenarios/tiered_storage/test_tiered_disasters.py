"""Who owns the object store, and what comes back from it (docs/recover/TIERED_DISASTERS.md)."""

import os
import shlex
import shutil
import tarfile
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import pytest

from harness import manual
from harness.cluster import CORELOG as CORELOG_NODE
from harness.cluster import wait_for
from harness.logs import read
from harness.observe import ADMIN, metric
from harness.paths import CORELOG, ROOT
from harness.process import run
from harness.tiered import EARLIEST, EARLIEST_LOCAL, LATEST, QUICK, Standalone, Topic, catalog, health, plugin_properties, value, warnings

pytestmark = pytest.mark.corelog
PAGE = ROOT / "docs/recover/TIERED_DISASTERS.md"
RELEASED = ROOT / "tests/vectors/tiered-0.2.0.tar.xz"
CATALOG = {"corelog.remote.catalog.interval.ms": 100, "offsets.topic.num.partitions": 1}


@pytest.fixture
def root(tmp_path):
    (tmp_path / "bucket").mkdir()
    return tmp_path / "bucket"


@pytest.fixture
def make_node(make_broker, root):
    return lambda **more: Standalone(make_broker(**{**QUICK, **CATALOG, **ADMIN, "corelog.remote.url": root.as_uri(), **more}))


def properties_file(node):
    words = node.broker.command()[2::2]
    (file := node.broker.directory / "server.properties").write_text("\n".join(words))
    return file


def as_printed(label, node, root=None, **replaced):
    """Runs the command of the page that has `label`."""
    [text] = manual.blocks(PAGE, f"sh {label}")
    replaced = {"corelog": CORELOG, "server.properties": properties_file(node), "s3://bucket/prefix": root and root.as_uri(), **replaced}
    return run([replaced.get(word, word) for word in shlex.split(text)], timeout=90).out


def existing(node, name, end):
    topic = object.__new__(Topic)
    topic.cluster, topic.name, topic.end = node, name, end
    topic.wait_for_offset(LATEST, end)
    return topic


def same_topic(topic, node, end=None):
    return existing(node, topic.name, topic.end if end is None else end)


def started(node):
    node.broker.start()
    return node


def remote_error(node):
    return (health(getattr(node, "broker", node)).get("remote_storage") or {}).get("error") or ""


def wait_for_error(node, text):
    wait_for(lambda: text in remote_error(node), lambda: f"{text!r} in {remote_error(node)!r}", 60)


def wait_for_catalog(root, text):
    wait_for(lambda: any(text in content for content in catalog(root).values()), f"{text} in the catalog", 60)


def commit(node, offset):
    topics = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "CommittedOffset": offset}]}]
    node.ask(10, 4, CoordinatorKeys=["readers"])
    send = lambda: node.ask(8, 8, GroupId="readers", GenerationIdOrMemberEpoch=-1, Topics=topics)["Topics"][0]["Partitions"][0]
    wait_for(lambda: send()["ErrorCode"] == 0, "the commit", 60)


def try_to_destroy(topic, root):
    """Deletes the topic on a node that must not change the store, and waits until it has had its turns."""
    node, objects = topic.cluster, topic.objects(root)
    wait_for_error(node, "only reads")
    assert health(node.broker)["status"] == "degraded" and metric(node.broker, "corelog_remote_storage_read_only") == 1
    topic.delete()
    other = Topic(node, "later").write(30)
    wait_for(lambda: health(node.broker)["remote_storage"]["copy_lag_segments"] == 2, "a scan after the deletion")
    node.broker.stop()
    assert topic.objects(root) == objects and not other.objects(root)


@pytest.mark.parametrize("kind", ["rehearsal", "copy-of-backup"])
def test_a_copy_beside_the_running_owner_reads_and_changes_nothing(make_node, root, tmp_path, kind):
    original, copy = started(make_node()), make_node()
    topic = Topic(original, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    if kind == "rehearsal":
        assert "read-only copy" in as_printed("rehearse", copy, root)
    else:
        run([CORELOG, "backup", "-c", properties_file(original), tmp_path / "backup"])
        assert "owner still runs" in run([CORELOG, "restore", "-c", properties_file(copy), tmp_path / "backup"]).out
    topic.write(10).wait_until_remote()
    copied = same_topic(topic, started(copy), 20)
    copied.check_records()
    try_to_destroy(copied, root)
    topic.write(10).wait_until_remote().check_records()
    assert health(original.broker)["status"] == "ok"


def test_a_replaced_cluster_only_reads_until_it_gets_the_store_back(make_node, root):
    old, new = started(make_node()), make_node()
    topic = Topic(old, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    old.broker.kill()
    assert "generation 2" in run([CORELOG, "restore", "-c", properties_file(new), "--from", root.as_uri()]).out
    restored = same_topic(topic, started(new)).write(20).wait_until_remote()
    wait_for_error(started(old), "has taken the store over in generation 2")
    assert "Stop the node" in run([CORELOG, "storage", "take-ownership", "-c", properties_file(old)], check=False).err
    old.broker.stop()
    assert "generation 3" in as_printed("take-ownership", old)
    try_to_destroy(restored, root)
    same_topic(topic, started(old), 40).write(10).wait_until_remote().check_records()


def test_a_restored_backup_goes_on_after_the_uploaded_records(make_node, root, tmp_path):
    node, last = started(make_node()), make_node()
    topic = Topic(node, "t").write(20).wait_until_remote().write(5)
    run([CORELOG, "backup", "-c", properties_file(node), tmp_path / "backup"])
    for _ in range(2):
        node.broker.restart()
        topic.write(15).wait_until_remote()
    partitions = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 10}]}]
    assert node.ask(21, 2, Topics=partitions, TimeoutMs=30000)["Topics"][0]["Partitions"][0]["ErrorCode"] == 0
    wait_for(lambda: int(topic.objects(root)[0][:20]) == 10, "the first segment is deleted")
    wait_for_catalog(root, b'{"0":10}')
    node.broker.kill()
    shutil.rmtree(node.broker.data)
    as_printed("restore-backup", node, **{"/backups/monday": tmp_path / "backup"})
    topic = same_topic(topic, started(node))
    assert topic.list_offset(EARLIEST)["Offset"] == 10
    topic.write(20).wait_until_remote().check_records(10)
    assert not list(node.broker.data.glob("*-stray")), "the store has all records of the backup"
    node.broker.kill()
    as_printed("restore", last, root)
    same_topic(topic, started(last)).check_records(10)


def test_a_copy_that_took_writes_and_then_the_store_hides_no_uploaded_record(make_node, root):
    original, copy = started(make_node()), make_node()
    topic = Topic(original, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    as_printed("rehearse", copy, root)
    topic.write(30).wait_until_remote()
    original.broker.kill()
    same_topic(topic, started(copy), 20).write(1)
    copy.broker.stop()
    as_printed("take-ownership", copy)
    same_topic(topic, started(copy)).check_records()
    assert list(copy.broker.data.glob("*-stray")), "the copy's own record is kept"


@pytest.mark.parametrize("is_last_segment_damaged", [False, True])
def test_a_lost_directory_with_a_raised_log_start_reuses_no_offset(make_node, root, is_last_segment_damaged):
    node = started(make_node())
    topic = Topic(node, "t").write(40).wait_until_remote()
    partitions = [{"Name": "t", "Partitions": [{"PartitionIndex": 0, "Offset": 10}]}]
    assert node.ask(21, 2, Topics=partitions, TimeoutMs=30000)["Topics"][0]["Partitions"][0]["ErrorCode"] == 0
    node.broker.stop()
    shutil.rmtree(node.broker.data / "t-0")
    if is_last_segment_damaged:
        next(root.glob(f"t-*/0/{30:020}-*.indexes")).unlink()
    same_topic(topic, started(node)).write(10).wait_until_remote().check_records(10)


def test_the_owner_goes_on_after_its_metadata_topic_was_deleted_on_purpose(make_node, root):
    node = started(make_node())
    topic = Topic(node, "t").write(10).wait_until_remote()
    topic.delete()
    wait_for(lambda: not topic.objects(root), "the objects are deleted")
    assert node.ask(20, 5, TopicNames=["__remote_log_metadata"], TimeoutMs=30000)["Responses"][0]["ErrorCode"] == 0
    Topic(node, "later").write(10).wait_until_remote().check_records()


def test_a_start_on_empty_disks_leaves_the_catalog_alone(make_node, root):
    node, new = started(make_node()), make_node()
    topic = Topic(node, "t", retention_ms=987654321).write(20).wait_until_remote()
    commit(node, 7)
    wait_for_catalog(root, b"[7,")
    node.broker.stop()
    before = catalog(root)
    for entry in node.broker.data.iterdir():
        if entry.name != "meta.properties":
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
    try_to_destroy(Topic(started(node), "clicks"), root)
    assert catalog(root) == before
    assert 'group "readers": 1 offset' in as_printed("restore", new, root)
    same_topic(topic, started(new)).check_records()


def test_an_earlier_catalog_can_be_chosen(make_node, root):
    node, new = started(make_node()), make_node()
    Topic(node, "t").write(10).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    node.create_topic("mistake", [[1]])
    wait_for_catalog(root, b'"mistake"')
    node.broker.kill()
    written_at = max(int(it.split(b'"written_at_ms":')[1].split(b",")[0]) for it in catalog(root).values() if b'"mistake"' in it)
    time = datetime.fromtimestamp(written_at / 1000, UTC).isoformat(timespec="milliseconds")
    report = as_printed("earlier-catalog", new, root, **{"2027-01-20 08:15:00 UTC": time})
    assert "t-0: offsets 0 to 9" in report and "mistake" not in report


def test_bad_objects_cost_only_their_own_records(make_node, root):
    node, new = started(make_node()), make_node()
    topic, whole = Topic(node, "t").write(50).wait_until_remote(), Topic(node, "whole").write(10).wait_until_remote()
    node.broker.kill()
    next(root.glob(f"t-*/0/{10:020}-*.rsm-manifest")).unlink()
    indexes = next(root.glob(f"t-*/0/{40:020}-*.indexes"))
    indexes.write_bytes(indexes.read_bytes()[:-2] + b"9\n")
    report = run([CORELOG, "restore", "-c", properties_file(new), "--from", root.as_uri(), "--take-ownership", "--include-unlisted"]).out
    assert "t-0: offsets 0 to 49; offsets 10 to 19 are lost, and consumers skip them; offsets 40 to 49 are lost" in report
    same_topic(whole, started(new)).check_records()
    same_topic(topic, new).write(10).wait_until_remote()
    assert read(new, "t") == {offset: value(offset) for offset in [*range(10), *range(20, 40), *range(50, 60)]}


def test_a_quiet_partition_is_uploaded_by_the_clock_and_its_age_is_reported(make_node, root):
    node = started(make_node())
    topic = Topic(node, "t").write(5)
    wait_for(lambda: metric(node.broker, "corelog_remote_storage_copy_lag_seconds") >= 1, "the age grows")
    assert metric(node.broker, "corelog_remote_storage_copy_overdue_seconds") == 0 and not topic.objects(root)
    assert topic.configure(segment_ms=1000) == 0
    wait_for(lambda: topic.segment_starts(root) == [0] and health(node.broker)["remote_storage"]["copy_lag_ms"] == 0, "the upload")


DAMAGES = {
    "missing": lambda file: file.unlink(),
    "short": lambda file: os.truncate(file, 100),
    "zeros": lambda file: file.write_bytes(bytes(file.stat().st_size)),
}


@pytest.mark.parametrize("suffix, damage", [("log", "missing"), ("log", "short"), ("log", "zeros"), ("indexes", "missing"), ("indexes", "zeros")])
def test_a_segment_that_cannot_be_read_back_is_uploaded_again(make_node, root, suffix, damage):
    node = started(make_node())
    topic = Topic(node, "t").write(30)
    wait_for(lambda: topic.segment_starts(root) == [0, 10], "the uploads")
    DAMAGES[damage](next(root.glob(f"t-*/0/{10:020}-*.{suffix}")))
    topic.wait_until_remote()
    assert topic.segment_starts(root) == [0, 10, 10, 20]
    node.broker.restart()
    same_topic(topic, node).check_records()


def test_a_segment_that_cannot_be_uploaded_again_stays_on_the_disk(make_node, root):
    node = started(make_node())
    topic = Topic(node, "t").write(30)
    wait_for(lambda: topic.segment_starts(root) == [0, 10], "the uploads")
    directory = next(root.glob("t-*/0"))
    shutil.rmtree(directory)
    directory.write_text("no directory")
    assert topic.configure(local_retention_ms=1) == 0
    wait_for_error(node, "cannot")
    assert topic.list_offset(EARLIEST_LOCAL)["Offset"] == 0
    topic.check_records()


@pytest.mark.parametrize("position", [100, -1])
def test_a_corrupt_batch_of_the_only_replica_is_set_aside_and_uploads_go_on(make_node, position):
    node = started(make_node())
    topic = Topic(node, "t", remote_storage_enable="false").write(30)
    segment = node.broker.data / f"t-0/{10:020}.log"
    damaged = bytearray(segment.read_bytes())
    damaged[position] ^= 1
    with open(segment, "r+b") as file:
        file.write(damaged)
    assert topic.configure(remote_storage_enable="true") == 0
    topic.wait_until_remote().check_records(20)
    assert ("t-0", "records_lost") in warnings(node.broker)
    [kept] = [file.read_bytes() for file in node.broker.data.glob("t-0.*/**/*.log*") if file.stat().st_size]
    assert kept in damaged


def test_a_broker_with_another_prefix_or_another_key_uploads_nothing(make_node, root, tmp_path):
    def key_pair(name):
        run(["openssl", "genpkey", "-algorithm", "RSA", "-out", private := tmp_path / f"{name}.pem"])
        run(["openssl", "pkey", "-pubout", "-in", private, "-out", public := tmp_path / f"{name}.pub"])
        keys = {"enabled": "true", "key.pair.id": "k", "key.pairs": "k", "key.pairs.k.public.key.file": public, "key.pairs.k.private.key.file": private}
        return {f"rsm.config.encryption.{key}": text for key, text in keys.items()}

    node = started(make_node(**(keys := key_pair("first"))))
    topic = Topic(node, "t").write(10).wait_until_remote()
    (other := tmp_path / "other").mkdir()
    for mistake, error in [({"corelog.remote.url": other.as_uri()}, "not in this store"), (key_pair("second"), "another key")]:
        node.broker.restart(**{"corelog.remote.url": root.as_uri(), **mistake})
        wait_for_error(node, error)
        topic.write(20)
        assert "the store's owner" in "".join(line for line in as_doctor(node) if "DEVIATES" in line.upper())
    assert topic.segment_starts(root) == [0] and not topic.objects(other)
    node.broker.restart(**keys)
    topic.wait_until_remote().check_records()
    node.broker.stop()
    node.broker.start(**key_pair("third"))
    wait_for_error(node, "another key")
    node.broker.stop()
    as_printed("take-ownership", node)
    Topic(started(node), "anew").write(10).wait_until_remote().check_records()


def as_doctor(node):
    return run([CORELOG, "doctor", "--config", properties_file(node)], check=False, timeout=90).out.splitlines()


def test_brokers_that_all_return_empty_go_on_after_the_uploaded_records(make_cluster, root):
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 2)).start()
    topic = Topic(cluster, "t", [1, 2]).write(30, producer_id=4711).wait_until_remote()
    for id in (1, 2):
        cluster[id].kill()
        shutil.rmtree(cluster[id].data)
    for id in (1, 2):
        cluster[id].start(wait=False)
    for id in (1, 2):
        cluster[id].wait_until_serving()
    topic.wait_for_offset(LATEST, 30)
    cluster.wait_for_isr("t")
    assert topic.send(25, producer_id=4711)["BaseOffset"] == 25, "the producers come back too"
    topic.write(10, producer_id=4711).wait_until_remote().check_records()


def test_an_unclean_election_does_not_give_up_uploaded_records(make_cluster, root):
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 2)).start()
    topic = Topic(cluster, "t", [1, 2], min_insync_replicas=1).write(10)
    cluster[2].stop()
    topic.write(30).wait_until_remote()
    cluster[1].stop()
    cluster[2].start()
    # `__remote_log_metadata` has no leader either, so the store has to tell.
    assert cluster.elect("t", unclean=True) == 0
    topic.wait_for_offset(LATEST, 40)
    cluster[1].start()
    topic.write(10).wait_until_remote().check_records()


def test_a_new_broker_of_a_copied_cluster_is_no_owner_either(make_cluster, root):
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 1)).start()
    Topic(cluster, "t").write(10).wait_until_remote()
    cluster[1].stop()
    (cluster[1].data / "corelog-remote-owner").write_text("version=1\ngeneration=0\nrestored=true\n")
    cluster[1].start()
    wait_for_error(cluster.add_broker().start(), "read-only copy")
    assert cluster.wait_for_state("t", lambda state: state.leader_epoch > 100_000, "an epoch that the original does not use")


def record_release(make_broker, monkeypatch):
    with tempfile.TemporaryDirectory(dir="/tmp") as place, monkeypatch.context() as patched:
        patched.setattr("harness.broker.CORELOG", os.environ["RECORD"])
        (root := Path(place) / "bucket").mkdir()
        node = Standalone(make_broker(**{**QUICK, **CATALOG}, corelog_remote_url=root.as_uri(), log_dirs=f"{place}/data").start())
        Topic(node, "t", retention_ms=-1).write(20).wait_until_remote()
        commit(node, 7)
        wait_for(lambda: any(b"[7," in it.read_bytes() for it in root.glob("corelog/catalog/*/*.json")), "the catalog")
        node.broker.stop()
        with tarfile.open(RELEASED, "w:xz") as archive:
            archive.add(place, ".", filter=lambda it: None if it.name.endswith(".corelog-reserve") else it)


def test_the_store_of_release_0_2_0_is_restored_and_adopted(make_broker, make_node, monkeypatch, root):
    """`RECORD=PROGRAM` has that release's program write it again."""
    if "RECORD" in os.environ:
        record_release(make_broker, monkeypatch)
    shutil.unpack_archive(RELEASED, root.parent)
    report = as_printed("rehearse", make_node(), root)
    assert "t-0: offsets 0 to 19" in report and 'group "readers": 1 offset' in report
    node = started(make_node(log_dirs=root.parent / "data"))
    existing(node, "t", 20).write(10).wait_until_remote().check_records()
    assert health(node.broker)["status"] == "ok"
