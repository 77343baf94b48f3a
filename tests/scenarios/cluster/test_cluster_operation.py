"""Operating a cluster (docs/operate/BROKERS.md): reassignments, elections, metrics, health, doctor, scripts/cluster.sh."""

import json
import os
import re
import signal

import pytest

from harness import clients, paths
from harness.cluster import CLUSTER_ID, CORELOG, wait_for
from harness.observe import get, metric
from harness.process import Running, free_port, run
from harness.tools import ours

pytestmark = pytest.mark.timeout(400)
MANAGER = "kafka_server_replicamanager_"


@pytest.fixture(scope="module")
def shared_cluster(module_clusters):
    return module_clusters(*[CORELOG] * 4, racks="abca", controllers=[CORELOG])


@pytest.fixture
def cluster(shared_cluster):
    """All nodes run, and there is no topic."""
    cluster = shared_cluster.start()
    topics = lambda via: [topic["Name"] for topic in cluster.ask(3, 12, via, Topics=None)["Topics"]]
    cluster.ask(20, 5, TopicNames=topics(None), TimeoutMs=30000)
    wait_for(lambda: not any(map(topics, cluster.brokers)), "all topics are deleted")
    return cluster


def tool(cluster, name, *argv, by=ours, code=0, **how):
    said = by(name, "--bootstrap-server", cluster.address, *map(str, argv), **how)
    assert code in (None, said.code), said
    return said


def reassign(cluster, *argv, **how):
    return tool(cluster, "reassign-partitions", *argv, **how)


def throttles(cluster):
    return tool(cluster, "configs", "--describe", "--broker", 1).out.count("throttled.rate=")


class Plan:
    """What `--generate` proposes, saved to a file."""

    def __init__(self, cluster, *argv, by=ours):
        self.cluster, self.by, self.file = cluster, by, cluster.directory / "plan.json"
        self.said = reassign(cluster, "--generate", *argv, by=by)
        self.file.write_text(self.said.out.splitlines()[-1])
        self.replicas = {(p["topic"], p["partition"]): p["replicas"] for p in json.loads(self.file.read_text())["partitions"]}

    def run(self, *argv, **how):
        return reassign(self.cluster, "--reassignment-json-file", self.file, *argv, by=self.by, **how).out

    def complete(self):
        for (topic, partition), replicas in self.replicas.items():
            done = lambda state: state.replicas == replicas and state.isr == set(replicas)
            self.cluster.wait_for_state(topic, done, f"replicas {replicas}", partition)
        assert self.run("--verify").count("is completed") == len(self.replicas)
        wait_for(lambda: not throttles(self.cluster), "the throttle is removed")


def filled(cluster, topic, assignment, **configs):
    cluster.create_topic(topic, assignment, **configs)
    for partition in range(len(assignment)):
        assert cluster.produce(topic, [b"value"] * 10, partition) == 0


@pytest.mark.parametrize("whose", ["corelog", "kafka"])
def test_a_throttled_reassignment_is_cancelled_and_then_completed(cluster, kafka, tmp_path, whose):
    by, topic = ours if whose == "corelog" else kafka.run, f"moved-by-{whose}"
    cluster.create_topic(topic, [[1]])
    clients.kcat_produce(cluster, topic, [(None, "x" * 600_000)] * 12)
    written = cluster[1].batches(topic)
    (tmp_path / "topics.json").write_text(json.dumps({"version": 1, "topics": [{"topic": topic}]}))
    plan = Plan(cluster, "--topics-to-move-json-file", tmp_path / "topics.json", "--broker-list", 2, by=by)

    plan.run("--execute", "--throttle", 1000)
    assert "still in progress" in plan.run("--verify")
    assert f"{topic}-0: replicas: 2,1. adding: 2. removing: 1." in reassign(cluster, "--list", by=by).out
    assert "A reassignment is in progress" in reassign(cluster, "--generate", "--add-broker", 4, code=1).out
    if cluster[1].kind == "corelog":
        wait_for(lambda: metric(cluster[1], MANAGER + "reassigningpartitions") == 1, "the reassignment is counted")
        assert metric(cluster[1], MANAGER + "underreplicatedpartitions") == 0
    assert "Successfully cancelled" in plan.run("--cancel")
    cluster.wait_for_state(topic, lambda state: state.replicas == [1], "the old replicas")

    plan.run("--execute")
    plan.complete()
    assert cluster[2].batches(topic) == written
    wait_for(lambda: cluster[1].partition_dir(topic) is None, "the old replica is deleted")


