"""What a fleet asks of one node: cheap backlogs, one order, bounds for hung devices, and what Mosquitto's users have."""

import socket
import ssl
import time
from contextlib import ExitStack

import pytest

from harness import mqtt
from harness.certificates import authority
from harness.console import Console, ask, begin_transaction, create_topics, end_transaction, produce
from harness.mqtt import PUBACK, PUBREC, Client, packet, refusal, text
from harness.observe import ADMIN, eventually, metric
from harness.process import Running, free_port
from harness.registry import fetch

pytestmark = pytest.mark.corelog
MIB = 1 << 20


@pytest.fixture(scope="module")
def node(_module_brokers):
    node = _module_brokers(corelog_shards=3, corelog_mqtt_topic_rules="spBv1.0/# -> sparkplug", corelog_console_allow_changes="true",
                           corelog_mqtt_subscriber_queue_max_bytes=16384, transaction_state_log_num_partitions=1, log_retention_ms=-1, **ADMIN)
    return mqtt.listen(node).start()


def go_offline(node, name, *filters):
    with Client(node, name, expiry=600) as device:
        assert set(device.subscribe(*filters)) == {1}
        device.disconnect()


def numbers(*bounds):
    return [b"%d" % n for n in range(*bounds)]


def read_bytes(node):
    return metric(node, "corelog_mqtt_catch_up_bytes_total")


@pytest.mark.parametrize("crashes", [False, True])
def test_devices_that_return_do_not_each_read_everyones_records(node, crashes):
    names = [f"{crashes}{n}" for n in range(30)]
    for name in names:
        go_offline(node, name, f"fleet/+/{name}")
    for _ in range(40):
        produce(node, "mqtt", [bytes(1000)] * 100, b"fleet/data/other")
    with Client(node) as backend:
        backend.publish_all([(f"fleet/command/{name}", name.encode()) for name in names])
    if crashes:
        node.kill()
    # With so little memory, the cache cannot hide a second reading.
    before = read_bytes(node.start(corelog_services_max_bytes=64 * MIB) if crashes else node)
    for name in names:
        with Client(node, name, expiry=600) as device:
            assert device.receive().payload == name.encode()
    assert read_bytes(node) - before < (6 if crashes else 1) * MIB


def test_a_backlog_keeps_its_messages_and_their_order_while_rules_and_partitions_change(make_broker):
    node, topics = mqtt.listen(make_broker()).start(), [f"cmd/{n}" for n in range(12)]
    create_topics(node, "commands")
    produce(node, "commands", [b"before the rule"], b"cmd/0")
    go_offline(node, "device", "cmd/+")
    grow = lambda count: ask(node, 37, 2, Topics=[{"Name": "mqtt", "Count": count, "Assignments": None}], TimeoutMs=30000)
    set_rules = lambda rules: node.restart(corelog_mqtt_topic_rules=rules)
    for step, (change, argument) in enumerate([(grow, 2), (grow, 5), (set_rules, "cmd/# -> commands"), (set_rules, "")]):
        change(argument)
        with Client(node) as backend:
            backend.publish_all([(topic, b"%d" % step) for topic in topics])
    produce(node, "commands", [b"after the rule"], b"cmd/0")
    with Client(node, "device", expiry=600) as device:
        device.publish("cmd/end")
        got = list(iter(lambda: device.receive()[:2], ("cmd/end", b"x")))
    assert {topic: [payload for it, payload in got if it == topic] for topic in topics} == dict.fromkeys(topics, numbers(4))


def test_an_open_transaction_holds_back_only_its_own_records(node):
    go_offline(node, "late", "job")
    with Client(node) as live:
        live.subscribe("job")
        slow, quick, aborted = (begin_transaction(node, name, "mqtt") for name in ("slow", "quick", "aborted"))
        for transaction, values in [(slow, numbers(300)), (aborted, [b"aborted"]), (quick, [b"quick"])]:
            produce(node, "mqtt", values, b"job", transaction=transaction)
        live.publish("job", b"plain")
        end_transaction(node, aborted, False)
        end_transaction(node, quick, True)
        assert live.payloads(2) == [b"plain", b"quick"]
        end_transaction(node, slow, True)
        assert live.payloads(300) == numbers(300)
    # A session stops in the middle of the transaction, and a new process has to find its beginning.
    for expected in ([b"plain", b"quick", *numbers(100)], numbers(100, 300)):
        with Client(node.restart(), "late", expiry=600, properties={mqtt.RECEIVE_MAXIMUM: 5}) as late:
            assert late.payloads(len(expected)) == expected
            late.disconnect()


