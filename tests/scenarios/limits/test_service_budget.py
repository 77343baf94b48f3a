"""Each service stays within its share of the memory and of the descriptors, and the broker goes on."""

import contextlib
import http.client
import json
import os
import select
import socket
from urllib.request import urlopen

import pytest

from harness import mqtt
from harness.console import Console, create_topics, produce
from harness.mqtt import Client, refusal
from harness.observe import ADMIN, eventually, metric
from harness.registry import REGISTRY, Registry

pytestmark = pytest.mark.corelog
MIB = 1 << 20


def shares(node, name):
    return {service: metric(node, f"corelog_service_{name}", service=service) for service in ("registry", "mqtt", "console", "tiered_storage")}


def used(node, service):
    return metric(node, "corelog_service_memory_used_bytes", service=service)


def refusals(node, service):
    return metric(node, "corelog_service_memory_refusals_total", service=service)


def test_the_services_that_are_on_divide_the_budget(make_broker, tmp_path):
    node = make_broker(corelog_services_max_bytes=360 * MIB, **ADMIN).start()
    assert shares(node, "memory_limit_bytes") == {"registry": 0, "mqtt": 0, "console": 360 * MIB, "tiered_storage": 0}
    mqtt.listen(node).restart(corelog_remote_url=f"file://{tmp_path}", **REGISTRY)
    assert shares(node, "memory_limit_bytes") == {"registry": 80 * MIB, "mqtt": 160 * MIB, "console": 40 * MIB, "tiered_storage": 80 * MIB}
    for name in ("registry_limit", "mqtt_sessions_limit", "mqtt_retained_limit", "remote_storage_cache_capacity"):
        assert eventually(lambda: metric(node, f"corelog_{name}_bytes"), name) == 40 * MIB, name


def test_connections_of_services_leave_descriptors_to_the_broker(make_broker):
    node = mqtt.listen(make_broker(log_segment_bytes=MIB, **ADMIN, **REGISTRY))
    node.nofile = 1024
    node.start()
    registry, devices_max = Registry(node), int(shares(node, "descriptors_limit")["mqtt"])
    with contextlib.ExitStack() as held:
        devices = [held.enter_context(Client(node)) for _ in range(devices_max)]
        for port, count in [(node.mqtt["mqtt"], 600), (registry.port, 180)]:
            for _ in range(count):
                held.enter_context(socket.create_connection(("127.0.0.1", port), 60))
        # The places that become free must not let in the whole backlog.
        for device in devices[-40:]:
            device.disconnect()
        assert registry("GET /subjects") == []
        assert not any(devices[0].publish("rolls", bytes(500_000)) for _ in range(8))
        create_topics(node, "kafka")
        produce(node, "kafka", [b"served"])
        assert metric(node, "process_open_fds") < devices_max + 180
    assert refusal(node) == 0


def test_parsed_schemas_are_charged_and_take_a_quarter_of_the_share_at_most(make_broker):
    node = make_broker(corelog_services_max_bytes=48 * MIB, **ADMIN, **REGISTRY).start()
    registry = Registry(node)
    schemas = [json.dumps({"title": str(n), "properties": {str(key): {} for key in range(2000)}}) for n in range(60)]
    for n, schema in enumerate(schemas):
        registry.register(f"s{n}", schema, schemaType="JSON")
    stored = used(node, "registry")
    for n in range(len(schemas)):
        registry(f"POST /compatibility/subjects/s{n}/versions/latest", schema="{}", schemaType="JSON")
    assert 3 * MIB < used(node, "registry") < stored + 8 * MIB and stored < 3 * MIB


def offline_devices(node, count):
    for number in range(count):
        with Client(node, f"d{number}", expiry=600) as device:
            device.subscribe("all", f"own/{number}")
            device.disconnect()


def test_devices_share_one_copy_of_a_large_message(make_broker):
    node = mqtt.listen(make_broker(corelog_services_max_bytes=30 * MIB, **ADMIN)).start()
    offline_devices(node, 30)
    with Client(node) as publisher:
        publisher.publish("all", bytes(900_000))
    # The second time it is in flight.
    for _ in range(2):
        devices = [Client(node, f"d{number}", expiry=600, narrow=True) for number in range(30)]
        assert all(device.buffer or select.select([device.socket], [], [], 60)[0] for device in devices)
        assert 900_000 < used(node, "mqtt") < 6 * MIB
        assert all(len(device.receive(ack=False).payload) == 900_000 for device in devices)
        for device in devices:
            device.disconnect()


