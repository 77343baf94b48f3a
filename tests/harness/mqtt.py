"""MQTT packet by packet, for what real clients hide: packet ids, missing acknowledgements and invalid input."""

import shutil
import socket
import struct
from collections import deque
from typing import NamedTuple

from .process import free_port

CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP, SUBACK, UNSUBACK, PINGRESP, DISCONNECT = 2, 3, 4, 5, 6, 7, 9, 11, 13, 14
MOSQUITTO = shutil.which("mosquitto") or "/usr/sbin/mosquitto"
#: properties
EXPIRY, SUBSCRIPTION_ID, SESSION_EXPIRY, WILL_DELAY, RECEIVE_MAXIMUM, ALIAS, PACKET_MAXIMUM = 2, 11, 17, 24, 33, 35, 39


def listen(broker, *schemes):
    """Gives the broker a listener for each scheme. `broker.mqtt` has their ports."""
    # Records from `console.produce` have old timestamps, which the first check of retention would delete.
    broker.properties.setdefault("log.retention.ms", "-1")
    broker.mqtt = {scheme: free_port() for scheme in schemes or ("mqtt",)}
    broker.properties["corelog.mqtt.listener"] = ",".join(f"{scheme}://127.0.0.1:{port}" for scheme, port in broker.mqtt.items())
    return broker


def varint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def text(value):
    value = value.encode() if isinstance(value, str) else value
    return struct.pack(">H", len(value)) + value


def packet(first_byte, *parts):
    body = b"".join(parts)
    return bytes([first_byte]) + varint(len(body)) + body


def read_varint(data, at):
    """Its value and its end. IndexError if it is incomplete."""
    low, at = data[at], at + 1
    high, at = read_varint(data, at) if low > 127 else (0, at)
    return low & 127 | high << 7, at


class Closed(ConnectionError):
    """With the reason code of CONNACK or DISCONNECT, or None."""


class Message(NamedTuple):
    topic: str
    payload: bytes
    qos: int
    retain: bool
    dup: bool
    id: int
    properties: bytes


