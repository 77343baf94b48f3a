#!/usr/bin/env python3
"""Runs a command and keeps pausing random threads of it and of its descendants, which makes rare races frequent.

Needs root and the freezer of cgroup v1, which can pause a single thread. Some system calls then fail with EINTR."""

import argparse
import contextlib
import os
import random
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

FREEZER = Path("/sys/fs/cgroup/freezer")


def threads_of(group: Path) -> list[str]:
    return (group / "tasks").read_text().split()


def move(threads: list[str], group: Path) -> None:
    for thread in threads:
        with contextlib.suppress(ProcessLookupError):
            (group / "tasks").write_text(thread)


def name_of(thread: str) -> str:
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{thread}/comm").read_text(errors="replace").strip()
    return ""


def pause(threads: list[str], paused: Path, seconds: float) -> None:
    try:
        move(threads, paused)
        time.sleep(seconds)
    finally:
        move(threads_of(paused), paused.parent)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--share", type=float, default=0.2, help="of the threads in each pause (default: %(default)s)")
    parser.add_argument("--max-ms", type=float, default=250, help="the longest pause (default: %(default)s)")
    parser.add_argument("--gap-ms", type=float, default=250, help="the longest time between pauses (default: %(default)s)")
    parser.add_argument("--name", type=re.compile, default=".*", help="pause only threads whose name matches, such as 'log|audit'")
    parser.add_argument("command", nargs="+")
    options = parser.parse_args()
    if not os.access(FREEZER / "tasks", os.W_OK):
        parser.error(f"cannot write to {FREEZER}: this needs root and cgroup v1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # no thread may stay paused
    running = FREEZER / f"corelog-tests-{os.getpid()}"
    paused = running / "paused"
    paused.mkdir(parents=True)
    try:
        (paused / "freezer.state").write_text("FROZEN")
        child = subprocess.Popen(options.command, preexec_fn=lambda: move([str(os.getpid())], running))
        try:
            while child.poll() is None:
                sample = [thread for thread in threads_of(running) if random.random() < options.share]
                chosen = [thread for thread in sample if options.name.fullmatch(name_of(thread))]
                pause(chosen, paused, random.uniform(0, options.max_ms / 1000))
                time.sleep(random.uniform(0, options.gap_ms / 1000))
        except KeyboardInterrupt:
            child.terminate()
    finally:
        for group in (paused, running):
            while threads := threads_of(group):
                move(threads, FREEZER)
            group.rmdir()
    return child.wait()


if __name__ == "__main__":
    sys.exit(main())
