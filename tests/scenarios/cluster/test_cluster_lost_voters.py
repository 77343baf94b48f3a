"""Voters that move, stall, are formatted again or are lost for good (docs/operate/CONTROLLERS.md, docs/recover/RESTORING_A_VOTER.md)."""

import json
import os
import shutil
import socket
from contextlib import ExitStack, contextmanager

import pytest

from harness import paths
from harness.cluster import CORELOG, DEADLINE, wait_for
from harness.loopfs import LoopFs
from harness.observe import get
from harness.process import free_port, run
from harness.tools import ours

pytestmark = pytest.mark.corelog
QUICK = {"controller.quorum.election.timeout.ms": 400, "controller.quorum.auto.join.enable": "true"}


def find_by_bootstrap_servers(cluster):
    servers = ",".join(node.controller_address for node in cluster.controllers)
    cluster.properties |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}


def start_dynamic(cluster):
    find_by_bootstrap_servers(cluster)
    for node in cluster.controllers:
        node.format_flags = ("--standalone" if node is cluster.controllers[0] else "--no-initial-controllers",)
    cluster.start().wait_for_voters([node.id for node in cluster.controllers])
    return cluster


def metadata_log(node):
    return node.data / "__cluster_metadata-0"


def segments(node):
    return b"".join(path.read_bytes() for path in sorted(metadata_log(node).glob("*.log")))


def said(node, text):
    return text in node.read_log()


def storage(node, *argv, check=True):
    return run([paths.CORELOG, "storage", *argv, "--config", node.file], check=check)


def log_end(node):
    info = json.loads(storage(node, "metadata-info", "--output", "json").out)
    return info["lastEpoch"], info["logEndOffset"]


def test_voters_find_each_other_at_new_addresses_whatever_is_at_the_old_ones(make_cluster):
    cluster = start_dynamic(make_cluster(CORELOG, controllers=[CORELOG] * 3, **QUICK))
    cluster.create_topic("kept", [[1]])
    assert cluster.produce("kept", [b"before"]) == 0
    for node in reversed(cluster.nodes):
        node.stop()
    first, second, third = cluster.controllers
    hanging, reused = first.port, third.port
    first.port, second.port, third.port = second.port, free_port(), free_port()
    find_by_bootstrap_servers(cluster)
    (metadata_log(second) / "corelog-disk-marker").write_text("restored")
    stranger = make_cluster(controllers=[CORELOG])[100]
    stranger.port = reused
    stranger.format(cluster_id="c3RyYW5nZXItY2x1c3Rlcg")
    stranger.start()
    with socket.create_server(("127.0.0.1", hanging)):
        cluster[1].start(wait=False)
        wait_for(lambda: said(cluster[1], "looking for the active controller"), "the broker searches")
        cluster.start().wait_for_voters([100, 101, 102])

        def recorded():
            topics = [{"TopicName": "__cluster_metadata", "Partitions": [{"PartitionIndex": 0}]}]
            nodes = cluster.ask_controller(cluster.active_controller(), 55, 2, Topics=topics)["Nodes"]
            return {node["NodeId"]: node["Listeners"][0]["Port"] for node in nodes}

        wait_for(lambda: recorded() == {node.id: node.port for node in cluster.controllers}, "the new addresses are in the log")
    assert cluster.high_watermark("kept") == 1 and cluster.produce("kept", [b"after"]) == 0


REFUSALS = {"shorter log": "committed up to offset", "longer log": "has other records", "snapshot": "no voter and no topic in common"}


@pytest.mark.parametrize("foreign", REFUSALS)
def test_the_others_go_on_when_a_voter_is_formatted_as_a_new_quorum_and_starts_first(make_cluster, foreign):
    cluster = start_dynamic(make_cluster(CORELOG, controllers=[CORELOG] * 3, **QUICK))
    first, *others = cluster.controllers
    cluster.create_topic("kept", [[1]])
    assert cluster.produce("kept", [b"before"]) == 0
    epoch, end = log_end(first)
    wait_for(lambda: all(log_end(node) >= (epoch, end) for node in others), "all voters have the topic")
    for node in cluster.nodes:
        node.freeze()
    for node in cluster.nodes:
        node.kill()

    shutil.rmtree(first.data)
    if foreign == "snapshot":
        first.configure(metadata_log_max_record_bytes_between_snapshots=500, metadata_max_retention_bytes=1)
    first.start(metadata_max_idle_interval_ms=0)
    while cluster.quorum()["HighWatermark"] < (0 if foreign == "shorter log" else end + 100):
        change = {"Name": "log.retention.ms", "Value": str(10**9 + cluster.quorum()["HighWatermark"])}
        response = cluster.ask_controller(first, 44, 1, Resources=[{"ResourceType": 4, "ResourceName": "", "Configs": [change]}])
        assert response["Responses"][0]["ErrorCode"] == 0
    for node in (others[0], cluster[1]):
        node.start(wait=False)
        # Both quorums are in their first epoch, unless a slow machine has caused an election.
        if epoch == 1:
            wait_for(lambda: said(node, REFUSALS[foreign]), f"node {node.id} refuses the new leader")
    others[1].start()
    cluster[1].wait_until_serving()
    assert cluster.high_watermark("kept") == 1
    assert all(node.running() and b"kept" in segments(node) for node in [*others, cluster[1]])
    wait_for(lambda: (metadata_log(first) / "corelog-disk-marker").read_text() == "superseded\n", "the new quorum gives up")
    first.restart()
    assert get(first, "/health")[0] == 503 and cluster.active_controller() in others


