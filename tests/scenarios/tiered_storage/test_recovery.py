"""What a recovery keeps (docs/recover/AFTER_A_RECOVERY.md)."""

import json
import shlex
import shutil
import signal
import time
import urllib.request
from datetime import UTC, datetime

import pytest
from confluent_kafka import Producer
from harness import manual
from harness.cluster import CORELOG as CORELOG_NODE
from harness.cluster import wait_for
from harness.object_store import Proxy
from harness.observe import ADMIN
from harness.paths import CORELOG, ROOT
from harness.process import free_port, run
from harness.registry import REGISTRY, Registry, record
from harness.tiered import EARLIEST, LATEST, QUICK, Topic, catalog, health, plugin_properties
from kafka import KafkaConsumer, KafkaProducer, TopicPartition

from scenarios.tiered_storage.test_object_stores import minio  # noqa: F401, a fixture
from scenarios.tiered_storage.test_tiered_disasters import (  # noqa: F401: fixtures
    CATALOG,
    as_doctor,
    as_printed,
    commit,
    make_node,
    properties_file,
    root,
    same_topic,
    started,
    wait_for_catalog,
    wait_for_error,
)

pytestmark = pytest.mark.corelog
PAGE = ROOT / "docs/recover/AFTER_A_RECOVERY.md"
LOCAL = {"remote_storage_enable": "false"}


def accept(label, broker, *flags):
    [text] = manual.blocks(PAGE, f"sh {label}")
    replaced = {"corelog": CORELOG, "kafka1:9092": broker.address}
    return run([replaced.get(word, word) for word in [*shlex.split(text), *flags]], check=False)


def end_hold(broker, *flags):
    """The command refuses until each log has been compared with the store, which goes on after a start."""
    return wait_for(lambda: (done := accept("accept", broker, *flags)).code == 0 and done.out, "the end of the hold")


def back_up(node, to):
    run([CORELOG, "backup", "-c", properties_file(node), to])
    return to


def restore(node, backup, *flags):
    node.broker.kill()
    shutil.rmtree(node.broker.data, ignore_errors=True)
    return run([CORELOG, "restore", "-c", properties_file(node), backup, *flags], check=False, timeout=90)


def recover_quorum(cluster, older_log):
    [controller] = cluster.controllers
    for node in reversed(cluster.nodes):
        node.stop()
        shutil.rmtree(node.data / "__cluster_metadata-0")
    older_log.rename(controller.data / "__cluster_metadata-0")
    run([CORELOG, "storage", "recover-quorum", "--config", controller.file, "--execute"])
    cluster.properties |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": controller.controller_address}
    cluster.start()


def delete_records(topic, offset):
    partitions = [{"Name": topic.name, "Partitions": [{"PartitionIndex": 0, "Offset": offset}]}]
    assert topic.cluster.ask(21, 2, topic.leader(), Topics=partitions, TimeoutMs=30000)["Topics"][0]["Partitions"][0]["ErrorCode"] == 0


def let_retention_run(node, name, **configs):
    """A topic that is younger than the recovery expires as ever."""
    Topic(node, name, retention_ms=1, **configs).write(20).wait_for_offset(EARLIEST, 20)


def unserved(node):
    return {it["partition"]: it["cause"] for it in health(node.broker)["recovery_hold"]["unserved"]}


def new_producer_id(node):
    ask = lambda: node.ask(22, 1, TransactionalId=None, TransactionTimeoutMs=1000)
    return wait_for(lambda: (answer := ask())["ErrorCode"] == 0 and [answer["ProducerId"]], "a producer id")[0]


@pytest.mark.parametrize("kind", ["local", "tiered", "bucket"])
def test_retention_spares_recovered_records_until_they_are_accepted(make_node, root, tmp_path, kind):
    node, configs = started(make_node()), LOCAL if kind == "local" else {}
    topic = Topic(node, "t", **configs).write(40)
    if kind != "local":
        topic.wait_until_remote()
        wait_for_catalog(root, b'"t"')
    if kind == "bucket":
        node.broker.kill()
        output = as_printed("restore", node := make_node(), root)
    else:
        output = restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").out
    assert "corelog accept-recovery" in output
    topic = same_topic(topic, started(node))
    assert topic.configure(retention_ms=1) == 0
    let_retention_run(node, "new", **configs)
    topic.check_records()
    delete_records(topic, 10)
    first_segment = lambda: min(int(it.name[:20]) for it in (node.broker.data.glob("t-0/*.log") if kind == "local" else root.glob("t-*/0/*")))
    wait_for(lambda: first_segment() == 10, "DeleteRecords takes effect")
    node.broker.restart()
    let_retention_run(node, "newer", **configs)
    report = health(node.broker)
    assert report["status"] == "ok" and (held := report["recovery_hold"]["bytes"]) > 3000
    assert "retention spares" in "".join(as_doctor(node))
    preview = accept("preview", node.broker).out
    [[_, broker, size, offset]] = [line.split() for line in preview.splitlines() if line.startswith("t-0")]
    assert (broker, offset) == ("1", "40") and 3000 < int(size) <= held and "Nothing was changed" in preview
    topic.check_records(10)
    assert "is accepted" in end_hold(node.broker)
    topic.wait_for_offset(EARLIEST, 40)
    assert "recovery_hold" not in health(node.broker) and "No recovery" in accept("accept", node.broker).out


@pytest.mark.loop_mount
def test_a_hold_does_not_fill_the_disk(make_disk, make_node, tmp_path):
    node = started(make_node(log_dirs=(disk := make_disk(64)).path / "data"))
    topic = Topic(node, "t", **LOCAL).write(40)
    backup = back_up(node, tmp_path / "backup")
    node.broker.kill()
    shutil.rmtree(disk.path / "data")
    run([CORELOG, "restore", "-c", properties_file(node), backup, "--take-ownership"])
    topic = same_topic(topic, started(node))
    assert topic.configure(retention_ms=1) == 0
    let_retention_run(node, "new", **LOCAL)
    topic.check_records()
    node.broker.restart(log_retention_check_interval_ms=3_600_000, log_segment_delete_delay_ms=3_600_000)
    (disk.path / "other").write_bytes(bytes(shutil.disk_usage(disk.path).free - (512 << 10)))
    topic.wait_for_offset(EARLIEST, 40)
    assert health(node.broker)["recovery_hold"]["deleted_for_space"] and "about to fill" in "".join(as_doctor(node))
    wait_for(lambda: not list(disk.path.glob("data/t-0/*.log.deleted")), "the files go without their delay", 30)


@pytest.mark.loop_mount
def test_a_hold_makes_room_in_a_full_store_before_the_disk_fills(make_disk, make_node, root, tmp_path):
    disk, store = make_disk(64), make_disk(64)
    root.rmdir() if root.exists() else None
    (store.path / "objects").mkdir()
    root.symlink_to(store.path / "objects")
    node = started(make_node(log_dirs=disk.path / "data"))
    topic = Topic(node, "t").write(40).wait_until_remote()
    backup = back_up(node, tmp_path / "backup")
    node.broker.kill()
    shutil.rmtree(disk.path / "data")
    run([CORELOG, "restore", "-c", properties_file(node), backup, "--take-ownership"])
    topic = same_topic(topic, started(node))
    assert topic.configure(retention_bytes=1, local_retention_bytes=1) == 0
    run(["dd", "if=/dev/zero", f"of={store.path}/other", "bs=1k"], check=False)
    topic.write(30)
    wait_for_error(node, "Make room in the store")
    topic.check_records()
    (disk.path / "other").write_bytes(bytes(shutil.disk_usage(disk.path).free - (6 << 20)))
    wait_for(lambda: 0 not in topic.segment_starts(root), "retention resumes", 60)
    report = health(node.broker)
    assert report["recovery_hold"]["deleted_for_space"] and report["status"] == "degraded"


