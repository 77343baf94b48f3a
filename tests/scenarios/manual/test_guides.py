"""The manual's guides, followed as they are written. test_docs.py has those that need only the README's node."""

import json
import shutil
import sys

import pytest
import yaml
from kafka import KafkaProducer
from scenarios.cluster.test_cluster_setup import HOSTS, ON_A_NODE, ON_THE_WORKSTATION, add_machine

from harness import manual
from harness.jvm import java
from harness.node import Node
from harness.observe import eventually
from harness.paths import CORELOG, ROOT
from harness.process import free_port, run, until_listens
from harness.zookeeper import zookeeper

pytestmark = pytest.mark.corelog


@pytest.fixture
def node(tmp_path):
    made = Node(tmp_path / "node", corelog_admin_listener="")
    yield made
    if made.process:
        made.kill()


def tool(node, name, *arguments, **options):
    return run([CORELOG, name, "--bootstrap-server", node.address, "--topic", "orders", *arguments], **options).out


def read(node, count):
    return tool(node, "console-consumer", "--partition", "0", "--offset", "0", "--max-messages", str(count)).split()


@pytest.mark.parametrize(("language", "name"), [("java", "Shop.java"), ("python", "shop.py"), ("go", "shop.go")])
def test_an_application(node, language, name):
    page, address, source = "docs/build/APPLICATIONS.md", {"localhost:9092": node.address}, node.directory / name
    node.format_by("corelog")
    node.start("corelog")
    manual.follow(page, "topic", node.directory, address)
    source.write_text(manual.example(page, language, address))
    command = java(source) if language == "java" else ["go", "run", source] if language == "go" else [sys.executable, source]
    assert run(command, cwd=ROOT / "tests" / "clients" / "franz-go", timeout=170).out == "alice bought a book\n"


def run_java_example(node, page, name):
    """Starts the node, prepares it as the page says, and returns the output of the page's program."""
    address, source = {"localhost:9092": node.address}, node.directory / name
    node.format_by("corelog")
    node.start("corelog")
    manual.follow(page, "prepare", node.directory, address)
    source.write_text(manual.example(page, "java", address))
    return run(java(source), timeout=170).out


def described_offsets(node, command, group, column):
    header, *rows = run([CORELOG, command, "--bootstrap-server", node.address, "--describe", "--group", group]).out.strip().splitlines()
    return [row.split()[header.split().index(column)] for row in rows]


def test_a_transaction_commits_a_record_and_an_offset(node):
    page = "docs/build/TRANSACTIONS.md"
    run_java_example(node, page, "Invoices.java")
    assert manual.follow(page, "read", node.directory, {"localhost:9092": node.address}) == "invoice for a book\n"
    eventually(lambda: described_offsets(node, "consumer-groups", "invoices", "CURRENT-OFFSET") == ["1"], "the offset is committed")


def test_a_share_consumer_acknowledges_its_job(node):
    assert run_java_example(node, "docs/build/SHARE.md", "Printer.java") == "printing a poster\n"
    eventually(lambda: described_offsets(node, "share-groups", "printers", "LAG") == ["0"], "the job is acknowledged")


def test_a_schema_serializer(node):
    port, source = free_port(), node.directory / "shipments.py"
    registry = f"127.0.0.1:{port}"
    node.format_by("corelog")
    node.start("corelog", f"corelog.registry.listener={registry}")
    until_listens(port, node.process, node.tail, within=60, pause=0.05)
    source.write_text(manual.example("docs/build/SCHEMA_REGISTRY.md", "python", {"localhost:9092": node.address, "127.0.0.1:8081": registry}))
    assert run([sys.executable, source], timeout=170).out == "{'item': 'book'}\n"


def test_replacing_a_kafka_node_and_going_back(node):
    page = "docs/start/MIGRATION.md"
    node.format_by("apache-kafka")
    tool(node.start("apache-kafka"), "console-producer", input="one\n")
    assert "can be taken over once its broker is stopped" in manual.follow(page, "check", node.directory)
    node.stop()
    manual.assert_shows(page, "check", manual.follow(page, "check", node.directory))
    tool(node.start("corelog"), "console-producer", input="two\n")
    # A partition's first write does not go through the journal.
    tool(node, "console-producer", input="three\n")
    assert "Stop corelog" in manual.follow(page, "check-back", node.directory)
    node.kill()
    assert "AGAINST: The node has crashed" in manual.follow(page, "check-back", node.directory, check=False)
    segment = node.data / "orders-0" / f"{0:020}.log"
    intact = segment.read_bytes()
    segment.write_bytes(intact.replace(b"one", b"eno"))
    assert "AGAINST: orders-0 is damaged at offset 0" in manual.follow(page, "prepare", node.directory, check=False)
    segment.write_bytes(intact)
    manual.assert_shows(page, "prepare", manual.follow(page, "prepare", node.directory))
    assert read(node.start("apache-kafka"), 3) == ["one", "two", "three"]


def test_converting_a_broker_that_runs_on_zookeeper(node):
    page, port = "docs/start/ZOOKEEPER.md", free_port()
    node.release = "3.9.1"
    node.properties = {"broker.id": 7, "zookeeper.connect": f"127.0.0.1:{port}", "listeners": f"PLAINTEXT://{node.address}", "log.dirs": node.data}
    node.write()
    with zookeeper(node.directory, port):
        tool(node.start("apache-kafka"), "topics", "--create", "--config", "retention.ms=-1")
        tool(node, "console-producer", input="one\n")
        manual.follow(page, "save", node.directory, {"localhost:9092": node.address})
        node.stop()
    manual.follow(page, "convert", node.directory)
    assert read(node.start("corelog", "corelog.admin.listener="), 1) == ["one"]
    assert "retention.ms=-1" in tool(node, "topics", "--describe")


