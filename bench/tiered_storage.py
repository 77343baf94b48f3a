#!/usr/bin/env python3
"""tiered_storage.py BINARY [MEGABYTES]: what tiered storage costs, and how fast one consumer reads from a distant store.

It needs the tools that scripts/test.sh installs. With BROKER=apache-kafka it measures Kafka with Aiven's plugin and its
cache, on the directory only: the plugin's S3 backend is not on Maven Central.
"""

import os
import random
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import NamedTuple

BINARY = str(Path(sys.argv[1]).resolve())
MEGABYTES = int(sys.argv[2]) if len(sys.argv) > 2 else 1000
os.environ["CORELOG_BIN"] = BINARY
sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "tests"))

from harness.broker import IS_CORELOG, Broker  # noqa: E402
from harness.clients import kcat  # noqa: E402
from harness.object_store import Bucket, Minio, Proxy  # noqa: E402
from harness.observe import ADMIN, eventually, metric  # noqa: E402
from harness.paths import SCRATCH  # noqa: E402
from harness.process import run  # noqa: E402
from harness.tiered import plugin_properties  # noqa: E402
from harness.wire import Connection  # noqa: E402
from kafka.record.default_records import DefaultRecordBatchBuilder  # noqa: E402

MIB = 1 << 20
LATENCY_SECONDS = 0.05
PRODUCER_PAUSE_SECONDS = 0.003
COMMON = {
    "remote.log.manager.task.interval.ms": 200,
    "log.retention.check.interval.ms": 200,
    "log.initial.task.delay.ms": 0,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 1,
    "rsm.config.chunk.size": 4 * MIB,
    "rsm.config.fetch.chunk.cache.class": "io.aiven.kafka.tieredstorage.fetch.cache.MemoryChunkCache",
    "rsm.config.fetch.chunk.cache.size": 256 * MIB,
    "rsm.config.fetch.chunk.cache.prefetch.max.size": 64 * MIB,
}


class Cost(NamedTuple):
    cpu_seconds: float
    seconds: float
    #: Of a producer beside the work, whose requests are part of the CPU time.
    p99_ms: float


def produce_until(broker: Broker, done: threading.Event) -> list[float]:
    """The latency of each request, in ms."""
    batch = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, MIB)
    batch.append(0, int(time.time() * 1000), None, bytes(100), [])
    data = [{"Name": "probe", "PartitionData": [{"Index": 0, "Records": bytes(batch.build())}]}]
    latencies = []
    with Connection(broker.address) as connection:
        while not done.wait(PRODUCER_PAUSE_SECONDS):
            began = time.perf_counter()
            response = connection.ask(0, 9, TransactionalId=None, Acks=-1, TimeoutMs=30_000, TopicData=data)
            latencies.append((time.perf_counter() - began) * 1000)
            assert response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0
    return latencies


def cost(broker: Broker, work: Callable[[], object]) -> Cost:
    cpu, began, done = broker.cpu_seconds(), time.monotonic(), threading.Event()
    with ThreadPoolExecutor(1) as pool:
        producer = pool.submit(produce_until, broker, done)
        try:
            work()
        finally:
            done.set()
    latencies = sorted(producer.result())
    return Cost(broker.cpu_seconds() - cpu, time.monotonic() - began, latencies[len(latencies) * 99 // 100])


def upload(broker: Broker) -> tuple[int, int, Cost]:
    """Fills a topic, and then turns tiering on. Gives the remote records, their bytes, and the upload's cost."""
    server = ["--bootstrap-server", broker.address, "--topic", "t"]
    run([BINARY, "topics", *server, "--create", "--config", f"segment.bytes={min(128, MEGABYTES // 4) * MIB}"])
    megabyte = b"".join(random.randbytes(5000).hex().encode() + b"\n" for _ in range(100))
    with subprocess.Popen(kcat(broker, "-Pt", "t"), stdin=subprocess.PIPE) as producer:
        producer.stdin.writelines(megabyte for _ in range(MEGABYTES))
    *closed, active = sorted((broker.data / "t-0").glob("*.log"))
    remote_bytes = sum(log.stat().st_size for log in closed)
    run([BINARY, "configs", *server, "--alter", "--add-config", "remote.storage.enable=true,local.retention.bytes=1"])
    return int(active.stem), remote_bytes, cost(broker, lambda: eventually(lambda: not closed[-1].exists(), "the upload", 300))


def measure(name: str, broker: Broker, before_reading: Callable[[], None] = lambda: None) -> float:
    """Prints the costs, and gives the consumer's bytes per second."""
    broker.start()
    try:
        run([BINARY, "topics", "--bootstrap-server", broker.address, "--create", "--topic", "probe"])
        _warm_up, idle = [cost(broker, lambda: time.sleep(3)) for _ in range(2)]
        records, remote_bytes, uploaded = upload(broker)
        before_reading()
        options = ["-c", records, "-f", "", "-X", "queued.max.messages.kbytes=2000000", "-X", "queued.min.messages=1000000"]
        read = cost(broker, lambda: run(kcat(broker, "-Cet", "t", "-o", "beginning", *options), timeout=300))
        gigabytes = remote_bytes / 1e9
        print(f"{name}: {uploaded.cpu_seconds / gigabytes:.2f} CPU s/GB uploaded, {read.cpu_seconds / gigabytes:.2f} CPU s/GB read back")
        print(f"{name}: one consumer reads {remote_bytes / read.seconds / 1e6:.0f} MB/s")
        print(f"{name}: a producer's p99 is {idle.p99_ms:.1f} ms alone, {uploaded.p99_ms:.1f} beside the upload, {read.p99_ms:.1f} beside the read")
        if IS_CORELOG:
            downloaded = metric(broker, "corelog_remote_storage_downloaded_bytes_total")
            print(f"{name}: {downloaded / remote_bytes:.3f} bytes downloaded per byte served")
        return remote_bytes / read.seconds
    finally:
        broker.kill()


def bandwidth(bucket: Bucket, proxy: Proxy) -> float:
    """Bytes per second of 16 ranged reads at a time, through the proxy."""
    keys, size = bucket.keys(".log"), min(128, MEGABYTES // 4) - 2

    def read(key_and_start: tuple[str, int]) -> int:
        key, start = key_and_start
        ranged = f"bytes={start * MIB}-{(start + 4) * MIB - 1}"
        return len(bucket.server.request("GET", f"/{bucket.name}/{key}", port=proxy.port, Range=ranged)[2])

    began = time.monotonic()
    with ThreadPoolExecutor(16) as pool:
        return sum(pool.map(read, [(key, start) for key in keys for start in range(0, size, 4)])) / (time.monotonic() - began)


def measure_s3(scratch: Path) -> None:
    minio = Minio(scratch / "minio")
    try:
        with Proxy(minio) as proxy:

            def add_latency() -> None:
                proxy.fault = lambda *_: time.sleep(LATENCY_SECONDS)

            bucket = minio.bucket()
            rate = measure("S3 at 50 ms", Broker(scratch / "s3", **COMMON, **ADMIN, **bucket.properties(proxy.port)), add_latency)
            most = bandwidth(bucket, proxy)
            print(f"S3 at 50 ms: that is {rate / most:.0%} of the store's {most / 1e6:.0f} MB/s")
    finally:
        minio.close()


def main() -> None:
    SCRATCH.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=SCRATCH) as name:
        scratch = Path(name)
        measure("directory", Broker(scratch / "node", **{**plugin_properties(scratch / "store", 1), **COMMON, **ADMIN}))
        if IS_CORELOG:
            measure_s3(scratch)


if __name__ == "__main__":
    main()
