#!/usr/bin/env python3
"""Measures one broker with many replicas: memory, idle CPU, the CPU of scrapes and metadata changes, stop and start.

Starts its own nodes on loopback, in a directory under TMPDIR that it removes.
docs/internals/SCALING.md#100000-replicas has the results.
"""

import argparse
import ctypes
import resource
import socket
import struct
import subprocess
import tempfile
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path

PARTITIONS_PER_TOPIC = 1000
CLUSTER_ID = "bWFueS1yZXBsaWNhcy0wMQ"
CHANGES = 20
SCRAPES = 10
PRODUCE, LIST_OFFSETS, CREATE_TOPICS, DELETE_TOPICS, INIT_PRODUCER_ID = 0, 2, 19, 20, 22


def string(text):
    return struct.pack(">h", len(text)) + text.encode()


def array(items):
    items = list(items)
    return struct.pack(">i", len(items)) + b"".join(items)


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


def batch(producer_id):
    """An idempotent producer's first batch, with one record."""
    now = int(time.time() * 1000)
    body = struct.pack(">hiqqqhii", 0, 0, now, now, producer_id, 0, 0, 1) + bytes([14, 0, 0, 0, 1, 2, 120, 0])
    return struct.pack(">qiibI", 0, len(body) + 9, -1, 2, crc32c(body)) + body


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


def until(condition, seconds=600):
    deadline = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"no success in {seconds} s")
        time.sleep(0.05)


class Node:
    def __init__(self, binary, directory, port, properties):
        directory.mkdir()
        self.binary, self.port, self.directory, self.process = binary, port, directory, None
        properties = {"log.dirs": directory / "data", "corelog.admin.listener": "", **properties}
        settings = [f"{key}={value}" for key, value in properties.items()]
        # Without a properties file a standalone node formats its directory itself.
        self.arguments = [word for setting in settings for word in ("--override", setting)]
        if "process.roles" in properties:
            config = directory / "server.properties"
            config.write_text("\n".join(settings))
            command = [binary, "storage", "format", "--cluster-id", CLUSTER_ID, "--config", config]
            subprocess.run(command, check=True, stdout=subprocess.DEVNULL)
            self.arguments = [config]

    def start(self):
        with open(self.directory / "out.log", "a") as log:
            self.process = subprocess.Popen([self.binary, *self.arguments], stdout=log, stderr=log)
        until(self.connect)

    def connect(self):
        if self.process.poll() is not None:
            raise RuntimeError(self.log_tail())
        try:
            self.stream = socket.create_connection(("127.0.0.1", self.port), timeout=600).makefile("rwb")
        except ConnectionRefusedError:
            return False
        return True

    def log_tail(self):
        return (self.directory / "out.log").read_text()[-2000:]

    def stop(self):
        self.process.terminate()
        self.process.wait(600)

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def cpu(self):
        """Seconds of all threads, including those that have ended."""
        clock = ctypes.c_int()
        ctypes.CDLL(None).clock_getcpuclockid(self.process.pid, ctypes.byref(clock))
        return time.clock_gettime(clock.value)

    def proc_value(self, file, key):
        lines = Path(f"/proc/{self.process.pid}/{file}").read_text().splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"{key}:"))

    def resident_mb(self, key="VmRSS"):
        return self.proc_value("status", key) * 1024 / 1e6

    def call(self, key, version, body):
        frame = struct.pack(">hhih", key, version, 0, -1) + body
        self.stream.write(struct.pack(">i", len(frame)) + frame)
        self.stream.flush()
        return self.stream.read(struct.unpack(">i", self.stream.read(4))[0])[4:]

    def create(self, topic, partitions, replicas=(1,)):
        brokers = array(struct.pack(">i", broker) for broker in replicas)
        assignments = array(struct.pack(">i", index) + brokers for index in range(partitions))
        entry = string(topic) + struct.pack(">ih", -1, -1) + assignments + array([])
        response = self.call(CREATE_TOPICS, 2, array([entry]) + struct.pack(">ib", 600_000, 0))
        return struct.unpack_from(">h", response, 10 + len(topic))[0] == 0

    def delete(self, topic):
        assert self.call(DELETE_TOPICS, 1, array([string(topic)]) + struct.pack(">i", 600_000))[-2:] == b"\0\0"

    def leads(self, topic, partitions):
        entry = string(topic) + array(struct.pack(">iq", index, -1) for index in range(partitions))
        response = self.call(LIST_OFFSETS, 1, struct.pack(">i", -1) + array([entry]))
        return not any(error for _, error, _, _ in struct.iter_unpack(">ihqq", response[10 + len(topic) :]))

    def producer_id(self):
        response = self.call(INIT_PRODUCER_ID, 0, struct.pack(">hi", -1, 60_000))
        return struct.unpack_from(">q", response, 6)[0]

    def produce(self, topic, partitions, records):
        entry = string(topic) + array(struct.pack(">ii", index, len(records)) + records for index in range(partitions))
        response = self.call(PRODUCE, 3, struct.pack(">hhi", -1, -1, 600_000) + array([entry]))
        errors = {error for _, error, _, _ in struct.iter_unpack(">ihqq", response[10 + len(topic) : -4])}
        assert errors == {0}, f"error codes {errors}\n{self.log_tail()}"


