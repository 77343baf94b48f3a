"""MQTT devices that keep their sessions while they move between brokers, and a check of what they sent and received."""

import socket
import threading
import time
from contextlib import suppress

from .mqtt import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, Client
from .process import free_port

WINDOW = 5
#: seconds without an answer, after which a device tries another broker. Each CONNECT that times out adds as many.
PATIENCE = 5


class Relay:
    """Forwards a loopback port. While `is_open` is cleared nothing passes, and nobody gets an error."""

    def __init__(self, target, is_open):
        self.port, self.target, self.is_open = free_port(), target, is_open
        self.server = socket.create_server(("127.0.0.1", self.port))
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self):
        with suppress(OSError):
            while near := self.server.accept()[0]:
                try:
                    far = socket.create_connection(("127.0.0.1", self.target))
                except OSError:
                    near.close()
                    continue
                threading.Thread(target=self._join, args=(near, far), daemon=True).start()

    def _join(self, near, far):
        """Closes neither socket while the other direction still uses it."""
        with near, far:
            for end in (near, far):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            back = threading.Thread(target=self._copy, args=(far, near), daemon=True)
            back.start()
            self._copy(near, far)
            back.join()

    def _copy(self, source, sink):
        with suppress(OSError):
            while (data := source.recv(1 << 16), self.is_open.wait())[0]:
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.is_open.set()
        self.server.shutdown(socket.SHUT_RDWR)
        self.server.close()


class Device(threading.Thread):
    """Connects to the brokers in turn, from `first` on. `done` has the numbers that are acknowledged or received."""

    def __init__(self, name, brokers, first):
        super().__init__(name=name, daemon=True)
        self.brokers, self.turn, self.done, self.errors = brokers, first, [], []
        self.is_finishing = self.has_session = False

    @property
    def broker(self):
        return self.brokers[self.turn % len(self.brokers)]

    def is_finished(self):
        return self.is_finishing

    def run(self):
        patience = PATIENCE
        while not self.is_finished():
            client = None
            try:
                with Client(self.broker, self.name, expiry=3600, timeout=patience) as client:
                    client.socket.settimeout(patience := PATIENCE)
                    if self.has_session and not client.session_present:
                        self.errors.append(f"{self.name} lost its session")
                    return self.work(client)
            except OSError as error:
                print(f"{time.strftime('%X')} {self.name} leaves broker {self.broker.id}{'' if client else ' before CONNACK'}: {error!r}")
                patience += PATIENCE if isinstance(error, TimeoutError) and not client else 0
                self.turn += 1
                time.sleep(0.05)
            except Exception as error:
                self.errors.append(f"{self.name}: {error!r}")
                raise


class Publisher(Device):
    """Publishes 0, 1, 2 ... to the topic of its name. It uses few packet ids, so that a stale one would lose a message."""

    def __init__(self, name, brokers, first, qos):
        super().__init__(name, brokers, first)
        #: by packet id the number, or None after PUBREC
        self.qos, self.count, self.in_flight = qos, 0, {}

    def is_finished(self):
        return self.is_finishing and not self.in_flight

    def work(self, client):
        self.has_session = True
        send = lambda packet_id, dup: client.send(
            client.publish_packet(f"history/{self.name}", b"%d" % self.in_flight[packet_id], self.qos, packet_id=packet_id, dup=dup))
        for packet_id, number in self.in_flight.items():
            client.ack(PUBREL, packet_id) if number is None else send(packet_id, True)
        while not self.is_finished():
            # The flag may be set at any moment, and a read needs something in flight.
            for packet_id in set() if self.is_finishing and self.in_flight else set(range(1, WINDOW + 1)) - set(self.in_flight):
                self.in_flight[packet_id], self.count = self.count, self.count + 1
                send(packet_id, False)
                time.sleep(0.005)
            kind, body = client.read()
            packet_id = int.from_bytes(body[:2], "big")
            if kind in (PUBACK, PUBREC):
                self.done.append(self.in_flight[packet_id])
                self.in_flight[packet_id] = None
            client.ack(PUBREL, packet_id) if kind == PUBREC else self.in_flight.pop(packet_id)


class Subscriber(Device):
    """`done` has topics and numbers."""

    def __init__(self, name, brokers, first, topic_filter):
        super().__init__(name, brokers, first)
        self.filter, self.unreleased = topic_filter, set()

    def work(self, client):
        if not self.has_session:
            self.has_session = client.subscribe(self.filter, options=2)[0] < 3
        while not self.is_finishing:
            kind, got = (PUBLISH, client.messages.popleft()) if client.messages else client.read()
            if kind == PUBREL:
                self.unreleased.discard(packet_id := int.from_bytes(got[:2], "big"))
                client.ack(PUBCOMP, packet_id)
                continue
            if got.qos == 1 or got.id not in self.unreleased:
                self.done.append((got.topic, int(got.payload)))
            self.unreleased |= {got.id} if got.qos == 2 else set()
            client.ack(PUBACK if got.qos == 1 else PUBREC, got.id)


def anomalies(acknowledged, seen, exactly_once):
    """Of one MQTT topic. A repeated QoS 1 message may come at any time after its first copy."""
    first = list(dict.fromkeys(seen))
    found = {"lost": set(acknowledged) - set(seen), "twice": exactly_once and len(first) < len(seen), "reordered": first != sorted(first)}
    return [name for name, is_found in found.items() if is_found]
