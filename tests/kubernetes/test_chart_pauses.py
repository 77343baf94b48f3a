"""The chart under a producer, with default DNS caches. With `-s` it prints the table of docs/internals/KUBERNETES.md."""

import time

import pytest

from harness.observe import eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.long, pytest.mark.timeout(2400)]


def start(namespace, release, values):
    release.set({"brokers.count": 3, **values}).install()
    release.tool("topics", "--create", "--topic", "orders", "--partitions", "12")
    return namespace.load("corelog-bootstrap:9092", "orders")


def test_a_roll_and_two_evictions_lose_nothing(namespace, release):
    # Leaders return to a broker as soon as it is in sync, which the default of five minutes does only by chance.
    load = start(namespace, release, {"config": {"leader.imbalance.check.interval.seconds": 5}})

    def roll(values):
        before, began = release.pods(), time.monotonic()
        release.set(values).follow("change")
        assert not before.items() & release.pods().items()
        load.pause(f"a roll of {time.monotonic() - began:.0f} s to {values}")

    roll({"pods.annotations": {"roll": "1"}})
    events = namespace.kubectl("events").out.splitlines()
    assert all(any(f"Pod/{pod}" in line and "when DNS caches have expired" in line for line in events) for pod in release.pods())

    before = release.pods()
    namespace.evict_when_allowed("corelog-0")
    assert not namespace.evict("corelog-1")
    namespace.evict_when_allowed("corelog-1")
    eventually(lambda: release.pods().get("corelog-1") != before["corelog-1"], "the second pod is gone", 120, pause=1)
    namespace.wait_until_ready("corelog-1")
    load.pause("two evictions in a row")

    roll({"dnsDelaySeconds": 0})
    load.finish()


def test_a_pod_that_is_not_ready_yet_replicates(namespace, release):
    load = start(namespace, release, {"dnsDelaySeconds": 3600})
    release.replace("corelog-2")
    eventually(lambda: "when DNS caches have expired" in namespace.kubectl("events").out, "the wait", 120, pause=1)
    assert 2 in release.replicas("orders")
    release.replace("corelog-1")
    eventually(lambda: 1 in release.replicas("orders"), "node 1 is in sync", 180, pause=2)
    load.pause("the deletion of a second pod")
    load.finish()


def test_one_broker_becomes_two_and_one_again_without_a_restart(namespace, release):
    load = start(namespace, release, {"brokers.count": 1})
    before = release.pods()
    release.set({"brokers.count": 2}).follow("change")
    eventually(lambda: 1 in release.replicas("orders"), "broker 1 has replicas", 400, pause=3)
    load.pause("adding a second broker")
    release.set({"brokers.count": 1}).follow("change")
    load.pause("removing the second broker")
    assert release.pods() == before
    release.tool("topics", "--create", "--topic", "later")
    load.finish()


def test_new_brokers_are_filled_and_removed_ones_drained(namespace, release):
    load = start(namespace, release, {})
    before = release.pods()
    release.set({"brokers.count": 4}).follow("change")
    eventually(lambda: 3 in release.replicas("orders"), "broker 3 has replicas", 400, pause=3)
    eventually(lambda: "idle" in release.tool("balancer", "status"), "the balancer is idle", 200, pause=3)
    load.pause("adding a broker")

    release.tool("topics", "--create", "--topic", "wide", "--replication-factor", "4")
    assert release.set({"brokers.count": 3}).follow("change", check=False).code != 0
    assert "too few brokers" in release.shell("kubectl logs job/corelog-drain").out and len(release.pods()) == 4
    release.tool("topics", "--delete", "--topic", "wide")
    release.tool("topics", "--create", "--topic", "single", "--replica-assignment", "3")
    release.produce("single", "only on 3")
    release.follow("change")
    assert release.brokers() == release.replicas("orders") == {0, 1, 2} and release.records("single", 1) == ["only on 3"]
    load.pause("removing a broker")

    release.follow("grow")
    release.set({"brokers.storage.size": "200Gi"}).follow("change")
    assert release.pods() == before
    load.finish()
