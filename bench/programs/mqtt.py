"""Measures corelog's MQTT listener beside Mosquitto with persistence, one after the other, on the loopback.

It needs Debian's mosquitto, mosquitto-clients and kcat, and the Kafka jars that `scripts/test.sh clients` fetches. CPU is that of the
server's processes. Latency is by the kernel's receive timestamps, so the speed of this script is not part of it.
"""

import argparse
import itertools
import os
import select
import shutil
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from harness.mqtt import Client, packet, text
from harness.process import die_with_us, free_port, run, until_listens

from .measure import cpu_seconds, export, percentile, raise_open_files_limit, running

PAYLOAD = b"x" * 100
KEEP_ALIVE_SECONDS = 60
CONNECTING_MAX = 2000
RETURNING_AT_ONCE = 50
IP_BIND_ADDRESS_NO_PORT, SO_TIMESTAMPNS = 24, 35
ACK_BYTES, CONNACK, SUBACK = 4, b"\x20\2\0\0", b"\x90\3\0\1\1"
#: A line to print, and the figures that fill it.
Result = tuple[str, dict[str, float]]


@dataclass
class Server:
    port: int
    pids: list[int]

    @property
    def mqtt(self) -> dict[str, int]:
        """Where a `Client` looks for the port."""
        return {"mqtt": self.port}

    def cpu_seconds(self) -> float:
        return cpu_seconds(*self.pids)

    def resident_bytes(self) -> int:
        return sum(int(Path(f"/proc/{pid}/statm").read_text().split()[1]) for pid in self.pids) * os.sysconf("SC_PAGESIZE")


def start(stack: ExitStack, argv: list[object], **options: object) -> subprocess.Popen:
    options = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL, **options}
    process = subprocess.Popen(die_with_us([str(word) for word in argv]), **options)
    stack.callback(process.wait)
    stack.callback(process.kill)
    return process


def listening(stack: ExitStack, argv: list[object], port: int) -> Server:
    process = start(stack, argv)
    until_listens(port, process, lambda: f"run {argv} to see why", within=120, pause=0.05)
    return Server(port, [process.pid])


@contextmanager
def server(kind: str, options: argparse.Namespace) -> Iterator[Server]:
    with ExitStack() as stack:
        directory, port = Path(stack.enter_context(tempfile.TemporaryDirectory(dir=options.dir))), free_port()
        if kind == "corelog" or kind.startswith("shards="):
            keys = {"corelog.mqtt.listener": f"127.0.0.1:{port}", **dict(text.split("=", 1) for text in options.property)}
            keys |= {"corelog.shards": kind.removeprefix("shards=")} if kind != "corelog" else {}
            broker = stack.enter_context(running(options.binary, keys, directory))
            until_listens(port, broker.process, broker.tail, within=120, pause=0.05)
            yield Server(port, [broker.pid])
            return
        (directory / "conf").write_text(f"listener {port} 127.0.0.1\nallow_anonymous true\npersistence true\npersistence_location {directory}/\n"
                                        "max_queued_messages 0\nmax_inflight_messages 0\nset_tcp_nodelay true\nlog_dest none\nuser root\n")
        mosquitto = listening(stack, [shutil.which("mosquitto", path=f"{os.environ['PATH']}:/usr/sbin"), "-c", directory / "conf"], port)
        if kind == "bridge":
            kafka = stack.enter_context(running(None, {}, directory))
            mosquitto.pids.append(kafka.pid)
            run(["kcat", "-b", kafka.address, "-P", "-t", "mqtt"], input="creates the topic\n")
            source = start(stack, ["mosquitto_sub", "-h", "127.0.0.1", "-p", port, "-q", 1, "-t", "#", "-v"], stdout=subprocess.PIPE)
            sink = start(stack, ["kcat", "-b", kafka.address, "-P", "-t", "mqtt", "-K", " "], stdin=source.stdout)
            mosquitto.pids += [source.pid, sink.pid]
        yield mosquitto


