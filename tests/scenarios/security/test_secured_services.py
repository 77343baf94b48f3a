"""Tiered storage, the schema registry and MQTT together, on brokers that log in to each other over TLS and have an authorizer."""

import pytest

from harness import mqtt
from harness.certificates import authority
from harness.cluster import CORELOG, wait_for
from harness.process import free_port
from harness.registry import REGISTRY, Registry, basic, record
from harness.sasl import AUTHORIZER, PLAIN_USERS, jaas
from harness.tiered import Topic, plugin_properties

pytestmark = pytest.mark.corelog
LOGIN = {"username": "kafka", "password": "kafka-secret", "user_kafka": "kafka-secret"}


@pytest.fixture(scope="module")
def cluster(module_clusters, tmp_path_factory):
    ca = authority(tmp_path_factory.mktemp("certificates"))
    certificate = ca.issue("node", extensions=["subjectAltName=DNS:localhost"])
    cluster = module_clusters(
        CORELOG, CORELOG, controllers=[CORELOG], **AUTHORIZER, **certificate.key_store(), **ca.trust_store(),
        **plugin_properties(tmp_path_factory.mktemp("store"), 2), super_users="User:kafka;User:alice;User:ANONYMOUS",
        listener_security_protocol_map="CONTROLLER:PLAINTEXT,INTERNAL:SASL_SSL,PLAINTEXT:PLAINTEXT",
    )
    for broker in cluster.brokers:
        mqtt.listen(broker).configure(
            **REGISTRY, **{"listener.name.internal.plain.sasl.jaas.config": jaas("PLAIN", LOGIN | PLAIN_USERS)},
            listeners=f"PLAINTEXT://{broker.address},INTERNAL://localhost:{free_port()}", inter_broker_listener_name="INTERNAL",
            sasl_enabled_mechanisms="PLAIN", sasl_mechanism_inter_broker_protocol="PLAIN",
        )
    return cluster.start()


def test_a_new_replica_of_a_tiered_topic_leads_and_serves_all_records(cluster):
    topic = Topic(cluster, "tiered").write(30).wait_until_remote()
    cluster.reassign("tiered", [1, 2])
    cluster.move_leader("tiered", 2)
    assert not cluster[2].batches("tiered")
    topic.write(10).wait_until_remote().check_records()


def test_each_broker_registers_schemas_for_users_with_the_permission(cluster):
    for number, broker in enumerate(cluster.brokers, 1):
        request = f"POST /subjects/s{number}/versions", {"schema": record(f"f{number}")}
        response = wait_for(lambda: (it := Registry(broker, basic("alice")).request(*request))[0] < 500 and it, "the registry", 90)
        assert response[0] == 200 and response[1]["id"] == number
        assert [Registry(broker, login).request(*request)[0] for login in (basic("bob"), {})] == [403, 401]


def test_a_message_reaches_a_session_that_has_moved_to_the_other_broker(cluster):
    with mqtt.Client(cluster[1], "device", expiry=600, user="alice") as device:
        device.subscribe("commands/device")
    with mqtt.Client(cluster[1], user="alice") as backend:
        backend.publish("commands/device", b"open")
    with mqtt.Client(cluster[2], "device", expiry=600, user="alice") as device:
        assert device.receive()[:2] == ("commands/device", b"open")
    with pytest.raises(mqtt.Closed):
        mqtt.Client(cluster[2])