def test_the_preview_has_the_expired_records_that_are_not_uploaded_yet(make_node, tmp_path):
    node = started(make_node())
    topic = Topic(node, "t", segment_bytes=1 << 20, remote_copy_lag_ms=-1).write(5)
    assert restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").code == 0
    assert same_topic(topic, started(node)).configure(retention_ms=1000, local_retention_ms=1000) == 0
    rows = lambda: [line.split() for line in accept("preview", node.broker).out.splitlines() if line.startswith("t-0")]
    [[_, _, size, offset]] = wait_for(rows, "the preview", 30)
    assert int(size) > 500 and offset == "5"


def test_an_imported_schema_id_does_not_replace_the_jump(make_node, tmp_path):
    node = started(make_node(**REGISTRY))
    first = Registry(node.broker).register("first", record("first"))
    assert restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").code == 0
    registry = Registry(started(node).broker)
    registry("PUT /mode/second", mode="IMPORT")
    assert registry.register("second", record("second"), id=first + 1) == first + 1
    assert registry.register("third", record("third")) > 100_000


def test_late_objects_of_a_partition_that_was_restored_empty_replace_no_record(make_node, root, tmp_path):
    old, new = started(make_node()), make_node()
    topic = Topic(old, "t")
    old.broker.restart()
    topic.write(60).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    old.broker.kill()
    shutil.move(directory := next(root.glob("t-*/0")), tmp_path / "late")
    as_printed("restore", new, root)
    topic = same_topic(topic, started(new), 0).write(20).wait_until_remote()
    shutil.copytree(tmp_path / "late", directory, dirs_exist_ok=True)
    new.broker.restart()
    assert topic.send(20)["BaseOffset"] == 20
    topic.check_records()


def test_no_restore_of_a_backup_gives_an_id_or_a_leader_epoch_again(make_node, tmp_path):
    node = started(make_node(**REGISTRY))
    topic, first = Topic(node, "t", **LOCAL).write(5), Registry(node.broker).register("first", record("first"))
    backup, producers, epochs, schemas = back_up(node, tmp_path / "backup"), [], [], []
    for _ in range(3):
        producers.append(new_producer_id(node))
        epochs.append(node.wait_for_state("t", lambda state: state.leader == 1, "a leader").leader_epoch)
        schemas.append([Registry(node.broker).register(name, record(name)) for name in ("second", "third")])
        assert restore(node, backup, "--take-ownership").code == 0
        same_topic(topic, started(node))
    assert producers == sorted(set(producers)) and min(epochs[1:]) >= epochs[0] + 100_000
    assert schemas[0][0] == first + 1 and all(third == second + 1 for second, third in schemas)
    assert min(second for second, _ in schemas[1:]) >= first + 100_000 and schemas[1] != schemas[2]


def test_a_restored_backup_gets_the_later_schemas_and_none_of_the_later_deletions(make_node, root, tmp_path):
    node = started(make_node(**REGISTRY))
    topic, registry = Topic(node, "t").write(10).wait_until_remote(), Registry(node.broker)
    first = registry.register("first", record("first"))
    backup = back_up(node, tmp_path / "backup")
    registry.register("removed", record("removed"))
    for path in ("first", "first?permanent=true", "removed", "removed?permanent=true"):
        registry(f"DELETE /subjects/{path}")
    later = registry.register("later", record("later"))
    wait_for_catalog(root, b"later")
    assert restore(node, backup, "--take-ownership").code == 0
    same_topic(topic, started(node))
    registry = Registry(node.broker)
    assert registry.register("new", record("new")) >= later + 100_000
    assert registry("GET /subjects") == ["first", "later", "new"]
    assert [registry(f"GET /subjects/{name}/versions/1")["id"] for name in ("first", "later")] == [first, later]


def test_a_transactional_id_commits_after_the_transactions_that_only_the_store_has(make_node, tmp_path):
    def commit(value):
        producer = Producer({"bootstrap.servers": node.broker.address, "transactional.id": "app"})
        producer.init_transactions(60)
        producer.begin_transaction()
        producer.produce("t", value)
        producer.commit_transaction(60)
        topic.end += 2
        topic.wait_for_offset(LATEST, topic.end)

    topic = Topic(node := started(make_node()), "t")
    commit(b"in the backup")
    backup = back_up(node, tmp_path / "backup")
    commit(b"in the store")
    topic.wait_until_remote()
    assert restore(node, backup, "--take-ownership").code == 0
    same_topic(topic, started(node))
    commit(b"new")


@pytest.mark.parametrize("is_accepted", [False, True])
def test_a_registry_that_is_younger_than_the_backup_gives_no_id_again(make_node, tmp_path, is_accepted):
    node = started(make_node())
    Topic(node, "t", **LOCAL).write(5)
    assert restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").code == 0
    node.broker.start(**REGISTRY)
    if is_accepted:
        end_hold(node.broker)
    first, second = (Registry(node.broker).register(name, record(name)) for name in ("first", "second"))
    assert first > 100_000 and second == first + 1


def test_replacing_the_default_configuration_ends_no_hold(make_node, tmp_path):
    node = started(make_node())
    Topic(node, "t", **LOCAL).write(5)
    assert restore(node, back_up(node, tmp_path / "backup"), "--read-only").code == 0
    resource = {"ResourceType": 4, "ResourceName": ""}
    [response] = started(node).ask(33, 2, Resources=[{**resource, "Configs": [{"Name": "message.max.bytes", "Value": "2000000"}]}])["Responses"]
    keys = lambda: {it["Name"] for it in node.ask(32, 4, Resources=[{**resource, "ConfigurationKeys": None}])["Results"][0]["Configs"]}
    assert response["ErrorCode"] == 0
    wait_for(lambda: "message.max.bytes" in keys(), "the change")
    deletion = [{**resource, "Configs": [{"Name": "corelog.recovery.v1.read.only", "ConfigOperation": 1, "Value": None}]}]
    assert "take-ownership" in node.ask(44, 1, Resources=deletion)["Responses"][0]["ErrorMessage"]
    assert {"corelog.recovery.v1.hold", "corelog.recovery.v1.read.only"} <= keys()


def test_a_restored_cluster_is_held_on_every_broker_and_a_restored_voter_holds_nothing(make_cluster):
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE] * 3, **QUICK).start()
    on = lambda node, verb, *more: run([CORELOG, verb, "-c", node.directory / "server.properties", node.directory / "backup", *more])
    topic = Topic(cluster, "t", [1, 2], min_insync_replicas=1, **LOCAL).write(20)
    for node in reversed(cluster.nodes):
        on(node, "backup")
    voter = next(node for node in cluster.nodes if node not in cluster.brokers)
    voter.stop()
    shutil.rmtree(voter.data)
    on(voter, "restore", "--cluster-node")
    voter.start()
    wait_for(lambda: not (voter.data / "corelog-restored-backup").exists(), "the voter has caught up", 60)
    assert "No recovery" in accept("preview", cluster[1]).out
    cluster.close()
    for node in cluster.nodes:
        shutil.rmtree(node.data)
        on(node, "restore", "--cluster-node")
    markers = [node.start(wait=False).data / "corelog-restored-backup" for node in cluster.controllers]
    wait_for(lambda: not all(marker.exists() for marker in markers), "a voter removes its marker", 60)
    [node.kill() for node in cluster.controllers]
    [marker.unlink(missing_ok=True) for marker in markers]  # Whoever leads next finds the recovery in its log.
    cluster.start().wait_for_isr("t")
    assert topic.configure(retention_ms=1) == 0
    Topic(cluster, "new", [2, 1], retention_ms=1, **LOCAL).write(20).wait_for_offset(EARLIEST, 20)
    cluster[1].stop()
    topic.check_records()
    refusal = accept("accept", cluster[2])
    assert refusal.code == 1 and "broker 1 is not running" in refusal.out
    cluster[1].start()
    cluster.wait_for_isr("t")
    end_hold(cluster[2])
    topic.wait_for_offset(EARLIEST, 20)


