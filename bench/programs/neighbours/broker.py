"""corelog or Apache Kafka as one node with both roles, and the requests that prepare a load."""

import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness.broker import Broker
from harness.observe import ADMIN, eventually
from harness.paths import LOG4J
from harness.process import run
from harness.wire import Connection

LIST_OFFSETS, CREATE_TOPICS, ALTER_REPLICA_LOG_DIRS = (2, 5), (19, 4), (34, 2)
TIMEOUT_SECONDS = 150
#: Those of Kafka's start script.
JVM_FLAGS = ["-Xmx1G", "-Xms1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]
#: A compiler thread that ends would take its CPU time with it.
KEEP_COMPILER_THREADS = "-XX:-UseDynamicNumberOfCompilerThreads"

Figures = dict[str, float]


def errors(response: object) -> set[int]:
    """The error codes other than 0, at any depth."""
    if isinstance(response, dict):
        return ({response.get("ErrorCode", 0)} | errors(list(response.values()))) - {0}
    return set().union(*map(errors, response)) if isinstance(response, list) else set()


@dataclass
class Contender:
    name: str
    #: corelog's binary, or the directory of Kafka's jars.
    path: Path
    warm_up_seconds: float

    @contextmanager
    def start(self, shards: int = 1, healthy_dirs: int = 1, slow_dir: Path | None = None) -> Iterator["Node"]:
        with tempfile.TemporaryDirectory(prefix="isolation-") as directory:
            node = Node(self, Path(directory).resolve(), shards, healthy_dirs, slow_dir)
            try:
                node.format()
                yield node.start()
            except Exception as error:
                error.add_note(f"The log of {self.name} ends with:\n{node.tail(10)}")
                raise
            finally:
                node.remove()


class Node(Broker):
    def __init__(self, contender: Contender, directory: Path, shards: int, healthy_dirs: int, slow_dir: Path | None) -> None:
        super().__init__(directory)
        self.contender, self.is_corelog = contender, contender.name == "corelog"
        self.healthy_dirs = [directory / f"data{index}" for index in range(healthy_dirs)]
        self.topics: set[str] = set()
        self.properties = {
            "node.id": 1,
            "process.roles": "broker,controller",
            "controller.quorum.voters": f"1@127.0.0.1:{self.port + 1}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"PLAINTEXT://{self.address},CONTROLLER://127.0.0.1:{self.port + 1}",
            "log.dirs": ",".join(str(path) for path in [*self.healthy_dirs, slow_dir] if path),
            "offsets.topic.num.partitions": 1,
            "offsets.topic.replication.factor": 1,
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "group.share.max.size": 1000,
            **({"corelog.shards": shards, **ADMIN} if self.is_corelog else {}),
        }

    def write_properties(self) -> str:
        file = self.directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in self.with_http_ports(self.properties).items()))
        return str(file)

    def program(self, corelog_words: list[str], kafka_class: str) -> list[str]:
        if self.is_corelog:
            return [str(self.contender.path), *corelog_words]
        return ["java", *JVM_FLAGS, KEEP_COMPILER_THREADS, f"-Dlog4j2.configurationFile={LOG4J}", "-cp", f"{self.contender.path}/*", kafka_class]

    def format(self) -> None:
        run([*self.program(["storage"], "kafka.tools.StorageTool"), "format", "-t", "ZGVmYXVsdC1iZW5jaC1pZA", "-c", self.write_properties()])

    def command(self) -> list[str]:
        return [*self.program([], "kafka.Kafka"), self.write_properties()]

    def connect(self) -> Connection:
        return Connection(self.address, timeout=TIMEOUT_SECONDS)

    def try_ask(self, api: tuple[int, int], **body: object) -> Any:
        with self.connect() as connection:
            response = connection.ask(*api, **body)
        assert response is not None, f"the broker closed the connection at API key {api[0]}"
        return response

    def ask(self, api: tuple[int, int], **body: object) -> Any:
        response = self.try_ask(api, **body)
        assert not errors(response), f"API key {api[0]} failed with the error codes {errors(response)}"
        return response

    def offset_errors(self, topic: str, partitions: int = 1) -> set[int]:
        latest = [{"PartitionIndex": index, "Timestamp": -1} for index in range(partitions)]
        return errors(self.try_ask(LIST_OFFSETS, ReplicaId=-1, Topics=[{"Name": topic, "Partitions": latest}]))

    def create(self, topics: Sequence[str], partitions: int = 1, segment_bytes: int | None = None) -> None:
        """Creates those that are missing, and waits until all are served."""
        configs = [{"Name": "segment.bytes", "Value": str(segment_bytes)}] if segment_bytes else []
        settings = {"NumPartitions": partitions, "ReplicationFactor": 1, "Configs": configs}
        if missing := [{"Name": topic, **settings} for topic in topics if topic not in self.topics]:
            self.ask(CREATE_TOPICS, Topics=missing)
        self.topics.update(topics)
        for topic in topics:
            eventually(lambda: not self.offset_errors(topic, partitions), f"a leader for {topic}", TIMEOUT_SECONDS)

    def create_in(self, log_dirs: Sequence[Path], prefix: str, segment_bytes: int | None = None) -> list[str]:
        """A topic of one partition for each entry of `log_dirs`."""
        placed = {f"{prefix}-{index}": path for index, path in enumerate(log_dirs)}
        for topic, path in placed.items():
            # For a partition that does not exist yet, a broker returns an error and remembers the directory.
            self.try_ask(ALTER_REPLICA_LOG_DIRS, Dirs=[{"Path": str(path), "Topics": [{"Name": topic, "Partitions": [0]}]}])
        self.create(list(placed), segment_bytes=segment_bytes)
        for topic, path in placed.items():
            assert (path / f"{topic}-0").exists(), f"{topic} is not in {path}"
        return list(placed)
