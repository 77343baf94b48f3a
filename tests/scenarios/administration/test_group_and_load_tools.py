"""The tools for share and streams groups, client metrics, metadata, measuring and verifying, beside Apache Kafka's own."""

import json
import re
import signal
import subprocess

import pytest

from harness.cluster import CORELOG as KIND
from harness.observe import eventually
from harness.paths import CORELOG, ROOT
from harness.process import Running
from harness.tools import KafkaTools, ours, with_newer_names
from harness.wire import Connection


class Tools:
    """Runs command lines against one address."""

    def __init__(self, kafka, address, flag="--bootstrap-server"):
        self.kafka, self.address, self.flag = kafka, address, flag

    def words(self, line):
        name, *rest = line.split(" ")
        return [name, *rest, self.flag, self.address] if name == "cluster" else [name, self.flag, self.address, *rest]

    def run(self, line, code=0, input=""):
        said = ours(*self.words(line), input=input, script=False)
        assert said.code == code, (line, said)
        return said

    def json(self, line):
        return json.loads(self.run(line + " --output json").out)

    def same(self, *lines, shape=str):
        """`@` stands for a name that each side has to itself."""
        for line in lines:
            theirs = self.kafka.run(*self.words(line.replace("@", "java")))
            mine = self.run(line.replace("@", "rust"), theirs.code)
            assert shape(mine.out.replace("rust", "java")) == shape(with_newer_names(theirs.out).replace("rust", "java")), (line, mine.err, theirs.err)

    def topic(self, name, records=0, partitions=1):
        self.run(f"topics --create --topic {name} --partitions {partitions}")
        self.run(f"verifiable-producer --topic {name} --max-messages {records} --repeating-keys 7")

    def share_from_start(self, *groups):
        for group in groups:
            self.run(f"configs --alter --group {group} --add-config share.auto.offset.reset=earliest")


def unordered(text):
    return sorted(text.splitlines())


def without_figures(text):
    """Keeps the number of decimals."""
    return re.sub(r"\d+(\.\d+)?", lambda found: f"N{len(found[1] or '')}", text)


def events(lines, name):
    return [event for event in map(json.loads, lines) if event["name"] == name]


def timeless(text):
    """Kafka's shutdown hooks do not run in the shared JVM, and it lists acknowledged offsets in any order."""
    text = re.sub(r"\[[\d,]+\]", lambda found: str(sorted(json.loads(found[0]))), text)
    from_hooks = ("shutdown_requested", "shutdown_complete", "tool_data")
    return [{**event, "timestamp": 0} for event in map(json.loads, text.splitlines()) if event["name"] not in from_hooks]


@pytest.fixture(scope="module")
def kafka():
    tools = KafkaTools()
    yield tools
    tools.process.kill()
    tools.process.wait()


@pytest.fixture(scope="module")
def node(_module_brokers):
    quick = {f"group_{kind}_{key}": 100 for kind in ("share", "streams") for key in ("min_heartbeat_interval_ms", "heartbeat_interval_ms")}
    return _module_brokers(
        **quick, group_initial_rebalance_delay_ms=0, group_streams_initial_rebalance_delay_ms=0, group_share_assignment_interval_ms=0,
        group_streams_assignment_interval_ms=0, offsets_topic_num_partitions=1, share_coordinator_state_topic_num_partitions=1,
        transaction_state_log_num_partitions=1,
    ).start()


@pytest.fixture(scope="module")
def tools(kafka, node):
    tools = Tools(kafka, node.address)
    tools.topic("one", 10)
    tools.topic("three", 30, partitions=3)
    return tools


@pytest.fixture
def start():
    started = []

    def start(tools, line):
        started.append(Running([str(CORELOG), *tools.words(line)], line))
        return started[-1]

    yield start
    for process in started:
        process.kill()


def terminate(running):
    running.process.send_signal(signal.SIGTERM)
    lines = running.finish(check=False)
    assert running.process.returncode == 143, running
    return lines


