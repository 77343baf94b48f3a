"""MQTT in single staged failures of a cluster, and in a rolling upgrade."""

import os
import re
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import mqtt, wire
from harness.cluster import CORELOG, wait_for
from harness.console import ask
from harness.mqtt import PUBACK, PUBREC, Client
from harness.mqtt_history import Publisher, Relay, Subscriber, anomalies

pytestmark = pytest.mark.corelog


@pytest.fixture(scope="module")
def cluster(module_clusters):
    """No broker is fenced, and only the topic `moving` needs broker 1. Clearing `has_metadata` cuts that from the controller."""
    cluster = module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=120_000, min_insync_replicas=1,
                              corelog_mqtt_topic_rules="moving/# -> moving")
    controller, cluster.has_metadata = cluster.controllers[0], threading.Event()
    cluster.has_metadata.set()
    relay = Relay(controller.port, cluster.has_metadata)
    cluster[1].configure(controller_quorum_voters=f"{controller.id}@127.0.0.1:{relay.port}")
    for broker in cluster.brokers:
        mqtt.listen(broker)
    cluster.start()
    for topic in ("__mqtt_sessions", "__mqtt_retained"):
        cluster.create_topic(topic, [[2]], cleanup_policy="compact")
    cluster.create_topic("mqtt", [[2]])
    cluster.create_topic("moving", [[1, 2]])
    yield cluster
    relay.close()


def test_a_paused_broker_writes_nothing_for_connections_that_were_taken_over(cluster):
    def connect(broker, n):
        device = Client(broker, f"paused{n}", will=(f"status/{n}", "offline", 0), retains_will=True)
        device.publish(f"status/{n}", b"online", retain=True)
        return device

    with Client(cluster[3]) as watcher, Client(cluster[1]) as bystander, ThreadPoolExecutor(10) as pool:
        old = [connect(cluster[1], n) for n in range(10)]
        cluster[1].freeze()
        for n, device in enumerate(old):
            device.send(device.publish_packet(f"status/{n}", b"stale", retain=n % 2))
            device.close()
        new = list(pool.map(lambda n: connect(cluster[2], n), range(10)))
        watcher.subscribe("status/+")
        cluster[1].thaw()
        assert bystander.publish("other") == 0
        # A stop waits for the ends of all connections.
        cluster[1].restart()
        watcher.subscribe("status/+")
        new[0].publish("status/end", b"end")
        assert list(iter(lambda: watcher.receive().payload, b"end")) == [b"online"] * 20


def test_pings_are_answered_while_a_message_waits_for_its_partition(cluster):
    with Client(cluster[3]) as retaining, Client(cluster[3], "exact", expiry=600) as exact:
        cluster[2].freeze()
        try:
            for client, options in [(retaining, {"retain": True}), (exact, {"qos": 2})]:
                for _ in range(2):
                    client.send(client.publish_packet("waits", **options))
                    client.ping()
        finally:
            cluster[2].thaw()
        assert [retaining.expect(PUBACK), retaining.expect(PUBACK), exact.expect(PUBREC), exact.expect(PUBREC)] == [b"\0\1", b"\0\2"] * 2


@pytest.mark.parametrize("idle", [1, 2, 3])
def test_the_jobs_of_one_mqtt_topic_reach_the_only_worker_that_does_not_hang(cluster, idle):
    workers, topic = {it.id: Client(it, properties={mqtt.RECEIVE_MAXIMUM: 1}) for it in cluster.brokers}, "jobs"
    for worker in workers.values():
        worker.subscribe(f"$share/g/{topic}")
    jobs, done = {b"%d-%d" % (idle, n) for n in range(40)}, set()
    with workers.pop(idle) as worker:
        worker.publish_all([(topic, job) for job in jobs])
        while len(jobs - done) > len(workers):
            done.add(worker.receive().payload)
        for hung in workers.values():
            hung.close()
        while jobs - done:
            done.add(worker.receive().payload)


