"""Clusters of corelog alone (docs/operate/CONTROLLERS.md): from nothing, grown out of a standalone node, with lost disks, secured."""

import json
import re
import shutil

import pytest

from harness import paths
from harness.certificates import authority
from harness.cluster import CORELOG, OWN_REPLICA_DEFAULTS, wait_for
from harness.observe import get, metric
from harness.process import free_port, run
from harness.sasl import AUTHORIZER, PLAIN_USERS, Session, allow, jaas
from harness.tools import ours, until_success

pytestmark = pytest.mark.corelog

ACTIVE = "kafka_controller_kafkacontroller_activecontrollercount"
FETCH, VOTE, BEGIN_EPOCH, END_EPOCH, ALTER_PARTITION, ENVELOPE, FETCH_SNAPSHOT = 1, 52, 53, 54, 56, 58, 59
REGISTER, HEARTBEAT, PRODUCER_IDS, REGISTER_CONTROLLER, ASSIGN_DIRS, ADD_VOTER, REMOVE_VOTER, UPDATE_VOTER = 62, 63, 67, 70, 73, 80, 81, 82
NOT_READY, CLUSTER_DENIED, INVALID_REQUEST, BAD_PRINCIPAL = -1, 31, 42, 97
CLUSTER, CLUSTER_ACTION, ALTER_CONFIGS = 4, 9, 11


def tool(name, *argv):
    return until_success(ours, name, *argv)


def find_by_bootstrap_servers(cluster):
    servers = ",".join(node.controller_address for node in cluster.controllers)
    cluster.properties |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}


def add_voter(cluster, node):
    tool("metadata-quorum", "--bootstrap-server", cluster.address, "--command-config", node.file, "add-controller")


def health(node):
    return json.loads(get(node, "/health")[1])


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(CORELOG, CORELOG, CORELOG, controllers=0)
    nodes = [node.combine() for node in cluster.brokers]
    voters = ",".join(f"{node.id}@{node.controller_address}:{tool('storage', 'random-uuid').strip()}" for node in nodes)
    for node in nodes:
        node.format_flags = ("--initial-controllers", voters)
    find_by_bootstrap_servers(cluster)
    return cluster


def test_three_combined_nodes_survive_the_loss_of_the_active_one(cluster):
    cluster.start().wait_for_voters([1, 2, 3])
    active = cluster.active_controller()
    others = [node.id for node in cluster.brokers if node is not active]
    assert re.search(r"eligible.leader.replicas.version.*FinalizedVersionLevel: 1", tool("features", "--bootstrap-server", cluster.address, "describe"))
    cluster.create_topic("kept", [[active.id, *others]], min_insync_replicas=2)
    assert cluster.produce("kept", [b"before"]) == 0
    active.kill()
    cluster.wait_for_leader("kept", other_than=active.id)
    assert cluster.high_watermark("kept") == 1 and cluster.produce("kept", [b"after"]) == 0
    cluster.start().wait_for_equal_replicas("kept")
    wait_for(lambda: sorted(metric(node, ACTIVE) for node in cluster.nodes) == [0, 0, 1], "one node reports itself active")


def test_the_active_node_restarts_in_place_and_keeps_its_broker_epoch(cluster):
    cluster.start().wait_for_voters([1, 2, 3])
    assert "kept broker epoch" in run([paths.CORELOG, "restart", cluster.active_controller().file]).out
    cluster.create_topic("restarted", [[1, 2, 3]])


def test_a_voter_with_a_new_disk_observes_until_it_replaces_its_old_self(cluster):
    node = cluster.start()[3]
    cluster.create_topic("copied", [[1, 2, 3]])
    assert cluster.produce("copied", [b"x"]) == 0
    old = (node.data / "meta.properties").read_text().split("directory.id=")[1].split()[0]
    node.stop()
    shutil.rmtree(node.data)
    assert "--no-initial-controllers" in run([paths.CORELOG, node.file], check=False).err
    node.format("--no-initial-controllers")
    node.start()
    assert health(node)["quorum_state"] == "observer"
    servers = ("--bootstrap-controller", cluster[1].controller_address)
    tool("metadata-quorum", *servers, "remove-controller", "--controller-id", 3, "--controller-directory-id", old)
    add_voter(cluster, node)
    cluster.wait_for_voters([1, 2, 3])
    assert old not in tool("metadata-quorum", *servers, "describe", "--status").split("CurrentObservers")[0]
    cluster.wait_for_equal_replicas("copied")


def test_an_envelope_carries_only_forwardable_requests_of_a_readable_client(cluster):
    active = cluster.start().active_controller()
    request = dict(RequestData=b"\0\x13\0\7", RequestPrincipal=b"\0\0\5User\2a\0\0", ClientHostAddress=b"\x7f\0\0\1")
    for change, error in [
        ({}, INVALID_REQUEST),
        ({"RequestData": b"\0\x3a\0\0" + bytes(7) + b"\1\0\1\0"}, INVALID_REQUEST),
        ({"ClientHostAddress": b"\1"}, INVALID_REQUEST),
        ({"RequestPrincipal": b"\0\0\5Us"}, BAD_PRINCIPAL),
        ({"RequestPrincipal": None}, BAD_PRINCIPAL),
    ]:
        assert cluster.ask_controller(active, ENVELOPE, 0, **request | change)["ErrorCode"] == error, change


