"""Coordinators move between corelog (brokers 1 and 2) and Apache Kafka (broker 3) in the middle of each protocol, and the
requests between brokers have each of them on either side. `test_cluster_faults.py` does it with real clients."""

import pytest

from harness import clients, observe
from harness.cluster import CORELOG, JAVA, wait_for
from harness.coordinators import (
    LOADING, NOT_AVAILABLE, NOT_COORDINATOR, NOT_LEADER, OFFSETS, SHARE_STATE, TRANSACTIONS,
    TransactionalProducer, ask_leader, errors, is_stable, share_from_earliest,
)
from harness.process import run
from harness.wire import Connection

pytestmark = pytest.mark.timeout(400)

ONE_LED_BY_EACH = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
MEMBER = "bWVtYmVyLW9mLWEtZ3JvdQ"
#: FindCoordinator's key type and a key
KEYS = {OFFSETS: (0, "g"), TRANSACTIONS: (1, "t"), SHARE_STATE: (2, f"g:{MEMBER}:0")}
INVALID_PRODUCER_EPOCH, INVALID_TXN_STATE, COORDINATOR_FENCED = 47, 48, 52


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(
        CORELOG, CORELOG, JAVA, racks="abc", offsets_topic_num_partitions=1, transaction_state_log_num_partitions=1,
        share_coordinator_state_topic_num_partitions=1, group_streams_initial_rebalance_delay_ms=0, group_share_assignment_interval_ms=0,
        offsets_commit_timeout_ms=1000, replica_fetch_wait_max_ms=100,
    ).start()
    for topic in KEYS:
        wait_for(lambda: coordinator(cluster, topic, cluster[1]) > 0, f"{topic} is created")
    return cluster


def coordinator(cluster, topic, via):
    key_type, key = KEYS[topic]
    return cluster.ask(10, 6, via, KeyType=key_type, CoordinatorKeys=[key])["Coordinators"][0]["NodeId"]


def commit_request(name, offset, partition=0):
    return {"GroupId": name, "Topics": [{"Name": name, "Partitions": [{"PartitionIndex": partition, "CommittedOffset": offset}]}]}


def fetch_request(name, stable=True):
    return {"GroupId": name, "Topics": [{"Name": name, "PartitionIndexes": [0]}], "RequireStable": stable}


def committed(cluster, name, stable=True):
    return ask_leader(cluster, OFFSETS, 9, 7, **fetch_request(name, stable))["Topics"][0]["Partitions"][0]["CommittedOffset"]


def visible(cluster, topic):
    """What librdkafka reads with read_committed from each partition, once no transaction is open."""
    wait_for(lambda: all(is_stable(cluster, topic, partition) for partition in range(3)), "all markers are written", 60)
    settings = ("-X", "isolation.level=read_committed", "-X", "fetch.wait.max.ms=10")
    lines = run(clients.kcat(cluster, "-C", "-t", topic, "-e", *settings, "-f", "%p %s\\n")).out.splitlines()
    return [[line[2:] for line in lines if line[0] == partition] for partition in "012"]


def test_every_broker_names_the_leader_as_coordinator(cluster):
    for topic, leader in zip(KEYS, (2, 3, 1)):
        cluster.move_leader(topic, leader)
        assert [coordinator(cluster, topic, via) for via in cluster.brokers] == [leader] * 3
    assert errors(cluster.ask(9, 7, cluster[1], **fetch_request("g"))) == {NOT_COORDINATOR}


def join_classic(ask, group, topic):
    protocols = [{"Name": "p", "Metadata": b""}]
    joined = ask(11, 3, GroupId=group, SessionTimeoutMs=300_000, RebalanceTimeoutMs=60000, ProtocolType="test", Protocols=protocols)
    who = {"GroupId": group, "GenerationId": joined["GenerationId"], "MemberId": joined["MemberId"]}
    ask(14, 3, Assignments=[{"MemberId": who["MemberId"], "Assignment": topic.encode()}], **who)
    return lambda: ask(12, 3, **who) and ask(14, 3, **who)["Assignment"]


