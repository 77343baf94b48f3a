"""The topic policy, protected topics, and the offsets that a reset replaces."""

import json

import pytest

from harness import admin
from harness.cluster import CORELOG, JAVA, wait_for
from harness.console import Console, create_topics, produce
from harness.observe import audit_file, audit_lines, eventually, get
from harness.tools import ours

pytestmark = pytest.mark.corelog
POLICY, PROTECTED = "corelog.topic.policy", "corelog.protected.topics"
TOPIC, BROKER, SET, DELETE = 2, 4, 0, 1
INVALID_CONFIG, POLICY_VIOLATION = 40, 44


def changes(**configs):
    return [(key.replace("_", "."), DELETE if value is None else SET, value and str(value)) for key, value in configs.items()]


def change(node, kind, name, **configs):
    [result] = admin.incremental_alter(node.address, (kind, name, changes(**configs)))
    return result


def set_rule(cluster, key, value):
    assert change(cluster[1], BROKER, "", **{key: value}) == (0, None)
    for node in (node for node in cluster.brokers if node.is_corelog):
        wait_for(lambda: key in (known := admin.describe(node.address, (BROKER, "", None))[0][2]) and known[key].value == value, key)


def create(cluster, name, replicas=2, partitions=1, validate_only=False, **configs):
    configs = [{"Name": key, "Value": value} for key, _, value in changes(**configs)]
    topic = {"Name": name, "NumPartitions": partitions, "ReplicationFactor": replicas, "Configs": configs}
    [result] = cluster.ask(19, 7, Topics=[topic], timeoutMs=30000, validateOnly=validate_only)["Topics"]
    return result["ErrorCode"], result["ErrorMessage"]


def reassign(cluster, topic, replicas):
    topics = [{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Replicas": replicas}]}]
    return cluster.ask(45, 0, Topics=topics)["Responses"][0]["Partitions"][0]["ErrorCode"]


def delete(cluster, topic, via=None):
    return cluster.ask(20, 5, via, TopicNames=[topic], TimeoutMs=30000)["Responses"][0]["ErrorCode"]


def findings(node):
    return {it["problem"]: it["message"] for it in json.loads(get(node, "/diagnosis")[1])["findings"]}


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(CORELOG, CORELOG, controllers=[CORELOG], corelog_audit_enable="true", corelog_console_allow_changes="true").start()
    cluster.create_topic("old", [[1]])
    set_rule(cluster, POLICY, "keep* ->,* -> replication.factor>=2 partitions<=4 retention.ms<=1000000000")
    set_rule(cluster, PROTECTED, "keep*,!*-repartition")
    return cluster


def test_no_way_of_creating_a_topic_passes_the_policy(cluster):
    message = "The rule '*' of corelog.topic.policy requires replication.factor>=2. For the topic one that is 1."
    assert create(cluster, "one", 1) == create(cluster, "one", -1, validate_only=True) == (POLICY_VIOLATION, message)
    assert "partitions<=4" in create(cluster, "wide", partitions=5)[1]
    assert "that is unlimited" in create(cluster, "endless", retention_ms=-1)[1]
    by_hand = {"Name": "one", "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": [1]}]}
    assert cluster.ask(19, 7, Topics=[by_hand])["Topics"][0]["ErrorCode"] == POLICY_VIOLATION
    cluster.ask(3, 12, cluster[1], Topics=[{"Name": "one"}], AllowAutoTopicCreation=True)
    wait_for(lambda: message in cluster[1].read_log(), "the refusal of the automatic creation")
    assert create(cluster, "compacted", cleanup_policy="compact", retention_ms=-1)[0] == 0
    wait_for(lambda: change(cluster[1], TOPIC, "compacted", cleanup_policy="delete")[0] == POLICY_VIOLATION, "the topic")


def test_no_change_breaks_a_bound_that_held(cluster):
    cluster.create_topic("within", [[1, 2]])
    assert [reassign(cluster, "within", replicas) for replicas in ([1], [2, 1])] == [POLICY_VIOLATION, 0]
    grow = lambda count: cluster.ask(37, 3, Topics=[{"Name": "within", "Count": count, "Assignments": None}])["Results"][0]["ErrorCode"]
    assert [grow(5), grow(4)] == [POLICY_VIOLATION, 0]
    assert change(cluster[1], TOPIC, "within", retention_ms=1000000001)[0] == POLICY_VIOLATION
    for broker in "", "1":
        assert change(cluster[1], BROKER, broker, log_retention_ms=-1)[0] == POLICY_VIOLATION


def test_an_older_topic_can_be_moved_and_changed_and_is_named(cluster):
    assert "For the topic old that is 1" in findings(cluster[1])["topics_outside_policy"]
    assert reassign(cluster, "old", [2]) == change(cluster[1], TOPIC, "old", retention_ms=5)[0] == 0
    assert "rules_not_enforced" not in findings(cluster[1])
    [grown] = cluster.ask(37, 3, Topics=[{"Name": "old", "Count": 2, "Assignments": None}])["Results"]
    assert grown["ErrorCode"] == POLICY_VIOLATION and "replication.factor>=2" in grown["ErrorMessage"]


