"""`corelog node` and the balancer (docs/operate/NODES.md, docs/operate/BALANCING.md)."""

import json
import os
import re
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import confluent_kafka
import pytest

from harness import paths
from harness.browser import Browser
from harness.cluster import CORELOG, JAVA, Cluster, ClusterNode, wait_for
from harness.console import Console
from harness.loopfs import LoopFs
from harness.observe import metric
from harness.process import Running, run
from harness.tools import Said, ours
from harness.variants import long

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(400)]

PARTITIONS = 12
RATE, REPLICAS = "follower.replication.throttled.rate", "follower.replication.throttled.replicas"
#: The machine's own disk may be nearly full. Small fetches let a throttle hold small partitions back.
SETTINGS = {"corelog_shards": 2, "corelog_balancer_interval_ms": 300, "corelog_balancer_disk_max_percent": 100, "replica_fetch_max_bytes": 50_000}


def tool(cluster: Cluster, line: str, code: int = 0) -> Said:
    name, *arguments = line.split()
    said = ours(name, "--bootstrap-server", cluster.address, *arguments, script=False, timeout=150)
    print(f"$ corelog {line}\n{said.out}{said.err}")
    assert said.code == code, said
    return said


def in_background(cluster: Cluster, line: str) -> Running:
    return Running([paths.CORELOG, *line.split(), "--bootstrap-server", cluster.address], line)


def status(cluster: Cluster) -> dict:
    return json.loads(tool(cluster, "balancer status --output json").out)


def create_topic(cluster: Cluster, factor: int, brokers: int, batches: int = 5, **configs: object) -> None:
    cluster.create_topic("t", [[(index + n) % brokers + 1 for n in range(factor)] for index in range(PARTITIONS)], **configs)
    for index in range(PARTITIONS):
        for _ in range(batches):
            assert cluster.produce("t", [bytes(100_000)], index, via=cluster[index % brokers + 1]) == 0


def replica_counts(cluster: Cluster) -> Counter:
    return Counter(id for state in cluster.partitions("t").values() for id in state.replicas)


def expect_even(cluster: Cluster, *ids: int) -> None:
    def is_even() -> bool:
        counts = replica_counts(cluster), Counter(state.leader for state in cluster.partitions("t").values())
        return all(set(count) == set(ids) and max(count.values()) - min(count.values()) <= 1 for count in counts)

    wait_for(is_even, lambda: f"even over {ids}: {cluster.partitions('t')}", 30)


def expect_throttles(cluster: Cluster, *expected: str) -> None:
    def found() -> list[str]:
        entities = "--entity-type brokers --entity-default", "--entity-type brokers", "--topic t"
        text = "".join(tool(cluster, f"configs --describe {entity}").out for entity in entities)
        return sorted(set(re.findall(r"^ +(\S*(?:throttled|\.move\.|\.rate\.)\S*)", text, re.MULTILINE)))

    wait_for(lambda: found() == sorted(expected), lambda: f"the throttles are {found()}", 30)


@contextmanager
def producing(cluster: Cluster) -> Iterator[set[tuple]]:
    """Writes with acks=all. Yields the partition and value of each acknowledged record: librdkafka does not always know the offset."""
    producer = confluent_kafka.Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "log_level": 0})
    acknowledged, errors, stop = set(), [], threading.Event()
    note = lambda error, record: errors.append(error) if error else acknowledged.add((record.partition(), record.value()))

    def produce() -> None:
        while not stop.wait(0.1):
            for index in range(PARTITIONS):
                producer.produce("t", os.urandom(16), partition=index, on_delivery=note)
            producer.poll(0)

    thread = threading.Thread(target=produce)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join()
    assert (producer.flush(90), errors) == (0, []) and acknowledged


def expect_records(cluster: Cluster, acknowledged: set[tuple]) -> None:
    consumer = confluent_kafka.Consumer({"bootstrap.servers": cluster.address, "group.id": "g", "enable.auto.commit": False})
    consumer.assign([confluent_kafka.TopicPartition("t", index, 0) for index in range(PARTITIONS)])
    missing = set(acknowledged)

    def has_all() -> bool:
        missing.difference_update((it.partition(), it.value()) for it in consumer.consume(100_000, 0.5))
        return not missing

    wait_for(has_all, lambda: f"{len(missing)} acknowledged records are missing, such as {list(missing)[:5]}: {cluster.partitions('t')}", 60)
    consumer.close()