def test_the_last_record_of_competing_publishers_is_the_retained_message(node):
    with ExitStack() as stack:
        watcher, later, *writers = (stack.enter_context(Client(node)) for _ in range(7))
        watcher.subscribe("set/+", options=0)
        for n in range(80):
            for payload, writer in zip([b"", *numbers(4)], writers):
                writer.send(writer.publish_packet(f"set/{n}", payload, retain=True))
            assert all(len(writer.expect(PUBACK)) == 2 for writer in writers)
        last = dict(watcher.receive()[:2] for _ in range(80 * len(writers)))
        later.subscribe("set/+")
        later.publish("set/end")
        assert dict(iter(lambda: later.receive()[:2], ("set/end", b"x"))) == {topic: it for topic, it in last.items() if it}


def test_a_kafka_producer_sets_retained_messages_within_the_filters_also_across_a_crash(make_broker):
    node = mqtt.listen(make_broker(corelog_mqtt_retained_kafka_filters="config/#", log_retention_ms=-1, **ADMIN)).start()
    is_stored = lambda: any(b"config/#" in file.read_bytes() for file in node.data.glob("__mqtt_sessions-0/*.log"))
    eventually(is_stored, "the broker's subscription")
    retain = lambda key, *values: produce(node, "mqtt", values, key, [("mqtt.retain", b"true")])
    retain(b"outside", b"1")
    retain(b"config/a", b"1", b"2")
    retain(b"config/b", b"1")
    produce(node, "mqtt", [b"without the header"], b"config/a")
    with Client(node) as client:
        client.publish("config/b", b"later", retain=True)
    node.kill()
    node.start()
    retain(b"config/c", b"1")
    expected = {b"config/a": b"2", b"config/b": b"later", b"config/c": b"1"}
    eventually(lambda: dict(fetch(node, "__mqtt_retained")) == expected, "the copies")
    retain(b"config/c", b"")
    eventually(lambda: metric(node, "corelog_mqtt_retained_messages") == 2, "the removal")


def test_hung_subscribers_give_their_memory_back_and_lose_nothing(make_broker):
    node = mqtt.listen(make_broker(corelog_services_max_bytes=30 * MIB, corelog_shards=1, **ADMIN)).start()
    hung, sent = [Client(node, properties={mqtt.RECEIVE_MAXIMUM: 1}) for _ in range(10)], [b"%04d" % n * 500 for n in range(200)]
    with Client(node) as healthy:
        for client in hung:
            client.subscribe("news")
        healthy.subscribe("other")
        healthy.publish_all([("news", payload) for payload in sent])
        healthy.subscribe("news")
        eventually(lambda: metric(node, "corelog_service_memory_used_bytes", service="mqtt") < 1.2 * MIB, "shed queues")
        healthy.publish_all([("other", payload) for payload in sent])
        assert healthy.payloads(len(sent)) == sent and read_bytes(node) < 2 * MIB
    assert all(client.payloads(len(sent)) == sent for client in hung)


@pytest.mark.parametrize("prefix", ["", "$share/g/"])
def test_hung_devices_are_closed_when_others_wait_for_the_memory_of_their_large_messages(make_broker, prefix):
    node = mqtt.listen(make_broker(corelog_services_max_bytes=30 * MIB, corelog_mqtt_connect_timeout_ms=1000)).start()
    hung = [Client(node, narrow=not prefix) for _ in range(3)]
    with Client(node) as healthy:
        for n, client in enumerate([*hung, healthy]):
            client.subscribe(f"{prefix}image/{n}")
            healthy.publish(f"image/{n}", bytes(900_000))
        assert healthy.receive().topic == "image/3"
    eventually(lambda: "it takes no messages" in node.read_log(), "the warning")


def test_a_hub_has_thousands_of_subscriptions_and_qos_2_does_not_store_them_again(node):
    go_offline(node, "hub", *(f"home/sensor{n}/state" for n in range(3000)))
    size = lambda: sum(file.stat().st_size for file in node.data.glob("__mqtt_sessions-0/*.log"))
    with Client(node, "hub", expiry=600) as hub:
        before = size()
        for payload in numbers(10):
            hub.publish("hub", payload, qos=2)
        hub.send(hub.publish_packet("hub", b"10", qos=2, packet_id=99))
        hub.expect(PUBREC)
        assert size() - before < 30_000
        node.kill()
    with Client(node.start(), "hub", expiry=600) as hub:
        hub.subscribe("hub")
        hub.publish("hub", b"10", qos=2, packet_id=99, dup=True)
        hub.publish("home/sensor2999/state", b"on")
        assert hub.receive().payload == b"on"


def test_a_sparkplug_node_has_all_its_messages_in_one_partition(node):
    create_topics(node, "sparkplug", partitions=3)
    with Client(node) as client:
        client.publish_all([(f"spBv1.0/plant/{topic.format(n)}", b"%d" % n) for n in range(20) for topic in ("NBIRTH/{}", "NDATA/{}", "DDATA/{}/pump")])
    edge_nodes = [{value for _, value in fetch(node, "sparkplug", partition)} for partition in range(3)]
    assert all(edge_nodes) and sum(map(len, edge_nodes)) == 20