def test_both_tools_elect_the_preferred_leader(cluster, kafka):
    filled(cluster, "elected", [[1, 2]])
    for by, replicas in ((ours, [2, 1]), (kafka.run, [1, 2])):
        cluster.reassign("elected", replicas)
        said = tool(cluster, "leader-election", "--election-type", "preferred", "--all-topic-partitions", by=by)
        assert said.out == "Successfully completed leader election (PREFERRED) for partitions elected-0\n"
        cluster.wait_for_leader("elected", replicas[0])


def test_racks_are_mended_and_the_replication_factor_is_raised(cluster, kafka):
    filled(cluster, "racks", [[1, 4], [1, 2]])
    plan = Plan(cluster, "--fix-racks")
    assert 'racks-0 (replicas 1,4) has several replicas in rack "a"' in plan.said.err
    assert plan.replicas == {("racks", 0): [1, 3]}

    plan = Plan(cluster, "--fix-racks", "--replication-factor", 3)
    assert [sorted(replicas) for replicas in plan.replicas.values()] == [[1, 2, 3]] * 2
    plan.by = kafka.run
    plan.run("--execute")
    plan.complete()
    cluster.wait_for_equal_replicas("racks")
    assert Plan(cluster, "--fix-racks").said.err == "Nothing has to move.\n"
    assert "Warning: racks-0 will have several" in Plan(cluster, "--remove-broker", 2).said.err
    for goal, why in (("--replication-factor=5", "only 4 broker(s)"), ("--remove-broker=9", "Unknown broker id 9")):
        assert why in reassign(cluster, "--generate", goal, code=1).out


def test_balance_spreads_leaders_without_copies_and_then_the_bytes(cluster):
    filled(cluster, "grown", [[1]] * 8)
    assert "broker 1 remains the preferred leader of 8 of 8" in Plan(cluster, "--replication-factor", 4).said.err
    plan = Plan(cluster, "--replication-factor", 4, "--balance")
    assert "copies 24 replica(s)" in plan.said.err and "--election-type preferred" in plan.said.err
    assert sorted(replicas[0] for replicas in plan.replicas.values()) == [1, 1, 2, 2, 3, 3, 4, 4]
    plan.run("--execute")
    plan.complete()
    said = Plan(cluster, "--balance").said.err
    assert "Nothing has to move" in said and "not led by their first replica" in said
    tool(cluster, "leader-election", "--election-type", "preferred", "--all-topic-partitions")
    wait_for(lambda: "leader-election" not in Plan(cluster, "--balance").said.err, "the first replicas lead")

    # Every broker has two more replicas, but all the bytes are on brokers 1 and 2.
    cluster.create_topic("heavy", [[1], [1], [2], [2]])
    cluster.create_topic("light", [[3], [3], [4], [4]])
    for partition in range(4):
        assert cluster.produce("heavy", [b"x" * 500_000], partition) == 0
    plan = Plan(cluster, "--balance")
    assert "copies 4 replica(s)" in plan.said.err
    assert sorted(replicas for (topic, _), replicas in plan.replicas.items() if topic == "heavy") == [[3], [4]]
    plan.run("--execute")
    plan.complete()
    assert Plan(cluster, "--balance").replicas == {}


