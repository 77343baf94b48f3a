"""Tiered topics whose store is a directory, on corelog and on Apache Kafka with Aiven's plugin."""

import json
import time

from kafka.record.memory_records import MemoryRecords, MemoryRecordsBuilder

from .cluster_admin import ClusterAdmin, dotted, wait_for
from .observe import get
from .paths import TOOLS

LATEST, EARLIEST, MAX_TIMESTAMP, EARLIEST_LOCAL, LATEST_TIERED, PENDING_UPLOAD = range(-1, -7, -1)
OFFSET_OUT_OF_RANGE, KAFKA_STORAGE_ERROR = 1, 56
#: of the record at offset 0; each later one is 20 s younger
FIRST_TIMESTAMP = int(time.time() - 144_000) * 1000
#: Kafka's segments have at least a MiB, so these roll by the time of their records: two batches of `write` fill one.
TIERED = {"remote.storage.enable": "true", "segment.ms": 140_000, "file.delete.delay.ms": 0}
BATCH_RECORDS = 5
QUICK = {
    "remote.log.manager.task.interval.ms": 100,
    "log.retention.check.interval.ms": 100,
    "log.initial.task.delay.ms": 0,
    "rlmm.config.remote.log.metadata.topic.num.partitions": 3,
    "corelog.remote.catalog.interval.ms": 0,
}


def plugin_properties(root, replicas):
    """The keys that work on both kinds of broker."""
    root.mkdir(parents=True, exist_ok=True)
    return {
        **QUICK,
        "remote.log.storage.system.enable": "true",
        "remote.log.storage.manager.class.name": "io.aiven.kafka.tieredstorage.RemoteStorageManager",
        "remote.log.storage.manager.class.path": f"{TOOLS}/tiered-storage/*",
        "remote.log.metadata.manager.listener.name": "PLAINTEXT",
        "rlmm.config.remote.log.metadata.topic.replication.factor": replicas,
        "rlmm.config.remote.log.metadata.topic.min.isr": 1,
        "rsm.config.chunk.size": 512,
        "rsm.config.storage.backend.class": "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
        "rsm.config.storage.root": root,
    }


class Standalone(ClusterAdmin):
    """A standalone node with the methods of a cluster."""

    def __init__(self, broker):
        self.broker, broker.id = broker, 1

    def live_brokers(self):
        return [self.broker]

    def __getitem__(self, _):
        return self.broker


def value(offset):
    return b"record %d " % offset + b"." * 100


def timestamp(offset):
    return FIRST_TIMESTAMP + 20_000 * offset


def health(node):
    return json.loads(get(node, "/health")[1])


def warnings(broker):
    return [(it["partition"], it["kind"]) for it in health(broker).get("log_warnings", [])]


def catalog(root, subject="*"):
    """The content of each file of the catalog. A name with `#` is an unfinished write, which a restore does not see."""
    return {file: file.read_bytes() for file in sorted(root.glob(f"corelog/catalog/v2/{subject}.*")) if "#" not in file.name}


class Topic:
    """A tiered topic of one partition, whose record at each offset has `value` and `timestamp` of that offset."""

    def __init__(self, cluster, name, replicas=(1,), **configs):
        self.cluster, self.name, self.end = cluster, name, 0
        cluster.create_topic(name, [replicas], **{**TIERED, **dotted(configs)})

    def leader(self):
        return self.cluster.wait_for_leader(self.name)

    def write(self, count, producer_id=-1):
        for base in range(self.end, self.end + count, BATCH_RECORDS):
            assert self.send(base, producer_id)["BaseOffset"] == base
        self.end += count
        return self

    def send(self, base, producer_id=-1):
        """The batch for offset `base`, which is also its sequence number."""
        idempotent = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": base} if producer_id >= 0 else {}
        batch = MemoryRecordsBuilder(magic=2, compression_type=0, batch_size=1 << 20, **idempotent)
        for offset in range(base, base + BATCH_RECORDS):
            batch.append(timestamp(offset), None, value(offset))
        batch.close()
        data = [{"Name": self.name, "PartitionData": [{"Index": 0, "Records": bytes(batch.buffer())}]}]
        return self.cluster.ask(0, 9, self.leader(), Acks=-1, TimeoutMs=30000, TopicData=data)["Responses"][0]["PartitionResponses"][0]

    def list_offset(self, marker):
        topics = [{"Name": self.name, "Partitions": [{"PartitionIndex": 0, "Timestamp": marker}]}]
        response = self.cluster.ask(2, 11, self.leader(), ReplicaId=-1, Topics=topics, TimeoutMs=30000)
        return response["Topics"][0]["Partitions"][0]

    def wait_for_offset(self, marker, offset):
        wait_for(lambda: self.list_offset(marker)["Offset"] == offset, lambda: f"{marker} is {offset}: {self.list_offset(marker)}", 90)

    def wait_until_remote(self):
        """Until all records are in the remote tier only. At other times local retention must not roll a segment."""
        assert self.configure(local_retention_ms=1) == 0
        self.wait_for_offset(EARLIEST_LOCAL, self.end)
        assert self.configure(local_retention_ms=-2) == 0
        resources = [{"ResourceType": 2, "ResourceName": self.name, "ConfigurationKeys": ["local.retention.ms"]}]
        in_force = lambda node: self.cluster.ask(32, 4, node, Resources=resources)["Results"][0]["Configs"][0]["Value"] == "-2"
        wait_for(lambda: all(map(in_force, self.cluster.live_brokers())), "all brokers have the configuration")
        return self

    def fetch_part(self, offset, max_bytes=1 << 20):
        return {"Topic": self.name, "Partitions": [{"Partition": 0, "FetchOffset": offset, "PartitionMaxBytes": max_bytes}]}

    def fetch(self, offset, via=None, max_bytes=1 << 20, wait_ms=500):
        request = {"MaxWaitMs": wait_ms, "MinBytes": 1, "Topics": [self.fetch_part(offset, max_bytes)]}
        return self.cluster.ask(1, 12, via or self.leader(), **request)["Responses"][0]["Partitions"][0]

    def check_records(self, start=0, via=None, max_bytes=1 << 20):
        """Every record from `start` on can be read, and is the right one."""
        offset, via = start, via or self.leader()

        def read_on():
            answer = self.fetch(offset, via, max_bytes)
            assert answer["ErrorCode"] != OFFSET_OUT_OF_RANGE, f"offset {offset} on broker {via.id}"
            return [record for record in records_of(answer) if record[0] >= offset]

        while offset < self.end:
            got = wait_for(read_on, f"offset {offset} is served by broker {via.id}", 60)
            assert got == [(at, value(at)) for at in range(offset, offset + len(got))]
            offset += len(got)

    def configure(self, **configs):
        """Returns the error code."""
        changes = [{"Name": key, "Value": str(text)} for key, text in dotted(configs).items()]
        return self.cluster.ask(44, 1, Resources=[{"ResourceType": 2, "ResourceName": self.name, "Configs": changes}])["Responses"][0]["ErrorCode"]

    def delete(self):
        assert self.cluster.ask(20, 5, TopicNames=[self.name], TimeoutMs=30000)["Responses"][0]["ErrorCode"] == 0

    def objects(self, root, suffix=""):
        return sorted(file.name for file in root.glob(f"{self.name}-*/0/*{suffix}"))

    def segment_starts(self, root):
        return [int(name[:20]) for name in self.objects(root, ".rsm-manifest")]


def records_of(answer):
    """Offsets and values in one partition of a fetch response."""
    return [(record.offset, record.value) for batch in MemoryRecords(bytes(answer["Records"] or b"")) for record in batch]