class Client:
    """`will` is a topic, a payload and a delay. With `expiry` the session is persistent. `prefix` precedes CONNECT, and a
    `narrow` socket buffers little at both ends."""

    def __init__(self, broker, client_id="", *, version=5, expiry=0, clean=None, keep_alive=0, will=None, user=None, password=None,
                 properties=(), timeout=60, retains_will=False, protocol="MQTT", prefix=b"", narrow=False):
        self.version, self.buffer, self.messages, self.last_id = version, b"", deque(), 0
        self.socket = socket.socket()
        self.socket.settimeout(timeout)
        if narrow:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 16384)
        self.socket.connect(("127.0.0.1", broker.mqtt["mqtt"]))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        flags = (not expiry if clean is None else clean) << 1 | (0x0C if will else 0) | (0xC0 if user else 0x40 if password else 0)
        parts = [text(protocol), struct.pack(">BBH", version, flags | retains_will << 5, keep_alive), self.properties({SESSION_EXPIRY: expiry, **dict(properties)})]
        parts += [text(client_id), *([self.properties({WILL_DELAY: will[2]}), text(will[0]), text(will[1])] if will else [])]
        self.send(prefix + packet(0x10, *parts, *map(text, filter(None, [user, password or user and f"{user}-secret"]))))
        self.session_present, code = self.expect(CONNACK)[:2]
        if code:
            self.close()
            raise Closed(code)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        """Without DISCONNECT."""
        self.socket.close()

    def properties(self, numbers):
        sizes = {RECEIVE_MAXIMUM: 2, ALIAS: 2, SUBSCRIPTION_ID: 1}
        block = b"".join(bytes([key]) + value.to_bytes(sizes.get(key, 4), "big") for key, value in dict(numbers).items())
        return varint(len(block)) + block if self.version == 5 else b""

    def send(self, data):
        self.socket.sendall(data)

    def read(self):
        """The next packet's type, and its body or its `Message`."""
        while True:
            try:
                length, start = read_varint(self.buffer, 1)
                if len(self.buffer) >= start + length:
                    break
            except IndexError:
                pass
            try:
                received = self.socket.recv(1 << 16)
            except ConnectionResetError:
                received = b""
            if not received:
                raise Closed(None)
            self.buffer += received
        first, body, self.buffer = self.buffer[0], self.buffer[start : start + length], self.buffer[start + length :]
        if first >> 4 == DISCONNECT:
            self.close()
            raise Closed(body[0])
        return first >> 4, self._message(first, body) if first >> 4 == PUBLISH else body

    def _message(self, flags, body):
        qos, end = flags >> 1 & 3, 2 + int.from_bytes(body[:2], "big")
        at = end + (2 if qos else 0)
        length, start = read_varint(body, at) if self.version == 5 else (0, at)
        return Message(body[2:end].decode(), body[start + length :], qos, bool(flags & 1), bool(flags & 8),
                       int.from_bytes(body[end:at], "big"), body[start : start + length])

    def expect(self, wanted):
        """The body of the next packet but for messages, which are kept."""
        while (got := self.read())[0] == PUBLISH:
            self.messages.append(got[1])
        assert got[0] == wanted, got
        return got[1]

    def closed(self):
        """Reads to the end, and returns the reason code."""
        try:
            while True:
                self.read()
        except Closed as closed:
            return closed.args[0]

    def next_id(self):
        self.last_id = self.last_id % 65535 + 1
        return self.last_id

    def ack(self, kind, packet_id):
        self.send(packet(kind << 4 | (2 if kind == PUBREL else 0), struct.pack(">H", packet_id)))

    def publish_packet(self, topic, payload=b"x", qos=1, retain=False, packet_id=None, dup=False, properties=()):
        packet_id = struct.pack(">H", packet_id or self.next_id()) if qos else b""
        return packet(0x30 | dup << 3 | qos << 1 | retain, text(topic), packet_id, self.properties(properties), payload)

    def publish(self, topic, payload=b"x", qos=1, **options):
        """All steps. Returns the reason code."""
        self.send(self.publish_packet(topic, payload, qos, **options))
        answer = self.expect(PUBACK if qos == 1 else PUBREC) if qos else b""
        if qos == 2 and len(answer) == 2:
            self.ack(PUBREL, int.from_bytes(answer, "big"))
            self.expect(PUBCOMP)
        return int.from_bytes(answer[2:3], "big")

    def publish_all(self, messages):
        """Topics and payloads, pipelined with QoS 1."""
        self.send(b"".join(self.publish_packet(*message) for message in messages))
        assert all(len(self.expect(PUBACK)) == 2 for _ in messages)

    def subscribe(self, *filters, options=1, properties=()):
        """The code for each filter."""
        self.send(packet(0x82, struct.pack(">H", self.next_id()), self.properties(properties), *(text(it) + bytes([options]) for it in filters)))
        return list(self.expect(SUBACK)[-len(filters) :])

    def unsubscribe(self, topic_filter):
        self.send(packet(0xA2, struct.pack(">H", self.next_id()), self.properties({}), text(topic_filter)))
        return self.expect(UNSUBACK)[-1]

    def receive(self, ack=True):
        """The next message. Its first acknowledgement is sent."""
        kind, message = (PUBLISH, self.messages.popleft()) if self.messages else self.read()
        assert kind == PUBLISH, (kind, message)
        if ack and message.qos:
            self.ack(PUBACK if message.qos == 1 else PUBREC, message.id)
        return message

    def payloads(self, count):
        return [self.receive().payload for _ in range(count)]

    def ping(self):
        self.send(packet(0xC0))
        self.expect(PINGRESP)

    def disconnect(self, reason=b""):
        self.send(packet(0xE0, reason))
        self.closed()
        self.close()


def refusal(*arguments, **options):
    """The code with which a `Client` is refused."""
    try:
        Client(*arguments, **options).close()
    except Closed as closed:
        return closed.args[0]
    return 0
