"""A real client pushes its metrics (KIP-714), and the broker exports them."""

import re

import pytest
from confluent_kafka import Producer

from harness import admin
from harness.observe import ADMIN, eventually, get

pytestmark = pytest.mark.corelog
CLIENT_METRICS, SET = 16, 0


def test_the_metrics_of_librdkafka_are_exported_with_their_labels(make_broker):
    node = make_broker(**ADMIN).start()
    subscription = [("metrics", SET, "org.apache.kafka.producer."), ("interval.ms", SET, "100")]
    assert admin.incremental_alter(node.address, (CLIENT_METRICS, "all", subscription))[0][0] == 0
    producer = Producer({"bootstrap.servers": node.address, "client.id": "pushing"})
    producer.produce("t", b"x")
    assert producer.flush(60) == 0
    exported = lambda name: re.findall(rf'client_id="pushing".*{name}",labels="(.*)"}} (\S+)', get(node, "/metrics")[1])
    eventually(lambda: exported("connection.creation.total"), "a sum")
    eventually(lambda: any("node.id=1" in labels for labels, _ in exported("request.latency.avg")), "a gauge")
