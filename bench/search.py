#!/usr/bin/env python3
"""Measures the console's search: the time for a topic of uncompressed records, and a producer's latency beside it.

Starts its own node on loopback, in a directory under TMPDIR that it removes.
"""

import argparse
import json
import multiprocessing
import random
import socket
import struct
import subprocess
import tempfile
import time
from pathlib import Path
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

RECORD_BYTES = 1000
PRODUCES_PER_SECOND = 1000
#: Neither matches a record. The text rules out whole batches; the field is in every record, so each is parsed.
QUERIES = {"text": {"text": "no such order"}, "JSON field": {"field": "total < 0"}}


class Node:
    def __init__(self, binary: Path, directory: Path) -> None:
        self.binary, self.directory, self.port, self.admin_port = binary, directory, free_port(), free_port()
        settings = {"listeners": f"PLAINTEXT://127.0.0.1:{self.port}", "log.dirs": directory / "data", "corelog.admin.listener": f"127.0.0.1:{self.admin_port}"}
        overrides = [word for key, value in settings.items() for word in ("--override", f"{key}={value}")]
        self.process = subprocess.Popen([binary, *overrides], cwd=directory, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

    def tool(self, *arguments: object) -> None:
        command = [self.binary, *map(str, arguments), "--bootstrap-server", f"127.0.0.1:{self.port}"]
        subprocess.run(command, check=True, stdout=subprocess.DEVNULL)

    def fill(self, topic: str, partitions: int, records: int) -> None:
        payloads = self.directory / "payloads"
        payloads.write_text("\n".join(map(order, range(1000))))
        self.tool("topics", "--create", "--topic", topic, "--partitions", partitions)
        self.tool("producer-perf-test", "--topic", topic, "--num-records", records, "--throughput", -1, "--payload-file", payloads,
                  "--command-property", "enable.idempotence=false", "batch.size=65536")

    def search(self, query: dict[str, str]) -> int:
        """To the end, as the page does it. Returns the bytes that were read."""
        opener = build_opener(ProxyHandler({}))
        while True:
            url = f"http://127.0.0.1:{self.admin_port}/console/api/search?{urlencode(query | {'name': 'orders'})}"
            response = json.load(opener.open(url))
            assert not response["records"] and not response["warnings"], response
            if response["done"]:
                return response["bytes"]
            query = {"id": response["id"]}
            time.sleep(response["wait_ms"] / 1000)

    def keep_searching(self, query: dict[str, str]) -> None:
        while True:
            self.search(query)

    def produce_latencies(self, seconds: float) -> list[float]:
        """One record a request, with acks=all."""
        batch = next((self.directory / "data" / "probe-0").glob("*.log")).read_bytes()
        batch = batch[:12 + int.from_bytes(batch[8:12], "big")]
        request = struct.pack(">hhihhhiih5siii", 0, 3, 0, -1, -1, -1, 30_000, 1, 5, b"probe", 1, 0, len(batch)) + batch
        latencies = []
        with socket.create_connection(("127.0.0.1", self.port)) as connection, connection.makefile("rb") as responses:
            for _ in range(int(seconds * PRODUCES_PER_SECOND)):
                began = time.perf_counter()
                connection.sendall(struct.pack(">i", len(request)) + request)
                response = responses.read(int.from_bytes(responses.read(4), "big"))
                latencies.append(time.perf_counter() - began)
                assert response[23:25] == b"\0\0", response
                time.sleep(max(0, 1 / PRODUCES_PER_SECOND - latencies[-1]))
        return latencies


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return server.getsockname()[1]


def order(number: int) -> str:
    record = {"id": number, "total": random.randrange(1000), "customer": {"name": f"customer {number}"}, "note": ""}
    record["note"] = "".join(random.choices("abcdefghijklmnopqrstuvwxyz ", k=RECORD_BYTES - len(json.dumps(record))))
    return json.dumps(record)


def p99_us(latencies: list[float]) -> float:
    return sorted(latencies)[len(latencies) * 99 // 100] * 1e6


def measure(node: Node, name: str, query: dict[str, str], seconds: float) -> None:
    began = time.perf_counter()
    size = node.search(query)
    elapsed, alone, beside = time.perf_counter() - began, [], []
    for _ in range(3):
        alone += node.produce_latencies(seconds)
        searcher = multiprocessing.Process(target=node.keep_searching, args=[query])
        searcher.start()
        try:
            beside += node.produce_latencies(seconds)
            assert searcher.is_alive()
        finally:
            searcher.terminate()
            searcher.join()
        # The search's last request runs to its end.
        time.sleep(0.5)
    print(f"{name}: {size / 1e6:.0f} MB read in {elapsed:.2f} s; produce p99 {p99_us(alone):.0f} µs alone, "
          f"{p99_us(beside):.0f} µs beside the search ({p99_us(beside) / p99_us(alone):.2f} x)")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corelog", type=Path)
    parser.add_argument("--megabytes", type=int, default=1000)
    parser.add_argument("--partitions", type=int, default=12)
    parser.add_argument("--seconds", type=float, default=2.5, help="of each of the producer's twelve turns")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        node = Node(options.corelog.resolve(), Path(directory))
        try:
            node.fill("probe", 1, 1)
            node.fill("orders", options.partitions, options.megabytes * 1_000_000 // RECORD_BYTES)
            subprocess.run(["sync", "--file-system", directory], check=True)
            for name, query in QUERIES.items():
                measure(node, name, query, options.seconds)
        finally:
            node.process.terminate()
            node.process.wait()


if __name__ == "__main__":
    main()