def take_offline(cluster, broker, topic):
    """Reports its replica as lost, which replaces a leader without a handover."""
    epoch = int(re.findall(r"registered with broker epoch (\d+)", broker.read_log())[-1])
    topic_id = ask(cluster[2], 3, 12, Topics=[{"Name": topic}])["Topics"][0]["TopicId"]
    lost = {"Id": uuid.UUID(int=2), "Topics": [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": 0}]}]}
    with wire.Connection(cluster.controllers[0].address) as controller:
        assert controller.ask(73, 0, BrokerId=broker.id, BrokerEpoch=epoch, Directories=[lost])["ErrorCode"] == 0


def test_a_former_leader_waits_until_it_can_read_the_unacknowledged_messages_of_a_session(cluster):
    filters = {"own": "moving/a", "shared": "$share/g/moving/a"}
    cluster.wait_for_isr("moving")
    cluster.move_leader("moving", 1)
    with Client(cluster[1]) as client:
        client.publish("moving/first")
    cluster.has_metadata.clear()
    try:
        take_offline(cluster, cluster[1], "moving")
        ask(cluster[2], 45, 0, TimeoutMs=30000, Topics=[{"Name": "moving", "Partitions": [{"PartitionIndex": 0, "Replicas": [2]}]}])
        sent = {}
        for name, topic_filter in filters.items():
            with Client(cluster[2], name, expiry=600) as device:
                device.subscribe(topic_filter, options=2)
                device.publish("moving/a", name.encode(), qos=2)
                sent[name] = device.receive(ack=False)
                device.disconnect()
        with ThreadPoolExecutor() as pool:
            before = len(cluster[1].batches("moving"))
            resumed = {name: pool.submit(Client, cluster[1], name, expiry=600) for name in filters}
            wait_for(lambda: len(cluster[1].batches("moving")) >= before + len(filters), "the markers with which it tries to prove that it leads")
            cluster.has_metadata.set()
            assert {name: it.result().receive() for name, it in resumed.items()} == {name: it._replace(dup=True) for name, it in sent.items()}
    finally:
        cluster.has_metadata.set()


@pytest.mark.previous_release
@pytest.mark.timeout(400)
def test_sessions_and_retained_messages_survive_a_rolling_upgrade(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], num_partitions=2)
    old, new = os.environ["PREVIOUS_RELEASE"], cluster[1].program
    for node in cluster.nodes:
        node.program = old
    for broker in cluster.brokers:
        mqtt.listen(broker)
    cluster.start()
    with Client(cluster[1], "asleep", expiry=600) as asleep:
        asleep.subscribe("state/+", *(f"unused/{n}" for n in range(100)))
        asleep.publish("state/first", b"0", retain=True)
        unacknowledged = asleep.receive(ack=False)
        asleep.disconnect()
    readers = [Subscriber("reader", cluster.brokers, 0, "history/#"), *(Subscriber(f"member{n}", cluster.brokers, n, "$share/g/history/#") for n in range(2))]
    publishers = [Publisher(f"qos{qos}", cluster.brokers, 0, qos) for qos in (1, 2)]
    for device in [*readers, *publishers]:
        device.start()
        wait_for(lambda: device.has_session, f"the session of {device.name}")
    retained = {"state/first": b"0"}
    for step, (node_id, program) in enumerate([(1, new), (2, new), (1, old), (1, new), (3, new), (100, new)]):
        cluster[node_id].program = program
        cluster[node_id].restart()
        for topic, partition in [("__mqtt_sessions", 0), ("__mqtt_retained", 0), ("mqtt", 0), ("mqtt", 1)]:
            cluster.wait_for_isr(topic, partition=partition)
        for broker in cluster.brokers:
            with Client(broker) as client:
                client.publish(topic := f"state/{step}-{broker.id}", retained.setdefault(topic, b"%d" % step), retain=True)
                client.subscribe("state/+")
                assert dict(client.receive()[:2] for _ in retained) == retained
    with Client(cluster[2], "asleep", expiry=600) as asleep:
        backlog = [asleep.receive() for _ in retained]
        assert backlog[0] == unacknowledged._replace(dup=True) and dict(it[:2] for it in backlog) == retained
    for publisher in publishers:
        publisher.is_finishing = True
        publisher.join()
        seen = lambda devices: [number for it in devices for topic, number in it.done if topic == f"history/{publisher.name}"]
        wait_for(lambda: set(seen(readers[:1])) == set(seen(readers[1:])) == set(range(publisher.count)), "all messages")
        assert not any(anomalies(publisher.done, it, publisher.qos == 2) for it in (seen(readers[:1]), sorted(seen(readers[1:]))))
    for device in [*readers, *publishers]:
        device.is_finishing = True
        assert not device.errors