class Devices:
    """Connected clients of MQTT 3.1.1, with a subscription each if `topic_filter` gives one."""

    def __init__(self, port: int, count: int, topic_filter: Callable[[int], str] | None = None, name: str = "device") -> None:
        self.sockets: dict[int, socket.socket] = {}
        self.epoll = select.epoll()
        expected, waiting = CONNACK + (SUBACK if topic_filter else b""), {}
        while len(self.sockets) < count or waiting:
            while len(self.sockets) < count and len(waiting) < CONNECTING_MAX:
                number = len(self.sockets)
                connect = packet(0x10, text("MQTT"), struct.pack(">BBH", 4, 2, KEEP_ALIVE_SECONDS), text(f"{name}-{number}"))
                waiting[self.open(port, number, connect + (packet(0x82, b"\0\1", text(topic_filter(number)), b"\1") if topic_filter else b""))] = b""
                # Mosquitto's backlog is 100, and a connection beyond it waits for a second.
                if number % 50 == 49:
                    break
            for descriptor, _ in self.epoll.poll(0.001 if len(self.sockets) < count else 60):
                waiting[descriptor] += self.receive(descriptor)
                assert expected.startswith(waiting[descriptor]), f"refused with {waiting[descriptor]}"
                if waiting[descriptor] == expected:
                    del waiting[descriptor]

    def open(self, port: int, number: int, greeting: bytes) -> int:
        device = socket.socket()
        for level, option, value in [(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1), (socket.IPPROTO_TCP, socket.TCP_NODELAY, 1),
                                     (socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))]:
            device.setsockopt(level, option, value)
        # One address has too few ports.
        device.bind((f"127.0.0.{2 + number % 32}", 0))
        device.connect(("127.0.0.1", port))
        device.send(greeting)
        self.sockets[device.fileno()] = device
        self.epoll.register(device, select.EPOLLIN)
        return device.fileno()

    def receive(self, descriptor: int) -> bytes:
        received = self.sockets[descriptor].recv(4096)
        assert received, "the server closed a connection"
        return received

    def __enter__(self) -> "Devices":
        return self

    def __exit__(self, *_: object) -> None:
        self.epoll.close()
        for device in self.sockets.values():
            device.close()


def publish(target: Server, options: argparse.Namespace, warm_up: float = 1) -> Result:
    """Each publisher has one message in flight."""
    with Devices(target.port, options.publishers) as devices:
        messages = {it: packet(0x32, text(f"sensors/{number}"), b"\0\1", PAYLOAD) for number, it in enumerate(devices.sockets)}
        for descriptor, message in messages.items():
            os.write(descriptor, message)
        for seconds in (warm_up, options.seconds):
            count, cpu, end = 0, target.cpu_seconds(), time.monotonic() + seconds
            while time.monotonic() < end:
                for descriptor, _ in devices.epoll.poll(1):
                    count += len(devices.receive(descriptor)) // ACK_BYTES
                    os.write(descriptor, messages[descriptor])
        return "{:.1f} us of CPU per message, at {:,.0f} a second", {"CPU µs each": (target.cpu_seconds() - cpu) / count * 1e6, "messages/s": count / seconds}