def test_a_rule_that_cannot_be_read_or_is_for_one_broker_is_refused(cluster):
    code, message = change(cluster[1], BROKER, "", **{POLICY: "a ->, b -> replicas>=3"})
    assert code == INVALID_CONFIG and "element 2" in message and "'replicas' is not" in message
    assert change(cluster[1], BROKER, "1", **{PROTECTED: "x"})[0] == INVALID_CONFIG
    config = {"Name": PROTECTED, "ConfigOperation": SET, "Value": "a b"}
    direct = cluster.ask_controller(cluster.controllers[0], 44, 1, Resources=[{"ResourceType": BROKER, "Configs": [config]}])
    assert direct["Responses"][0]["ErrorCode"] == INVALID_CONFIG


def test_no_request_takes_records_from_a_protected_topic(cluster):
    cluster.create_topic("keep", [[1]])
    cluster.produce("keep", [b"kept"])
    topic_id = cluster.metadata("keep")["Topics"][0]["TopicId"]
    assert delete(cluster, "keep") == POLICY_VIOLATION
    assert cluster.ask(20, 6, Topics=[{"Name": None, "TopicId": topic_id}])["Responses"][0]["ErrorCode"] == POLICY_VIOLATION
    assert cluster.ask_controller(cluster.controllers[0], 20, 5, TopicNames=["keep"])["Responses"][0]["ErrorCode"] == POLICY_VIOLATION
    [topic] = cluster.ask(21, 2, cluster[1], Topics=[{"Name": "keep", "Partitions": [{"Offset": -1}]}])["Topics"]
    assert topic["Partitions"][0]["ErrorCode"] == POLICY_VIOLATION
    assert PROTECTED in str(Console(cluster[1]).request("delete-records", {"name": "keep"}))
    for less in {"retention_ms": 1}, {"retention_bytes": 1}, {"cleanup_policy": "compact"}:
        assert change(cluster[1], TOPIC, "keep", **less)[0] == POLICY_VIOLATION
        for broker in "", "1":
            assert change(cluster[1], BROKER, broker, **{f"log_{key}": value for key, value in less.items()})[0] == POLICY_VIOLATION
    cluster.create_topic("keep-repartition", [[1]])
    assert [delete(cluster, "keep-repartition"), delete(cluster, "keep-absent")] == [0, 3]


def test_one_request_neither_lifts_and_shortens_nor_shortens_in_two_parts(cluster):
    cluster.create_topic("keep-parts", [[1]], retention_ms=604800000)
    lift = BROKER, "", changes(**{PROTECTED: None})
    results = admin.incremental_alter(cluster[1].address, lift, (TOPIC, "keep-parts", changes(retention_ms=1)), validate_only=True)
    assert [code for code, _ in results] == [0, POLICY_VIOLATION]
    set_rule(cluster, PROTECTED, "keep-parts")
    parts = [(BROKER, "", changes(log_retention_ms=1000)), (TOPIC, "keep-parts", changes(retention_ms=None))]
    for order in parts, parts[::-1]:
        assert [code for code, _ in admin.incremental_alter(cluster[1].address, *order, validate_only=True)] == [0, POLICY_VIOLATION]
    assert admin.alter(cluster[1].address, (BROKER, "", [("min.insync.replicas", "1")])) == [(0, None)]
    assert delete(cluster, "keep-parts") == POLICY_VIOLATION
    set_rule(cluster, PROTECTED, "keep,!keep-parts")
    assert delete(cluster, "keep-parts") == 0
    eventually(lambda: "!keep-parts" in str(audit_lines(audit_file(cluster[1]), event="changed", resource_type="BROKER")), "the audit line")


def test_kafkas_controller_keeps_the_rules_and_doctor_says_that_it_ignores_them(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[JAVA]).start()
    set_rule(cluster, POLICY, "* -> replication.factor>=2")
    set_rule(cluster, PROTECTED, "keep")
    cluster.create_topic("keep", [[1]])
    assert delete(cluster, "keep") == change(cluster[1], TOPIC, "keep", retention_ms=1)[0] == POLICY_VIOLATION
    message = wait_for(lambda: findings(cluster[1]).get("rules_not_enforced"), "the finding")
    assert f"[{cluster.controllers[0].id}]" in message and POLICY in message and PROTECTED in message


@pytest.mark.parametrize("tool", ["consumer-groups", "share-groups"])
def test_a_reset_prints_and_audits_what_undoes_it(make_broker, tmp_path, tool):
    broker = make_broker(corelog_audit_enable="true").start()
    create_topics(broker, "t")
    produce(broker, "t", [b"x"] * 9)
    reset = lambda *target: ours(tool, "--bootstrap-server", broker.address, "--group", "a,b", "--reset-offsets", "--execute", *target)
    eventually(lambda: (said := reset("--topic", "t", "--to-offset", "7")).code == 0 and "Error" not in said.out, "the coordinator")
    create_topics(broker, "new")
    printed = reset("--topic", "t", "--topic", "new", "--to-earliest").err
    heading, without_offset, line = printed.splitlines()
    assert "--from-file" in heading and "--delete-offsets --topic new:0" in without_offset and line == '"a,b",t,0,7'
    (tmp_path / "undo.csv").write_text(printed)
    assert reset("--from-file", str(tmp_path / "undo.csv")).out.split()[-1] == "7"
    audited = lambda: [(it["details"]["offset"], it["details"].get("previous_offset")) for it in audit_lines(audit_file(broker), event="changed", resource="a,b")]
    eventually(lambda: (0, 7) in audited() and audited()[-1] == (7, 0), audited)
