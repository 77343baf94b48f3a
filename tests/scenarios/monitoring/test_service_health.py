"""A service that has failed shows in /health and in a metric, and the broker goes on."""

import json

import pytest

from harness import mqtt
from harness.cluster import CORELOG
from harness.observe import ADMIN, eventually, get, metric
from harness.registry import REGISTRY, Registry

pytestmark = pytest.mark.corelog


def failed(broker):
    """The reasons by service."""
    return {it["service"]: it["reason"] for it in json.loads(get(broker, "/health")[1])["failed_services"]}


def status(broker):
    code, body = get(broker, "/health")
    return code, json.loads(body)["status"]


def test_a_registry_that_cannot_load_has_failed(make_broker):
    node = make_broker(**REGISTRY, **ADMIN).start()
    for number in range(3):
        Registry(node).register(f"s{number}", json.dumps({"type": "fixed", "name": f"marker{number}", "size": 1}))
    assert (status(node), failed(node)) == ((200, "ok"), {})
    node.stop()
    (segment,) = node.data.glob("_schemas-0/*.log")
    segment.write_bytes(segment.read_bytes().replace(b"marker1", b"damaged"))
    node.start()
    assert "_schemas" in eventually(lambda: failed(node), "the failure", 60)["registry"]
    assert status(node) == (200, "degraded")
    assert metric(node, "corelog_service_failed", service="registry") == metric(node, "corelog_service_failed") == 1


def test_services_have_failed_while_their_topics_have_no_leader(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG]).start()
    for topic in ("_schemas", "__mqtt_sessions"):
        cluster.create_topic(topic, [[2]], cleanup_policy="compact")
    node = mqtt.listen(cluster[1]).restart(**REGISTRY, **ADMIN)
    cluster[2].stop()
    eventually(lambda: set(failed(node)) == {"registry", "mqtt"}, "both failures", 90)
    assert "__mqtt_sessions" in failed(node)["mqtt"]
    cluster[2].start()
    eventually(lambda: status(node) == (200, "ok"), "the recovery", 90)
    assert metric(node, "corelog_service_failed") == 0