def test_a_broker_is_filled_emptied_and_unregistered(cluster):
    filled(cluster, "spread", [[1, 2, 3], [2, 3, 1], [3, 1, 2], [1, 3, 2]])
    for goal, brokers in (("--add-broker", [2, 3, 4]), ("--remove-broker", [1, 2, 3])):
        plan = Plan(cluster, goal, 4)
        assert [sorted(replicas) for replicas in plan.replicas.values()] == [brokers] * 2
        assert "throttle limit was set to 50000000 B/s" in plan.run("--execute")
        plan.complete()
        said = plan.run("--verify", "--remove-broker", 4, code=1)
        assert ("still holds 2 replica(s)" if 4 in brokers else "Stop it") in said
    cluster[4].stop()
    cluster.wait_for_brokers([1, 2, 3])
    for _ in range(2):
        assert "no longer registered" in reassign(cluster, "--verify", "--remove-broker", 4).out
    wait_for(lambda: len(cluster.ask(60, 2, IncludeFencedBrokers=True)["Brokers"]) == 3, "three registered brokers")
    assert len(clients.kcat_consume(cluster, "spread")) == 40


def test_the_tools_outlive_a_broker_and_replace_it(cluster, kafka):
    cluster.create_topic("lines", [[4, 2], [2, 3], [3, 4]])
    lines = [f"{n}\tvalue" for n in range(60)]
    produce = lambda part: tool(cluster, "console-producer", "--topic", "lines", "--reader-property", "parse.key=true", input="\n".join(part))
    consume = ["--topic", "lines", "--group", "g", "--from-beginning", "--max-messages", 30, "--formatter-property", "print.key=true"]
    produce(lines[:30])
    read = tool(cluster, "console-consumer", *consume).out
    cluster[4].kill()
    produce(lines[30:])
    read += tool(cluster, "console-consumer", *consume).out
    assert sorted(read.splitlines()) == sorted(lines)

    cluster.wait_for_brokers([1, 2, 3])
    for argv in (
        ("topics", "--describe", "--topic", "lines"),
        ("topics", "--describe", "--under-replicated-partitions"),
        ("get-offsets", "--topic", "lines"),
        ("consumer-groups", "--describe", "--all-groups"),
        ("configs", "--describe", "--entity-type", "brokers"),
    ):
        mine, theirs = (sorted(tool(cluster, *argv, by=by).out.splitlines()) for by in (ours, kafka.run))
        assert mine == theirs, argv

    assert "Broker 4 holds replicas but is not running" in reassign(cluster, "--generate", "--balance", code=1).out
    plan = Plan(cluster, "--remove-broker", 4)
    plan.run("--execute")
    plan.complete()
    assert "no longer registered" in plan.run("--verify", "--remove-broker", 4)
    cluster.wait_for_equal_replicas("lines")


@pytest.mark.corelog
def test_metrics_follow_a_follower_that_falls_behind(cluster):
    leader, follower = cluster[1], cluster[2]
    filled(cluster, "watched", [[1, 2, 3]], min_insync_replicas=3)
    cluster.create_topic("alone", [[3]])
    assert metric(leader, MANAGER + "atminisrpartitioncount") == 1
    traffic = lambda node, name, **labels: metric(node, f"kafka_server_brokertopicmetrics_{name}_total", **labels)
    assert traffic(leader, "replicationbytesout") > 0 and traffic(follower, "replicationbytesin") > 0
    assert traffic(leader, "bytesout", topic="watched") == traffic(follower, "bytesin", topic="watched") == 0
    assert [metric(node, "kafka_topic_partition_current_offset") for node in (leader, follower)] == [10, 0]
    assert metric(follower, "kafka_log_log_logendoffset") == 10
    expands = metric(leader, MANAGER + "isrexpands_total")
    last_record = lambda: metric(leader, "kafka_server_broker_metadata_metrics_last_applied_record_timestamp")
    before = last_record()

    cluster[3].freeze()
    assert cluster.produce("watched", [b"late"] * 7, acks=1) == 0
    cluster.wait_for_isr("watched", [1, 2])
    cluster.wait_for_brokers([1, 2, 4])
    for name in ("underreplicatedpartitions", "underminisrpartitioncount"):
        wait_for(lambda: [metric(node, MANAGER + name) for node in (leader, follower)] == [1, 0], name)
    assert [metric(leader, "corelog_replica_lag_records", replica=id) for id in (2, 3)] == [0, 7]
    for name in ("offlinepartitionscount", "fencedbrokercount"):
        assert metric(follower, f"kafka_controller_kafkacontroller_{name}") == 1
    assert last_record() > before > 0

    cluster[3].thaw()
    cluster.wait_for_isr("watched")
    wait_for(lambda: metric(leader, MANAGER + "isrexpands_total") > expands, "the expansion is counted", within=30)
    assert metric(leader, MANAGER + "underreplicatedpartitions") == metric(leader, "corelog_replica_lag_records") == 0