@pytest.mark.parametrize("flags", [["--read-only"], []])
def test_the_empty_broker_of_a_rehearsal_is_no_owner(make_cluster, root, flags):
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 1), **ADMIN).start()
    Topic(cluster, "t").write(10).wait_until_remote()
    [controller] = [node for node in cluster.nodes if node not in cluster.brokers]
    words = ["-c", controller.directory / "server.properties", controller.directory / "backup"]
    run([CORELOG, "backup", *words])
    cluster.close()
    for node in cluster.nodes:
        shutil.rmtree(node.data)
    run([CORELOG, "restore", *words, "--cluster-node", *flags])
    wait_for_error(cluster.start()[1], "read-only copy")
    cluster[1].stop()
    run([CORELOG, "storage", "take-ownership", "-c", cluster[1].directory / "server.properties"])
    cluster[1].start()
    configs = lambda: cluster.ask(32, 4, cluster[1], Resources=[{"ResourceType": 4, "ResourceName": "", "ConfigurationKeys": None}])["Results"][0]["Configs"]
    wait_for(lambda: "corelog.recovery.v1.read.only" not in {it["Name"] for it in configs()}, "the cluster is no copy any more")


def first_offset(node):
    consumer = KafkaConsumer(bootstrap_servers=node.broker.address, auto_offset_reset="earliest", consumer_timeout_ms=60_000)
    consumer.assign([TopicPartition("t", 0)])
    offset = next(consumer).offset
    consumer.close()
    return offset


def test_segments_that_no_backup_knows_are_not_taken_for_expired(make_node, root, tmp_path):
    node = started(make_node())
    topic = Topic(node, "t", retention_ms=2**50).write(10).wait_until_remote()
    delete_records(topic, 10)
    backup = back_up(node, tmp_path / "backup")
    topic.write(40).wait_until_remote()
    directory = next(root.glob("t-*/0"))
    shutil.copytree(directory, tmp_path / "late")
    assert restore(node, backup, "--take-ownership").code == 0
    [file.unlink() for file in directory.iterdir() if int(file.name[:20]) < 30]
    same_topic(topic, started(node))
    wait_for_error(node, "from offset 10 to 30")
    node.broker.stop()
    shutil.copytree(tmp_path / "late", directory, dirs_exist_ok=True)
    same_topic(topic, started(node)).check_records(10)


@pytest.mark.parametrize("retention_ms", [-1, 2**50])
def test_segments_that_arrive_after_a_restore_are_reported_and_then_served(make_node, root, tmp_path, retention_ms):
    node = started(make_node())
    topic = Topic(node, "t", retention_ms=retention_ms).write(30).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    backup, directory = back_up(node, tmp_path / "backup"), next(root.glob("t-*/0"))
    shutil.copytree(directory, tmp_path / "late")
    assert restore(node, backup, "--take-ownership").code == 0
    [file.unlink() for file in directory.iterdir() if int(file.name[:20]) < 20]
    topic = same_topic(topic, started(node))
    wait_for_error(node, "lacks the segment from offset 0 to 10")
    assert first_offset(node) == 20
    shutil.copytree(tmp_path / "late", directory, dirs_exist_ok=True)
    end_hold(node.broker)
    let_retention_run(node, "new")
    topic.check_records()


def test_what_a_rehearsal_has_deleted_stays_in_the_store_that_it_takes(make_node, root):
    original, copy = started(make_node()), make_node()
    expired, deleted = (Topic(original, name).write(20).wait_until_remote() for name in ("t", "deleted"))
    wait_for_catalog(root, b'"deleted"')
    as_printed("rehearse", copy, root)
    objects, topic = set(root.glob("*/0/*.log")), same_topic(expired, started(copy))
    end_hold(copy.broker)
    assert topic.configure(retention_ms=1) == 0
    assert copy.ask(20, 4, TopicNames=["deleted"], TimeoutMs=30000)["Responses"][0]["ErrorCode"] == 0
    wait_for(lambda: health(copy.broker)["remote_storage"].get("stray_topics"), "some scans")
    assert topic.configure(retention_ms=-1) == 0
    original.broker.kill()
    copy.broker.stop()
    as_printed("take-ownership", copy)
    same_topic(expired, started(copy))
    end_hold(copy.broker, "--give-up-unserved")
    let_retention_run(copy, "new")
    assert objects <= set(root.glob("*/0/*.log")) and deleted.objects(root)
    topic.check_records()


def test_a_restore_keeps_its_copy_of_a_segment_that_was_damaged_after_its_upload(minio, make_node, tmp_path):
    node = started(make_node(**(bucket := minio.bucket()).properties()))
    topic = Topic(node, "t", local_retention_ms=-2).write(15)
    wait_for(lambda: bucket.keys(".log"), "an upload")
    backup = back_up(node, tmp_path / "backup")
    topic.write(25)
    wait_for(lambda: len(bucket.keys(".rsm-manifest")) >= 3, "the store is ahead")
    assert restore(node, backup, "--take-ownership").code == 0
    first = min(bucket.keys(".log"))
    bucket.put(first, bytes(len(bucket.get(first))))
    started(node)
    wait_for(lambda: list(node.broker.data.glob("*-stray/**/*.log")), "the backup's log is set aside")


def test_a_backup_brings_back_a_deleted_topic_and_deleted_records(make_node, root, tmp_path):
    node = started(make_node())
    deleted, cut = Topic(node, "deleted").write(30), Topic(node, "cut").write(30)
    local = Topic(node, "local", **LOCAL)
    wait_for(lambda: deleted.segment_starts(root) == cut.segment_starts(root) == [0, 10], "the uploads")
    backup = back_up(node, tmp_path / "backup")
    deleted.delete()
    delete_records(cut, 30)
    cut.write(10).wait_until_remote()
    Topic(node, "newer").write(10).wait_until_remote()
    assert local.configure(remote_storage_enable="true") == 0
    local.write(10).wait_until_remote()
    wait_for(lambda: not deleted.objects(root) and cut.segment_starts(root) == [30], "the deletions")
    notes = run([CORELOG, "restore", "-c", properties_file(node), backup, "--dry-run"]).out
    assert "also has newer with id" in notes and "local got remote.storage.enable=true after the backup" in notes
    assert "also has newer with id" in restore(node, backup, "--take-ownership").out
    same_topic(deleted, started(node)).check_records()
    wait_for(lambda: deleted.segment_starts(root)[:2] == [0, 10], "the segments are uploaded again", 60)
    same_topic(cut, node)
    let_retention_run(node, "new")
    wait_for(lambda: "stray_logs" in health(node.broker), "the local records are kept")
    [size] = [line.split()[2] for line in accept("preview", node.broker).out.splitlines() if line.startswith("cut-0")]
    assert int(size) >= health(node.broker)["stray_logs"]["bytes"] > 3000


