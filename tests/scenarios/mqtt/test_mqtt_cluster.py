"""MQTT on three brokers: devices move between them, also under kills and cuts. `MQTT_FAULTS` sets the number of faults."""

import itertools
import os
import threading
import time
from contextlib import suppress

import pytest

from harness import mqtt
from harness.cluster import CORELOG, wait_for
from harness.mqtt import Client
from harness.mqtt_history import Publisher, Relay, Subscriber, anomalies
from harness.process import free_port
from harness.registry import fetch

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
FAULTS = int(os.environ.get("MQTT_FAULTS", 2))
SESSIONS = "__mqtt_sessions"


@pytest.fixture(scope="module")
def cluster(module_clusters):
    """Clearing a broker's `is_linked` cuts it from the controller, and the other brokers from it. It still reaches them."""
    cluster = module_clusters(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], num_partitions=3, min_insync_replicas=2)
    controller, relays = cluster.controllers[0], []
    for broker in cluster.brokers:
        broker.is_linked, port = threading.Event(), free_port()
        broker.is_linked.set()
        relays += [Relay(port, broker.is_linked), Relay(controller.port, broker.is_linked)]
        mqtt.listen(broker).configure(
            listeners=f"PLAINTEXT://{broker.address},BROKERS://127.0.0.1:{port}", inter_broker_listener_name="BROKERS",
            advertised_listeners=f"PLAINTEXT://{broker.address},BROKERS://127.0.0.1:{relays[-2].port}",
            listener_security_protocol_map="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,BROKERS:PLAINTEXT",
            controller_quorum_voters=f"{controller.id}@127.0.0.1:{relays[-1].port}")
    yield cluster.start()
    for relay in relays:
        relay.close()


def test_sessions_retained_messages_and_shared_subscriptions_span_the_brokers(cluster):
    one, two, three = cluster.brokers
    with Client(one, "device", expiry=600) as device, Client(three) as backend:
        device.subscribe("commands/device")
        device.publish("status/device", b"on", retain=True)
        backend.subscribe("status/+")
        assert backend.receive()[1:4] == (b"on", 1, True)
        backend.publish("commands/device", b"open")
        unacked = device.receive(ack=False)
        with Client(two, "device", expiry=600) as moved:
            # The old id and DUP come only with a handover that is in time.
            assert device.closed() == 0x8E and moved.receive()[:3] == unacked[:3]

    workers = [Subscriber(f"worker{n}", cluster.brokers, n, "$share/g/jobs/#") for n in range(3)]
    for worker in workers:
        worker.start()
    wait_for(lambda: all(worker.has_session for worker in workers), "the subscriptions")
    numbers, received = itertools.count(), lambda: [number for worker in workers for _, number in worker.done]
    with Client(one) as publisher:

        def all_work():
            sent = [next(numbers) for _ in range(50)]
            publisher.publish_all([(f"jobs/{n}", b"%d" % n) for n in sent])
            wait_for(lambda: set(received()) == set(range(sent[-1] + 1)), "all jobs")
            return all(worker.done for worker in workers)

        wait_for(all_work, "members on all brokers get messages")
    for worker in workers:
        worker.is_finishing = True


@pytest.mark.timeout(300 + 60 * FAULTS)
def test_no_acknowledged_message_is_lost_repeated_with_qos_2_or_reordered(cluster, seed):
    subscribers = [Subscriber(f"reader{n}", cluster.brokers, n, "history/#") for n in range(3)]
    member = Subscriber("member", cluster.brokers, 0, "$share/g/history/#")
    publishers = [Publisher(f"qos{qos}-{n}", cluster.brokers, n, qos) for qos in (1, 2) for n in range(3)]
    devices = [*subscribers, member, *publishers]
    watcher = Subscriber("watcher", cluster.brokers, 0, "wills/a")
    for device in [watcher, *devices]:
        device.start()
        wait_for(lambda: device.has_session, f"the session of {device.name}")

    def wait_for_progress():
        before = [len(device.done) for device in devices]
        stuck = lambda: [device.name for device, count in zip(devices, before) if len(device.done) < count + 20]
        wait_for(lambda: not stuck(), lambda: f"progress of {stuck()}; {[device.errors for device in devices]}")

    def connect_with_will(broker, number):
        """A broker that was cut off refuses clients for a moment."""
        with suppress(OSError):
            return Client(broker, will=("wills/a", str(number), 0))

    for number, kind in zip(range(FAULTS), itertools.cycle(["cut", "kill", "stop", "freeze"])):
        for topic, partition in [(SESSIONS, 0), *(("mqtt", n) for n in range(3))]:
            cluster.wait_for_isr(topic, partition=partition)
        wait_for_progress()
        victim = seed.choice([cluster.wait_for_leader(SESSIONS), seed.choice(cluster.brokers)])
        print(time.strftime("%X"), kind, victim.id)
        with wait_for(lambda: connect_with_will(victim, number), "a connection"):
            {"cut": victim.is_linked.clear, "kill": victim.kill, "stop": victim.stop, "freeze": victim.freeze}[kind]()
            wait_for(lambda: ("wills/a", number) in watcher.done or watcher.errors, "the will")
        wait_for_progress()
        victim.is_linked.set()
        cluster.start()

    for publisher in publishers:
        publisher.is_finishing = True
    wait_for(lambda: not any(publisher.is_alive() for publisher in publishers), "the last acknowledgements")
    last = {(f"history/{publisher.name}", publisher.count - 1) for publisher in publishers}
    wait_for(lambda: all(last <= set(reader.done) for reader in [*subscribers, member]), "the last messages")

    def read_log():
        """A leader may move meanwhile."""
        with suppress(AssertionError):
            return [record for n in range(3) for record in fetch(cluster.wait_for_leader("mqtt", partition=n), "mqtt", n)]

    log = wait_for(read_log, "the log")
    histories = {"log": [(key.decode(), int(value)) for key, value in log if key.startswith(b"history/")]}
    histories |= {reader.name: reader.done for reader in [*subscribers, member]}
    for device in [watcher, *devices]:
        device.is_finishing = True
        assert not device.errors
    for (name, history), publisher in itertools.product(histories.items(), publishers):
        assert publisher.done == list(range(publisher.count))
        seen = [number for topic, number in history if topic == f"history/{publisher.name}"]
        assert not anomalies(publisher.done, seen, exactly_once=publisher.qos == 2), (name, publisher.name)


def test_the_checker_finds_each_anomaly():
    assert anomalies([0, 1], [0, 1, 0], exactly_once=False) == []
    assert [anomalies([0, 1], seen, exactly_once=True) for seen in ([1], [0, 1, 1], [1, 0])] == [["lost"], ["twice"], ["reordered"]]