def test_every_script_runs_or_names_its_successor(tools, tmp_path):
    def call(path, *words):
        return subprocess.run([path, *words], capture_output=True, text=True, env={"CORELOG_BIN": str(CORELOG)}, timeout=60)

    for row in json.loads(ours("scripts", "--output", "json", script=False).out):
        script = ROOT / "scripts" / row["script"]
        if row["kind"] == "tool":
            assert f"Usage: corelog {row['subcommand']}" in call(script, "--help").stdout
        elif row["kind"] != "shell":
            said = call(script, "--zookeeper", tools.address)
            assert said.returncode == 1 and row["description"] in said.stderr
    (tmp_path / "kafka-run-class").symlink_to(CORELOG)
    said = call(tmp_path / "kafka-run-class", "kafka.tools.GetOffsetShell", "--broker-list", tools.address, "--topic", "one")
    assert said.stdout == "one:0:10\n"


def test_json_is_typed_and_alone_on_standard_output(tools):
    for line in ["topics --list", "topics --describe", "groups --list", "get-offsets", "log-dirs --describe", "cluster list-endpoints",
                 "features describe", "broker-api-versions", "metadata-quorum describe --replication"]:
        assert isinstance(tools.json(line), (list, dict))
    for line in ["configs --describe --topic none", "reassign-partitions --list", "client-metrics --describe --name none"]:
        assert tools.json(line) == []
    values = {entry["name"]: entry["typedValue"] for entry in tools.json("configs --describe --topic one --all")[0]["configs"]}
    assert (values["retention.bytes"], values["preallocate"], values["cleanup.policy"]) == (-1, False, ["delete"])
    assert tools.json("features --output json version-mapping") == json.loads(ours("storage", "version-mapping", "--output", "json").out)
    failed = tools.run("consumer-groups --describe --group none --output json", code=1)
    assert failed.out == "" and "none" in failed.err


def test_dump_log_and_storage_print_json(node, tmp_path):
    def dump(*words):
        return [json.loads(line) for line in ours("dump-log", *map(str, words), "--output", "json").out.splitlines()]

    entries = dump("--print-data-log", *(ROOT / "src/cli/src/tools/dump/testdata/txn").glob("0*"))
    assert {"file", "batch", "record", "abortedTransaction"} <= {entry["entry"] for entry in entries}
    assert all(entry["isvalid"] is True for entry in entries if entry["entry"] == "batch")
    assert any(entry.get("endTxnMarker") == "ABORT" for entry in entries)
    records = dump("--cluster-metadata-decoder", *node.data.glob("__cluster_metadata-0/*.log"))
    assert "REGISTER_BROKER_RECORD" in {entry["payload"]["type"] for entry in records if "payload" in entry}
    (tmp_path / "server.properties").write_text(f"log.dirs={node.data},{tmp_path}/missing\n")
    said = ours("storage", "info", "--config", str(tmp_path / "server.properties"), "--output", "json")
    info = json.loads(said.out)
    assert (said.code, info["directories"][0]["nodeId"], len(info["problems"])) == (1, 1, 1)


def test_client_metrics(tools):
    tools.same(*(f"client-metrics {line}" for line in [
        "--list", "--alter --name @ --interval 1000 --metrics a.,b. --match client_id=x", "--describe --name @", "--describe --name none",
        "--alter --name @ --interval=", "--describe --name @", "--alter --name @ --interval 1", "--alter", "--delete --name @", "--list",
    ]))


def test_share_consumers_acknowledge_only_what_they_printed(tools):
    tools.share_from_start("queue-java", "queue-rust")
    read = "console-share-consumer --topic one --formatter-property print.delivery=true --timeout-ms 30000"
    tools.same(*(f"{read} --group queue-@ --max-messages {more}" for more in ("2", "2 --release", "3 --reject")))
    assert tools.json("share-groups --describe --group queue-rust")[0]["offsets"][0]["startOffset"] == 5
    assert "0 messages" in tools.run("console-share-consumer --topic one --timeout-ms 1").err