def test_a_backup_is_not_restored_onto_another_store(make_node, tmp_path):
    node = started(make_node())
    Topic(node, "t").write(10).wait_until_remote()
    wait_for((node.broker.data / "corelog-remote-owner").exists, "the owner is recorded")
    (other := tmp_path / "other").mkdir()
    mistaken = make_node(**{"corelog.remote.url": other.as_uri()})
    refusal = run([CORELOG, "restore", "-c", properties_file(mistaken), back_up(node, tmp_path / "backup")], check=False)
    assert refusal.code == 1 and "Check the URL" in refusal.err and not list(other.iterdir())


def test_objects_that_were_put_back_stay_and_an_earlier_catalog_serves_them(make_node, root, tmp_path):
    node = started(make_node())
    topic = Topic(node, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    written_at = max(int(it.split(b'"written_at_ms":')[1].split(b",")[0]) for it in catalog(root).values())
    wait_for(lambda: time.time() * 1000 > written_at + 1, "the clock has moved on")
    good = datetime.now(UTC).isoformat(timespec="milliseconds")
    directory = next(root.glob("t-*/0"))
    shutil.copytree(directory, tmp_path / "versions")
    delete_records(topic, 20)
    topic.write(10).wait_until_remote()
    wait_for(lambda: topic.segment_starts(root) == [20], "the deletions")
    node.broker.kill()
    shutil.copytree(tmp_path / "versions", directory, dirs_exist_ok=True)
    assert "2 segment(s) before its start stay" in as_printed("restore", first := make_node(), root)
    same_topic(topic, started(first))
    end_hold(first.broker)
    let_retention_run(first, "new")
    first.broker.kill()
    second = make_node()
    run([CORELOG, "restore", "-c", properties_file(second), "--from", root.as_uri(), "--take-ownership", "--catalog-before", good])
    same_topic(topic, started(second)).check_records()


def test_a_trial_that_took_the_store_does_not_cut_the_real_log(make_node, root):
    real, trial = started(make_node()), make_node()
    topic = Topic(real, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    as_printed("restore", trial, root)
    same_topic(topic, started(trial)).write(10).wait_until_remote()
    trial.broker.kill()
    wait_for_error(real, "has taken the store over")
    topic.write(30)
    real.broker.stop()
    as_printed("take-ownership", real)
    same_topic(topic, started(real)).wait_until_remote().check_records()
    assert topic.segment_starts(root).count(20) == 2 and "recovery_hold" in health(real.broker)
    real.broker.kill()
    as_printed("restore", last := make_node(), root)
    same_topic(topic, started(last)).check_records()


def test_a_longer_copy_that_takes_the_store_reports_the_records_that_it_hides(make_node, root):
    original, copy, reader = started(make_node()), make_node(), make_node()
    topic = Topic(original, "t").write(15).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    as_printed("rehearse", copy, root)
    topic.write(40).wait_until_remote()
    original.broker.kill()
    taken_at = datetime.now(UTC).isoformat(timespec="milliseconds")[:23]
    producer = KafkaProducer(bootstrap_servers=started(copy).broker.address)
    assert [producer.send("t", b"rehearsal") for _ in range(45)][-1].get(60).offset == 59
    producer.close()
    copy.broker.stop()
    as_printed("take-ownership", copy)
    same_topic(topic, started(copy), 60).wait_until_remote()
    copy.broker.restart()
    assert health(copy.broker)["status"] == "degraded"
    wait_for(lambda: health(copy.broker)["recovery_hold"]["complete"], "the comparison")
    assert unserved(copy) == {"t-0": "other records from offset 15 to 55"} and health(copy.broker)["status"] == "degraded"
    assert "no client can read" in "".join(as_doctor(copy))
    refusal = accept("accept", copy.broker)
    assert refusal.code == 1 and "not served: t-0: other records from offset 15 to 55" in refusal.out
    [text] = manual.blocks(PAGE, "sh other-history")
    replaced = {"corelog": CORELOG, "server.properties": properties_file(reader), "s3://bucket/prefix": root.as_uri(), "2027-01-20 08:15:00 UTC": taken_at}
    run([replaced.get(word, word) for word in shlex.split(text)])
    same_topic(topic, started(reader)).check_records()
    end_hold(copy.broker, "--give-up-unserved")
    wait_for(lambda: health(copy.broker)["status"] == "ok", "the end of the warning")


def test_a_longer_history_that_arrives_late_does_not_replace_the_owners(make_node, root, tmp_path):
    old, new, last = started(make_node()), make_node(), make_node()
    topic = Topic(old, "t").write(60).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    old.broker.kill()
    shutil.copytree(directory := next(root.glob("t-*/0")), tmp_path / "late")
    [file.unlink() for file in directory.iterdir() if int(file.name[:20]) >= 20]
    as_printed("restore", new, root)
    topic = same_topic(topic, started(new), 20).write(20).wait_until_remote()
    new.broker.kill()
    shutil.copytree(tmp_path / "late", directory, dirs_exist_ok=True)
    assert "also has a history up to offset 60" in as_printed("restore", last, root)
    same_topic(topic, started(last)).check_records()


def test_the_backup_of_a_rehearsal_restores_as_a_copy(make_node, root, tmp_path):
    original, copy = started(make_node()), make_node()
    Topic(original, "t").write(10).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    original.broker.kill()
    as_printed("rehearse", copy, root)
    assert "read-only copy" in restore(copy, back_up(started(copy), tmp_path / "backup")).out
    wait_for_error(started(copy), "read-only copy")


def test_a_recovery_is_not_accepted_while_a_log_cannot_be_opened(make_node, tmp_path):
    node = started(make_node())
    Topic(node, "t", **LOCAL).write(5)
    assert restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").code == 0
    (segment := node.broker.data / f"t-0/{0:020}.log").unlink()
    segment.symlink_to(segment)
    refused = accept("accept", started(node).broker)
    assert refused.code != 0 and "t-0" in refused.out


def test_an_emptied_broker_goes_on_after_uploaded_records_that_were_all_deleted(make_cluster, root):
    properties = {**plugin_properties(root, 1), "corelog.remote.catalog.interval.ms": 100}
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **properties).start()
    topic = Topic(cluster, "t").write(20).wait_until_remote()
    delete_records(topic, 20)
    wait_for(lambda: not topic.objects(root), "the deletions")
    wait_for_catalog(root, b'{"0":20}')
    cluster[1].kill()
    shutil.rmtree(cluster[1].data)
    cluster[1].start()
    topic.wait_for_offset(LATEST, 20)


def test_a_partition_that_is_added_again_goes_on_after_its_uploaded_records(make_node, root, tmp_path):
    def grow():
        assert node.ask(37, 3, Topics=[{"Name": "t", "Count": 2, "Assignments": None}], TimeoutMs=30000)["Results"][0]["ErrorCode"] == 0
        return KafkaProducer(bootstrap_servers=node.broker.address)

    topic = Topic(node := started(make_node()), "t").write(10).wait_until_remote()
    backup = back_up(node, tmp_path / "backup")
    node.broker.stop()
    node.broker.start(**REGISTRY)
    producer = grow()
    for n in range(3):
        producer.send("t", b"lost history", partition=1, timestamp_ms=int(time.time() * 1000) + n * 10**6).get(60)
    producer.close()
    wait_for(lambda: list(root.glob("t-*/1/*.rsm-manifest")), "an upload")
    Topic(node, "later").write(10).wait_until_remote()
    Registry(node.broker).register("later", record("later"))
    wait_for(lambda: catalog(root, "schemas") and all(name in b"".join(catalog(root, "cluster").values()) for name in (b'"later"', b'"_schemas"')), "the catalog")
    notes = restore(node, backup, "--take-ownership").out
    assert "Add them again" in notes and "schemas of a _schemas that the backup lacks" in notes
    same_topic(topic, started(node))
    wait_for(lambda: sorted(unserved(node)) == ["later-0", "t-1"], lambda: f"the lost partitions in {unserved(node)}")
    wait_for(lambda: Registry(node.broker)("GET /subjects") == ["later"], "the schemas are back")
    producer = grow()
    assert producer.send("t", b"new", partition=1).get(60).offset > 0
    producer.close()
    assert list(unserved(node)) == ["later-0"] and health(node.broker)["status"] == "degraded"


def roll_back(node, tmp_path, is_running=False):
    """The topic of a stopped node whose disk ends at offset 15, while the store goes up to 40."""
    topic = Topic(started(node), "t").write(10).wait_until_remote().write(5)
    node.broker.process.send_signal(signal.SIGSTOP) if is_running else node.broker.stop()
    shutil.copytree(node.broker.data, tmp_path / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    node.broker.process.send_signal(signal.SIGCONT) if is_running else started(node)
    same_topic(topic, node).write(25).wait_until_remote()
    topic.last_producer_id = new_producer_id(node)
    node.broker.kill()
    shutil.rmtree(node.broker.data)
    (tmp_path / "snapshot").rename(node.broker.data)
    return topic


@pytest.mark.parametrize("is_running", [False, True])
def test_a_node_from_a_snapshot_goes_on_after_the_uploaded_records(make_node, tmp_path, is_running):
    local = Topic(started(node := make_node()), "local", **LOCAL).write(20)
    node.broker.stop()
    topic = roll_back(node, tmp_path, is_running)
    assert new_producer_id(started(node)) > topic.last_producer_id
    same_topic(topic, node, 40).write(10).wait_until_remote().check_records()
    assert "recovery_hold" in health(node.broker) and local.configure(retention_ms=1) == 0
    let_retention_run(node, "new", **LOCAL)
    local.check_records()


@pytest.mark.parametrize("later", ["uploads", "catalog"])
def test_a_cluster_from_snapshots_starts_a_hold_and_a_crashed_one_does_not(make_cluster, root, tmp_path, later):
    properties = {**plugin_properties(root, 2), **ADMIN, "corelog.remote.catalog.interval.ms": 100 * (later == "catalog")}
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE], **properties).start()
    topic, local = Topic(cluster, "t", [1, 2]).write(10).wait_until_remote(), Topic(cluster, "local", [2, 1], **LOCAL).write(20)
    cluster.close()
    for node in cluster.nodes:
        shutil.copytree(node.data, tmp_path / f"snapshot{node.id}", ignore=shutil.ignore_patterns("*.sock"))
    cluster.start().wait_for_isr("t")
    if later == "uploads":
        topic.write(20).wait_until_remote()
    else:
        Topic(cluster, "later", **LOCAL)
        wait_for_catalog(root, b'"later"')
    assert "No recovery" in accept("preview", cluster[1]).out
    cluster.close()
    for node in cluster.nodes:
        shutil.rmtree(node.data)
        (tmp_path / f"snapshot{node.id}").rename(node.data)
    cluster.start()
    wait_for(lambda: all("recovery_hold" in health(node) for node in cluster.brokers), "the hold")
    topic.wait_for_offset(LATEST, topic.end)
    assert topic.configure(retention_ms=1) == 0 and local.configure(retention_ms=1) == 0
    let_retention_run(cluster, "new", replicas=[1, 2])
    topic.check_records()
    local.check_records()
    end_hold(cluster[1])
    cluster[2].restart()
    Topic(cluster, "newer", [2], retention_ms=1, **LOCAL).write(20).wait_for_offset(EARLIEST, 20)
    assert "recovery_hold" not in health(cluster[2])


