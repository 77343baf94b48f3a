"""A member answers as one broker of a cluster: admin requests, metadata, producer ids and connection limits.
Brokers 1 and 2 are corelog. Broker 3 is Apache Kafka, whose responses they are compared with."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from harness.cluster import CORELOG, JAVA, wait_for
from harness.wire import Connection, messages

KEYS = {message.name.removesuffix("Request"): key for (kind, key), message in messages().items() if kind == "request"}
TOPIC, BROKER, BROKER_LOGGER, GROUP = 2, 4, 8, 32
LOAD_IN_PROGRESS, INVALID_REQUEST, THROTTLED = 14, 42, 89


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(CORELOG, CORELOG, JAVA, racks="abc", controllers=[JAVA])
    cluster[100].configure(num_partitions=4)
    # Each core has its own limit for connections on probation.
    cluster[2].configure(num_partitions=2, default_replication_factor=3, corelog_shards=1)
    cluster.start().create_topic("t", [[1, 2, 3], [3, 1, 2]])
    return cluster


def ask(node, api, version, **body):
    return node.cluster.ask(KEYS[api], version, node, **body)


def unordered(value):
    if isinstance(value, dict):
        return {key: unordered(inner) for key, inner in value.items() if key != "ControllerId"}
    return sorted(map(unordered, value), key=repr) if isinstance(value, list) else value


def assert_as_kafka(cluster, api, version, **body):
    ours, kafkas = (unordered(ask(cluster[id], api, version, **body)) for id in (1, 3))
    assert ours == kafkas, f"{api} v{version}"


def resource(kind, name, *changes):
    configs = [dict(Name=key, Value=value, ConfigOperation=int(value is None)) for key, value in changes]
    return dict(ResourceType=kind, ResourceName=name, Configs=configs)


def alter(node, *resources):
    return [result["ErrorCode"] for result in ask(node, "IncrementalAlterConfigs", 1, Resources=resources)["Responses"]]


def config(node, kind, name, key):
    asked = [dict(ResourceType=kind, ResourceName=name, ConfigurationKeys=[key])]
    return ask(node, "DescribeConfigs", 4, Resources=asked)["Results"][0]["Configs"][0]["Value"]


def new_topic(name, partitions=1, replicas=1):
    return dict(Name=name, NumPartitions=partitions, ReplicationFactor=replicas)


CONFIGS = dict(ValidateOnly=True, Resources=[
    resource(TOPIC, "t", ("retention.ms", "5")), resource(TOPIC, "absent"),
    resource(GROUP, "g", ("a", "1"), ("a", "2")), resource(GROUP, "h", ("unknown", "1")), resource(77, "x"),
    resource(BROKER, "", ("log.retention.ms", "5")),
])
#: A request of each forwarded API that changes nothing.
FORWARDED = {
    "CreateTopics": dict(Topics=[new_topic("t"), new_topic("wide", replicas=4), new_topic("no good")]),
    "DeleteTopics": dict(Topics=[dict(Name="absent")], TopicNames=["absent"], TimeoutMs=30000),
    "CreatePartitions": dict(Topics=[dict(Name="t", Count=1, Assignments=None)], TimeoutMs=30000),
    "CreateAcls": dict(Creations=[dict(ResourceType=2, ResourceName="t", Principal="bob", Host="*", Operation=3, PermissionType=3)]),
    "DeleteAcls": dict(Filters=[dict(ResourceTypeFilter=1, Operation=1, PermissionType=1)]),
    "AlterConfigs": CONFIGS,
    # Apache Kafka does not answer an AlterConfigs that repeats a resource among others.
    "IncrementalAlterConfigs": dict(CONFIGS, Resources=CONFIGS["Resources"] + [resource(TOPIC, "twice")] * 2),
    "CreateDelegationToken": {},
    "RenewDelegationToken": {},
    "ExpireDelegationToken": {},
    "ElectLeaders": dict(TopicPartitions=[dict(Topic="t", Partitions=[9])]),
    "AlterPartitionReassignments": dict(Topics=[dict(Name="t", Partitions=[dict(PartitionIndex=0, Replicas=[9])])]),
    "ListPartitionReassignments": {},
    "AlterClientQuotas": dict(Entries=[dict(Entity=[dict(EntityType="user", EntityName="u")], Ops=[dict(Key="unknown")])]),
    "AlterUserScramCredentials": dict(Deletions=[dict(Name="absent", Mechanism=1)]),
    "DescribeQuorum": dict(Topics=[dict(TopicName="t", Partitions=[dict(PartitionIndex=0)])]),
    "UpdateFeatures": dict(FeatureUpdates=[dict(Feature="unknown", MaxVersionLevel=1)]),
    "UnregisterBroker": dict(BrokerId=9),
    "UnregisterController": dict(ControllerId=9),
    "AddRaftVoter": dict(ClusterId="another", VoterId=9),
    "RemoveRaftVoter": dict(ClusterId="another", VoterId=9),
}


def versions(node, api):
    (found,) = (one for one in ask(node, "ApiVersions", 0)["ApiKeys"] if one["ApiKey"] == KEYS[api])
    return range(found["MinVersion"], found["MaxVersion"] + 1)


@pytest.mark.parametrize("api", FORWARDED)
def test_a_forwarded_api_has_kafkas_versions_and_responses(cluster, api):
    assert versions(cluster[1], api) == versions(cluster[3], api)
    for version in versions(cluster[1], api):
        assert_as_kafka(cluster, api, version, **FORWARDED[api])


def test_a_version_that_the_controller_lacks_closes_the_connection(cluster):
    with Connection(cluster[1].address) as connection:
        assert connection.ask(KEYS["CreateTopics"], 0, Topics=[new_topic("old")]) is None


def test_features_the_quorum_and_topic_configs_are_described_as_by_kafka(cluster):
    ours, kafkas = (ask(cluster[id], "ApiVersions", 4, ClientSoftwareName="a", ClientSoftwareVersion="1") for id in (1, 3))
    for field in ("SupportedFeatures", "FinalizedFeatures"):
        assert unordered(ours[field]) == unordered(kafkas[field])
    quorum = ask(cluster[1], "DescribeQuorum", 2, Topics=[dict(TopicName="__cluster_metadata", Partitions=[{}])])
    assert quorum["Topics"][0]["Partitions"][0]["LeaderId"] == 100
    asked = [dict(ResourceType=kind, ResourceName=name, ConfigurationKeys=None) for kind, name in ((TOPIC, "t"), (BROKER, ""))]
    assert_as_kafka(cluster, "DescribeConfigs", 4, Resources=asked, IncludeSynonyms=True)
    assert {cluster.metadata(via=cluster[1])["ControllerId"] for _ in range(80)} == {1, 2, 3}


def test_configs_reach_the_brokers_that_they_are_for(cluster):
    key = "log.retention.bytes"
    changes = [resource(BROKER, "2", (key, "1")), resource(BROKER, "1", (key, "7000000")),
               resource(BROKER_LOGGER, "1", ("root", "INFO")), resource(TOPIC, "t", ("retention.ms", "9000000"))]
    assert alter(cluster[1], *changes) == [INVALID_REQUEST, 0, 0, 0]
    wait_for(lambda: all(config(node, TOPIC, "t", "retention.ms") == "9000000" for node in cluster.brokers), "the topic's config")
    assert [config(node, BROKER, str(node.id), key) for node in cluster.brokers] == ["7000000", "-1", "-1"]
    assert alter(cluster[1], resource(BROKER, "1", ("log.dirs", "/elsewhere"))) == [INVALID_REQUEST]


def test_topics_are_created_on_demand_with_the_brokers_defaults_or_else_the_controllers(cluster):
    for via, name, expected in [(1, "auto1", [1] * 4), (2, "auto2", [3] * 2), (1, "__transaction_state", [3] * 3)]:
        ask(cluster[via], "Metadata", 12, Topics=[dict(Name=name)], AllowAutoTopicCreation=True)
        partitions = wait_for(lambda: cluster.partitions(name, cluster[3]), f"{name} exists")
        assert [len(state.replicas) for state in partitions.values()] == expected
    assert config(cluster[3], TOPIC, "__transaction_state", "min.insync.replicas") == "2"


def producer_id(connection):
    response = connection.ask(KEYS["InitProducerId"], 4, TransactionalId=None)
    assert response["ErrorCode"] in (0, LOAD_IN_PROGRESS)
    return None if response["ErrorCode"] else [response["ProducerId"]]


def test_producer_ids_are_unique_across_blocks_and_brokers(cluster):
    ids = []
    for node, count in zip(cluster.brokers, (1100, 5, 5)):
        with Connection(node.address) as connection:
            ids += [wait_for(lambda: producer_id(connection), "a producer id")[0] for _ in range(count)]
    assert len(set(ids)) == len(ids)


def test_the_controllers_mutation_quota_throttles_the_client(cluster):
    quota = dict(Entity=[dict(EntityType="client-id", EntityName="eager")], Ops=[dict(Key="controller_mutation_rate", Value=0.001)])
    assert ask(cluster[1], "AlterClientQuotas", 1, Entries=[quota])["Entries"][0]["ErrorCode"] == 0
    names = (f"eager{n}" for n in range(1000))
    with Connection(cluster[1].address, "eager") as connection:
        def throttled():
            response = connection.ask(KEYS["CreateTopics"], 7, Topics=[new_topic(next(names))])
            return response["Topics"][0]["ErrorCode"] == THROTTLED and response

        assert wait_for(throttled, "the quota is exceeded")["ThrottleTimeMs"] > 0
        connection.socket.settimeout(0.3)
        with pytest.raises(TimeoutError):
            connection.ask(KEYS["ApiVersions"], 0)


def is_served(connection):
    return connection.ask(KEYS["Metadata"], 1, Topics=[]) is not None


@pytest.mark.corelog
@pytest.mark.parametrize("limit", ["max.connections", "max.connections.per.ip"])
def test_clients_at_a_connection_limit_do_not_keep_followers_out(cluster, limit):
    leader, on_probation_max, per_broker_max = cluster[2], 64, 256
    with ExitStack() as stack:
        connect = lambda client_id="client": stack.enter_context(Connection(leader.address, client_id))
        admin = connect("broker-1-admin")
        change = lambda value: admin.ask(KEYS["IncrementalAlterConfigs"], 1, Resources=[resource(BROKER, "2", (limit, value))])
        change("1")
        wait_for(lambda: not is_served(connect()), "the limit holds for clients")
        assert not is_served(connect("broker-9-fetcher-0"))
        admin = connect("broker-1-admin")
        assert is_served(admin)

        silent = [connect() for _ in range(on_probation_max + 2)]
        assert silent[-1].ask(KEYS["ApiVersions"], 0) and not silent[1].ask(KEYS["ApiVersions"], 0)
        topic = dict(new_topic(limit, -1, -1), Assignments=[dict(BrokerIds=[2, 1, 3])], Configs=[dict(Name="min.insync.replicas", Value="3")])
        assert ask(cluster[1], "CreateTopics", 7, Topics=[topic])["Topics"][0]["ErrorCode"] == 0
        cluster.wait_for_leader(limit, 2, via=cluster[1])
        batch = cluster.produce("t", [b"x"], via=cluster[1], acks=1) == 0 and cluster[1].batches("t")[0]
        data = [dict(Name=limit, PartitionData=[dict(Records=batch)])]
        produce = lambda: admin.ask(KEYS["Produce"], 9, Acks=-1, TimeoutMs=20000, TopicData=data)
        wait_for(lambda: produce()["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0, "both followers replicate")

        assert not all(is_served(connect("broker-1-x")) for _ in range(3 * per_broker_max + on_probation_max + 2))
        change(None)
    wait_for(lambda: config(leader, BROKER, "2", limit) != "1", "the limit is lifted")


def test_a_stopped_broker_is_described_as_by_kafka(cluster):
    cluster.create_topic("offline", [[2]])
    cluster.create_topic("partly", [[2, 1], [3, 2]], min_insync_replicas=2)
    topics = [dict(Name="offline"), dict(Name="partly")]
    cluster[2].stop()
    cluster.wait_for_brokers([1, 3])
    for version in versions(cluster[3], "Metadata"):
        assert_as_kafka(cluster, "Metadata", version, Topics=topics)
    assert_as_kafka(cluster, "DescribeTopicPartitions", 0, Topics=topics)
    for fenced in (False, True):
        assert_as_kafka(cluster, "DescribeCluster", 2, IncludeFencedBrokers=fenced)


def test_without_a_controller_producers_are_told_to_retry_and_admin_requests_wait(cluster):
    cluster[100].freeze()
    with ThreadPoolExecutor() as pool, Connection(cluster[1].address) as connection:
        created = pool.submit(ask, cluster[1], "CreateTopics", 7, Topics=[new_topic("t")])
        assert not all(producer_id(connection) for _ in range(2001))
        assert not created.done()
        cluster[100].thaw()
        assert "already exists" in created.result()["Topics"][0]["ErrorMessage"]
        wait_for(lambda: producer_id(connection), "a producer id")
