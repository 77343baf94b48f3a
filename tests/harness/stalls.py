"""Sums up the stalls that the nodes of a run have logged. They depend on the machine, so nothing here may fail a test."""

import contextlib
import json
import re
from collections import defaultdict

from .paths import TARGET

MESSAGE = re.compile(rb"an event loop iteration took (\d+) ms")
#: in the text and the JSON format
FIELD = re.compile(r'\b(task|cpu_ms|blocked_ms|suppressed)(?:=|":)("[^"]*"|[^\s,}]+)')
ROW = "{:>6} {:>10} {:>8} {:>10}  {:<50} {}\n"


class StallCollector:
    """Each pytest worker appends to `stalls.jsonl`, from which the main process writes `stalls.txt`."""

    def __init__(self, directory):
        self.records, self.summary = directory / "stalls.jsonl", directory / "stalls.txt"
        self._positions = {}

    def watch(self, log):
        """Call it before a node starts to append to `log`."""
        with contextlib.suppress(OSError):
            size = log.stat().st_size
            self._positions[log] = min(size, self._positions.get(log, size))

    def collect(self, test):
        """Attributes the lines since the last call to `test`."""
        for log in list(self._positions):
            with contextlib.suppress(OSError, ValueError):
                if not log.is_file():
                    del self._positions[log]
                elif found := [json.dumps({**stall, "test": test}) + "\n" for stall in self._read(log)]:
                    self.records.parent.mkdir(parents=True, exist_ok=True)
                    with open(self.records, "ab", buffering=0) as records:  # one write, so that workers do not mix lines
                        records.write("".join(found).encode())

    def _read(self, log):
        with open(log, "rb") as lines:
            lines.seek(self._positions[log])
            for line in lines:
                if not line.endswith(b"\n"):
                    return
                self._positions[log] += len(line)
                if message := MESSAGE.search(line):
                    fields = dict(FIELD.findall(line.decode(errors="replace")))
                    task = fields.pop("task", "unknown").strip('"')
                    yield {"task": task, "ms": int(message[1]), **{key: int(value) for key, value in fields.items()}}

    def summarize(self):
        with contextlib.suppress(OSError):
            by_task = defaultdict(list)
            for line in self.records.read_bytes().splitlines() if self.records.exists() else []:
                with contextlib.suppress(ValueError, LookupError, TypeError):
                    stall = json.loads(line)
                    by_task[stall["task"]].append(stall)
            ranked = sorted(by_task.values(), key=lambda stalls: _longest(stalls, "cpu_ms").get("cpu_ms", -1), reverse=True)
            suppressed = sum(stall.get("suppressed", 0) for stalls in ranked for stall in stalls)
            head = ROW.format("count", "longest_ms", "cpu_ms", "blocked_ms", "name", "test with the longest CPU time; blocked time")
            self.summary.parent.mkdir(parents=True, exist_ok=True)
            self.summary.write_text("".join([head, *map(_row, ranked), f"not logged: at least {suppressed}\n"]))


def _longest(stalls, key):
    return max(stalls, key=lambda stall: (stall.get(key, -1), stall["ms"]))


def _row(stalls):
    total, cpu, blocked = (_longest(stalls, key) for key in ("ms", "cpu_ms", "blocked_ms"))
    tests = "; ".join(dict.fromkeys([cpu["test"], blocked["test"]]))
    return ROW.format(len(stalls), total["ms"], cpu.get("cpu_ms", "-"), blocked.get("blocked_ms", "-"), total["task"], tests)


STALLS = StallCollector(TARGET / "test-logs")