def test_a_snapshot_is_noticed_although_all_later_uploads_were_deleted(make_node, root, tmp_path):
    topic = Topic(started(node := make_node()), "t").write(10).wait_until_remote()
    wait_for(lambda: catalog(root, "broker") and catalog(root, "cluster"), "the catalog")
    node.broker.process.send_signal(signal.SIGSTOP)
    shutil.copytree(node.broker.data, tmp_path / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    node.broker.process.send_signal(signal.SIGCONT)
    delete_records(topic.write(20), 30)
    wait_for_catalog(root, b'{"0":30}')
    wait_for(lambda: not topic.objects(root), "the deletions")
    node.broker.kill()
    shutil.rmtree(node.broker.data)
    (tmp_path / "snapshot").rename(node.broker.data)
    started(node)
    wait_for(lambda: "recovery_hold" in health(node.broker), "the hold")


def test_a_node_from_a_snapshot_that_has_passed_the_end_of_its_store_keeps_its_own_records(minio, make_node, tmp_path):
    with Proxy(minio) as proxy:
        topic = roll_back(node := make_node(**minio.bucket().properties(proxy.port)), tmp_path)
        proxy.fault = lambda *_: (503, "ServiceUnavailable")
        producer = KafkaProducer(bootstrap_servers=started(node).broker.address)
        assert [producer.send("t", b"own" * 30).get(60).offset for _ in range(40)] == list(range(15, 55))
        producer.close()
        proxy.fault = lambda *_: None
        wait_for_error(node, "snapshot of the disk")
        node.broker.stop()
        as_printed("take-ownership", node)
        same_topic(topic, started(node), 55).write(10).wait_until_remote()
        consumer = KafkaConsumer(bootstrap_servers=node.broker.address, consumer_timeout_ms=60_000)
        consumer.assign([TopicPartition("t", 0)])
        consumer.seek(TopicPartition("t", 0), 15)
        assert [next(consumer).value for _ in range(40)] == [b"own" * 30] * 40
        consumer.close()


def test_no_recovery_is_accepted_and_no_old_retention_applied_before_the_store_has_answered(minio, make_node, tmp_path):
    with Proxy(minio) as proxy:
        node = started(make_node(**(bucket := minio.bucket()).properties(proxy.port)))
        topic = Topic(node, "t").write(20).wait_until_remote()
        node.broker.stop()
        proxy.fault = lambda *_: (503, "ServiceUnavailable")
        assert started(node) and topic.configure(retention_ms=1) == 0
        node.broker.stop()
        shutil.copytree(node.broker.data, tmp_path / "snapshot")
        assert started(node) and topic.configure(retention_ms=-1) == 0
        proxy.fault = lambda *_: None
        same_topic(topic, node).write(20).wait_until_remote()
        node.broker.kill()
        shutil.rmtree(node.broker.data)
        (tmp_path / "snapshot").rename(node.broker.data)
        objects, proxy.fault = bucket.keys(".log"), lambda *_: (503, "ServiceUnavailable")
        same_topic(topic, started(node)).wait_for_offset(LATEST, 20)
        proxy.fault = lambda *_: None
        wait_for_error(node, "snapshot of the disk")
        let_retention_run(node, "new")
        assert len(objects) == 4 and set(objects) <= set(bucket.keys(".log"))
        node.broker.stop()
        as_printed("take-ownership", node)
        proxy.fault = lambda *_: (503, "ServiceUnavailable")
        refusal = accept("accept", started(node).broker)
        assert refusal.code == 1 and "does not know all segments of t-0" in refusal.out


def test_every_recovery_of_a_quorum_from_one_copy_holds_the_records_and_takes_writes(make_cluster, tmp_path):
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE], **QUICK).start()
    [controller], topic = cluster.controllers, Topic(cluster, "t", [1, 2], min_insync_replicas=2, **LOCAL)
    controller.stop()
    shutil.copytree(controller.data / "__cluster_metadata-0", tmp_path / "older")
    cluster.properties |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": controller.controller_address}
    epochs = []
    for _ in range(2):
        for node in cluster.nodes:
            node.kill()
            shutil.rmtree(node.data / "__cluster_metadata-0")
        shutil.copytree(tmp_path / "older", controller.data / "__cluster_metadata-0")
        run([CORELOG, "storage", "recover-quorum", "--config", controller.file, "--execute"])
        cluster.start().wait_for_isr("t")
        topic.write(20)
        epochs.append(cluster.wait_for_state("t", lambda state: state.leader > 0, "a leader").leader_epoch)
    assert epochs[1] >= epochs[0] + 100_000
    assert topic.configure(retention_ms=1) == 0
    let_retention_run(cluster, "new", **LOCAL)
    topic.check_records()