def stop_when_asked(cluster: Cluster, line: str, node: ClusterNode) -> None:
    command = in_background(cluster, line)
    command.wait_for_line(f"Node {node.id} has no replicas. Stop it", 150)
    node.stop()
    print(*command.finish(150), sep="\n")
    assert command.lines[-1] == f"Node {node.id} is removed."


@pytest.mark.loop_mount
@pytest.mark.parametrize("first", [JAVA, *long(CORELOG)])
def test_five_brokers_on_small_disks_are_added_drained_killed_and_filled(make_disk: Callable[[int], LoopFs], make_cluster: Callable[..., Cluster], first: str) -> None:
    settings = SETTINGS | {"corelog_balancer_disk_max_percent": 85, "corelog_balancer_heal_after_ms": 3000, "log_segment_delete_delay_ms": 100}
    cluster = make_cluster(first, *[CORELOG] * 4, controllers=[CORELOG], **settings)
    controller, disks = cluster[100], {node.id: make_disk(64) for node in cluster.brokers}
    for node in cluster.brokers:
        node.log_dirs = [disks[node.id].path / "data"]
    for node in cluster.nodes[:4]:
        node.start()
    create_topic(cluster, 3, 3, batches=10, min_insync_replicas=2)
    with producing(cluster) as acknowledged:
        cluster[4].start()
        assert re.search(r"^4\s+0 -> 9\s+0 -> 3\s", tool(cluster, "node add 4 --dry-run").out, re.MULTILINE)
        assert status(cluster)["state"] == "off" and 4 not in replica_counts(cluster)
        tool(cluster, "node add 4")
        expect_even(cluster, 1, 2, 3, 4)

        cluster[5].start()
        tool(cluster, "node drain 1")
        expect_even(cluster, 2, 3, 4, 5)
        tool(cluster, "node drain 1 --cancel")
        tool(cluster, "balancer mode propose")
        wait_for(lambda: metric(controller, "corelog_balancer_state", state="proposing"), "a proposal")
        assert metric(controller, "corelog_balancer_remaining_bytes", reason="load") > 6e6 and 1 not in replica_counts(cluster)
        tool(cluster, "balancer mode auto")
        expect_even(cluster, 1, 2, 3, 4, 5)

        cluster[2].kill()
        is_healed = lambda state: len(state.isr) == 3 and 2 not in state.replicas
        wait_for(lambda: all(map(is_healed, cluster.partitions("t").values())), "full redundancy")
        tool(cluster, "node remove 2")

        total = os.statvfs(disks[3].path).f_blocks * os.statvfs(disks[3].path).f_frsize
        with open(disks[3].path / "ballast", "wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, disks[3].free_bytes() - total * 13 // 100)
        is_explained = lambda it: it["state"] == "blocked" and "Broker 3 has no room for its share" in it["obstacles"][0]
        wait_for(lambda: disks[3].free_bytes() >= total * 0.19 and is_explained(status(cluster)), "space on the full disk")
        assert replica_counts(cluster)[3] >= 2
        assert "no other broker has room" in tool(cluster, "node drain 4", 1).err
    expect_throttles(cluster)
    tool(cluster, "balancer mode off")
    expect_records(cluster, acknowledged)

    # Each partition has a replica on one of any two of the four brokers. Below its minimum ISR, a new leader's high watermark stays behind.
    tool(cluster, "configs --alter --topic t --add-config min.insync.replicas=1")
    for node in cluster[3], cluster[5]:
        node.stop()
    controller.restart(JAVA)
    for node in cluster[1], cluster[4]:
        if node.kind != JAVA:
            node.restart(JAVA)
    expect_records(cluster, acknowledged)
    check = [paths.CORELOG, "takeover", "--check", "--config", cluster[4].file]
    assert run(check, check=False).code == 1 and "once its broker is stopped" in run([*check, "--running"]).out


@pytest.mark.parametrize("kinds", [(CORELOG, CORELOG), (JAVA, CORELOG), *long((JAVA, JAVA))], ids="-".join)
def test_a_drain_is_interrupted_cancelled_and_repeated(page: Browser, make_cluster: Callable[..., Cluster], kinds: tuple[str, str]) -> None:
    cluster = make_cluster(kinds[1], CORELOG, CORELOG, controllers=[kinds[0]], **SETTINGS).start()
    create_topic(cluster, 2, 3, **{REPLICAS: "1:1"})
    assert "no broker 33" in tool(cluster, "node drain 33", 1).err and "no node 33" in tool(cluster, "node remove 33", 1).err
    assert "no running node 33" in tool(cluster, "node add 33 --timeout 0", 1).err
    assert "static quorum" in tool(cluster, "node remove 100", 1).err

    drain = in_background(cluster, "node drain 3 --throttle 1000")
    wait_for(cluster.reassignments, "the first moves")
    drain.kill()
    shown = wait_for(lambda: (it := status(cluster))["moves"] and it, "the moves in the status")
    assert (shown["draining"], shown["moveCount"], shown["moves"][0]["reason"]) == ([3], 8, "drain") and shown["bytesLeft"] > 2e6
    if kinds[0] == CORELOG:
        page.emulate(phone=True)
        page.open(Console(cluster[2]).url("balancer")).sees("moving", "Broker 3 is draining").sees("t-1", "drain", "kB", within="tr")
        assert page.evaluate("document.documentElement.scrollWidth") == 375
        tool(cluster, "topics --create --topic new --partitions 6 --replication-factor 1")
        assert {state.leader for state in wait_for(lambda: cluster.partitions("new"), "the topic").values()} == {1, 2}
        tool(cluster, "topics --delete --topic new")
    assert "replication factor" in tool(cluster, "node drain 2", 1).err
    assert "Left: 8 moves" in tool(cluster, "node drain 3 --timeout 1", 1).out
    tool(cluster, "node drain 3 --cancel")
    assert not cluster.reassignments() and replica_counts(cluster)[3] == 8
    expect_throttles(cluster, f"{REPLICAS}=1:1")

    tool(cluster, f"configs --alter --entity-type brokers --entity-default --add-config {RATE}=90000000")
    stop_when_asked(cluster, "node remove 3", cluster[3])
    tool(cluster, "node remove 3")
    cluster.add_broker().start()
    tool(cluster, "node add 4")
    expect_even(cluster, 1, 2, 4)
    cluster.brokers.reverse()
    expect_throttles(cluster, f"{REPLICAS}=1:1", f"{RATE}=90000000")


@pytest.mark.parametrize("kind", [CORELOG, *long(JAVA)])
def test_the_active_controller_is_replaced_and_the_quorum_survives_the_next_stop(make_cluster: Callable[..., Cluster], kind: str) -> None:
    cluster = make_cluster(kind, kind, kind, controllers=0, controller_quorum_voters=None, **SETTINGS)
    voters = ",".join(f"{node.id}@{node.combine().controller_address}:{str(node.id) * 21}A" for node in cluster.brokers)
    cluster.properties["controller.quorum.bootstrap.servers"] = ",".join(node.controller_address for node in cluster.brokers)
    for node in cluster.brokers:
        node.format_flags = ("--initial-controllers", voters)
    create_topic(cluster.start(), 3, 3, batches=1, min_insync_replicas=2)
    old, new = cluster.active_controller(), cluster.add_broker().combine()
    first, second = (node for node in cluster.brokers if node not in (old, new))
    new.format_flags = ("--no-initial-controllers",)
    new.start()
    assert "Two voters would remain" in tool(cluster, f"node remove {old.id}", 1).err
    stop_when_asked(cluster, f"node replace {old.id} --with 4 --voter CONTROLLER://{new.controller_address}", old)
    cluster.wait_for_voters([first.id, second.id, 4])
    expect_even(cluster, first.id, second.id, 4)

    tool(cluster, f"node may-stop {old.id}", 2)
    tool(cluster, f"node may-stop {first.id} --timeout 60")
    first.kill()
    refusal = tool(cluster, f"node may-stop {second.id}", 1).out
    assert "quorum would be lost" in refusal and "t-0 would have 1 of 3 replicas in sync, and needs 2" in refusal
    assert "quorum would be lost" in tool(cluster, f"node remove {second.id} --allow-fewer-voters", 1).err
    cluster.create_topic("alone", [[second.id]])
    first.start(wait=False)
    tool(cluster, f"node may-stop {second.id} --timeout 120 --allow-unavoidable")
    assert "Waiting will not help" in tool(cluster, f"node may-stop {second.id} --timeout 120", 1).out


def test_a_replica_on_a_failed_disk_is_rebuilt_and_a_rack_is_given_up(make_cluster: Callable[..., Cluster]) -> None:
    settings = SETTINGS | {"corelog_balancer_mode": "auto", "corelog_balancer_heal_after_ms": 500, "offsets_topic_replication_factor": 3}
    cluster = make_cluster(*[CORELOG] * 3, controllers=[CORELOG], **settings)
    for node, rack in zip(cluster.brokers, "aba", strict=True):
        node.properties["broker.rack"] = rack
    good = cluster[1].log_dirs[0]
    failing = good.with_name("failing")
    cluster[1].log_dirs = [good, failing]
    cluster[1].properties["cordoned.log.dirs"] = str(good)
    cluster.start().create_topic("t", [[1, 2]], segment_ms=1)
    assert cluster.produce("t", [b"first"], via=cluster[1]) == 0
    failing.rename(failing.with_name("removed"))
    failing.touch()
    wait_for(lambda: cluster.produce("t", [b"rolls"], via=cluster[1]) != 0, "a write fails")
    cluster.wait_for_state("t", lambda state: set(state.replicas) == set(state.isr) == {2, 3}, "the replica is rebuilt")

    failing.unlink()
    cluster[1].log_dirs = [good]
    del cluster[1].properties["cordoned.log.dirs"]
    cluster[1].restart()
    assert "--allow-fewer-racks" in tool(cluster, "node drain 2", 1).err
    assert "No consumer group can start" in tool(cluster, "node drain 2 --allow-fewer-racks").err
    assert set(replica_counts(cluster)) == {1, 3}


@pytest.mark.loop_mount
def test_an_active_controller_whose_only_disk_fills_is_not_healed(make_disk: Callable[[int], LoopFs], make_cluster: Callable[..., Cluster]) -> None:
    settings = {"corelog_balancer_mode": "auto", "corelog_balancer_heal_after_ms": 15_000, "corelog_log_dir_stall_timeout_ms": 2000, **SETTINGS}
    cluster, disks = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, **settings), {id: make_disk(48) for id in (1, 2, 3)}
    for node in [node.combine() for node in cluster.brokers]:
        node.log_dirs = [disks[node.id].path / "data"]
    for node in cluster.brokers:
        node.start(wait=False)
    cluster.quorum()
    full = cluster.start().active_controller()
    other, _ = (node for node in cluster.brokers if node is not full)
    cluster.create_topic("t", [[full.id, other.id]])
    padding = [{"Name": REPLICAS, "Value": ",".join(f"{n}:9" for n in range(1, 4000))}]

    def is_fenced() -> bool:
        # Again and again, because the node releases its reserve.
        with open(disks[full.id].path / "filler", "ab", buffering=0) as file, pytest.raises(OSError):
            while True:
                file.write(bytes(1024))
        padding[0]["Value"] += ",0:9"
        with suppress(OSError):
            cluster.ask(44, 1, other, timeout=2, Resources=[{"ResourceType": 2, "ResourceName": "t", "Configs": padding}])
        return full.id not in cluster.unfenced(via=other)

    wait_for(is_fenced, "it is fenced")
    described = lambda: ours("balancer", "status", "--bootstrap-server", other.address, script=False).out
    wait_for(lambda: f"Broker {full.id} gets no replicas or leaderships: it is fenced at its own request" in described(), described)
    assert cluster.partitions("t", via=other)[0].replicas == [full.id, other.id]
    (disks[full.id].path / "filler").unlink()
    cluster.wait_for_isr("t")