@pytest.mark.parametrize("has_static_voter", [True, False])
def test_a_standalone_node_grows_into_a_cluster(make_cluster, has_static_voter):
    cluster = make_cluster(CORELOG, controllers=0, **OWN_REPLICA_DEFAULTS)
    first = cluster[1].combine()
    listeners = first.properties["listeners"]
    if not has_static_voter:  # as formatted by a start without properties
        first.configure(controller_quorum_voters=None, listeners=f"PLAINTEXT://{first.address}").format("--standalone")
    cluster.start().create_topic("old", [[1]])
    assert cluster.produce("old", [b"from the beginning"]) == 0
    with pytest.raises(ConnectionRefusedError):
        cluster.ask_controller(first, VOTE, 0)
    first.stop()
    others = [cluster.add_broker().combine() for _ in range(2)]
    if has_static_voter:
        first.configure(controller_quorum_voters=f"1@{first.controller_address}")
    find_by_bootstrap_servers(cluster)
    first.start(listeners=listeners)
    if has_static_voter:
        tool("features", "--bootstrap-server", first.address, "upgrade", "--feature", "kraft.version=1")
    for node in others:
        node.format("--no-initial-controllers")
    add_voter(cluster, others[0].start())
    others[1].start(controller_quorum_auto_join_enable="true")
    cluster.wait_for_voters([1, 2, 3])
    cluster.reassign("old", [1, 2, 3])
    assert "min.insync.replicas=2" in ours("topics", "--bootstrap-server", first.address, "--describe", "--topic", "old").out
    assert re.search(r"eligible.leader.replicas.version.*FinalizedVersionLevel: 1", ours("features", "--bootstrap-server", first.address, "describe").out)
    first.stop()
    cluster.create_topic("new", [[2, 3]])
    assert cluster.high_watermark("old") == 1
    # Its log knows the cluster, whatever the properties say.
    first.start(controller_quorum_bootstrap_servers=None, controller_quorum_voters=None)
    cluster.wait_for_voters([1, 2, 3])


def test_an_emptied_voter_and_one_that_is_behind_do_not_drop_committed_metadata(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[CORELOG] * 3, controller_quorum_election_timeout_ms=300).start()
    complete, emptied, behind = cluster.controllers
    cluster.wait_for_voters([100, 101, 102])
    behind.stop()
    cluster.create_topic("committed", [[1]])
    complete.kill()
    emptied.kill()
    shutil.rmtree(emptied.data)
    emptied.start()
    behind.start()
    refused = lambda: metric(emptied, "kafka_network_requestmetrics_requests_total", request="Vote") or 0
    wait_for(lambda: refused() >= 4, "the voter that is behind asks for votes in vain")
    assert health(behind)["status"] == "unavailable"
    complete.start()
    cluster.wait_for_voters([100, 101, 102])
    assert cluster.ask(20, 5, TopicNames=["committed"], TimeoutMs=30000)["Responses"][0]["ErrorCode"] == 0
    wait_for(lambda: health(emptied)["status"] == "ok", "the emptied voter is healthy")


def test_an_operator_gives_up_a_missing_voter_on_a_node_that_cannot_start(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, controller_quorum_election_timeout_ms=300, controller_quorum_fetch_timeout_ms=1000)
    _, emptied, intact = (broker.combine() for broker in cluster.brokers)
    cluster.start().create_topic("kept", [[3]])
    cluster.wait_for_voters([1, 2, 3])
    for node in cluster.brokers:
        node.kill()
    shutil.rmtree(emptied.data)
    # Both outlast this limit.
    for node in intact, emptied:
        node.start(wait=False, initial_broker_registration_timeout_ms=8000)
    report = wait_for(lambda: (it := health(emptied)).get("awaited_voters") and it, "the emptied voter waits")
    command = f"corelog give-up-voter --config {emptied.file} --id 1"
    assert report["awaited_voters"] == [1] and f"`{command}`" in report["awaited_advice"]
    assert command in run([emptied.program, "doctor", "--config", emptied.file], check=False, timeout=90).out
    wait_for(lambda: command in emptied.read_log(), "the log names the command")

    give_up = lambda node, id: run([node.program, "give-up-voter", "--config", node.file, "--id", id], check=False, timeout=90)
    for node, id, why in (intact, 1, "waits for no voter"), (emptied, 3, "it has answered"), (emptied, 7, "no other voter"):
        refused = give_up(node, id)
        assert refused.code == 1 and why in refused.err
    assert give_up(emptied, 1).out == "Gave up voter 1.\nThe active controller is 3.\n"
    cluster.wait_for_brokers([2, 3])
    assert cluster.produce("kept", [b"served"]) == 0
    cluster.start().wait_for_voters([1, 2, 3])