def test_a_backup_and_its_restore(node):
    page, paths = "docs/operate/BACKUP.md", {"/etc/corelog/": "", "/backups": "backups"}
    node.format_by("corelog")
    tool(node.start("corelog"), "console-producer", input="one\n")
    manual.assert_shows(page, "backup", manual.follow(page, "backup", node.directory, paths))
    node.kill()
    shutil.rmtree(node.data)
    node.data.mkdir()
    manual.assert_shows(page, "restore", manual.follow(page, "restore", node.directory, paths))
    assert read(node.start("corelog"), 1) == ["one"]


@pytest.mark.loop_mount
def test_a_full_disk(make_disk, node):
    data = node.properties["log.dirs"] = make_disk(64).path / "data"
    node.write()
    node.format_by("corelog")
    producer = KafkaProducer(bootstrap_servers=node.start("corelog").address, retries=0, enable_idempotence=False)

    def takes_a_record():
        sent = producer.send("orders", bytes(500_000))
        producer.flush()
        return sent.succeeded()

    assert takes_a_record() and not all(takes_a_record() for _ in range(200))
    changes = {"sudo ": "", "/var/lib/corelog": data, "localhost:9092": node.address}
    assert "orders-0" in manual.follow("docs/recover/DISKS.md", "full-disk", node.directory, changes)
    eventually(takes_a_record, "writes resume")
    producer.close()


@pytest.mark.container
def test_a_production_cluster_and_its_upgrade(network):
    setup, upgrade, workstation = "docs/deploy/PRODUCTION.md", "docs/operate/UPGRADING.md", network.workstation
    for host in HOSTS[:3]:
        add_machine(network, host)
    # The workstation cannot enter the machines, so its ssh leaves each command for the test to run there.
    workstation.install({"ssh": 'printf %s "$3" >"../../../$2/home/remote"', "scp": ON_THE_WORKSTATION["scp"].replace("../../", "../../../")})
    create, install = manual.example(setup, "sh create", {"--tune ": "", "target/debian/": ""}).splitlines()
    workstation.shell(f"touch corelog_1.deb; {create}; {install}")
    assert workstation.shell(install).out.count("is installed already") == 3
    for host in HOSTS[:3]:
        network.machines[host].install({"systemctl": f'[ "$1" != is-active ] || [ -e log ] || exit 3; [ "$1" != is-active ] || exit 0; {ON_A_NODE["systemctl"]}'})
        network.machines[host].shell("sh remote")
    other = network.machines[HOSTS[0]].shell("mkdir node-1; echo node.id=7 >node-1/server.properties; sh remote", check=False)
    assert other.code == 1 and "Another corelog node runs" in other.err

    (job,) = yaml.safe_load(manual.example(setup, "yaml"))["scrape_configs"]
    curl = f"curl -fsS --noproxy '*' --cacert {job['tls_config']['ca_file']} --oauth2-bearer $(<{job['authorization']['credentials_file']})"
    for target in job["static_configs"][0]["targets"]:
        eventually(lambda: workstation.succeeds(f"cd cluster; {curl} {job['scheme']}://{target}/metrics | grep -x 'corelog_serving 1'"), target, 60)

    console = "curl -s --noproxy '*' --cacert cluster/ca.pem https://kafka1.example.com:9644/console/api/topics -o /dev/null -w '%{http_code}'"
    assert workstation.shell(console).out == "401"

    load = manual.example(setup, "sh check") + manual.example(setup, "sh load", {"1000000": 2000})
    manual.assert_shows(setup, "load", workstation.shell(load + "corelog topics --create --topic orders --partitions 3").out)
    assert "orders" in workstation.shell("cd /; corelog top -d 0.1; corelog balancer status; corelog topics --list").out

    server = network.machines[HOSTS[0]]
    assert "reachable from this machine" in server.shell("corelog doctor --config /etc/corelog/server.properties", check=False).out
    workstation.shell("corelog topics --create --topic lonely --replication-factor 1")
    report = json.loads(server.shell("corelog doctor --json --config /etc/corelog/server.properties", check=False).out)
    [remedy] = [it["mend"] for it in report["findings"] if it["what"] == "partitions with one replica"]
    assert "lonely" in server.shell(remedy).out, "it runs as printed, with the node's login"
    workstation.shell("corelog topics --delete --topic lonely")
    assert "login_failed" not in server.shell("cat /var/lib/corelog/corelog-audit.jsonl").out

    def has_caught_up():
        shown = workstation.shell(manual.example(upgrade, "sh check"), check=False).out
        return "orders" not in shown and shown.count("Follower") == 2

    for host in HOSTS[:3]:
        eventually(has_caught_up, "the cluster has caught up")
        network.machines[host].install({"apt": "", "systemctl": "corelog restart /etc/corelog/server.properties"})
        manual.assert_shows(upgrade, "upgrade", network.machines[host].shell(manual.example(upgrade, "sh upgrade")).out)
    workstation.shell(manual.example(upgrade, "sh check") + manual.example(upgrade, "sh finish"))
