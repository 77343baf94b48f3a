"""Measures the broker's CPU time per request, in µs, for each API that clients and tools call, on a small and on a large node.

Starts its own nodes on loopback, in directories under TMPDIR that it removes. The time of a JVM's compiler is left out.
"""

import argparse
import time
from collections.abc import Iterator
from itertools import batched
from pathlib import Path

from harness.observe import eventually
from harness.wire import decode, encode

from .measure import cpu_without_compiler, export, raise_open_files_limit
from .neighbours.broker import TIMEOUT_SECONDS, Contender, Figures, Node, errors

#: Topics, of two partitions each, and groups.
SIZES = {"small": (20, 20), "large": (4000, 2000)}
MEASURED_SECONDS = 0.4
TOPIC, BROKER = 2, 4
#: An API key, its version, and the fields.
Request = tuple[int, int, dict[str, object]]


def commit(group: str, topics: list[str]) -> Request:
    partitions = [{"PartitionIndex": index, "CommittedOffset": 1} for index in range(2)]
    return 8, 8, {"GroupId": group, "Topics": [{"Name": topic, "Partitions": partitions} for topic in topics]}


def set_retention(topic: str, milliseconds: int) -> Request:
    configs = [{"Name": "retention.ms", "Value": str(milliseconds)}]
    return 44, 1, {"Resources": [{"ResourceType": TOPIC, "ResourceName": topic, "Configs": configs}]}


def set_quota(rate: float) -> Request:
    entity = [{"EntityType": "client-id", "EntityName": "other"}]
    return 49, 1, {"Entries": [{"Entity": entity, "Ops": [{"Key": "producer_byte_rate", "Value": rate}]}]}


def rows(topics: list[str], groups: list[str]) -> dict[str, list[Request]]:
    """The requests of a row leave the node as it was, so they can be repeated."""
    latest = [{"PartitionIndex": index, "Timestamp": -1} for index in range(2)]
    first = [{"Partition": index, "PartitionMaxBytes": 1 << 20} for index in range(2)]

    def describe(kind: int, names: list[str]) -> Request:
        return 32, 4, {"Resources": [{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None} for name in names]}

    create: dict[str, object] = {"Topics": [{"Name": "brief", "NumPartitions": 1, "ReplicationFactor": 1}]}
    return {
        "ApiVersions": [(18, 3, {"ClientSoftwareName": "bench", "ClientSoftwareVersion": "1"})],
        "Metadata of one topic": [(3, 12, {"Topics": [{"Name": topics[0]}]})],
        "Metadata of all topics": [(3, 12, {"Topics": None})],
        "DescribeTopicPartitions": [(75, 0, {"Topics": []})],
        "DescribeCluster": [(60, 1, {})],
        "DescribeLogDirs": [(35, 4, {"Topics": None})],
        "DescribeConfigs of the broker": [describe(BROKER, ["1"])],
        "DescribeConfigs of all topics": [describe(TOPIC, topics)],
        "IncrementalAlterConfigs": [set_retention(topics[1], 10**9), set_retention(topics[1], 2 * 10**9)],
        "CreateTopics and DeleteTopics": [(19, 7, create), (20, 5, {"TopicNames": ["brief"], "TimeoutMs": 60_000})],
        "ListPartitionReassignments": [(46, 0, {"Topics": None})],
        "AlterClientQuotas": [set_quota(1e6), set_quota(2e6)],
        "ListOffsets of all partitions": [(2, 7, {"ReplicaId": -1, "Topics": [{"Name": it, "Partitions": latest} for it in topics]})],
        "Fetch of all partitions, empty": [(1, 12, {"Topics": [{"Topic": it, "Partitions": first} for it in topics]})],
        "DescribeProducers": [(61, 0, {"Topics": [{"Name": it, "PartitionIndexes": [0, 1]} for it in topics]})],
        "InitProducerId": [(22, 4, {"TransactionalId": None})],
        "FindCoordinator": [(10, 4, {"CoordinatorKeys": groups})],
        "ListGroups": [(16, 5, {})],
        "DescribeGroups": [(15, 5, {"Groups": groups})],
        "OffsetCommit of all partitions": [commit("wide", topics)],
        "OffsetFetch of all groups": [(9, 8, {"Groups": [{"GroupId": group, "Topics": None} for group in groups]})],
        "OffsetCommit and DeleteGroups": [commit("brief", topics[:1]), (42, 2, {"GroupsNames": ["brief"]})],
    }


def microseconds_per_request(node: Node, requests: list[Request]) -> float:
    frames = [(key, version, encode(key, version, body)) for key, version, body in requests]
    with node.connect() as connection:

        def repeat(seconds: float) -> int:
            count, end = 0, time.monotonic() + seconds
            while time.monotonic() < end:
                count += len([connection.ask_bytes(*frame) for frame in frames])
            return count

        for key, version, frame in frames:
            failed = errors(decode(key, version, connection.ask_bytes(key, version, frame)))
            assert not failed, f"API key {key} failed with the error codes {failed}"
        repeat(max(node.contender.warm_up_seconds, MEASURED_SECONDS / 4))
        before = cpu_without_compiler(node.process.pid)
        count = repeat(MEASURED_SECONDS)
        return (cpu_without_compiler(node.process.pid) - before) / count * 1e6


def measure(contender: Contender, only: str) -> Iterator[Figures]:
    with contender.start(shards=2) as node:
        for size, (topic_count, group_count) in SIZES.items():
            topics = [f"orders.region-{index:05}" for index in range(topic_count)]
            groups = [f"application-{index:05}" for index in range(group_count)]
            for some in batched(topics, 1000, strict=False):
                node.create(some, partitions=2)
            eventually(lambda: not errors(node.try_ask((10, 2), Key="any")), "a group coordinator", TIMEOUT_SECONDS)
            for group in groups:
                key, version, body = commit(group, topics[:5])
                eventually(lambda: not errors(node.try_ask((key, version), **body)), "an offset commit", TIMEOUT_SECONDS)
            eventually(lambda: not errors(node.try_ask((22, 4), TransactionalId=None)), "a producer id", TIMEOUT_SECONDS)
            for name, requests in rows(topics, groups).items():
                if only in name:
                    yield {f"{name}, {size}": microseconds_per_request(node, requests)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corelog", type=Path)
    parser.add_argument("--kafka-libs", type=Path, help="the directory of Apache Kafka's jars")
    parser.add_argument("--only", default="", help="only the rows whose name contains this")
    parser.add_argument("--warm-up-seconds", type=float, default=1.5, help="of the JVM, before each row")
    options = parser.parse_args()
    raise_open_files_limit()
    contenders = [Contender("corelog", options.corelog.resolve(), warm_up_seconds=0)]
    if options.kafka_libs:
        contenders.append(Contender("Kafka", options.kafka_libs.resolve(), options.warm_up_seconds))
    for contender in contenders:
        for figures in measure(contender, options.only):
            export(figures, server=contender.name)
            for name, value in figures.items():
                print(f"{contender.name:8}{name:48}{value:10.1f}", flush=True)


if __name__ == "__main__":
    main()