def test_a_secured_quorum_forms_and_serves_only_nodes(make_cluster, tmp_path):
    ca = authority(tmp_path)
    certificate = ca.issue("node", extensions=["subjectAltName=IP:127.0.0.1"])
    cluster = make_cluster(
        CORELOG, controllers=[CORELOG] * 3, **AUTHORIZER, **certificate.key_store(), **ca.trust_store(),
        super_users="User:kafka;User:ANONYMOUS", controller_listener_names="CONTROLLER,TOOLS",
        listener_security_protocol_map="CONTROLLER:SASL_SSL,TOOLS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        sasl_enabled_mechanisms="SCRAM-SHA-512", sasl_mechanism_controller_protocol="SCRAM-SHA-512",
        format_flags=("--add-scram", "SCRAM-SHA-512=[name=kafka,password=secret]"),
    )
    cluster.properties |= {
        "listener.name.controller.scram-sha-512.sasl.jaas.config": jaas("SCRAM-SHA-512", {"username": "kafka", "password": "secret"}),
        "listener.name.tools.sasl.enabled.mechanisms": "PLAIN",
        "listener.name.tools.plain.sasl.jaas.config": jaas("PLAIN", PLAIN_USERS),
    }
    for node in cluster.controllers:
        node.controller_port = free_port()
        node.configure(listeners=f"TOOLS://{node.address},CONTROLLER://{node.controller_address}")
    cluster.start().create_topic("secured", [[1]])
    between_nodes = dict.fromkeys([VOTE, BEGIN_EPOCH, END_EPOCH, ENVELOPE, FETCH_SNAPSHOT, REGISTER, HEARTBEAT, PRODUCER_IDS,
                                   REGISTER_CONTROLLER, ASSIGN_DIRS, ADD_VOTER, REMOVE_VOTER, UPDATE_VOTER], 0)
    with Session(cluster[100].address).plain("alice") as alice:
        wait_for(lambda: alice.ask(VOTE, 0)["ErrorCode"] != NOT_READY, "the controller has caught up")
        for key, version in (between_nodes | {FETCH: 17, ALTER_PARTITION: 3}).items():
            assert alice.ask(key, version)["ErrorCode"] == CLUSTER_DENIED, key
        loggers = [{"ResourceType": 8, "ResourceName": "100", "Configs": [{"Name": "root", "ConfigOperation": 0, "Value": "INFO"}]}]
        set_level = lambda: alice.ask(44, 1, Resources=loggers)["Responses"][0]["ErrorCode"]
        allow(cluster[1], "alice", ALTER_CONFIGS, CLUSTER, "kafka-cluster")
        wait_for(lambda: alice.ask(32, 4, Resources=loggers)["Results"][0]["ErrorCode"] == 0, "the ACL is in force")
        assert set_level() == CLUSTER_DENIED
        allow(cluster[1], "alice", CLUSTER_ACTION, CLUSTER, "kafka-cluster")
        wait_for(lambda: set_level() == 0, "CLUSTER_ACTION changes a controller's log levels")


def test_a_controller_serves_only_super_users_until_it_has_caught_up(make_cluster):
    cluster = make_cluster(controllers=[CORELOG] * 2, **AUTHORIZER, allow_everyone_if_no_acl_found="true", super_users="User:ANONYMOUS")
    first, second = cluster.controllers
    candidate = {"PartitionIndex": 0, "ReplicaEpoch": 1000, "ReplicaId": second.id}
    vote = lambda: cluster.ask_controller(first, VOTE, 0, Topics=[{"TopicName": "__cluster_metadata", "Partitions": [candidate]}])
    own = [{"ResourceType": 4, "ResourceName": str(first.id), "ConfigurationKeys": None}]
    described = lambda: cluster.ask_controller(first, 32, 4, Resources=own)["Results"][0]["ErrorCode"]

    first.start(super_users="User:other")
    assert (vote()["ErrorCode"], described()) == (NOT_READY, NOT_READY)
    assert metric(first, "kafka_server_raft_metrics_current_epoch") < 1000
    wait_for(lambda: '"User:ANONYMOUS" takes part in elections but is not in super.users' in first.read_log(), "the advice")

    first.restart(super_users="User:ANONYMOUS")
    third = cluster.add_controller().configure(super_users="User:other", controller_quorum_voters=None, controller_quorum_bootstrap_servers=first.address)
    third.format_flags = ("--no-initial-controllers",)
    cluster.properties["controller.quorum.voters"] = f"{first.id}@{first.address},{second.id}@{second.address}"
    cluster.start()
    own[0]["ResourceName"] = str(third.id)
    wait_for(lambda: cluster.ask_controller(third, 32, 4, Resources=own)["Results"][0]["ErrorCode"] == 0, "the ACLs decide")
