"""`/ready`, the readiness probe of the chart's pods (docs/reference/HEALTH.md)."""

import os

import pytest

from harness import paths
from harness.cluster import CORELOG, wait_for
from harness.loopfs import LoopFs
from harness.observe import get

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(400)]

DNS_CACHES = "when DNS caches have expired"


def wait_for_answer(node, text):
    status = 200 if text == "ready\n" else 503
    wait_for(lambda: (it := get(node, "/ready"))[0] == status and text in it[1], f"node {node.id} says {text!r}")


def test_restarted_brokers_wait_for_dns_caches_unless_no_other_is_ready(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_dns_cache_ms=3_600_000).start()
    for node in cluster.nodes:
        wait_for_answer(node, "ready\n")
    cluster.create_topic("t", [[1, 2]])
    assert [get(node, "/ready")[0] for node in cluster.nodes] == [200] * 3

    cluster[2].restart()
    wait_for_answer(cluster[2], DNS_CACHES)
    cluster[1].stop()
    wait_for_answer(cluster[2], "ready\n")
    cluster[1].start()
    wait_for_answer(cluster[1], DNS_CACHES)
    assert get(cluster[2], "/ready")[0] == 200

    cluster[100].stop()
    for node in cluster.brokers:
        wait_for_answer(node, 'membership="cut_off"')
    cluster[100].start()
    wait_for_answer(cluster[100], DNS_CACHES)
    wait_for_answer(cluster[1], DNS_CACHES)


def test_of_brokers_that_all_lag_one_is_ready_and_a_move_is_no_lag(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], replica_fetch_max_bytes=1000).start()
    cluster.throttle_followers(1)
    throttled = {"follower_replication_throttled_replicas": "*"}
    records = lambda topic: [cluster.produce(topic, [b"x" * 100_000], acks=1) for _ in range(20)]
    cluster.create_topic("moved", [[1]], **throttled)
    records("moved")
    cluster.reassign("moved", [1, 2], wait=False)
    wait_for(lambda: cluster[2].partition_dir("moved"), "the new replica")
    assert [get(node, "/ready")[0] for node in cluster.brokers] == [200, 200]

    for topic, leader, follower in ("a", 1, 2), ("b", 2, 1):
        cluster.create_topic(topic, [[leader, follower]], **throttled)
        cluster[follower].stop()
        records(topic)
        cluster[follower].start()
        wait_for_answer(cluster[follower], "replicas are out of sync")
    assert get(cluster[2], "/ready") == (200, "ready\n")


@pytest.mark.loop_mount
def test_the_oldest_broker_is_not_ready_with_a_full_disk(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG])
    disk = LoopFs(paths.SCRATCH / f"readiness-{os.getpid()}", "ext4", 32)
    try:
        cluster[1].log_dirs = [disk.path / "data"]
        cluster[1].configure(metadata_log_dir=cluster[1].directory / "metadata")
        for node in cluster.nodes:
            node.start()
        cluster.create_topic("t", [[1]])
        wait_for_answer(cluster[1], "ready\n")
        wait_for(lambda: cluster.produce("t", [b"x" * 900_000], acks=1) != 0, "the disk is full")
        # The chart's probe looks for these words.
        for text in "full_log_dirs=", 'phase="serving"', 'membership="active"':
            wait_for_answer(cluster[1], text)
        wait_for_answer(cluster[2], "ready\n")
    finally:
        cluster.close()
        disk.remove()
