"""Measures the broker's CPU time for compaction and for recovery, in seconds, each at two sizes.

Starts its own nodes on loopback, in directories under TMPDIR that it removes. The time of a JVM's compiler is left out.
"""

import argparse
import itertools
import time
from collections.abc import Iterator
from pathlib import Path

from harness.observe import eventually
from kafka.record.default_records import DefaultRecordBatchBuilder

from .measure import cpu_without_compiler, export, raise_open_files_limit
from .neighbours.broker import TIMEOUT_SECONDS, Contender, Figures, Node
from .node import Producer, produce_request

COMPACTED_MEGABYTES = (64, 1024)
#: Partitions, and the batches in each.
RECOVERED = ((20, 50), (2000, 8))
KEYS, RECORDS_PER_BATCH, SEGMENT_BYTES = 100_000, 500, 16 << 20
INCREMENTAL_ALTER_CONFIGS, TOPIC, BROKER = (44, 1), 2, 4


def keyed_batch(keys: tuple[int, ...]) -> bytes:
    builder, now_ms = DefaultRecordBatchBuilder(2, 0, False, -1, -1, -1, 1 << 30), int(time.time() * 1000)
    for offset, key in enumerate(keys):
        builder.append(offset, now_ms, b"customer-%08d" % key, bytes(100), [])
    return bytes(builder.build())


def write(node: Node, topic: str, partitions: int, batches: list[bytes], count: int) -> None:
    with node.connect() as connection:
        producer = Producer(connection.socket, b"")
        for batch in itertools.islice(itertools.cycle(batches), count):
            producer.request = produce_request(topic, partitions, batch)
            producer.send()
            producer.receive()


def configure(node: Node, kind: int, name: str, key: str, value: str) -> None:
    resources = [{"ResourceType": kind, "ResourceName": name, "Configs": [{"Name": key, "Value": value}]}]
    node.ask(INCREMENTAL_ALTER_CONFIGS, Resources=resources)


def compaction_seconds(node: Node, topic: str, batches: list[bytes], megabytes: int) -> float:
    node.create([topic], segment_bytes=SEGMENT_BYTES)
    write(node, topic, 1, batches, megabytes * 10**6 // len(batches[0]))
    log_dir = node.healthy_dirs[0]
    checkpoint, active_offset = log_dir / "cleaner-offset-checkpoint", max(int(it.stem) for it in log_dir.glob(f"{topic}-0/*.log"))
    before = cpu_without_compiler(node.pid)
    configure(node, TOPIC, topic, "cleanup.policy", "compact")
    eventually(lambda: checkpoint.exists() and f"{topic} 0 {active_offset}\n" in checkpoint.read_text(), "compaction", TIMEOUT_SECONDS)
    return cpu_without_compiler(node.pid) - before


def recovery_seconds(node: Node, batches: list[bytes], partitions: int, count: int) -> float:
    # A request with a batch for each partition of a topic has to stay below `socket.request.max.bytes`.
    partitions_per_topic = min(partitions, 100)
    topics = [f"recovered-{index}" for index in range(partitions // partitions_per_topic)]
    node.create(topics, partitions_per_topic)
    for topic in topics:
        write(node, topic, partitions_per_topic, batches, count)
    node.kill()
    node.start().create(topics, partitions_per_topic)
    return cpu_without_compiler(node.pid)


def measure(contender: Contender, batches: list[bytes]) -> Iterator[Figures]:
    with contender.start(shards=2) as node:
        configure(node, BROKER, "", "log.cleaner.backoff.ms", "100")
        compaction_seconds(node, "warm-up", batches, max(COMPACTED_MEGABYTES))
        for megabytes in COMPACTED_MEGABYTES:
            yield {f"compaction of {megabytes:,} MB": compaction_seconds(node, f"compacted-{megabytes}", batches, megabytes)}
    for partitions, count in RECOVERED:
        with contender.start(shards=2) as node:
            name = f"recovery of {partitions:,} partitions with {partitions * count * len(batches[0]) // 10**6:,} MB"
            yield {name: recovery_seconds(node, batches, partitions, count)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corelog", type=Path)
    parser.add_argument("--kafka-libs", type=Path, help="the directory of Apache Kafka's jars")
    options = parser.parse_args()
    raise_open_files_limit()
    batches = [keyed_batch(keys) for keys in itertools.batched(range(KEYS), RECORDS_PER_BATCH, strict=True)]
    for name, path in ("corelog", options.corelog), ("Kafka", options.kafka_libs):
        for figures in measure(Contender(name, path.resolve(), warm_up_seconds=0), batches) if path else ():
            export(figures, server=name)
            for row, seconds in figures.items():
                print(f"{name:8}{row:48}{seconds:10.2f}", flush=True)


if __name__ == "__main__":
    main()
