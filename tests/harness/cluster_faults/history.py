"""Compares what clients were told with what the logs hold at the end. Pure.

A value is `writer:number`. Each writer's numbers ascend, and a transaction writes its value to every partition of `txn`.
`events` are the lines of `Workload.java`; `logs` maps `(topic, partition)` to the `{offset: value}` that read_committed sees."""

from collections import Counter, defaultdict

PARTITIONS = range(3)
COPIES = ("copy-classic", "copy-consumer")
TOPICS = ("plain", "txn", *COPIES)


def check(events, logs, replicas):
    """A list of `(anomaly, detail)`. `replicas` maps `(topic, partition)` to each broker's batches."""
    events = [line.split() for line in events]
    of = defaultdict(list)
    for kind, *fields in events:
        of[kind].append(fields)
    idle = [("no progress", kind) for kind in ("acked", "seen", "committed", "accepted") if not of[kind]]
    unequal = [
        ("unequal replicas", f"{partition}: { {broker: len(log) for broker, log in held.items()} } batches")
        for partition, held in replicas.items() if len({tuple(log) for log in held.values()}) > 1
    ]
    return [*idle, *_records(of, logs), *_order(logs), *_transactions(of, logs), *_copies(logs), *_share_group(events, logs), *unequal]


def _records(of, logs):
    for kind, anomaly in (("acked", "lost"), ("seen", "taken back")):
        for topic, partition, offset, value in of[kind]:
            if (found := logs[topic, int(partition)].get(int(offset))) != value:
                yield anomaly, f"{value} was {kind} at {topic}-{partition}@{offset}, where the log has {found}"
    seen = defaultdict(set)
    for topic, partition, offset, _ in of["seen"]:
        seen[topic, int(partition)].add(int(offset))
    for partition, offsets in seen.items():
        last = max(offsets)
        yield from (("skipped", f"{partition}@{offset}") for offset in logs[partition] if offset < last and offset not in offsets)


def _order(logs):
    for partition, log in logs.items():
        values, last = set(), {}
        for offset, value in sorted(log.items()):
            writer, number = value.split(":")
            if value in values:
                yield "doubled", f"{value} again at {partition}@{offset}"
            elif int(number) < last.get(writer, -1):
                yield "reordered", f"{value} after {last[writer]} at {partition}@{offset}"
            values.add(value)
            last[writer] = int(number)


def _transactions(of, logs):
    """A commit that was attempted but not confirmed may be visible or not, as a whole."""
    visible = Counter(value for partition in PARTITIONS for value in set(logs["txn", partition].values()))
    attempted = {value for value, in of["committing"]}
    for value, partitions in visible.items():
        if value not in attempted:
            yield "aborted but visible", value
        elif partitions != len(PARTITIONS):
            yield "partly visible", f"{value} in {partitions} partitions"
    yield from (("lost transaction", value) for value, in of["committed"] if value not in visible)


def _copies(logs):
    for topic in COPIES:
        for partition in PARTITIONS:
            source, copy = set(logs["plain", partition].values()), set(logs[topic, partition].values())
            yield from (("not copied", f"{value} to {topic}-{partition}") for value in sorted(source - copy))
            yield from (("taken back", f"{value} is only in {topic}-{partition}") for value in sorted(copy - source))


def _share_group(events, logs):
    delivered, accepted = set(), set()
    for kind, value, *_ in events:
        if kind == "accepted":
            accepted.add(value)
        elif kind == "delivered":
            delivered.add(value)
            if value in accepted:
                yield "delivered after accepted", value
    for partition in PARTITIONS:
        yield from (("never delivered", value) for value in logs["plain", partition].values() if value not in delivered)