def fan_out(target: Server, options: argparse.Namespace) -> Result:
    """QoS 1 on both sides."""
    with Devices(target.port, options.subscribers, lambda _: "news") as devices, Devices(target.port, 1, name="publisher") as publishers:
        (publisher,) = publishers.sockets
        for device in devices.sockets.values():
            device.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        for rounds in (1, options.rounds):
            latencies, cpu = [], target.cpu_seconds()
            for _ in range(rounds):
                sent = time.time_ns()
                os.write(publisher, packet(0x32, text("news"), b"\0\1", PAYLOAD))
                # Reading meanwhile would compete with the server for a CPU.
                time.sleep(0.2)
                for device in devices.sockets.values():
                    message, [(_, _, stamp)], _, _ = device.recvmsg(4096, 64)
                    seconds, nanoseconds = struct.unpack("qq", stamp)
                    latencies.append(seconds * 10**9 + nanoseconds - sent)
                    device.send(b"\x40\2" + message[8:10])
                publishers.receive(publisher)
                time.sleep(0.05)
        p99 = percentile(latencies, 99) / 1e6
        return "{:.1f} us of CPU per delivery, p99 {:.1f} ms", {"CPU µs per delivery": (target.cpu_seconds() - cpu) / len(latencies) * 1e6, "p99, ms": p99}


def idle(target: Server, options: argparse.Namespace) -> Result:
    """Each device has a subscription of its own, and they ping at the rate that `--devices` have with a keep-alive of a minute."""
    connect = lambda: Devices(target.port, options.connected, lambda number: f"commands/{number}")
    with Devices(target.port, 1, lambda _: "warm-up"):
        memory = target.resident_bytes()
    with connect() as devices:
        time.sleep(2)
        pinging, pings, cpu, began = itertools.cycle(devices.sockets), 0, target.cpu_seconds(), time.monotonic()
        while (elapsed := time.monotonic() - began) < options.seconds:
            while pings < options.devices * elapsed / KEEP_ALIVE_SECONDS:
                os.write(next(pinging), packet(0xC0))
                pings += 1
            time.sleep(0.001)
        load, each = (target.cpu_seconds() - cpu) / elapsed, (target.resident_bytes() - memory) / options.connected
    began = time.monotonic()
    with connect():
        return "{:,.0f} bytes each, {:.1f}% of a core; all reconnect in {:.1f} s", {
            "bytes each": each, "% of a core": load * 100, "all reconnect, s": time.monotonic() - began}


def flood(target: Server, topics: Iterator[str], retain: bool = False) -> None:
    """Publishes with QoS 0, and returns when the server has handled it all."""
    with Client(target, version=4, timeout=600) as client:
        while block := b"".join(client.publish_packet(topic, PAYLOAD, 0, retain) for topic in itertools.islice(topics, 1000)):
            client.send(block)
        client.publish("end")


def telemetry(count: int) -> Iterator[str]:
    return (f"sensors/{number % 1000}" for number in range(count))


def session(target: Server, number: int, **options: bool) -> Client:
    return Client(target, f"device-{number}", version=4, expiry=1, timeout=600, **options)


def go_offline(target: Server, filters: list[str]) -> None:
    def subscribe(number: int, topic_filter: str) -> None:
        with session(target, number) as device:
            device.subscribe(topic_filter)
            device.disconnect()

    with ThreadPoolExecutor(RETURNING_AT_ONCE) as pool:
        list(pool.map(subscribe, itertools.count(), filters))


def come_back(target: Server, options: argparse.Namespace) -> Result:
    topics = [f"commands/{number}" for number in range(options.subscribers)]
    go_offline(target, topics)
    began = target.cpu_seconds()
    flood(target, telemetry(options.records))
    with Client(target, version=4) as backend, ExitStack() as stack:
        backend.publish_all([(topic, PAYLOAD) for topic in topics])
        cpu = target.cpu_seconds()
        with ThreadPoolExecutor(RETURNING_AT_ONCE) as pool:
            assert list(pool.map(lambda number: stack.enter_context(session(target, number)).receive().topic, range(len(topics)))) == topics
        return "{:.2f} s of CPU, after {:.2f} s for the messages", {"CPU s": target.cpu_seconds() - cpu, "CPU s for the records": cpu - began}


