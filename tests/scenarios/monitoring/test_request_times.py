"""Each kind of wait shows in its own phase of a request's time."""

import pytest

from harness.cluster import CORELOG, wait_for
from harness.observe import metric

pytestmark = [pytest.mark.corelog, pytest.mark.basic]

PHASES = ("requestqueue", "local", "remote", "responsequeue", "responsesend")


@pytest.fixture(scope="module")
def cluster(module_clusters):
    # A frozen follower has to stay in the ISR.
    return module_clusters(CORELOG, CORELOG, controllers=[CORELOG], broker_session_timeout_ms=60000, replica_lag_time_max_ms=60000).start()


def time_by_phase(node, request, send):
    """The seconds of the one request that `send` makes."""
    read = lambda phase, part: metric(node, f"kafka_network_requestmetrics_{phase}time_seconds_{part}", request=request)
    phases = (*PHASES, "throttle", "total")
    count, before = read("local", "count"), {phase: read(phase, "sum") for phase in phases}
    send()
    wait_for(lambda: read("local", "count") == count + 1, "the request is counted")
    return {phase: read(phase, "sum") - before[phase] for phase in phases}


def test_only_a_wait_for_followers_is_remote_time_of_a_produce(cluster):
    cluster.create_topic("acks", [[1, 2]])
    cluster[2].freeze()
    try:
        produce = lambda **options: cluster.produce("acks", [b"x"], via=cluster[1], **options)
        alone = time_by_phase(cluster[1], "Produce", lambda: produce(acks=1))
        waited = time_by_phase(cluster[1], "Produce", lambda: produce(timeout_ms=2000))
    finally:
        cluster[2].thaw()
    assert alone["remote"] == alone["throttle"] == 0 and all(alone[phase] > 0 for phase in ("requestqueue", "local", "responsesend"))
    assert max(PHASES, key=waited.get) == "remote" and waited["local"] > 0
    assert sum(waited[phase] for phase in PHASES) == pytest.approx(waited["total"])


def test_a_fetch_has_remote_time_only_if_it_waits_for_records(cluster):
    cluster.create_topic("fetched", [[1]])
    topics = [{"Topic": "fetched", "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}]
    fetch = lambda: cluster.ask(1, 12, cluster[1], MaxWaitMs=1000, MinBytes=1, Topics=topics)
    assert time_by_phase(cluster[1], "FetchConsumer", fetch)["remote"] > 0
    assert cluster.produce("fetched", [b"x"]) == 0
    assert time_by_phase(cluster[1], "FetchConsumer", fetch)["remote"] == 0


def test_a_forwarded_request_has_remote_time_and_a_quota_throttle_time(cluster):
    cluster.create_topic("limited", [[2]])
    quota = {"Entity": [{"EntityType": "user", "EntityName": None}], "Ops": [{"Key": "producer_byte_rate", "Value": 1000}]}
    assert time_by_phase(cluster[2], "AlterClientQuotas", lambda: cluster.ask(49, 1, cluster[2], Entries=[quota]))["remote"] > 0
    produce = lambda: cluster.produce("limited", [b"x" * 50_000])
    wait_for(lambda: time_by_phase(cluster[2], "Produce", produce)["throttle"] > 0, "the quota throttles")


def test_a_topics_counters_do_not_drop_when_a_partition_leaves(cluster):
    cluster.create_topic("moved", [[1], [1]])
    assert cluster.produce("moved", [b"x"] * 3) == 0
    cluster.reassign("moved", [2])
    wait_for(lambda: not cluster[1].partition_dir("moved"), "the replica is removed")
    assert metric(cluster[1], "kafka_server_brokertopicmetrics_messagesin_total", topic="moved") == 3