def test_share_groups(tools, start):
    tools.share_from_start("jobs")
    member = start(tools, "verifiable-share-consumer --topic three --group-id jobs")
    member.wait_until(lambda: sum(event["count"] for event in events(member.lines, "offsets_acknowledged")) == 30, "all records")
    views = [f"--describe --group jobs {view}{more}" for view in ("--offsets", "--members", "--state") for more in ("", " --verbose")]
    reset = "--reset-offsets --group jobs --all-topics --to-earliest"
    refused = ["--delete --group jobs", f"{reset} --execute", reset, "--delete-offsets --group jobs --topic three", "--describe --group none"]
    tools.same(*(f"share-groups {line}" for line in [*views, *refused, "--list --state stable", "--list --state odd"]), shape=unordered)
    terminate(member)
    tools.same(*(f"share-groups {line}" for line in [
        *views[::2], "--list", f"{reset} --dry-run", "--reset-offsets --group new-@ --topic three:0,2 --to-latest --execute",
        "--describe --group new-@", "--delete-offsets --group new-@ --topic three --topic none", "--describe --group new-@",
        "--delete --group new-@ --group none",
    ]), shape=unordered)


def join_streams_group(tools, group):
    """Joins with a stateful topology on `three`, and returns how to leave."""
    def heartbeat(epoch, **more):
        with Connection(tools.address) as connection:
            return connection.ask(88, 0, GroupId=group, MemberId="member", MemberEpoch=epoch, **more)

    part = {"SubtopologyId": "0", "SourceTopics": ["three"], "StateChangelogTopics": [{"Name": f"{group}-s-changelog"}]}
    joining = dict(RebalanceTimeoutMs=60000, ProcessId="process", ActiveTasks=[], StandbyTasks=[], WarmupTasks=[], Topology={"Subtopologies": [part]})
    eventually(lambda: heartbeat(0, **joining)["ActiveTasks"], "tasks")
    return lambda: heartbeat(-1)


def test_streams_groups(tools):
    for group in ("app-java", "app-rust"):
        tools.run(f"consumer-groups --reset-offsets --group {group} --topic three --to-offset 2 --execute")
    leaves = [join_streams_group(tools, group) for group in ("app-java", "app-rust")]
    views = [f"--describe --group app-java {view}{more}" for view in ("--offsets", "--members", "--state") for more in ("", " --verbose")]
    reset = "--reset-offsets --group app-@"
    tools.same(*(f"streams-groups {line}" for line in [
        *views, "--delete --group app-@", f"{reset} --all-input-topics --to-latest --execute", "--describe --group none", "--list --state empty",
    ]), shape=unordered)
    assert "still active" in tools.run("streams-application-reset --application-id app-rust", code=1).err
    for leave in leaves:
        leave()
    assert sum(row["lag"] for row in tools.json("streams-groups --describe --group app-rust")[0]["offsets"]) == 24
    tools.same(*(f"streams-groups {line}" for line in [
        *views[::2], f"{reset} --all-input-topics --shift-by 1 --execute", f"{reset} --input-topic three:1 --to-current --dry-run --export",
        f"{reset} --input-topic one --to-earliest --dry-run", "--delete-offsets --group app-@ --all-input-topics",
        "--delete --group app-@ --group none --delete-all-internal-topics", "--list",
    ]), shape=unordered)
    assert "app-rust" not in tools.run("topics --list").out