def test_a_log_whose_move_a_recovered_quorum_has_forgotten_is_reported(make_cluster, tmp_path):
    cluster = make_cluster(CORELOG_NODE, CORELOG_NODE, controllers=[CORELOG_NODE], **QUICK, **ADMIN).start()
    [controller], topic = cluster.controllers, Topic(cluster, "t", [1], **LOCAL).write(10)
    controller.stop()
    shutil.copytree(controller.data / "__cluster_metadata-0", tmp_path / "older")
    controller.start()
    cluster.reassign("t", [2])
    topic.write(10)
    recover_quorum(cluster, tmp_path / "older")
    wait_for(lambda: '"has_missing_records": true' in json.dumps(health(cluster[2])), "the warning")
    assert health(cluster[2])["status"] == "degraded"
    assert "stray logs: 1 may have records" in run([CORELOG, "doctor", "-c", cluster[2].file], check=False).out


def test_a_snapshot_from_before_the_store_was_taken_is_held(make_node, root, tmp_path):
    node = started(make_node())
    Topic(node, "t").write(10).wait_until_remote()
    local = Topic(node, "local", **LOCAL).write(20)
    wait_for_catalog(root, b'"local"')
    node.broker.stop()
    shutil.copytree(node.broker.data, tmp_path / "snapshot")
    as_printed("take-ownership", node)
    shutil.rmtree(node.broker.data)
    (tmp_path / "snapshot").rename(node.broker.data)
    started(node)
    wait_for(lambda: "recovery_hold" in health(node.broker), "the hold")
    assert same_topic(local, node).configure(retention_ms=1) == 0
    let_retention_run(node, "new", **LOCAL)
    local.check_records()


def test_old_offsets_of_groups_expire_only_after_the_hold(make_node, tmp_path):
    node = started(make_node(offsets_topic_num_partitions=1))
    Topic(node, "t", **LOCAL).write(5)
    node.ask(10, 1, Key="g")
    commit = lambda: node.ask(8, 2, GroupId="g", GenerationIdOrMemberEpoch=-1, RetentionTimeMs=1, Topics=[{"Name": "t", "Partitions": [{"CommittedOffset": 3}]}])
    wait_for(lambda: commit()["Topics"][0]["Partitions"][0]["ErrorCode"] == 0, "the commit")
    restore(node, back_up(node, tmp_path / "backup"), "--take-ownership")
    node.broker.start(offsets_retention_check_interval_ms=10)
    let_retention_run(node, "new", **LOCAL)
    committed = lambda: node.ask(9, 1, GroupId="g", Topics=[{"Name": "t", "PartitionIndexes": [0]}])["Topics"][0]["Partitions"][0]
    assert wait_for(lambda: (it := committed())["ErrorCode"] == 0 and it, "the coordinator")["CommittedOffset"] == 3
    end_hold(node.broker)
    wait_for(lambda: committed()["CommittedOffset"] == -1, "the offset expires")


def test_taking_the_store_holds_every_topic(make_node):
    node = started(make_node())
    local = Topic(node, "local", **LOCAL).write(20)
    Topic(node, "t").write(10).wait_until_remote()
    node.broker.stop()
    assert "corelog accept-recovery" in as_printed("take-ownership", node)
    assert same_topic(local, started(node)).configure(retention_ms=1) == 0
    let_retention_run(node, "new", **LOCAL)
    local.check_records()


@pytest.mark.parametrize("source", ["backup", "bucket"])
def test_a_copy_beside_a_running_owner_stays_read_only_without_its_owner_file(make_node, root, tmp_path, source):
    original, copy = started(make_node()), make_node()
    topic = Topic(original, "t").write(10).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    words = [back_up(original, tmp_path / "backup")] if source == "backup" else ["--from", root.as_uri()]
    assert "owner still runs" in run([CORELOG, "restore", "-c", properties_file(copy), *words], timeout=90).out
    wait_for_error(started(copy), "read-only copy")
    copy.broker.stop()
    (copy.broker.data / "corelog-remote-owner").unlink()
    wait_for_error(started(copy), "read-only copy")
    copy.broker.stop()
    as_printed("take-ownership", copy)
    same_topic(topic, started(copy)).write(10).wait_until_remote()


def test_an_order_to_delete_ends_when_tiering_is_turned_on_again_and_an_inherited_one_is_held(make_node, root):
    node = started(make_node(**{"remote.log.manager.task.interval.ms": 500}))
    topic, orders = Topic(node, "t").write(10).wait_until_remote(), lambda: list(node.broker.data.glob("corelog-remote-delete.*"))
    disable = lambda: topic.configure(remote_storage_enable="false", remote_log_delete_on_disable="true")
    assert disable() == 0
    [order] = orders()
    assert topic.configure(remote_storage_enable="true") == 0
    topic.write(10).wait_until_remote()
    wait_for(lambda: not orders(), "the order is withdrawn")
    node.broker.restart(**{"remote.log.manager.task.interval.ms": 3_600_000})
    assert disable() == 0
    node.broker.stop()
    objects = topic.objects(root)
    as_printed("take-ownership", node)
    # The store is then listed before the orders are.
    node.broker.prefix = ["strace", "-Dfq", "--seccomp-bpf", "-o/dev/null", "-P", node.broker.data, "-e", "getdents64", "-e", "inject=getdents64:delay_enter=100ms"]
    node.broker.start(**{"remote.log.manager.task.interval.ms": 100})
    let_retention_run(node, "new")
    assert objects and topic.objects(root) == objects and orders() == [order]
    end_hold(node.broker)
    wait_for(lambda: not topic.objects(root), "the order is carried out")


def test_a_node_from_a_snapshot_serves_without_its_store_and_then_keeps_both_histories(minio, make_node, tmp_path):
    with Proxy(minio) as proxy:
        topic = roll_back(node := make_node(**(bucket := minio.bucket()).properties(proxy.port)), tmp_path)
        objects, proxy.fault = bucket.keys(".log"), lambda *_: (503, "ServiceUnavailable")
        producer = KafkaProducer(bootstrap_servers=started(node).broker.address)
        assert producer.send("t", b"after the snapshot").get(60).offset == 15
        producer.close()
        proxy.fault = lambda *_: None
        wait_for_error(node, "snapshot of the disk")
        assert bucket.keys(".log") == objects
        wait_for(lambda: "recovery_hold" in health(node.broker), "the hold")
        node.broker.stop()
        as_printed("take-ownership", node)
        same_topic(topic, started(node), 40).write(10).wait_until_remote().check_records()
    assert any(b"after the snapshot" in file.read_bytes() for file in node.broker.data.glob("*-stray/**/*.log"))