def next_producer_id(cluster):
    return wait_for(lambda: (it := cluster.ask(22, 4, TransactionalId=None, ProducerId=-1, ProducerEpoch=-1))["ErrorCode"] == 0 and it, "a producer id")["ProducerId"]


@pytest.mark.parametrize("quorum", ["static", "dynamic"])
def test_the_runbook_for_a_lost_majority(make_cluster, quorum):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG] * 3, **QUICK)
    start_dynamic(cluster) if quorum == "dynamic" else cluster.start().wait_for_voters([100, 101, 102])
    *lost, survivor = cluster.controllers
    assert "is running" in storage(survivor, "recover-quorum", "--execute", check=False).err
    survivor.stop()
    cluster.create_topic("late", [[1, 2]])
    assert cluster.produce("late", [b"before"]) == 0
    for node in lost:
        node.kill()

    # Steps 1 and 2: stop the survivors, and find the longest log.
    for broker in cluster.brokers:
        broker.kill()
    best = max([survivor, *cluster.brokers], key=log_end)
    assert best in cluster.brokers and "no controller" in storage(best, "recover-quorum", "--dry-run", check=False).err
    # Step 3: give it to the controller.
    metadata_log(survivor).rename(survivor.directory / "before-recovery")
    shutil.copytree(metadata_log(best), metadata_log(survivor))
    # Step 4.
    files = lambda: {path.name: path.read_bytes() for path in metadata_log(survivor).iterdir()}
    copied = files()
    assert "Nothing was changed" in storage(survivor, "recover-quorum", "--dry-run").out and files() == copied
    storage(survivor, "recover-quorum", "--execute")
    if quorum == "dynamic":
        # As after a crash: the new segment is there, and nothing that follows it.
        for name in set(files()) - set(copied):
            if not name.endswith(".log"):
                (metadata_log(survivor) / name).unlink()
        for name, content in copied.items():
            (metadata_log(survivor) / name).write_bytes(content)
        storage(survivor, "recover-quorum", "--execute")
    # Steps 5, 6 and 8. The new voters have other addresses, so that the old ones can come back.
    old_properties = lost[0].write()
    new = [cluster.add_controller() for _ in lost]
    cluster.controllers = [survivor, *new]
    find_by_bootstrap_servers(cluster)
    survivor.start()
    for node in new:
        node.format_flags = ("--no-initial-controllers",)
    cluster.start().wait_for_voters([node.id for node in cluster.controllers])
    cluster.wait_for_isr("late")
    assert cluster.high_watermark("late") == 1 and cluster.produce("late", [b"after"]) == 0

    # The old majority returns, after it has gone on by itself.
    recovered = cluster.quorum()
    for node in cluster.controllers:
        node.freeze()
    for node in lost:
        node.properties |= {key: old_properties.get(key) for key in ("controller.quorum.voters", "controller.quorum.bootstrap.servers")}
        node.start()
    ends = [log_end(node) for node in lost]
    wait_for(lambda: all(log_end(node) > (max(ends)[0], max(ends)[1] + 3) for node in lost), "the old majority commits")
    cluster.start()
    wait_for(lambda: all(said(node, "the quorum was recovered") for node in lost), "the old voters withdraw")
    lost[0].stop()
    assert "replaced" in storage(lost[0], "recover-quorum", "--dry-run", check=False).err
    assert [voter["ReplicaId"] for voter in cluster.quorum()["CurrentVoters"]] == [voter["ReplicaId"] for voter in recovered["CurrentVoters"]]
    cluster.create_topic("new", [[2, 1]])
    assert cluster.high_watermark("late") == 2


