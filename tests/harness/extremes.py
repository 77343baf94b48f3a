"""Requests at the extremes of their schema: each string at its longest, each array with many elements.

Everything else in such a request has a value that means something to the node, so that its handler does real work."""

import struct
import uuid
from dataclasses import dataclass
from functools import cache

from . import wire

STRING_MAX = 0x7FFF
#: Replaced by a counter in each of many distinct elements.
TEXT_MARK, NUMBER_MARK = "@@@@@@", 0x7A7A7A7A
#: What the node charges for an element, with its share of the strings above it (docs/internals/BUDGETS.md).
ELEMENT_BYTES = 800
SLOW_ELEMENTS_MAX = 25_000
APIS_WITH_SLOW_ELEMENTS = {"AlterConfigs", "IncrementalAlterConfigs", "DeleteTopics", "CreateAcls", "DeleteAcls", "AlterUserScramCredentials",
                           "StreamsGroupHeartbeat"}
GROUPS = {"JoinGroup": "g-join", "ConsumerGroup": "g-consumer", "ShareGroup": "g-share", "ShareFetch": "g-share",
          "ShareAcknowledge": "g-share", "StreamsGroup": "g-streams", "DescribeGroups": "g-classic", "DeleteGroups": "g-none"}
VALUES = {
    "Acks": 1, "ReplicaId": -1, "MaxBytes": 50 << 20, "PartitionMaxBytes": 200, "MaxRecords": 10, "BatchSize": 10,
    "SessionTimeoutMs": 1, "RebalanceTimeoutMs": 1, "TransactionTimeoutMs": 1000, "TimeoutMs": 1000, "Timestamp": -1,
    "ResourceType": 2, "ResourceName": "t", "TransactionalId": "x", "V3AndBelowTransactionalId": "x", "TransactionalIds": "x",
    "ProtocolType": "p", "ProcessId": "p", "ValidateOnly": True, "validateOnly": True, "NumPartitions": -1, "ReplicationFactor": -1,
    "IncludeSynonyms": True, "IncludeDocumentation": True, "IncludeAuthorizedOperations": True, "AcknowledgeTypes": 1,
    "PrincipalType": "User", "OwnerPrincipalName": "",
}
#: Left at their defaults, because a value would get the request refused before its handler does anything.
UNSET = {"ServerAssignor", "SubscribedTopicRegex", "SourceTopicRegex", "GroupInstanceId", "InstanceId", "Cursor", "ClusterId",
         "TopicPartitions", "ActiveTasks", "StandbyTasks", "WarmupTasks", "TaskOffsets", "TaskEndOffsets", "ConfigurationKeys",
         "StateChangelogTopics", "RepartitionSinkTopics", "RepartitionSourceTopics", "CopartitionGroups", "Assignments", "Configs"}


@dataclass
class Encoded:
    """An array whose elements are bytes already."""

    count: int
    data: bytes


class Writer(wire.Writer):
    def field(self, out, field, value):
        if isinstance(value, Encoded):
            self.length(out, value.count, False, ">i")
            out += value.data
        else:
            super().field(out, field, value)

    def value(self, out, field, value):
        if field.type == "string" and isinstance(value, bytes):
            self.length(out, len(value), field.classic, ">h")
            out += value
        else:
            super().value(out, field, value)


@cache
def counters(as_text: bool) -> list[bytes]:
    return [b"%06d" % n if as_text else struct.pack(">i", n) for n in range(200_000)]


