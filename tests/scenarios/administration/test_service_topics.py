"""The topics of the registry, MQTT and tiered storage are guarded while their service needs them."""

import pytest

from harness import admin
from harness.cluster import CORELOG, wait_for
from harness.registry import REGISTRY, Registry
from harness.tiered import QUICK, Standalone, Topic

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
INVALID_CONFIG, POLICY_VIOLATION, SET = 40, 44, 0
METADATA = "__remote_log_metadata"


def delete(cluster, *topics, via=None):
    return {it["Name"]: it["ErrorCode"] for it in cluster.ask(20, 5, via, TopicNames=list(topics), TimeoutMs=30000)["Responses"]}


def configure(broker, topic, key, value):
    return admin.incremental_alter(broker.address, (2, topic, [(key, SET, value)]))[0][0]


def assert_guarded(cluster, topic, remedy, via):
    cluster.create_topic(f"beside{topic}", [[1]])
    assert delete(cluster, topic, f"beside{topic}", via=via) == {topic: POLICY_VIOLATION, f"beside{topic}": 0}
    by_id = [{"Name": None, "TopicId": cluster.metadata(topic)["Topics"][0]["TopicId"]}]
    assert remedy in cluster.ask(20, 6, via, Topics=by_id, TimeoutMs=30000)["Responses"][0]["ErrorMessage"]
    grown = cluster.ask(37, 3, via, Topics=[{"Name": topic, "Count": 60, "Assignments": None}], TimeoutMs=30000)
    assert grown["Results"][0]["ErrorCode"] == POLICY_VIOLATION
    trimmed = cluster.ask(21, 2, via, Topics=[{"Name": topic, "Partitions": [{"PartitionIndex": 0, "Offset": -1}]}], TimeoutMs=30000)
    assert trimmed["Topics"][0]["Partitions"][0]["ErrorCode"] == POLICY_VIOLATION
    assert configure(via, topic, "cleanup.policy", "compact,delete") == INVALID_CONFIG
    assert configure(via, topic, "segment.ms", "3600000") == 0


def test_a_listener_on_one_broker_guards_its_topics_on_all(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG]).start()
    cluster.create_topic("__mqtt_retained", [[1]], cleanup_policy="compact")
    assert delete(cluster, "__mqtt_retained") == {"__mqtt_retained": 0}
    cluster.create_topic("__mqtt_sessions", [[1]], cleanup_policy="compact")
    cluster[1].restart(corelog_mqtt_listener="mqtt://127.0.0.1:0", **REGISTRY)
    cluster.wait_for_isr("_schemas", [1, 2, 3])
    registry = Registry(cluster[1])
    assert registry.register("s", '"int"') == 1
    assert_guarded(cluster, "_schemas", "corelog.registry.listener", cluster[2])
    assert_guarded(cluster, "__mqtt_sessions", "corelog.mqtt.listener", cluster[3])


def test_a_running_registry_gives_no_id_twice_after_a_deletion_that_no_broker_checked(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[CORELOG], offsets_topic_replication_factor=1)
    cluster[1].configure(**REGISTRY)
    cluster.start().wait_for_leader("_schemas")
    registry = Registry(cluster[1])
    assert registry.register("s", '"int"') == 1
    # As a Java broker would forward it.
    cluster.ask_controller(cluster.active_controller(), 20, 5, TopicNames=["_schemas"], TimeoutMs=30000)
    wait_for(lambda: registry.request("GET /subjects") == (200, []), "the deletion")
    registered = lambda: registry.request("POST /subjects/s/versions", {"schema": '"long"'})
    assert wait_for(lambda: registered()[1].get("id"), "the new topic takes a schema") == 2


def test_the_list_of_remote_segments_is_guarded_while_a_topic_is_tiered(make_broker, tmp_path):
    node = Standalone(make_broker(**QUICK, corelog_remote_url=f"file://{tmp_path}").start())
    node.wait_for_leader(METADATA)
    topic = Topic(node, "tiered", retention_ms=86_400_000)
    assert_guarded(node, METADATA, "remote.storage.enable=false", node.broker)
    for key in ("retention.ms", "retention.bytes"):
        assert configure(node.broker, METADATA, key, "86400000") == INVALID_CONFIG
    assert configure(node.broker, METADATA, "retention.ms", "864000000") == 0
    topic.delete()
    assert delete(node, METADATA) == {METADATA: 0}
