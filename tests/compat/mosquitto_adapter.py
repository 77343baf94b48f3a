"""Runs one of Mosquitto's broker tests, unchanged, against another server: mosquitto_adapter.py TEST PORT.

The tests compare bytes, also where MQTT 5 leaves the choice to the server. Three such choices are accepted here: the limits in
CONNACK, a reason code before a connection is closed (4.13), and Success in place of No Matching Subscribers (3.4.2.1)."""

import runpy
import socket
import subprocess
import sys
import tempfile
from pathlib import Path

sys.path[:0] = [".", "..", str(Path(__file__).resolve().parents[1])]

import mosq_test

from harness.broker import Broker
from harness.mqtt import Client, packet

#: with the sizes of their values: Session Expiry Interval, Receive Maximum, Topic Alias Maximum, Maximum Packet Size
LIMITS = {0x11: 4, 0x21: 2, 0x22: 2, 0x27: 4}
CONNACK, DISCONNECT = b"\x20", b"\xe0"
expect_bytes, start_process = mosq_test.expect_packet, subprocess.Popen


class Server:
    """As much of a process as the tests use."""

    def __init__(self, filename: str, port: int) -> None:
        self.directory = tempfile.TemporaryDirectory()
        self.node = Broker(Path(self.directory.name) / "node", corelog_mqtt_listener=f"127.0.0.1:{port}")
        self.node.mqtt = {"mqtt": port}
        # The first client waits for the topics.
        with Client(self.node.start()) as client:
            client.publish("first")

    def terminate(self) -> None:
        self.node.kill()

    def wait(self) -> None:
        pass

    def communicate(self) -> tuple[bytes, bytes]:
        return b"", b""


def without_limits(connack: bytes) -> bytes:
    properties = connack[5:]
    while properties and properties[0] in LIMITS:
        properties = properties[1 + LIMITS[properties[0]] :]
    return packet(connack[0], connack[2:4], bytes([len(properties)]), properties) if len(connack) > 4 else connack


def expect_packet(connection: socket.socket, name: str, expected: bytes) -> bool:
    if not expected and connection.recv(1, socket.MSG_PEEK) in (CONNACK, DISCONNECT):
        head = connection.recv(2)
        assert connection.recv(head[1])[head[:1] == CONNACK] >= 0x80
    if expected[:2] == b"\x40\3" and expected[4:] == b"\x10":
        expected = packet(0x40, expected[2:4])
    if expected[:1] != CONNACK:
        return expect_bytes(connection, name, expected)
    head = connection.recv(2)
    if not mosq_test.packet_matches(name, without_limits(head and head + connection.recv(head[1])), without_limits(expected)):
        raise mosq_test.TestError
    return True


def start_helper(argv: list[str], **options: object) -> subprocess.Popen:
    return start_process([sys.executable, "-B", __file__, *argv] if str(argv[0]).endswith("-helper.py") else argv, **options)


mosq_test.start_broker, mosq_test.expect_packet, subprocess.Popen = Server, expect_packet, start_helper
del sys.argv[0]
runpy.run_path(sys.argv[0], run_name="__main__")