def test_a_rehearsal_passes_the_segments_that_the_owner_has_deleted(make_node, root):
    original, copy = started(make_node()), make_node()
    topic = Topic(original, "t").write(30).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    as_printed("rehearse", copy, root)
    refused = run([CORELOG, "stray-logs", "-c", properties_file(copy), "--drop-remote", "AAAAAAAAAAAAAAAAAAAAAw"], check=False)
    assert refused.code == 1 and "read-only copy" in refused.err
    delete_records(topic, 20)
    wait_for(lambda: topic.segment_starts(root) == [20], "the deletions")
    same_topic(topic, started(copy))
    consumer = KafkaConsumer(bootstrap_servers=copy.broker.address, auto_offset_reset="earliest", consumer_timeout_ms=60_000)
    consumer.assign([TopicPartition("t", 0)])
    assert next(consumer).offset == 20
    consumer.close()


def test_separate_brokers_that_take_the_store_hold_every_topic_each_time(make_cluster, root):
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 1)).start()
    Topic(cluster, "t").write(10).wait_until_remote()
    for round in range(3):
        local = Topic(cluster, f"local{round}", **LOCAL).write(20)
        cluster[1].stop()
        run([CORELOG, "storage", "take-ownership", "--config", cluster[1].file])
        cluster.start()
        assert local.configure(retention_ms=1) == 0
        let_retention_run(cluster, f"new{round}", **LOCAL)
        local.check_records()
        if round != 1:  # the last round begins under the hold of the one before
            end_hold(cluster[1])
            local.wait_for_offset(EARLIEST, 20)
    cluster[1].restart()
    assert "recovery_hold" not in health(cluster[1])


def with_old_aborted_record(make_node):
    node = started(make_node(transaction_state_log_num_partitions=1))
    topic = Topic(node, "t", segment_ms=60_000)
    producer = KafkaProducer(bootstrap_servers=node.broker.address, transactional_id="shop")
    producer.init_transactions()
    producer.begin_transaction()
    producer.send("t", b"aborted", timestamp_ms=int(time.time() - 3600) * 1000).get(30)
    producer.abort_transaction()
    producer.close()
    return node, topic


def test_an_aborted_record_whose_marker_is_in_a_missing_segment_stays_aborted(make_node, root):
    node, topic = with_old_aborted_record(make_node)
    topic.wait_for_offset(LATEST, 2)
    for topic.end in (2, 7):
        topic.wait_until_remote().write(5)
    topic.wait_until_remote()
    wait_for_catalog(root, b'"t"')
    node.broker.stop()
    [file.unlink() for file in root.glob(f"t-*/0/{1:020}-*")]
    assert "count as aborted" in as_printed("restore", node := make_node(), root)
    started(node)
    fetch = lambda: node.ask(1, 12, MaxWaitMs=500, MinBytes=1, IsolationLevel=1, Topics=[topic.fetch_part(0)])["Responses"][0]["Partitions"][0]
    answer = wait_for(lambda: (it := fetch())["Records"] and it, "the record", 30)
    assert [it["FirstOffset"] for it in answer["AbortedTransactions"]] == [0]


def test_an_aborted_record_whose_marker_was_not_uploaded_stays_aborted(make_node, root):
    node, topic = with_old_aborted_record(make_node)
    wait_for(lambda: topic.segment_starts(root) == [0], "the record is uploaded without its marker")
    node.broker.stop()
    shutil.rmtree(node.broker.data / "t-0")
    same_topic(topic, started(node), 2)
    fetch = lambda: node.ask(1, 12, MaxWaitMs=500, MinBytes=1, IsolationLevel=1, Topics=[topic.fetch_part(0)])["Responses"][0]["Partitions"][0]
    answer = wait_for(lambda: (it := fetch())["Records"] and it, "the record")
    assert answer["LastStableOffset"] == 2 and [it["FirstOffset"] for it in answer["AbortedTransactions"]] == [0]


@pytest.mark.parametrize("refusal", [(400, "ExpiredToken"), pytest.param((403, "AccessDenied"), marks=pytest.mark.long)])
def test_emptied_brokers_wait_for_their_credentials_and_get_records_schemas_and_offsets_back(minio, make_cluster, request, refusal):
    address, bucket, proxy = f"127.0.0.1:{free_port()}", minio.bucket(), Proxy(minio)
    request.addfinalizer(proxy.__exit__)
    properties = {**QUICK, **CATALOG, **ADMIN, **bucket.properties(proxy.port), "corelog.registry.listener": address}
    metadata_topic = {f"rlmm.config.remote.log.metadata.topic.{key}": 1 for key in ("replication.factor", "min.isr")}
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **properties, **metadata_topic).start()
    committed = lambda: cluster.ask(9, 1, cluster[1], GroupId="readers", Topics=[{"Name": "t", "PartitionIndexes": [0]}])["Topics"][0]["Partitions"][0]

    def call(path, body=None):
        request = urllib.request.Request(f"http://{address}{path}", body and json.dumps(body).encode(), {"Content-Type": "application/json"})
        try:
            return json.load(urllib.request.urlopen(request, timeout=30))
        except OSError:
            return None

    register = lambda name: wait_for(lambda: call(f"/subjects/{name}/versions", {"schema": json.dumps({"type": "fixed", "name": name, "size": 4})}), "an id", 60)["id"]
    topic, first = Topic(cluster, "t").write(10).wait_until_remote(), register("Order")
    topic.write(5)
    commit(cluster, 13)
    stored = lambda: b"".join(bucket.get(key) for key in bucket.keys() if "/catalog/" in key)
    wait_for(lambda: b"Order" in stored() and b"[13," in stored(), "the catalog")
    cluster[1].kill()
    shutil.rmtree(cluster[1].data)
    proxy.fault = lambda *_: refusal
    cluster[1].start()
    wait_for_error(cluster[1], "has no leader until")
    assert topic.send(0)["ErrorCode"] != 0 and committed()["ErrorCode"] != 0
    assert call("/subjects/Refund/versions", {"schema": '"int"'}) is None
    proxy.fault = lambda *_: None
    topic.wait_for_offset(LATEST, 10)
    assert wait_for(lambda: (it := committed())["ErrorCode"] == 0 and it, "the coordinator")["CommittedOffset"] == 10
    assert "Order" in wait_for(lambda: call(f"/schemas/ids/{first}"), "the schema is back", 60)["schema"]
    assert register("Refund") >= first + 100_000