def test_streams_application_reset(tools, start):
    for topic in ("old-java-s-changelog", "old-rust-s-changelog", "old-rust-output"):
        tools.topic(topic)
    tools.same(*(f"streams-application-reset --application-id old-@ {line}" for line in [
        "--dry-run", "--input-topics three,none --intermediate-topics one --dry-run", "--input-topics one --to-offset 99 --dry-run",
        "--input-topics one --to-datetime 2999-01-01T00:00:00.000 --dry-run", "--input-topics one --shift-by -3", "--input-topics one --shift-by -3",
    ]), shape=unordered)
    reset = "streams-application-reset --application-id old-rust --input-topics one"
    tools.run(f"{reset} --internal-topics old-rust-output", code=1)
    assert tools.run("topics --list --topic old-rust.*").out == "old-rust-output\n"
    crashed = start(tools, "console-consumer --topic one --group old-rust")
    assert crashed.wait_for_line("") == "4"
    crashed.kill()
    tools.run(f"{reset} --force --dry-run")
    assert "still active" in tools.run(reset, code=1).err
    assert tools.json(f"{reset} --force")["offsets"] == [{"topic": "one", "partition": 0, "offset": 0}]


def test_performance_tests_print_kafkas_lines(tools):
    tools.topic("perf")
    tools.share_from_start("perf-java", "perf-rust")
    tools.same(
        "producer-perf-test --producer-props acks=1 linger.ms=1 --topic perf --num-records 50 --record-size 10 --throughput -1 "
        "--warmup-records 5 --reporting-interval 600000",
        "producer-perf-test --topic perf --num-records 5 --throughput -1",
        "consumer-perf-test --topic perf --messages 100 --timeout 60000 --command-property fetch.max.wait.ms=10",
        "share-consumer-perf-test --topic perf --num-records 100 --group perf-@ --show-consumer-stats --timeout 60000",
        shape=without_figures,
    )
    tools.same("e2e-latency --topic e2e-@ --num-records 5 --producer-acks all --record-size 9 --num-headers 2",
               shape=lambda text: without_figures(re.sub(r"\t.*", "", text)))
    assert "Avg latency" in ours("e2e-latency", tools.address, "e2e-rust", "1", "1", "0").out


def test_performance_tests_count_every_record(tools):
    """A small buffer makes the producer wait, and transaction markers are gaps for share consumers."""
    tools.topic("load", partitions=3)
    tools.share_from_start("perf-share-consumer")
    write = "producer-perf-test --topic load --num-records 1000 --record-size 100 --command-property buffer.memory=20000 compression.type=lz4"
    assert tools.json(f"{write} --throughput 5000 --transaction-duration-ms 50")["bytes"] == 100_000
    assert tools.json(f"{write} --throughput -1")["records"] == 1000
    read = "--topic load --num-records 2000 --timeout 60000 --command-property fetch.max.wait.ms=10"
    assert tools.json(f"consumer-perf-test {read} --command-property isolation.level=read_committed")["bytes"] == 200_000
    shared = tools.run(f"share-consumer-perf-test {read} --threads 3 --output json")
    assert (json.loads(shared.out)["bytes"], shared.err) == (200_000, "")
    assert "timeout (1 ms) exceeded" in tools.run("consumer-perf-test --topic load --num-records 9999 --timeout 1").out
    tools.run(f"share-consumer-perf-test {read} --threads 1001", code=1)
    assert "max.request.size" in tools.run("producer-perf-test --topic load --num-records 1 --throughput 1 --record-size 4000000000", code=1).err


def test_verifiable_clients(tools):
    tools.same(
        "verifiable-consumer --topic one --group-id checked-@ --max-messages 10 --verbose",
        "verifiable-share-consumer --topic one --group-id shared-@ --max-messages 10 --offset-reset-strategy earliest --acknowledgement-mode sync",
        shape=timeless,
    )
    tools.topic("numbers", partitions=3)
    sent = tools.run("verifiable-producer --topic numbers --max-messages 50 --value-prefix 4 --repeating-keys 9").out.splitlines()
    read = tools.run("verifiable-consumer --topic numbers --group-id n --group-protocol consumer --max-messages 50 --verbose").out.splitlines()
    records = lambda found: sorted((event["partition"], event["offset"], event["key"], event["value"]) for event in found)
    assert records(events(sent, "producer_send_success")) == records(events(read, "record_data"))
    tools.run("topics --create --topic tiny --config max.message.bytes=20")
    refused = tools.run("verifiable-producer --topic tiny --max-messages 2").out.splitlines()
    assert [event["value"] for event in events(refused, "producer_send_error")] == ["0", "1"]
    assert events(refused, "tool_data")[0]["acked"] == 0


