"""The short form of `scripts/dev/cluster-faults.sh`, and proof that its checker finds each kind of anomaly."""

import sys
from types import SimpleNamespace

import pytest

from harness.cluster_faults import history
from harness.paths import ROOT
from harness.process import run


@pytest.mark.timeout(900)
def test_an_isolated_broker_leaves_no_anomaly(seed):
    options = ["--seconds", 0, "--java-brokers", 0, "--controllers", 1, "--faults", "isolate", "--seed", seed.randrange(1 << 32)]
    done = run([sys.executable, "-m", "harness.cluster_faults", *options], cwd=ROOT / "tests", timeout=850, check=False)
    assert done.code == 0, done.out + done.err


def sound_history():
    """t:1 is committed, t:2 aborted; the commits of t:3 and t:4 were not confirmed, and only the first took effect."""
    logs = {(topic, partition): {} for topic in history.TOPICS for partition in history.PARTITIONS}
    logs.update({(topic, 0): {0: "p:1", 1: "p:2"} for topic in ("plain", *history.COPIES)})
    logs.update({("txn", partition): {0: "t:1", 4: "t:3"} for partition in history.PARTITIONS})
    events = [
        "acked plain 0 0 p:1", "seen plain 0 0 p:1", "seen plain 0 1 p:2",
        "committing t:1", "committed t:1", "aborted t:2", "committing t:3", "committing t:4",
        "delivered p:1", "delivered p:1", "accepted p:1", "delivered p:2",
    ]
    return SimpleNamespace(events=events, logs=logs, replicas={("plain", 0): {1: [b"a"], 2: [b"a"]}})


DAMAGE = {
    "lost": lambda h: h.events.append("acked plain 0 2 p:3"),
    "taken back": lambda h: h.events.append("seen plain 0 1 p:3"),
    "skipped": lambda h: h.events.remove("seen plain 0 0 p:1"),
    "doubled": lambda h: h.logs["plain", 0].update({2: "p:2"}),
    "reordered": lambda h: h.logs["txn", 1].update({0: "t:3", 4: "t:1"}),
    "partly visible": lambda h: h.logs["txn", 2].pop(4),
    "aborted but visible": lambda h: h.logs["txn", 0].update({2: "t:2"}),
    "lost transaction": lambda h: h.events.append("committed t:4"),
    "not copied": lambda h: h.logs["copy-classic", 0].pop(0),
    "delivered after accepted": lambda h: h.events.append("delivered p:1"),
    "never delivered": lambda h: h.events.remove("delivered p:2"),
    "unequal replicas": lambda h: h.replicas["plain", 0].update({3: [b"b"]}),
    "no progress": lambda h: h.events.remove("committed t:1"),
}


@pytest.mark.parametrize("anomaly", DAMAGE)
def test_the_checker_finds(anomaly):
    damaged = sound_history()
    assert history.check(**vars(damaged)) == []
    DAMAGE[anomaly](damaged)
    assert [kind for kind, _ in history.check(**vars(damaged))] == [anomaly]