def test_a_backup_with_an_old_retention_deletes_nothing_from_a_versioned_bucket_that_refuses_quoted_etags(minio, make_node, tmp_path):
    bucket = minio.bucket()
    bucket.configure("versioning", "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
    with Proxy(minio) as proxy:
        proxy.check_upload = lambda headers: '"' in headers.get("If-Match", "") and (412, "PreconditionFailed")
        node = started(make_node(**bucket.properties(proxy.port)))
        topic = Topic(node, "t", retention_bytes=3000).write(5)
        backup = back_up(node, tmp_path / "backup")
        assert topic.configure(retention_bytes=-1) == 0
        topic.write(55).wait_until_remote()
        objects = bucket.keys(".log")
        assert "generation 2" in restore(node, backup, "--take-ownership").out
        topic = same_topic(topic, started(node))
        let_retention_run(node, "new")
        assert "t-0 " in accept("preview", node.broker).out and set(objects) <= set(bucket.keys(".log"))
        topic.check_records()


def test_tiering_that_a_recovered_quorum_has_forgotten_is_turned_on_again_without_a_deletion(make_cluster, root, tmp_path):
    cluster = make_cluster(CORELOG_NODE, controllers=[CORELOG_NODE], **plugin_properties(root, 1)).start()
    [controller], topic = cluster.controllers, Topic(cluster, "t", **LOCAL)
    cluster.wait_for_isr("__remote_log_metadata")
    controller.stop()
    shutil.copytree(controller.data / "__cluster_metadata-0", tmp_path / "older")
    controller.start()
    assert topic.configure(remote_storage_enable="true") == 0
    topic.write(30).wait_until_remote()
    recover_quorum(cluster, tmp_path / "older")
    topic.wait_for_offset(LATEST, 30)
    assert topic.configure(remote_storage_enable="true") == 0
    let_retention_run(cluster, "new")
    assert topic.segment_starts(root) == [0, 10, 20]
    topic.check_records()


def test_a_key_pair_that_was_removed_is_named(make_node, root, tmp_path):
    def keys(*names):
        files = {}
        for name in names:
            private, public = tmp_path / f"{name}.pem", tmp_path / f"{name}.pub"
            if not private.exists():
                run(["openssl", "genpkey", "-algorithm", "RSA", "-out", private])
                run(["openssl", "pkey", "-pubout", "-in", private, "-out", public])
            files |= {f"key.pairs.{name}.public.key.file": public, f"key.pairs.{name}.private.key.file": private}
        chosen = {"enabled": "true", "key.pair.id": names[-1], "key.pairs": ",".join(names), **files}
        return {f"rsm.config.encryption.{key}": text for key, text in chosen.items()}

    node = started(make_node(**keys("spring")))
    Topic(node, "t").write(10).wait_until_remote()
    node.broker.restart(**keys("spring", "autumn"))
    assert '"spring"' not in "".join(as_doctor(node))
    node.broker.restart(**keys("autumn"))
    assert '["spring"] are not configured' in "".join(as_doctor(node))


def test_the_oldest_records_that_a_half_copied_bucket_lacks_are_named_and_served_once_they_arrive(make_node, root, tmp_path):
    node = started(make_node())
    topic = Topic(node, "t").write(20).wait_until_remote()
    wait_for_catalog(root, b'"t"')
    node.broker.kill()
    late = {file: file.rename(tmp_path / file.name) for file in next(root.glob("t-*/0")).glob(f"{0:020}-*")}
    assert "offsets 10 to 19; offsets 0 to 9 are not in the bucket" in as_printed("restore", node := make_node(), root)
    wait_for_error(started(node), "from offset 0 to 10")
    node.broker.stop()
    [moved.rename(file) for file, moved in late.items()]
    started(node)
    wait_for(lambda: health(node.broker)["status"] == "ok", "the segment is found")
    same_topic(topic, node).check_records()


@pytest.mark.parametrize("failure", [None, (503, "ServiceUnavailable"), (403, "InvalidAccessKeyId")], ids=["up", "down", "denied"])
def test_a_snapshot_is_noticed_by_the_catalog_although_its_partitions_uploaded_nothing_more(minio, make_node, tmp_path, failure):
    with Proxy(minio) as proxy:
        node = started(make_node(**(bucket := minio.bucket()).properties(proxy.port)))
        topics = [Topic(node, "t").write(20).wait_until_remote(), Topic(node, "local", **LOCAL).write(20)]
        wait_for((node.broker.data / "corelog-catalog-time").exists, "the first catalog")
        node.broker.restart(log_initial_task_delay_ms=3_600_000)
        assert topics[1].configure(retention_ms=1) == 0
        node.broker.stop()
        shutil.copytree(node.broker.data, tmp_path / "snapshot")
        written = []
        proxy.fault = lambda method, path, *_: written.append(path) if method == "PUT" and "/cluster." in path else None
        assert started(node) and topics[1].configure(retention_ms=-1) == 0
        wait_for(lambda: written, "the catalog")
        node.broker.stop()
        shutil.rmtree(node.broker.data)
        (tmp_path / "snapshot").rename(node.broker.data)
        proxy.fault = lambda *_: failure
        node.broker.start(log_initial_task_delay_ms=0)
        if failure:
            node.broker.restart()
            wait_for(lambda: "retention waits" in json.dumps(health(node.broker)), "the warning", 120)
            proxy.fault = lambda *_: None
        wait_for(lambda: "recovery_hold" in health(node.broker), "the hold")
        let_retention_run(node, "new", **LOCAL)
        [same_topic(topic, node).check_records() for topic in topics]
        assert len(bucket.keys(".log")) == 2


@pytest.mark.parametrize("later", ["schema", "damaged catalog"])
def test_a_running_snapshot_is_noticed_once_by_one_later_version_of_the_catalog(make_node, root, tmp_path, later):
    node = started(make_node(**REGISTRY))
    topic, registry = Topic(node, "t").write(10).wait_until_remote(), Registry(node.broker)
    last_id = registry.register("first", record("first"))
    wait_for_catalog(root, b"first")
    node.broker.process.send_signal(signal.SIGSTOP)
    shutil.copytree(node.broker.data, tmp_path / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    node.broker.process.send_signal(signal.SIGCONT)
    if later == "schema":
        last_id = registry.register("later", record("later"))
    else:
        Topic(node, "later", **LOCAL)
    wait_for_catalog(root, b"later")
    node.broker.kill()
    if later == "damaged catalog":
        [file.write_bytes(content[:-1]) for file, content in catalog(root, "cluster").items() if b"later" in content]
    shutil.rmtree(node.broker.data)
    (tmp_path / "snapshot").rename(node.broker.data)
    started(node)
    wait_for(lambda: "recovery_hold" in health(node.broker), "the hold")
    assert Registry(node.broker).register("new", record("new")) > last_id
    end_hold(node.broker)
    Topic(node, "newest", **LOCAL)
    wait_for_catalog(root, b"newest")
    node.broker.restart()
    let_retention_run(node, "new", **LOCAL)
    assert "recovery_hold" not in health(node.broker)
    same_topic(topic, node).check_records()


def test_a_disk_that_returns_after_its_snapshot_has_run_serves_its_own_records(make_node, root, tmp_path):
    topic = Topic(started(node := make_node()), "t").write(10).wait_until_remote()
    node.broker.stop()
    shutil.copytree(node.broker.data, tmp_path / "snapshot")
    same_topic(topic, started(node)).write(5)
    node.broker.stop()
    node.broker.data.rename(tmp_path / "original")
    (tmp_path / "snapshot").rename(node.broker.data)
    started(node).broker.stop()  # for a later leader epoch than the original's
    producer = KafkaProducer(bootstrap_servers=started(node).broker.address)
    assert [producer.send("t", b"other" * 30).get(60).offset for _ in range(20)] == list(range(10, 30))
    producer.close()
    same_topic(topic, node, 30).wait_until_remote()
    node.broker.stop()
    objects = topic.objects(root)
    shutil.rmtree(node.broker.data)
    (tmp_path / "original").rename(node.broker.data)
    same_topic(topic, started(node), 15).write(10).check_records()
    wait_for_error(node, "snapshot of the disk")
    assert topic.objects(root) == objects


def test_an_empty_partition_of_a_recovered_node_takes_writes_while_the_store_is_down(minio, make_node, tmp_path):
    with Proxy(minio) as proxy:
        node = started(make_node(**minio.bucket().properties(proxy.port)))
        topic = Topic(node, "t")
        assert restore(node, back_up(node, tmp_path / "backup"), "--take-ownership").code == 0
        same_topic(topic, started(node), 0)
        wait_for(lambda: "restored=true" not in (node.broker.data / "corelog-remote-owner").read_text(), "the restore is complete")
        node.broker.stop()
        proxy.fault = lambda *_: (503, "ServiceUnavailable")
        topic = same_topic(topic, started(node), 0).write(20)
        proxy.fault = lambda *_: None
        topic.wait_until_remote().check_records()
