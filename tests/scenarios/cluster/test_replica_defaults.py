"""The replication factor and the minimum ISR that a new cluster stores (docs/concepts/REPLICATION.md#defaults)."""

import pytest

from harness.cluster import CORELOG, JAVA, OWN_REPLICA_DEFAULTS, wait_for
from harness.tools import ours

pytestmark = pytest.mark.corelog
TOPIC, BROKER, NOT_ENOUGH_REPLICAS = 2, 4, 19
FOR_ALL_BROKERS, DEFAULT = 3, 5
FACTOR, MIN_ISR = "default.replication.factor", "min.insync.replicas"


def described(cluster, node, kind, name):
    """The value and the source of each key."""
    configs = cluster.ask(32, 4, node, Resources=[{"ResourceType": kind, "ResourceName": name, "ConfigurationKeys": None}])["Results"][0]["Configs"]
    return {it["Name"]: (it["Value"], it["ConfigSource"]) for it in configs}


def create_without_factor(cluster, name):
    return cluster.ask(19, 7, Topics=[{"Name": name, "NumPartitions": 1, "ReplicationFactor": -1}], timeoutMs=30000)["Topics"][0]["ReplicationFactor"]


def test_three_replicas_need_two_and_two_replicas_need_one(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], **OWN_REPLICA_DEFAULTS).start()
    first = cluster[1]
    assert create_without_factor(cluster, "early") == 1
    cluster.create_topic("two", [[1, 2]])
    third = cluster.add_broker()
    cluster.start().create_topic("three", [[1, 2, 3]])
    cluster.wait_for_isr("three")
    own = described(cluster, first, BROKER, "1")
    assert (own[FACTOR], own[MIN_ISR]) == (("3", DEFAULT), ("2", FOR_ALL_BROKERS))
    assert described(cluster, first, BROKER, "") == {MIN_ISR: ("2", FOR_ALL_BROKERS)}
    assert [described(cluster, first, TOPIC, it)[MIN_ISR] for it in ("two", "three")] == [("1", DEFAULT), ("2", FOR_ALL_BROKERS)]

    # The older AlterConfigs has to repeat the minimum in order to add another key.
    configs = [{"Name": MIN_ISR, "Value": "2"}, {"Name": "log.retention.ms", "Value": "-1"}]
    response = cluster.ask(33, 2, first, Resources=[{"ResourceType": BROKER, "ResourceName": "", "Configs": configs}])
    assert response["Responses"][0]["ErrorCode"] == 0

    third.stop()
    cluster[2].stop()
    for topic in "two", "three":
        cluster.wait_for_isr(topic, [1])
    assert create_without_factor(cluster, "late") == 3
    assert [cluster.produce(topic, [b"alone"]) for topic in ("two", "three")] == [0, NOT_ENOUGH_REPLICAS]
    assert ours("configs", "--bootstrap-server", first.address, "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", f"{MIN_ISR}=2").code == 0
    wait_for(lambda: cluster.produce("two", [b"alone"]) == NOT_ENOUGH_REPLICAS, "a chosen minimum applies to two replicas")


@pytest.mark.long
def test_java_nodes_take_the_stored_minimum_and_their_eligible_replicas_stay_complete(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, JAVA, controllers=[CORELOG], **OWN_REPLICA_DEFAULTS).start()
    assert described(cluster, cluster[3], BROKER, "3")[MIN_ISR] == ("2", FOR_ALL_BROKERS)
    assert ours("configs", "--bootstrap-server", cluster[3].address, "--alter", "--entity-type", "brokers", "--entity-default", "--add-config", "log.retention.ms=-1").code == 0
    cluster[100].restart(JAVA)
    cluster.create_topic("two", [[1, 2]])
    wait_for(lambda: cluster.produce("two", [b"on both"]) == 0, "two replicas take a record")
    cluster[2].stop()
    cluster.wait_for_isr("two", [1])
    # A Java controller would elect broker 2 as complete.
    assert cluster.produce("two", [b"alone"]) == NOT_ENOUGH_REPLICAS
    assert "corelog.default" not in "".join(line for node in (cluster[3], cluster[100]) for line in node.read_log().splitlines() if "ERROR" in line)