class Requests:
    """The extreme requests of one API and version. `budget` is the memory that the node allows one request."""

    def __init__(self, key: int, version: int, topic_id: uuid.UUID, records: bytes, budget: int):
        self.message, self.version = wire.messages()["request", key], version
        self.topic_id, self.records, self.budget = topic_id, records, budget
        if self.message.name.removesuffix("Request") in APIS_WITH_SLOW_ELEMENTS:
            self.budget = min(budget, SLOW_ELEMENTS_MAX * ELEMENT_BYTES)
        self.writer = Writer(self.message, version)
        self.group = next((group for name, group in GROUPS.items() if name in self.message.name), "g-offsets")

    def paths(self, fields=None, above=()):
        """Each field of the version, as the fields that lead to it."""
        for field in self.message.fields if fields is None else fields:
            if self.version in field.versions:
                yield (*above, field)
                if field.is_struct:
                    yield from self.paths(self.message.children(field), (*above, field))

    def strings(self):
        """(label, body) for each string: at its longest, as invalid UTF-8 that stays within the limit, and beyond it."""
        for path in (path for path in self.paths() if path[-1].type == "string"):
            usual = self.usual(path[-1]).encode()
            for kind, text in (("longest", usual.ljust(STRING_MAX, b"x")), ("invalid", usual + b"\xff" * 10_000),
                               ("invalid and longest", usual.ljust(STRING_MAX, b"\xff"))):
                yield f"{label(path)} {kind}", self.encode(path, [text] if path[-1].array else text)

    def arrays(self, scale: float):
        """(label, body) for each array, with `scale` times as many elements as the node admits."""
        for path in (path for path in self.paths() if path[-1].array):
            for kind in ("repeated", "distinct", "long strings", "under long strings"):
                text = b"x" * 1000 if "long" in kind else b""
                own, above = (b"", text) if "under" in kind else (text, b"")
                if array := self.array(path[-1], kind != "repeated", own, len(above) * len(path), scale):
                    yield f"{label(path)} {array.count} {kind}", self.encode(path, array, above)

    def array(self, field, distinct: bool, padding: bytes, repeated_bytes: int, scale: float) -> Encoded | None:
        element, out = self.value(field, padding), bytearray()
        self.writer.value(out, field, self.marked(field, element) if distinct else element)
        if padding and padding not in out:
            return None
        elements = 1 + count_elements(element)
        count = max(1, int(scale * self.budget / (elements * (ELEMENT_BYTES + 3 * repeated_bytes) + 8 * len(out))))
        for mark, as_text in ((TEXT_MARK.encode(), True), (struct.pack(">i", NUMBER_MARK), False)):
            before, found, after = bytes(out).partition(mark)
            if found:
                return Encoded(count, before + (after + before).join(counters(as_text)[:count]) + after)
        return None if distinct else Encoded(count, bytes(out) * count)

    def marked(self, field, value):
        """`value` with a mark in the first of its fields that can take one."""
        if field.is_struct:
            for child in self.message.children(field):
                if child.name in value and not child.array and child.type in ("string", "int32", "int64", "uuid"):
                    return value | {child.name: self.marked(child, value[child.name])}
            return value
        if field.type == "string":
            return value + TEXT_MARK.encode()
        return {"int32": NUMBER_MARK, "int64": NUMBER_MARK, "uuid": uuid.UUID(int=NUMBER_MARK)}.get(field.type, value)

    def encode(self, path, value, padding: bytes = b"") -> bytes:
        out = bytearray()
        self.writer.struct(out, self.message.fields, self.struct(self.message.fields, padding, path, value))
        return bytes(out)

    def struct(self, fields, padding: bytes, path=(), at_path=None) -> dict:
        values = {}
        for field in (field for field in fields if self.version in field.versions):
            if path and field is path[0]:
                inner = self.struct(self.message.children(field), padding, path[1:], at_path) if path[1:] else None
                values[field.name] = at_path if inner is None else [inner] if field.array else inner
            elif field.name in ("TopicPartitions", "ActiveTasks", "StandbyTasks", "WarmupTasks"):
                values[field.name] = []
            elif field.name not in UNSET:
                values[field.name] = [self.value(field, b"")] if field.array else self.value(field, padding)
        return values

    def value(self, field, padding: bytes):
        if field.is_struct:
            return self.struct(self.message.children(field), padding)
        return self.usual(field).encode() + padding if field.type == "string" else self.usual(field)

    def usual(self, field):
        name = field.name
        if name in VALUES:
            return VALUES[name]
        if field.type == "string":
            if name == "MemberId":
                return "" if self.message.name in ("JoinGroupRequest", "OffsetCommitRequest") else "m"
            is_group = name.startswith("Group") and name != "GroupInstanceId" or name in ("Key", "CoordinatorKeys")
            return self.group if is_group else "t"
        if field.type == "uuid":
            return self.topic_id if name == "TopicId" else uuid.UUID(int=0)
        if field.type == "records":
            return self.records
        return 0 if field.array and field.type != "bytes" else field.absent(self.message)


def count_elements(value) -> int:
    if isinstance(value, dict):
        return sum(map(count_elements, value.values()))
    return sum(1 + count_elements(element) for element in value) if isinstance(value, list) else 0


def label(path) -> str:
    return ".".join(field.name for field in path)