def join_by_heartbeat(ask, group, key, version, is_assigned, **subscription):
    """Returns a function that sends a heartbeat and gives the group's description."""
    who = {"GroupId": group, "MemberId": MEMBER, "MemberEpoch": 0}

    def beat(**fields):
        who["MemberEpoch"] = ask(key, version, **who, **fields)["MemberEpoch"]
        described = ask(key + 1, version, GroupIds=[group])["Groups"][0]
        assignment = described["Members"][0]["Assignment"]
        return is_assigned(assignment) and (described["GroupEpoch"], who["MemberEpoch"], described["GroupState"])

    beat(**subscription)
    wait_for(beat, f"{group} has its assignment", 60)
    return beat


@pytest.mark.parametrize("route", [(1, 3, 2), (3, 1, 3)], ids=["from-corelog", "from-java"])
def test_groups_of_every_protocol_move_without_a_rebalance(cluster, route):
    """An unchanged epoch also shows that both compute the same hash of topics and racks."""
    topic = f"groups-{route[0]}"
    cluster.create_topic(topic, [[1, 2], [3, 1], [2, 3]])
    cluster.move_leader(OFFSETS, route[0])
    ask = lambda key, version, **body: ask_leader(cluster, OFFSETS, key, version, **body)
    has_all = lambda field: lambda assignment: sum(len(part["Partitions"]) for part in assignment[field]) == 3
    topology = {"Subtopologies": [{"SubtopologyId": "0", "SourceTopics": [topic]}]}
    members = [
        join_classic(ask, f"{topic}-classic", topic),
        join_by_heartbeat(
            ask, f"{topic}-consumer", 68, 1, has_all("TopicPartitions"), SubscribedTopicNames=[topic], RebalanceTimeoutMs=60000, TopicPartitions=[]
        ),
        join_by_heartbeat(ask, f"{topic}-share", 76, 1, has_all("TopicPartitions"), SubscribedTopicNames=[topic]),
        join_by_heartbeat(
            ask, f"{topic}-streams", 88, 0, has_all("ActiveTasks"), Topology=topology, RebalanceTimeoutMs=60000, ProcessId="p",
            ActiveTasks=[], StandbyTasks=[], WarmupTasks=[],
        ),
    ]
    before = [beat() for beat in members]
    for offset, broker in enumerate(route[1:]):
        ask(8, 8, **commit_request(topic, offset))
        cluster.move_leader(OFFSETS, broker)
        assert [beat() for beat in members] == before, f"on broker {broker}"
        assert committed(cluster, topic) == offset


@pytest.mark.parametrize("version", [0, 1, 2])
def test_a_transaction_begins_at_one_coordinator_and_ends_at_another(cluster, version):
    update = {"Feature": "transaction.version", "MaxVersionLevel": version, "UpgradeType": 1 if version else 2}
    assert not errors(cluster.ask(57, 1, FeatureUpdates=[update]))
    topic = f"transactions-{version}"
    cluster.create_topic(topic, ONE_LED_BY_EACH)
    cluster.move_leader(TRANSACTIONS, 1)
    producer = TransactionalProducer(cluster, topic, version)
    for step, (ends_at, groups_at, commit) in enumerate([(3, 2, True), (2, 3, True), (1, 2, False)]):
        for partition in range(3):
            if version < 2:
                producer.send(partition, "not added", add=False, expect=[INVALID_TXN_STATE])
            producer.send(partition, str(step))
        producer.send_offset(step)
        cluster.move_leader(TRANSACTIONS, ends_at)
        cluster.move_leader(OFFSETS, groups_at)
        producer.end(commit)
        assert committed(cluster, topic) == (step if commit else step - 1)
    assert visible(cluster, topic) == [["0", "1"]] * 3