@pytest.mark.corelog
def test_doctor_names_what_is_wrong_with_a_member(cluster, tmp_path):
    def faults(*lines):
        (tmp_path / "server.properties").write_text(cluster[1].file.read_text() + "\n".join(lines))
        report = json.loads(run([paths.CORELOG, "doctor", "--json", "-c", tmp_path / "server.properties"], check=False).out)
        return {f["what"]: f["verdict"] for f in report["findings"] if f["area"] == "cluster" and f["verdict"] != "ok"}

    assert faults() == {}
    assert faults(f"log.dirs={tmp_path}") == {f"{tmp_path}/meta.properties": "broken"}
    (tmp_path / "meta.properties").write_text((cluster[1].data / "meta.properties").read_text().replace(CLUSTER_ID, "another"))
    assert faults(f"log.dirs={tmp_path}") == {"cluster.id": "broken"}
    not_a_controller = f"controller.quorum.voters=100@{cluster[2].address}"
    assert faults(not_a_controller)[not_a_controller] == "broken"
    cluster.create_topic("one-rack", [[1, 4]])
    assert faults() == {"partitions whose replicas share a rack": "deviates"}


@pytest.mark.corelog
def test_health_fails_while_a_member_is_cut_off_shutting_down_or_joining(cluster):
    def reports(node, status, membership):
        def answer():
            code, body = get(node, "/health")
            return (code, json.loads(body)["membership"]) == (status, membership) and json.loads(body)

        return wait_for(answer, f"node {node.id} is {membership}", within=60)

    assert reports(cluster[1], 200, "active")["replicas_out_of_sync"] == 0
    cluster[100].freeze()
    cluster[2].process.terminate()
    reports(cluster[2], 503, "shutting_down")
    joining = cluster.add_broker(broker_rack="b").start(wait=False)
    reports(joining, 503, "joining")
    reports(cluster[1], 503, "cut_off")
    assert metric(cluster[1], "corelog_member_cut_off") == 1
    cluster[100].thaw()
    reports(cluster[1], 200, "active")
    reports(joining, 200, "active")
    cluster[2].process.wait(120)


@pytest.mark.corelog
def test_the_script_starts_a_cluster_and_stops_it_cleanly(tmp_path):
    env = {**os.environ, "CORELOG_BIN": str(paths.CORELOG)}
    command = [paths.ROOT / "scripts" / "cluster.sh", "--dir", tmp_path / "my cluster", "--port", free_port(count=7)]
    script = Running(command, "cluster.sh", env=env)
    try:
        servers = ("--bootstrap-server", script.wait_for_line("The cluster is ready", 300).split("=")[1])
        assert "<html" in run(["curl", "-fsS", script.wait_for_line("The console: ").split()[-1]]).out
        assert ours("console-producer", *servers, "--topic", "demo", input="hello\n").code == 0
        wait_for(lambda: re.search(r"Isr: \d,\d,\d", ours("topics", *servers, "--describe").out), "three replicas in sync")
        assert "is in use" in run(command, env=env, check=False).err
        script.process.send_signal(signal.SIGTERM)
        assert script.finish(120)[-1] == "The cluster is stopped."
    finally:
        script.kill()
    assert len(list(tmp_path.glob("my cluster/node-[123]/data/.kafka_cleanshutdown"))) == 3