def test_a_mosquitto_bridge_with_default_settings_works_both_ways(node, tmp_path):
    edge = type("Edge", (), {"mqtt": {"mqtt": free_port()}})
    (tmp_path / "conf").write_text(f"listener {edge.mqtt['mqtt']} 127.0.0.1\nallow_anonymous true\nuser root\n"
                                   f"connection up\naddress 127.0.0.1:{node.mqtt['mqtt']}\ntopic site/# both 1\n")
    with Client(node) as centre:
        centre.subscribe("$SYS/broker/connection/+/state", "site/up")
        centre.publish("site/ready", retain=True)
        mosquitto = Running([mqtt.MOSQUITTO, "-c", tmp_path / "conf"], "mosquitto")
        try:
            assert b"1" in iter(lambda: centre.receive().payload, None)
            with Client(edge) as sensor:
                sensor.subscribe("site/#", options=9)
                assert sensor.receive().topic == "site/ready"
                sensor.publish("site/up", b"up")
                assert centre.receive().payload == b"up"
                centre.publish("site/down", b"down", retain=True)
                assert [sensor.receive()[1:4] for _ in range(2)] == [(b"up", 1, False), (b"down", 1, True)]
        finally:
            mosquitto.process.kill()
        assert centre.receive().payload == b"0"


def test_mqtt_3_1_has_sessions_without_the_flag_and_needs_a_client_id(node):
    old = {"version": 3, "protocol": "MQIsdp"}
    go_offline(node, "old", "old")
    with Client(node, "old", expiry=600, **old) as client:
        client.send(packet(0x8A, b"\0\1", text("repeated"), b"\1"))
        client.expect(mqtt.SUBACK)
        client.publish("old")
        assert (client.session_present, client.receive().topic, refusal(node, **old)) == (0, "old", 2)


def test_an_upload_may_take_longer_than_the_keep_alive(node):
    with Client(node, keep_alive=2) as client:
        for byte in client.publish_packet("slow", bytes(25)):
            client.send(bytes([byte]))
            time.sleep(0.1)
        client.expect(PUBACK)


def test_a_message_with_no_lifetime_reaches_a_subscriber_that_waits_for_it(node):
    with Client(node) as client:
        client.subscribe("now")
        for _ in range(50):
            client.publish("now", properties={mqtt.EXPIRY: 0})
        client.publish("now", b"end")
        # A machine may stand still for a second.
        assert len(list(iter(lambda: client.receive().payload, b"end"))) >= 48


def test_only_a_listed_proxy_names_its_clients_address(make_broker, node, tmp_path):
    ca, header = authority(tmp_path), b"PROXY TCP4 192.0.2.1 192.0.2.2 7 1883\r\n"
    proxied = make_broker(corelog_mqtt_proxy_addresses="127.0.0.0/8", **ca.issue("broker").key_store(), **ADMIN)
    mqtt.listen(proxied, "mqtt", "mqtts").start()
    with Client(proxied, "a", prefix=header), socket.create_connection(("127.0.0.1", proxied.mqtt["mqtts"]), 60) as plain:
        plain.sendall(b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c" + bytes([192, 0, 2, 3, 192, 0, 2, 2, 0, 8, 0, 9]), socket.MSG_MORE)
        with ssl.create_default_context(cafile=ca.certificate).wrap_socket(plain, server_hostname="127.0.0.1") as secure:
            secure.sendall(packet(0x10, text("MQTT"), b"\4\2\0\0", text("b")))
            assert secure.recv(4) == b"\x20\2\0\0"
            assert [row["address"] for row in Console(proxied)("mqtt")["clients"]] == ["mqtt://192.0.2.1:7", "mqtts://192.0.2.3:8"]
    assert [refusal(proxied), refusal(node, "x" * 100, prefix=header)] == [None, None]


def test_an_operator_lists_disconnects_and_removes_a_session(node, page):
    console, offline_since = Console(node), lambda: [row["offline_since"] for row in console("mqtt-sessions", q="STOLEN")["sessions"]]
    with Client(node, "stolen", expiry=600) as device:
        assert offline_since() == [None]
        console("disconnect-mqtt-session", {"id": "stolen"})
        assert device.closed() == 0x8E and offline_since()[0] > 0
    with Client(node, "stolen", expiry=600) as device:
        page.open(console.url("mqtt", q="stolen")).sees("Sessions", "connected").activate("Remove").sees("cannot be undone").activate("Remove")
        assert device.session_present and device.closed() == 0x8E
    eventually(lambda: offline_since() == [], "the end of the session")
    assert console.status("remove-mqtt-session", {"id": "stolen"}) == 404
