"""ACLs with real clients and Apache Kafka's kafka-acls, while Apache Kafka and corelog take turns on one directory."""

import os
import shutil

import pytest

from compat.authorization.cluster import Cluster
from harness.observe import eventually
from harness.paths import SCRATCH
from harness.process import run
from harness.tools import KafkaTools


@pytest.fixture
def node():
    node = Cluster(SCRATCH / f"acls-{os.getpid()}", metadata_log_max_record_bytes_between_snapshots=1)
    node.tools = KafkaTools()
    yield node
    node.kill()
    node.tools.close()
    print(node.tail())
    shutil.rmtree(node.directory)


def java_tool(node, user, name, *argv, **how):
    file = node.directory / "client.properties"
    login = f'org.apache.kafka.common.security.plain.PlainLoginModule required username="{user}" password="secret";'
    file.write_text(f"security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={login}\n")
    return node.tools.run(name, "--bootstrap-server", node.sasl_address, "--command-config", file, *argv, **how)


def kcat_as(node, user, *argv, **how):
    login = ["security.protocol=SASL_PLAINTEXT", "sasl.mechanism=PLAIN", f"sasl.username={user}", "sasl.password=secret"]
    options = [f"-X{option}" for option in [*login, "auto.offset.reset=earliest"]]
    return run(["kcat", "-b", node.sasl_address, *options, *argv], check=False, **how)


def may_write(node, user, topic):
    done = kcat_as(node, user, "-P", "-t", topic, input="from kcat\n")
    assert done.code == 0 or "authorization failed" in done.err, done.err
    return done.code == 0


def acls(node, line):
    said = node.tools.run("acls", "--bootstrap-server", node.address, *line.split())
    assert said.code == 0, said
    return sorted(said.out.splitlines())


@pytest.mark.corelog
@pytest.mark.timeout(600)
def test_acls_go_from_kafka_to_corelog_and_back(node):
    node.format_by("corelog")
    node.start("kafka")
    acls(node, "--add --allow-principal User:alice --producer --topic shop- --resource-pattern-type prefixed")
    acls(node, "--add --deny-principal User:* --deny-host 127.0.0.1 --operation All --topic shop-secret")
    for topic in "shop-orders", "shop-secret", "other":
        node.topic(topic)
    written_by_kafka = acls(node, "--list")
    node.disconnect()
    node.stop()

    node.start("corelog")
    assert acls(node, "--list") == written_by_kafka
    assert java_tool(node, "alice", "topics", "--list").out.split() == ["shop-orders"]
    assert java_tool(node, "alice", "console-producer", "--topic", "shop-orders", "--sync", input="from Java\n").code == 0
    assert [may_write(node, "alice", topic) for topic in ("shop-orders", "shop-secret", "other")] == [True, False, False]
    refused = java_tool(node, "bob", "acls", "--add", "--allow-principal", "User:bob", "--cluster")
    assert refused.code != 0 and "ClusterAuthorizationException" in refused.out + refused.err
    assert "authorization failed" in kcat_as(node, "bob", "-C", "-e", "-t", "shop-orders").err
    acls(node, "--add --allow-principal User:bob --consumer --topic shop-orders --group readers")
    acls(node, "--remove --force --topic shop-secret")
    written_by_corelog = acls(node, "--list")
    node.kill()

    snapshots = set(node.data.glob("__cluster_metadata-0/*.checkpoint"))
    node.start("corelog", "allow.everyone.if.no.acl.found=true")
    assert kcat_as(node, "bob", "-c", 2, "-G", "readers", "shop-orders").out == "from Java\nfrom kcat\n"
    assert may_write(node, "alice", "shop-secret")
    assert may_write(node, "bob", "other") and not may_write(node, "bob", "shop-secret")
    eventually(lambda: set(node.data.glob("__cluster_metadata-0/*.checkpoint")) - snapshots, "a snapshot with all ACLs")
    node.stop()

    node.start("kafka")
    assert acls(node, "--list") == written_by_corelog != written_by_kafka
    assert may_write(node, "alice", "shop-secret") and not may_write(node, "bob", "shop-orders")