def broadcast(target: Server, _: argparse.Namespace) -> Result:
    """The devices read only the first bytes."""
    go_offline(target, ["firmware"] * 1500)
    with Client(target, version=4) as backend, ExitStack() as stack:
        peak = before = target.resident_bytes()
        backend.publish("firmware", bytes(900_000))
        for number in range(1500):
            device = stack.enter_context(session(target, number, narrow=True))
            assert device.buffer or device.socket.recv(1)
            peak = max(peak, target.resident_bytes())
        return "{:.0f} MB more", {"more memory, MB": (peak - before) / 1e6}


def retained(target: Server, options: argparse.Namespace) -> Result:
    flood(target, (f"fleet/{kind}/{number}" for number in range(options.devices) for kind in ("config", "state")), retain=True)
    with Client(target, version=4) as device:
        for numbers in (range(1), range(1, 501)):
            cpu, began = target.cpu_seconds(), time.monotonic()
            for number in numbers:
                device.subscribe(f"fleet/+/{number}")
                device.payloads(2)
        return "{:.2f} ms, and {:.2f} ms of CPU", {
            "ms": (time.monotonic() - began) / len(numbers) * 1e3, "CPU ms": (target.cpu_seconds() - cpu) / len(numbers) * 1e3}


def unmatched(target: Server, options: argparse.Namespace) -> Result:
    with Devices(target.port, 400, lambda number: f"commands/{number}"):
        for count in (options.records // 5, options.records):
            cpu = target.cpu_seconds()
            flood(target, telemetry(count))
            # A SUBACK follows the matching of all earlier records.
            with Client(target) as last:
                last.subscribe("end")
        return "{:.2f} us of CPU per message", {"CPU µs each": (target.cpu_seconds() - cpu) / count * 1e6}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the corelog to measure")
    parser.add_argument("--only", nargs="+", choices=["publish", "bridge", "fan-out", "idle", "return", "broadcast", "retained", "shards"],
                        help="some of the workloads")
    parser.add_argument("--dir", help="where the data goes")
    parser.add_argument("--property", action="append", default=[], metavar="KEY=VALUE", help="for corelog")
    for name, default in {"publishers": 1000, "subscribers": 10_000, "devices": 100_000, "records": 1_000_000,
                          "rounds": 10, "seconds": 4, "warm-up": 15}.items():
        parser.add_argument(f"--{name}", type=int, default=default, help=f"({default})")
    options = parser.parse_args()
    files = raise_open_files_limit()
    options.connected = min(options.devices, int(files * 0.7))
    if options.connected < options.devices:
        print(f"The limit on open files is {files:,}: raise it with ulimit -n for more than {options.connected:,} devices.")
    both = ["corelog", "mosquitto"]
    workloads = {
        "publish": (f"QoS 1, 100 bytes, {options.publishers:,} publishers", both, publish),
        "bridge": ("the same through mosquitto_sub and kcat into Apache Kafka", ["bridge"], lambda *given: publish(*given, options.warm_up)),
        "fan-out": (f"one message to {options.subscribers:,} subscribers", both, fan_out),
        "idle": (f"{options.connected:,} idle devices, with the pings of {options.devices:,}", both, idle),
        "return": (f"{options.subscribers:,} devices return for one command each, behind {options.records:,} records", both, come_back),
        "broadcast": ("900 KB to 1,500 devices that return", both, broadcast),
        "retained": (f"SUBSCRIBE to fleet/+/ID among {2 * options.devices:,} retained messages", both, retained),
        "shards": (f"{options.records:,} messages beside 400 subscribers that match none", ["shards=1", "shards=64", "mosquitto"], unmatched),
    }
    for name in options.only or workloads:
        title, kinds, measure = workloads[name]
        print(title, flush=True)
        for kind in kinds:
            with server(kind, options) as target:
                line, figures = measure(target, options)
            print(f"  {kind:10}{line.format(*figures.values())}", flush=True)
            export(figures, f"{title}, 64 shards: " if kind == "shards=64" else f"{title}: ", "corelog" if "=" in kind else kind)


if __name__ == "__main__":
    main()