def report(what, value):
    print(f"{what}: {value}", flush=True)


def report_cpu(what, node, action, count=1):
    cpu, began = node.cpu(), time.monotonic()
    action()
    elapsed = time.monotonic() - began
    report(what, f"{(node.cpu() - cpu) / count * 1000:.1f} ms of CPU, {elapsed / count * 1000:.0f} ms")


def report_idle(node, seconds):
    time.sleep(12)  # Pending checkpoints are written, and the threads of the blocking pool end.
    cpu = node.cpu()
    time.sleep(seconds)
    report("idle", f"{(node.cpu() - cpu) / seconds * 100:.2f}% of a core, {node.resident_mb():.0f} MB")


def report_http(node: Node, port: int, path: str) -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def get() -> int:
        with opener.open(f"http://127.0.0.1:{port}{path}", timeout=60) as response:
            return len(response.read())

    size = get()
    report_cpu(f"{path} ({size} bytes)", node, lambda: [get() for _ in range(SCRAPES)], SCRAPES)


def report_start(what, node, topics):
    began = time.monotonic()
    node.start()
    for topic in (topics[0], topics[-1]):
        until(lambda: node.leads(topic, PARTITIONS_PER_TOPIC))
    elapsed = time.monotonic() - began
    read_mb, peak_mb = node.proc_value("io", "read_bytes") / 1e6, node.resident_mb("VmHWM")
    report(what, f"{elapsed:.1f} s, {node.cpu():.1f} s of CPU, {read_mb:.0f} MB from disk, peak {peak_mb:.0f} MB")


def create_and_wait(node, topics, partitions, replicas=(1,)):
    for topic in topics:
        until(lambda: node.create(topic, partitions, replicas))
        until(lambda: node.leads(topic, partitions))


def report_failover(node, other):
    """`node` takes over ten partitions when `other` stops."""
    other.start()
    until(lambda: node.create("failover", 10, (2, 1)))
    until(lambda: other.leads("failover", 10))
    time.sleep(1)
    report_cpu("failover of 10 partitions", node, lambda: (other.stop(), until(lambda: node.leads("failover", 10))))


def measure(options, scratch, cleanup):
    def new_node(name, port, properties):
        node = Node(options.binary, scratch / name, port, properties)
        cleanup.callback(node.kill)
        return node

    def new_broker(node_id, properties):
        port = free_port()
        listener = {"node.id": node_id, "listeners": f"PLAINTEXT://127.0.0.1:{port}"}
        return new_node(f"broker-{node_id}", port, {**listener, **properties})

    member = {}
    if options.member:
        port = free_port()
        quorum = {"controller.quorum.voters": f"9@127.0.0.1:{port}", "controller.listener.names": "CONTROLLER"}
        controller = {"process.roles": "controller", "node.id": 9, "listeners": f"CONTROLLER://127.0.0.1:{port}"}
        new_node("controller", port, {**controller, **quorum}).start()
        member = {"process.roles": "broker", **quorum}
    admin_port = free_port()
    admin = {"corelog.admin.listener": f"127.0.0.1:{admin_port}"}
    node = new_broker(1, {**member, **admin, **dict(setting.split("=", 1) for setting in options.set)})
    node.start()

    topics = [f"many-{number}" for number in range(options.replicas // PARTITIONS_PER_TOPIC)]
    report_cpu("create all", node, lambda: create_and_wait(node, topics, PARTITIONS_PER_TOPIC))
    until(lambda: node.producer_id() >= 0)
    records = batch(node.producer_id())
    report_cpu("write to all", node, lambda: [node.produce(topic, PARTITIONS_PER_TOPIC, records) for topic in topics])
    report_idle(node, options.idle_seconds)
    for path in ("/metrics", "/health"):
        report_http(node, admin_port, path)
    report("after the scrapes", f"{node.resident_mb():.0f} MB, peak {node.resident_mb('VmHWM'):.0f} MB")

    small = [f"small-{number}" for number in range(CHANGES)]
    report_cpu("create a topic", node, lambda: create_and_wait(node, small, 1), CHANGES)
    report_cpu("delete a topic", node, lambda: [(node.delete(topic), time.sleep(0.2)) for topic in small], CHANGES)
    if options.member:
        report_failover(node, new_broker(2, member))

    began = time.monotonic()
    node.stop()
    peak_mb = resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss * 1024 / 1e6
    report("stop", f"{time.monotonic() - began:.1f} s, peak {peak_mb:.0f} MB")
    report_start("start", node, topics)
    node.stop()
    report_start("second start", node, topics)
    report_idle(node, options.idle_seconds)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="the corelog program")
    parser.add_argument("--replicas", type=int, default=100_000, help="a multiple of 1,000; each takes 20 KB of disk")
    parser.add_argument("--member", action="store_true", help="run under a controller instead of standalone")
    parser.add_argument("--idle-seconds", type=int, default=30)
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a property of the broker")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="many-replicas.") as scratch, ExitStack() as cleanup:
        measure(options, Path(scratch), cleanup)


if __name__ == "__main__":
    main()
