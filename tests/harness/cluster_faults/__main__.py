"""Runs a cluster in network namespaces under kills, freezes and cuts, then checks the clients' history."""

import argparse
import os
import random
import shutil
import sys
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

from harness import clients
from harness.cluster import CORELOG, JAVA, Cluster, wait_for
from harness.coordinators import OFFSETS, SHARE_STATE, TRANSACTIONS, errors, is_stable, share_from_earliest
from harness.jvm import java
from harness.paths import SCRATCH
from harness.process import Late, Running, run

from . import faults, history
from .network import Network

#: events that have to occur again after every fault
PROGRESS = ("acked", "seen", *(f"committed t{n}" for n in range(9)), "accepted", "copied classic", "copied consumer")
#: seconds; some clients notice a fault only by their own timeouts
RECOVERY = 150


def arguments():
    parser = argparse.ArgumentParser(prog="scripts/dev/cluster-faults.sh", description=__doc__)
    parser.add_argument("--seconds", type=float, default=300, help="go on this long, and until each fault has occurred (300)")
    parser.add_argument("--seed", type=int, default=os.environ.get("SEED", random.randrange(1 << 32)))
    parser.add_argument("--java-brokers", type=int, choices=range(4), default=1, help="of three brokers (1)")
    parser.add_argument("--controllers", type=int, choices=(1, 3), default=3, help="(3)")
    parser.add_argument("--transaction-version", type=int, choices=range(3), default=2, help="(2)")
    parser.add_argument("--faults", nargs="+", choices=faults.KINDS, default=faults.KINDS, metavar="KIND", help=", ".join(faults.KINDS))
    parser.add_argument("--keep", action="store_true", help="keep logs and history of a run without anomalies too")
    return parser.parse_args()


def wait_for_progress(workload):
    position, missing = len(workload.lines), set(PROGRESS)

    def progressed():
        nonlocal position
        for line in workload.lines[position:]:
            position += 1
            missing.difference_update(kind for kind in PROGRESS if line.startswith(kind))
        assert workload.alive(), str(workload)
        return not missing

    wait_for(progressed, lambda: f"progress of {sorted(missing)}", RECOVERY)


def run_faults(options, cluster, network, workload):
    began = time.monotonic()
    schedule = faults.schedule(random.Random(options.seed), options.faults, [broker.id for broker in cluster.brokers])
    for done, fault in enumerate(schedule):
        if done >= len(options.faults) and time.monotonic() - began >= options.seconds:
            return
        if done:
            # Preferred leaders everywhere; otherwise a broker that has failed once would lead nothing.
            with suppress(OSError):
                cluster.ask(43, 2, ElectionType=0, TopicPartitions=None, TimeoutMs=5000)
        print(time.strftime("%H:%M:%S"), fault, end="", flush=True)
        faults.inflict(fault, cluster, network)
        healed = time.monotonic()
        wait_for_progress(workload)
        faults.require_running(cluster.nodes)
        print(f": all clients went on within {time.monotonic() - healed:.1f} s", flush=True)


def final_state(cluster):
    """The logs as librdkafka reads them, and the batches of every replica."""
    logs, replicas = {}, {}
    for topic in (*history.TOPICS, OFFSETS, TRANSACTIONS, SHARE_STATE):
        for partition in history.PARTITIONS:
            cluster.wait_for_isr(topic, partition=partition)
            wait_for(lambda: is_stable(cluster, topic, partition), f"no transaction hangs in {topic}-{partition}")

            def equal():
                held = replicas[topic, partition] = {broker.id: broker.batches(topic, partition) for broker in cluster.brokers}
                return all(log == held[1] for log in held.values())

            with suppress(Late):  # the checker reports it
                wait_for(equal, "equal replicas", 30)
    for topic in history.TOPICS:
        logs.update({(topic, partition): {} for partition in history.PARTITIONS})
        settings = ("-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=20")
        for line in run(clients.kcat(cluster, "-C", "-t", topic, "-e", *settings, "-f", "%p %o %s\\n"), timeout=RECOVERY).out.splitlines():
            partition, offset, value = line.split()
            logs[topic, int(partition)][int(offset)] = value
    return logs, replicas


def campaign(options, directory, cleanup):
    network = Network()
    cleanup.callback(network.close)
    cluster = Cluster(
        directory, *[CORELOG] * (3 - options.java_brokers), *[JAVA] * options.java_brokers, controllers=options.controllers,
        min_insync_replicas=2, group_share_record_lock_duration_ms=5000, group_share_min_record_lock_duration_ms=1000,
        **{f"group.{kind}.{bound}heartbeat.interval.ms": 500 for kind in ("consumer", "share") for bound in ("", "min.")},
    )
    cleanup.callback(cluster.close)
    for node in cluster.nodes:
        network.attach(node)
    cluster.start()
    if options.transaction_version < 2:
        downgrade = {"Feature": "transaction.version", "MaxVersionLevel": options.transaction_version, "UpgradeType": 2}
        assert not errors(cluster.ask(57, 1, FeatureUpdates=[downgrade]))
    for topic in history.TOPICS:
        cluster.create_topic(topic, [[1, 2, 3], [2, 3, 1], [3, 1, 2]], min_insync_replicas=2, segment_bytes=1 << 20)
    share_from_earliest(cluster, "share")
    workload = Running(java(Path(__file__).with_name("Workload.java"), cluster.address, options.seed, RECOVERY, level="OFF"), "the clients")
    cleanup.callback(lambda: (directory / "history").write_text("\n".join(workload.lines + workload.errors)))
    cleanup.callback(workload.kill)
    wait_for_progress(workload)
    run_faults(options, cluster, network, workload)
    events = workload.finish(3 * RECOVERY)
    print("events:", dict(Counter(line.split()[0] for line in events)))
    print("client errors:", dict(Counter(" ".join(line.split()[2:4]) for line in events if line.startswith("error"))))
    panics = [("panic", str(node.log)) for node in cluster.brokers if b"panicked at" in node.log.read_bytes()]
    return history.check(events, *final_state(cluster)) + panics


def main():
    options, directory = arguments(), SCRATCH / f"cluster-faults-{os.getpid()}"
    print(f"SEED={options.seed}; a failed run leaves its logs and history in {directory}", flush=True)
    with ExitStack() as cleanup:
        anomalies = campaign(options, directory, cleanup)
    for kind, count in Counter(kind for kind, _ in anomalies).items():
        print(f"{count} x {kind}:", *[detail for other, detail in anomalies if other == kind][:5], sep="\n    ")
    print(f"{len(anomalies)} anomalies")
    if not anomalies and not options.keep:
        shutil.rmtree(directory)
    return bool(anomalies)


sys.exit(main())