@pytest.mark.parametrize("elr", [0, 1])
def test_a_broker_that_is_ahead_of_the_recovered_quorum_says_so_and_keeps_its_records(make_cluster, elr):
    flags = ("--feature", f"eligible.leader.replicas.version={elr}")
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG] * 3, format_flags=flags, **QUICK)
    cluster.start().wait_for_voters([100, 101, 102])
    *lost, survivor = cluster.controllers
    cluster.create_topic("moved", [[1, 2]])
    cluster.wait_for_voters([100, 101, 102])
    survivor.stop()
    # The survivor still has broker 1 as the leader, which lacks the record.
    cluster[1].stop()
    cluster.wait_for_leader("moved", 2)
    epoch, producer = cluster.partitions("moved")[0].leader_epoch, next_producer_id(cluster)
    assert cluster.produce("moved", [b"in a later epoch"]) == 0
    for node in lost:
        node.kill()
    cluster[2].kill()
    storage(survivor, "recover-quorum", "--execute")
    cluster.controllers = [survivor]
    find_by_bootstrap_servers(cluster)
    survivor.start()

    for broker in cluster.brokers:
        broker.start(wait=False)
        assert broker.process.wait(DEADLINE) == 1 and "recovered from a shorter metadata log" in broker.tail()
        shutil.rmtree(metadata_log(broker))
    cluster.start()
    assert cluster.wait_for_isr("moved").leader_epoch > epoch and next_producer_id(cluster) > producer + 1000
    assert cluster.high_watermark("moved") == 1 and cluster.produce("moved", [b"after"]) == 0
    assert len(cluster.wait_for_equal_replicas("moved")) == 2


def test_one_of_three_combined_nodes_goes_on_alone(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, **QUICK)
    *_, survivor = [node.combine() for node in cluster.brokers]
    for node in cluster.brokers:
        node.start(wait=False)
    cluster.quorum()
    cluster.start()
    for topic, replicas in {"kept": [1, 2, 3], "single": [3]}.items():
        cluster.create_topic(topic, [replicas])
        assert cluster.produce(topic, [b"before"]) == 0
    for node in cluster.brokers:
        node.kill()
    storage(survivor, "recover-quorum", "--execute")
    survivor.start()
    assert cluster.high_watermark("single") == 1
    assert cluster.partitions("kept")[0].leader == -1, "the lost brokers may have more"
    # Step 7.
    assert ours("leader-election", "--bootstrap-server", cluster.address, "--election-type", "unclean", "--all-topic-partitions").code == 0
    assert cluster.high_watermark("kept") == 1 and cluster.produce("kept", [b"after"]) == 0


@pytest.fixture
def disks():
    with ExitStack() as stack:
        made = {id: LoopFs(paths.SCRATCH / f"metadata-{os.getpid()}-{id}", "ext4", 16) for id in (1, 2, 3, 4)}
        for disk in made.values():
            stack.callback(disk.remove)
        yield made


@contextmanager
def stalled(disk):
    run(["fsfreeze", "--freeze", disk.path])
    try:
        yield
    finally:
        run(["fsfreeze", "--unfreeze", disk.path])


@pytest.mark.loop_mount
def test_a_broker_whose_metadata_disk_stalls_goes_on_also_beside_a_voter(disks, make_cluster):
    cluster = make_cluster(*[CORELOG] * 4, controllers=0, broker_session_timeout_ms=6000, controller_quorum_fetch_timeout_ms=1000, **QUICK)
    for node in cluster.brokers:
        node.configure(metadata_log_dir=disks[node.id].path / "metadata")
    for node in [node.combine() for node in cluster.brokers[:3]]:
        node.start(wait=False)
    cluster.quorum()
    cluster.start()
    leader = cluster.active_controller()
    follower, healthy = (node for node in cluster.controllers if node is not leader)
    with stalled(disks[4]):
        wait_for(lambda: "has not responded" in cluster[4].read_log(), "the disk is named", 60)
        cluster.create_topic("in-memory", [[4]])
        assert cluster.produce("in-memory", [b"meanwhile"]) == 0
    wait_for(lambda: any(b"in-memory" in file.read_bytes() for file in disks[4].path.glob("metadata/*/*.log")), "the metadata is written", 30)
    for victim in follower, leader:
        topic = f"led-by-{victim.id}"
        cluster.create_topic(topic, [[victim.id, healthy.id]])
        with stalled(disks[victim.id]):
            wait_for(lambda: "has not responded" in victim.read_log(), "the disk is named", 60)
            cluster.create_topic(f"new-on-{victim.id}", [[victim.id]])
            assert [cluster.produce(name, [b"meanwhile"], via=victim) for name in (topic, f"new-on-{victim.id}")] == [0, 0]
        is_written = lambda: any(b"new-on-%d" % victim.id in file.read_bytes() for file in disks[victim.id].path.glob("metadata/*/*.log"))
        wait_for(is_written, "the voter catches up", 30)
        cluster.start().wait_for_isr(topic)
