"""Links between nodes that are slow, reset or refused: pipelined replication, and the fencing of crashed brokers."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from confluent_kafka import Producer
from kafka.record.memory_records import MemoryRecords

from harness import paths
from harness.cluster import CORELOG, JAVA, wait_for
from harness.observe import metric
from harness.process import free_port, run
from harness.slow_link import SlowLink

pytestmark = pytest.mark.corelog

#: No session expires and no follower lags within a test, so only the evidence of a crash changes an ISR.
NO_TIMEOUTS = {"broker_session_timeout_ms": 3_600_000, "replica_lag_time_max_ms": 3_600_000}
PIPELINED = "corelog_replica_pipelined_fetches_total"


def behind_links(cluster, round_trip=0.0):
    """Brokers reach each other through the returned links, and clients reach them directly."""
    links = {}
    for broker in cluster.brokers:
        link = links[broker.id] = SlowLink(free_port(), round_trip)
        broker.configure(
            listeners=f"PLAINTEXT://{broker.address},PEER://127.0.0.1:{link.target}",
            advertised_listeners=f"PLAINTEXT://{broker.address},PEER://127.0.0.1:{link.port}",
            listener_security_protocol_map="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PEER:PLAINTEXT",
            inter_broker_listener_name="PEER",
        )
    return links


def produce(cluster, topic, numbers):
    producer, errors = Producer({"bootstrap.servers": cluster.address, "enable.idempotence": True, "batch.size": 3000}), []
    for number in numbers:
        producer.produce(topic, b"%1000d" % number, partition=0, on_delivery=lambda error, _: errors.append(error))
    assert producer.flush(120) == 0 and not any(errors)


def stored(cluster, topic):
    batches = MemoryRecords(b"".join(cluster.wait_for_equal_replicas(topic)))
    return [int(record.value) for batch in iter(batches.next_batch, None) for record in batch]


def crash_verdicts(cluster):
    return sum(node.read_log().count("refuses the connections of other brokers") for node in cluster.controllers)


def test_followers_pipeline_over_a_slow_link_and_java_nodes_get_plain_fetches(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, JAVA, controllers=[CORELOG], replica_fetch_max_bytes=5000)
    links = behind_links(cluster, round_trip=0.01)
    cluster.start().create_topic("far", [[3, 1, 2]], min_insync_replicas=3)
    produce(cluster, "far", range(100))
    assert [metric(cluster[broker], PIPELINED) for broker in (1, 2)] == [0, 0]
    with ThreadPoolExecutor() as pool:
        producing = pool.submit(produce, cluster, "far", range(100, 1000))
        cluster.move_leader("far", 1)
        links[1].reset()
        producing.result()
    for leader, follower, first in ((1, 2, 1000), (2, 1, 1100)):
        cluster.move_leader("far", leader)
        produce(cluster, "far", range(first, first + 100))
        assert metric(cluster[follower], PIPELINED) > 0
    assert stored(cluster, "far") == list(range(1200))


def test_a_throttled_move_over_a_slow_link_gets_more_than_one_fetch_size_per_round_trip(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], replica_fetch_max_bytes=1000)
    behind_links(cluster, round_trip=0.2)
    cluster.start().create_topic("far", [[1]], follower_replication_throttled_replicas="*")
    cluster.throttle_followers(50_000_000)
    produce(cluster, "far", range(5000))
    cluster.reassign("far", [2])
    assert stored(cluster, "far") == list(range(5000))
    assert 0 < metric(cluster[2], PIPELINED) < len(cluster[2].batches("far")) // 2


@pytest.mark.parametrize("is_controller", [False, True])
def test_a_killed_leader_is_fenced_within_its_session_and_a_restart_in_place_is_not(make_cluster, is_controller):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, **NO_TIMEOUTS)
    for broker in cluster.brokers:
        broker.combine()
    cluster.start()

    def lead(topic):
        active = cluster.active_controller()
        replicas = sorted(cluster.brokers, key=lambda broker: (broker is active) != is_controller)
        cluster.create_topic(topic, [[broker.id for broker in replicas]], min_insync_replicas=2)
        produce(cluster, topic, range(10))
        return replicas[0]

    leader = lead("killed")
    leader.kill()
    produce(cluster, "killed", range(10, 20))
    assert crash_verdicts(cluster) == 1
    leader.start()
    assert stored(cluster, "killed") == list(range(20))
    assert "kept broker epoch" in run([paths.CORELOG, "restart", lead("restarted").file]).out
    produce(cluster, "restarted", range(10))
    assert (crash_verdicts(cluster), cluster.partitions("restarted")[0].leader_epoch) == (1, 0)


def test_a_broker_behind_a_rejecting_firewall_and_a_resetting_proxy_is_not_fenced(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, CORELOG, controllers=[CORELOG], corelog_crash_detection_ms=2000, **NO_TIMEOUTS)
    links, proxy = behind_links(cluster), SlowLink(cluster[100].port)
    cluster[1].configure(controller_quorum_voters=f"100@127.0.0.1:{proxy.port}", broker_heartbeat_interval_ms=600_000)
    cluster.start().create_topic("t", [[1, 2, 3, 4]])
    produce(cluster, "t", range(10))
    links[1].reset(reject=True)
    proxy.reset()
    # A later crash is found, so the controller has had the time to judge broker 1.
    cluster[4].kill()
    links[4].reset(reject=True)
    wait_for(lambda: 4 not in cluster.unfenced(), "broker 4 is fenced")
    assert (crash_verdicts(cluster), cluster.partitions("t")[0].leader) == (1, 1)


def test_the_balancer_names_a_wrong_client_address_and_a_link_that_falls_silent(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], corelog_balancer_mode="auto", corelog_balancer_interval_ms=200)
    links = behind_links(cluster)
    for key in "listeners", "advertised.listeners":
        cluster[3].properties[key] += f",OUTSIDE://127.0.0.1:{free_port()}"
    cluster[3].properties["listener.security.protocol.map"] += ",OUTSIDE:PLAINTEXT"
    cluster.start()
    status = lambda: run([paths.CORELOG, "balancer", "status", "--bootstrap-server", cluster[1].address]).out
    wait_for(lambda: "an address that it gives its clients" in status(), "broker 3 is doubted")
    links[2].delay = 3600
    wait_for(lambda: "brokers [1, 3] cannot reach it" in status(), "broker 2 is doubted")