def test_metadata_shell(tools, node, tmp_path):
    tools.run("configs --alter --user ada --add-config SCRAM-SHA-256=[password=secret]")
    shell = lambda *words, path=node.data, input="": ours("metadata-shell", "--snapshot", str(path), *words, input=input)
    assert shell("ls", "/image/topics/byName/three").out.split() == ["0", "1", "2", "id", "name"]
    assert "storedKey=[redacted]" in shell("cat", "/image/scram/*/ada").out
    assert json.loads(shell("cat", "/image/topics/byName/one/0", "--output", "json").out)[0]["value"]["isr"] == [1]
    session = shell(input="cd image/topics/byName\r\ncat '{one,thr?e}/name'\ncd none\nexit\npwd\n")
    assert session.out.splitlines()[3:] == ["one", "three", "cd: none: no such directory."]
    assert shell(input="pwd\n" * 600 + "history\n").out.count("  pwd") == 499
    assert shell(input="x" * 70000).code == 1
    (tmp_path / "noise").write_bytes(b"noise" * 50)
    with open(tmp_path / "huge", "wb") as sparse:
        sparse.truncate(3 << 30)
    for name in ("noise", "huge", "missing", ""):
        said = shell("ls", path=tmp_path / name)
        assert said.code == 1 and str(tmp_path / name) in said.err


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(KIND, KIND, controllers=[KIND] * 2).start()
    cluster.create_topic("copies", [[1, 2], [2, 1]])
    return cluster


def test_bootstrap_controller_finds_the_active_controller(kafka, cluster):
    standby = next(node for node in cluster.controllers if node is not cluster.active_controller())
    tools = Tools(kafka, standby.address, "--bootstrap-controller")
    eventually(lambda: len(tools.json("cluster list-endpoints")) == 2, "both controllers are registered")
    tools.same(
        "cluster cluster-id", "cluster list-endpoints", "reassign-partitions --list", f"configs --describe --broker {standby.id}",
        "configs --alter --topic copies --add-config retention.ms=86400000", "configs --alter --broker 1 --add-config log.retention.ms=86400000",
        f"metadata-quorum --command-config {standby.file} add-controller --dry-run", "metadata-quorum add-controller",
        "metadata-quorum remove-controller -i 7 -d MkU3OEVBNTcwNTJENDM2Qg --dry-run", "metadata-quorum remove-controller -i 7 -d MkU3OEVBNTcwNTJENDM2Qg",
        shape=unordered,
    )
    tools.same("features describe", shape=without_figures)
    assert tools.json("metadata-quorum describe --status")["leaderId"] == cluster.active_controller().id
    Tools(kafka, cluster[1].address, "--bootstrap-controller").run("cluster cluster-id", code=1)


def test_replica_verification_and_share_consumers_when_a_broker_stops(kafka, cluster, start):
    tools = Tools(kafka, cluster[1].address)
    verifier = start(tools, "replica-verification --topics-include copies --time -2 --report-interval-ms 1 --max-wait-ms 50")
    reports = lambda text: verifier.wait_until(lambda: any(text in line for line in verifier.lines), text)
    tools.share_from_start("console-share-consumer")
    consumer = start(tools, "console-share-consumer --topic copies")
    cluster.produce("copies", [b"a", b"b"], partition=1)
    reports("max lag is 0 for partition copies-1 at offset 2 among 2 partitions")
    consumer.wait_for_line("b")
    cluster[2].stop()
    cluster.wait_for_leader("copies", 1, partition=1)
    cluster.produce("copies", [b"c"], partition=1)
    reports("max lag is 1 for partition copies-1 at offset 2")
    consumer.wait_for_line("c")
    terminate(verifier)
