"""What the workloads in Python share: starting a broker, reading what it uses, and handing figures to a campaign."""

import os
import resource
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import harness.broker
from harness.broker import IS_CORELOG, Broker
from harness.jvm import QUICK

# Also beside corelog, a broker may be Apache Kafka.
harness.broker.START_DEADLINE = 150


class MeasuredBroker(Broker):
    #: None for Apache Kafka.
    binary: Path | None

    def command(self) -> list[str]:
        command = super().command()
        if self.binary:
            return [str(self.binary), *command[1:]]
        if IS_CORELOG:
            command = self._kafka_command({"listeners": f"PLAINTEXT://{self.address}", "log.dirs": self.data})
        # The tests' JVMs start quickly and never reach full speed.
        return [word for word in map(str, command) if word not in QUICK and not word.startswith("-XX:SharedArchiveFile")]


@contextmanager
def running(binary: Path | None, properties: dict[str, object], parent: Path | None = None) -> Iterator[MeasuredBroker]:
    """A broker in a new directory, by default under TMPDIR."""
    broker = MeasuredBroker(Path(tempfile.mkdtemp(dir=parent)).resolve(), **properties)
    broker.binary = binary and binary.resolve()
    broker.is_corelog = binary is not None
    try:
        yield broker.start()
    finally:
        broker.remove()


def raise_open_files_limit() -> int:
    """Raises the soft limit to the hard one, and returns it. The brokers inherit it."""
    _, limit = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
    return limit


def cpu_seconds(*pids: int) -> float:
    """By the processes' CPU clocks, which are finer than /proc and include threads that have ended."""
    return sum(time.clock_gettime(~pid << 3 | 2) for pid in pids)


def jit_seconds(pid: int) -> float:
    """The CPU time of a JVM's compiler threads."""
    nanoseconds = 0
    for thread in Path(f"/proc/{pid}/task").iterdir():
        with suppress(OSError):
            if "CompilerThre" in (thread / "comm").read_text():
                nanoseconds += int((thread / "schedstat").read_text().split()[0])
    return nanoseconds / 1e9


def cpu_without_compiler(pid: int) -> float:
    return cpu_seconds(pid) - jit_seconds(pid)


def percentile(values: list[float], percent: int) -> float:
    return sorted(values)[len(values) * percent // 100]


def export(figures: dict[str, float], prefix: str = "", server: str = "corelog" if IS_CORELOG else "Kafka") -> None:
    """The campaign, if one runs this workload, repeats it and takes the medians."""
    with open(os.environ.get("BENCH_FIGURES", os.devnull), "a", encoding="utf-8") as file:
        file.writelines(f"{server}\t{prefix}{name}\t{value}\n" for name, value in figures.items())