def test_a_broker_with_a_shorter_retention_gets_nothing_until_that_is_corrected(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(*[CORELOG] * 3, controllers=[CORELOG], corelog_balancer_mode="auto", log_retention_ms=-1, **SETTINGS)
    cluster[3].configure(log_retention_ms=None)
    create_topic(cluster.start(), 2, 2, batches=1)
    wait_for(lambda: "its log.retention.ms is 604800000 and that of broker 1 is -1" in tool(cluster, "balancer status").out, "the obstacle", 30)
    assert set(replica_counts(cluster)) == {1, 2}
    tool(cluster, "configs --alter --entity-type brokers --entity-default --add-config log.retention.ms=-1")
    tool(cluster, "node add 3")
    expect_even(cluster, 1, 2, 3)


@pytest.mark.loop_mount
def test_the_status_names_a_broker_whose_last_replica_is_on_a_hung_disk(make_disk: Callable[[int], LoopFs], make_cluster: Callable[..., Cluster]) -> None:
    disk, settings = make_disk(32), {"corelog_balancer_mode": "auto", "corelog_log_dir_stall_timeout_ms": 2000, **SETTINGS}
    cluster = make_cluster(CORELOG, controllers=[CORELOG], corelog_log_dir_isolation_enable="true", **settings)
    cluster[1].configure(metadata_log_dir=cluster[1].directory / "metadata").log_dirs = [disk.path / "data"]
    cluster.start().create_topic("t", [[1]])
    assert cluster.produce("t", [b"before"]) == 0
    run(["fsfreeze", "--freeze", disk.path])
    try:
        assert cluster.produce("t", [b"waits"], timeout_ms=1) != 0
        wait_for(lambda: "one of its disks does not respond" in tool(cluster, "balancer status").out, "the obstacle", 30)
    finally:
        run(["fsfreeze", "--unfreeze", disk.path])
    wait_for(lambda: status(cluster)["state"] == "idle", "all is well", 30)


def test_no_command_overlooks_a_topic_that_acls_hide(make_cluster: Callable[..., Cluster]) -> None:
    acls = {"authorizer_class_name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer", "allow_everyone_if_no_acl_found": "true"}
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **SETTINGS, **acls).start()
    cluster.create_topic("t", [[2]])
    tool(cluster, "acls --add --deny-principal User:ANONYMOUS --operation Describe --topic t")
    wait_for(lambda: "may not describe" in tool(cluster, "node may-stop 2", 1).out, "the ACL")
    cluster[2].stop()
    for line in "node remove 2", "reassign-partitions --generate --remove-broker 2":
        said = tool(cluster, line, 1)
        assert "may not describe" in said.out + said.err


def test_may_stop_counts_the_replicas_of_a_reassignment_as_the_leader_does(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(*[CORELOG] * 3, controllers=[CORELOG], **SETTINGS).start()
    cluster.create_topic("t", [[1, 2]], min_insync_replicas=2)
    cluster[3].stop()
    cluster.reassign("t", [3], wait=False)
    cluster.wait_for_state("t", lambda state: state.replicas == [3, 1, 2], "the reassignment")
    assert "would have 1 of 3 replicas in sync, and needs 2" in tool(cluster, "node may-stop 2", 1).out


def test_the_status_after_a_drain_names_a_dead_broker(make_cluster: Callable[..., Cluster]) -> None:
    cluster = make_cluster(*[CORELOG] * 3, controllers=[CORELOG], **SETTINGS).start()
    cluster.create_topic("t", [[1, 2]])
    tool(cluster, "node drain 3")
    doctor = lambda: ours("doctor", "--config", cluster[1].file, script=False, timeout=90).out
    wait_for(lambda: "Broker 3 is drained" in doctor(), "the note of the drain")
    cluster[2].stop()
    wait_for(lambda: "Broker 2 is down" in tool(cluster, "balancer status").out, "the obstacle")