@pytest.mark.parametrize("are_online", [False, True])
def test_large_messages_wait_in_the_log_until_others_are_sent(make_broker, are_online):
    node = mqtt.listen(make_broker(corelog_services_max_bytes=30 * MIB, **ADMIN)).start()
    offline_devices(node, 12)
    connect = lambda: [Client(node, f"d{number}", expiry=600, narrow=True) for number in range(12)]
    devices = connect() if are_online else []
    with Client(node) as publisher:
        publisher.subscribe("small")
        for number in range(12):
            publisher.publish(f"own/{number}", bytes([number]) * 900_000)
            publisher.publish(f"own/{number}", b"next")
        devices = devices or connect()
        eventually(lambda: refusals(node, "mqtt"), "a message that waits")
        publisher.publish("small", bytes(10_000))
        assert len(publisher.receive().payload) == 10_000
    assert metric(node, "corelog_mqtt_sent_bytes_total") < 6 * 900_000
    waiting = dict(enumerate(devices))
    while waiting:
        ready = select.select([device.socket for device in waiting.values()], [], [], 60)[0][0]
        number = next(number for number, device in waiting.items() if device.socket is ready)
        assert waiting.pop(number).payloads(2) == [bytes([number]) * 900_000, b"next"]


def test_a_session_returns_only_while_there_is_memory_for_its_subscriptions(make_broker):
    node = mqtt.listen(make_broker(corelog_mqtt_sessions_max_bytes=50_000, **ADMIN)).start()
    subscriptions = lambda: metric(node, "corelog_mqtt_subscriptions")
    for name in ("first", "second"):
        with Client(node, name, expiry=600) as client:
            assert client.subscribe("/" * 190) == [1]
            client.disconnect()
        eventually(lambda: metric(node, "corelog_mqtt_sessions_used_bytes") < 5000, "the end of the subscription")
    with Client(node, "first", expiry=600):
        assert (subscriptions(), refusal(node, "second", expiry=600)) == (1, 0x97)
    eventually(lambda: refusal(node, "second", expiry=600) == 0, "room for the other session")


def test_the_registry_refuses_bodies_beyond_its_share(make_broker):
    node = make_broker(corelog_services_max_bytes=30 * MIB, **ADMIN, **REGISTRY).start()
    registry = Registry(node)
    with contextlib.ExitStack() as held:
        for _ in range(9):
            connection = held.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", registry.port, timeout=60)))
            connection.request("POST", "/subjects/s/versions", headers={"Content-Length": str(4 * MIB)})
        eventually(lambda: refusals(node, "registry") == 1, "the refusal of the ninth")
        assert used(node, "registry") >= 32 * MIB
        assert registry.register("s", '"int"') == 1
    eventually(lambda: 0 < used(node, "registry") < MIB, "only the schema")


def test_the_console_holds_unsent_responses_within_its_share(make_broker):
    node = make_broker(corelog_services_max_bytes=80 * MIB, **ADMIN).start()
    console = Console(node)
    create_topics(node, "download")
    produce(node, "download", [os.urandom(200_000) + bytes(32 * MIB)], codec=4)
    produce(node, "download", [b"small"])
    download = lambda offset: console.status("record", name="download", partition=0, offset=offset)
    url = f"http://127.0.0.1:{console.port}/console/api/record?name=download&partition=0&offset=0"
    with urlopen(url), urlopen(url):
        assert (download(0), download(1)) == (503, 200)
    eventually(lambda: download(0) == 200, "room for the download")


def test_the_console_charges_decompression_and_searches_to_its_share(make_broker):
    node = make_broker(corelog_services_max_bytes=16 * MIB, **ADMIN).start()
    console = Console(node)
    create_topics(node, "packed")
    for size in MIB, 20 * MIB:
        produce(node, "packed", [os.urandom(200_000) + bytes(size)], codec=4)
    small, large = console("records", name="packed", partition=0)["records"]
    assert "value" in small and "corelog.services.max.bytes" in large["error"]
    assert console.status("record", name="packed", partition=0, offset=1) == 503
    assert (shares(node, "memory_used_bytes")["console"], shares(node, "memory_refusals_total")["console"]) == (0, 2)
    search = console("search", name="packed", text="a needle")
    while not search["done"]:
        search = console("search", name="packed", id=search["id"])
    assert "corelog.services.max.bytes" in search["warnings"][0]
    assert 0 < shares(node, "memory_used_bytes")["console"] < MIB


@pytest.mark.parametrize("kind, schema, record", [
    ("PROTOBUF", 'syntax = "proto3"; message All { repeated One all = 1; } message One { int32 a = 1; }', lambda n: b"\0" + b"\n\2\b\1" * n),
    ("JSON", "{}", lambda n: b"[" + b'{"a":1},' * n + b"1]"),
])
def test_the_console_does_not_decode_a_record_beyond_its_share(make_broker, kind, schema, record):
    node = make_broker(corelog_services_max_bytes=30 * MIB, message_max_bytes=8 * MIB, **ADMIN, **REGISTRY).start()
    prefix = b"\0" + Registry(node).register("t-value", schema, schemaType=kind).to_bytes(4, "big")
    create_topics(node, "t")
    # The large record fits the share of about 10 MiB, but not together with its decoding.
    for count in 100, 500_000:
        produce(node, "t", [prefix + record(count)])
    records = [Console(node)("records", name="t", partition=0, offset=offset)["records"][0] for offset in (0, 1)]
    assert ["decoding it takes more memory" in str(it) for it in records] == [False, True]
