"""Measures how long an unrelated producer waits beside a slow disk, a large client or a hot partition.

Prints waits in ms; for `outrun` and `consumers`, the percent of the time spent in waits over 50 ms. A row fails unless its load happened.
Starts its own nodes on loopback, in directories under TMPDIR that it removes. The rows about disks need root.
"""

import argparse
import signal
from collections.abc import Iterator
from pathlib import Path

from harness import loopfs

from .measure import export, raise_open_files_limit
from .neighbours import disks, hot_partition, large_clients
from .neighbours.broker import Contender, Figures

ROWS = [*disks.ROWS, *large_clients.ROWS, *hot_partition.ROWS]


def measure(contender: Contender, options: argparse.Namespace) -> Iterator[Figures]:
    if rows := [row for row in disks.ROWS if row in options.rows]:
        for layout in options.layouts:
            yield from disks.measure(contender, rows, layout)
    if rows := [row for row in large_clients.ROWS if row in options.rows]:
        yield from large_clients.measure(contender, rows)
    if rows := [row for row in hot_partition.ROWS if row in options.rows]:
        yield from hot_partition.measure(contender, rows, options.shards)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("corelog", type=Path)
    parser.add_argument("--kafka-libs", type=Path, help="the directory of Apache Kafka's jars")
    parser.add_argument("--brokers", nargs="+", choices=["corelog", "kafka"], help="default: corelog, and Kafka with --kafka-libs")
    parser.add_argument("--rows", nargs="+", choices=ROWS, default=ROWS)
    parser.add_argument("--layouts", nargs="+", choices=disks.LAYOUTS, default=disks.LAYOUTS, help="for the rows about disks")
    parser.add_argument("--shards", nargs="+", type=int, choices=[1, 2], default=[2, 1], help="for the hot partition")
    parser.add_argument("--warm-up-seconds", type=float, default=8, help="of each JVM")
    options = parser.parse_args()
    brokers = options.brokers or (["corelog", "kafka"] if options.kafka_libs else ["corelog"])
    if "kafka" in brokers and not (options.kafka_libs and any(options.kafka_libs.glob("kafka*.jar"))):
        parser.error("--kafka-libs must name a directory with Apache Kafka's jars")
    if options.warm_up_seconds < 0:
        parser.error("--warm-up-seconds must not be negative")
    if disks.ROWS.keys() & options.rows and (reason := loopfs.why_not()):
        parser.error(f"cannot make a slow disk: {reason}")
    for number in signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)
    raise_open_files_limit()
    for broker in brokers:
        if broker == "kafka":
            contender = Contender("Kafka", options.kafka_libs.resolve(), options.warm_up_seconds)
        else:
            contender = Contender("corelog", options.corelog.resolve(), warm_up_seconds=0)
        for figures in measure(contender, options):
            export(figures, server=contender.name)
            for name, value in figures.items():
                print(f"{contender.name:8}{name:40}{value:10.2f}", flush=True)


if __name__ == "__main__":
    main()