def test_old_producers_and_old_coordinators_are_fenced(cluster):
    cluster.create_topic("fenced", ONE_LED_BY_EACH)
    cluster.move_leader(TRANSACTIONS, 3)
    zombie = TransactionalProducer(cluster, "fenced")
    zombie.send(0, "zombie")
    cluster.move_leader(TRANSACTIONS, 2)
    successor = TransactionalProducer(cluster, "fenced")
    for partition in range(3):
        zombie.send(partition, "zombie", expect=[INVALID_PRODUCER_EPOCH])
        successor.send(partition, "successor")
    successor.end(True)
    assert visible(cluster, "fenced") == [["successor"]] * 3
    # The new leader of partition 2 knows the coordinator's epoch only from replication.
    cluster.move_leader("fenced", 1, partition=2)
    markers = [{**successor.who, "CoordinatorEpoch": 0, "Topics": [{"Name": "fenced", "PartitionIndexes": [index]}]} for index in (0, 2)]
    (result,) = cluster.ask(27, 1, cluster[1], Markers=markers)["Markers"]
    assert [p["ErrorCode"] for topic in result["Topics"] for p in topic["Partitions"]] == [COORDINATOR_FENCED] * 2


def take_and_accept(broker, group, topic_id):
    """One share session. Returns the offsets that it got and accepted."""
    who, epochs = {"GroupId": group, "MemberId": MEMBER}, iter(range(1 << 20))
    topics = lambda **fields: [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": 0, **fields}]}]
    with Connection(broker.address, timeout=60) as connection:

        def acquire():
            response = connection.ask(78, 1, ShareSessionEpoch=next(epochs), MaxWaitMs=500, MinBytes=1, MaxRecords=99, BatchSize=99, Topics=topics(), **who)
            return [records for topic in response["Responses"] for records in topic["Partitions"][0]["AcquiredRecords"]]

        acquired = wait_for(acquire, "records are acquired", 60)
        accepted = topics(AcknowledgementBatches=[{**records, "AcknowledgeTypes": [1]} for records in acquired])
        assert not errors(connection.ask(79, 1, ShareSessionEpoch=-1, Topics=accepted, **who))
    return [offset for records in acquired for offset in range(records["FirstOffset"], records["LastOffset"] + 1)]


def test_a_share_partition_keeps_its_progress_wherever_its_leader_and_its_state_are(cluster):
    name = "queue"
    cluster.create_topic(name, [[1, 2, 3]])
    topic_id = cluster.metadata(name)["Topics"][0]["TopicId"]
    share_from_earliest(cluster, name)
    cluster.move_leader(OFFSETS, 2)
    cluster.move_leader(SHARE_STATE, 3)
    ask = lambda key, version, **body: ask_leader(cluster, OFFSETS, key, version, **body)
    progress = lambda: ask(90, 1, Groups=[{"GroupId": name, "Topics": [{"TopicName": name, "Partitions": [0]}]}])["Groups"][0]["Topics"][0]["Partitions"][0]
    join_by_heartbeat(ask, name, 76, 1, lambda assignment: assignment["TopicPartitions"], SubscribedTopicNames=[name])
    assert cluster.produce(name, [b"a", b"b"]) == 0
    for step, (leader, state_at, group_at) in enumerate([(1, 3, 2), (3, 1, 2), (2, 1, 3), (1, 3, 2)]):
        for topic, broker in ((name, leader), (SHARE_STATE, state_at), (OFFSETS, group_at)):
            cluster.move_leader(topic, broker)
        assert take_and_accept(cluster[leader], name, topic_id) == [2 * step, 2 * step + 1]
        assert cluster.produce(name, [b"a", b"b"]) == 0
        assert progress()["Lag"] == 2

    topics = [{"TopicId": topic_id, "Partitions": [{"PartitionIndex": 0}]}]
    for follower in (cluster[2], cluster[3]):
        response = cluster.ask(78, 1, follower, GroupId=name, MemberId=MEMBER, MaxRecords=1, BatchSize=1, Topics=topics)
        result = response["Responses"][0]["Partitions"][0]
        assert (result["ErrorCode"], result["CurrentLeader"]["LeaderId"]) == (NOT_LEADER, 1)
        assert response["NodeEndpoints"] == [{"NodeId": 1, "Host": cluster[1].host, "Port": cluster[1].port, "Rack": "a"}]

    ask(76, 1, GroupId=name, MemberId=MEMBER, MemberEpoch=-1)
    for group_at, state_at in ((2, 3), (3, 2)):
        cluster.move_leader(OFFSETS, group_at)
        cluster.move_leader(SHARE_STATE, state_at)
        ask(91, 0, GroupId=name, Topics=[{"TopicName": name, "Partitions": [{"PartitionIndex": 0, "StartOffset": 3}]}])
        assert progress()["StartOffset"] == 3
        ask(92, 0, GroupId=name, Topics=[{"TopicName": name}])
        assert progress()["StartOffset"] == -1


@pytest.mark.corelog
def test_lag_counts_partitions_of_other_brokers(cluster):
    cluster.create_topic("lag", [[1], [2], [3]])
    cluster.move_leader(OFFSETS, 1)
    for partition in range(3):
        assert cluster.produce("lag", [b"x"] * (10**partition + 1), partition) == 0
        ask_leader(cluster, OFFSETS, 8, 8, **commit_request("lag", 1, partition))
    assert wait_for(lambda: observe.metric(cluster[1], "kafka_consumergroup_lag_sum", consumergroup="lag"), "the lag is known") == 111
    cluster[2].freeze()
    try:
        assert 'kafka_consumergroup_lag_sum{consumergroup="lag"}' not in observe.get(cluster[1], "/metrics")[1]
    finally:
        cluster.start()


@pytest.mark.corelog
def test_a_commit_that_timed_out_is_hidden_until_it_is_replicated_and_then_counts(cluster):
    cluster.create_topic("late", [[1]])
    cluster.move_leader(OFFSETS, 1)
    cluster.wait_for_isr(OFFSETS)
    # With all three required, the high watermark waits for the frozen broker even if that is fenced.
    min_isr = lambda count: [{"ResourceType": 2, "ResourceName": OFFSETS, "Configs": [{"Name": "min.insync.replicas", "Value": count}]}]
    assert not errors(cluster.ask(44, 1, Resources=min_isr("3")))
    ask_leader(cluster, OFFSETS, 8, 8, **commit_request("late", 1))
    cluster[3].freeze()
    try:
        assert errors(cluster.ask(8, 8, cluster[1], **commit_request("late", 2))) == {NOT_AVAILABLE}
        assert committed(cluster, "late", stable=False) == 1
        cluster.wait_for_equal_replicas(OFFSETS, replicas=[1, 2])
        cluster.reassign(OFFSETS, [2, 1, 3])
        cluster.elect(OFFSETS)
        fetch = lambda: errors(cluster.ask(9, 7, cluster[2], **fetch_request("late", stable=False)))
        wait_for(lambda: fetch() != {NOT_COORDINATOR}, "broker 2 is the coordinator")
        cluster.wait_for_leader(OFFSETS, 2)
        assert fetch() == {LOADING}
    finally:
        cluster.start()
        cluster.ask(44, 1, Resources=min_isr("2"))
    assert committed(cluster, "late") == 2


def test_markers_reach_the_successor_of_a_killed_leader_and_group_coordinator(cluster):
    cluster.create_topic("killed", ONE_LED_BY_EACH)
    cluster.move_leader(OFFSETS, 2)
    # The decision commits without broker 2, so the first markers go to a dead leader.
    cluster.move_leader(TRANSACTIONS, 1)
    cluster.reassign(TRANSACTIONS, [1, 3])
    producer = TransactionalProducer(cluster, "killed")
    for partition in range(3):
        producer.send(partition, "kept")
    producer.send_offset(7)
    cluster[2].kill()
    producer.end(True)
    assert visible(cluster, "killed") == [["kept"]] * 3
    assert committed(cluster, "killed") == 7
    # The offset lies beyond what broker 2 finds after its crash. Only a standalone node may cut it back for that.
    cluster.start()
    cluster.move_leader(OFFSETS, 2)
    assert committed(cluster, "killed") == 7


@pytest.mark.corelog
def test_a_coordinator_that_may_have_a_successor_serves_no_offsets(cluster):
    cluster.move_leader(OFFSETS, 1)
    cluster.wait_for_isr(OFFSETS)
    fetch = lambda: errors(cluster.ask(9, 7, cluster[1], **fetch_request("cut-off")))
    try:
        for node in (100, 2, 3):
            cluster[node].freeze()
        wait_for(lambda: fetch() == {NOT_COORDINATOR}, "the isolated coordinator refuses", 60)
        for node in (2, 3):
            cluster[node].thaw()
        wait_for(lambda: not fetch(), "it serves without a controller while its followers fetch", 60)
    finally:
        cluster.start()
