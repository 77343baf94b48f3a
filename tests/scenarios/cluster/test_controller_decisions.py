"""A corelog controller and an Apache Kafka controller get the same random requests of scripted brokers and operators. After
each one their responses, and the partitions in their metadata logs, must be equal. DECISION_SEEDS=200 is a long run."""

import copy
import os
import random
import struct
import uuid

import pytest

from harness import wire
from harness.cluster import CLUSTER_ID, CORELOG, JAVA, wait_for

pytestmark = pytest.mark.corelog

API_VERSIONS, CREATE_TOPICS, DELETE_TOPICS, ELECT_LEADERS, ALTER_CONFIGS, REASSIGN, LIST_REASSIGNMENTS = 18, 19, 20, 43, 44, 45, 46
ALTER_PARTITION, UPDATE_FEATURES, REGISTER, HEARTBEAT, UNREGISTER, PRODUCER_IDS, ASSIGN_DIRS = 56, 57, 62, 63, 64, 67, 73
PARTITION_RECORD, PARTITION_CHANGE_RECORD, CONTROL_BATCH = 3, 5, 0x20
PREFERRED, PREFERRED_LEADER_NOT_AVAILABLE = 0, 80
BROKERS, TOPICS, STEPS = [1, 2, 3, 4], ["clean-a", "clean-b", "unclean"], 100


def directory(broker, number):
    return uuid.UUID(int=1000 * broker + number)


class Controller:
    def __init__(self, node):
        self.connection, self.log = wire.Connection(node.address, timeout=90), node.data / "__cluster_metadata-0" / f"{0:020}.log"
        self.ask, self.position, self.epochs, self.ids, self.partitions = self.connection.ask, 0, {}, {}, {}
        wait_for(lambda: self.ask(LIST_REASSIGNMENTS, 0)["ErrorCode"] == 0, "the controller is active")
        self.features = [
            {"Name": it["Name"], "MinSupportedVersion": it["MinVersion"], "MaxSupportedVersion": it["MaxVersion"]}
            for it in self.ask(API_VERSIONS, 4, ClientSoftwareName="test", ClientSoftwareVersion="1")["SupportedFeatures"]
        ]

    def state(self):
        """The only partition of each topic, by the metadata log."""
        data = memoryview(self.log.read_bytes())[self.position :]
        while len(data) >= 61 and 61 <= (size := 12 + struct.unpack_from(">i", data, 8)[0]) <= len(data):
            records = wire.Reader(wire.messages()["metadata", PARTITION_RECORD], 0, data[61:size])
            while records.at < size - 61 and not data[22] & CONTROL_BATCH:
                *_, value_length = [records.uvarint() for _ in range(6)]
                self.apply(records.take(value_length // 2))
                records.take(1)
            data, self.position = data[size:], self.position + size
        return {name: self.partitions[topic_id] for name, topic_id in self.ids.items()}

    def apply(self, value):
        if value[1] not in (PARTITION_RECORD, PARTITION_CHANGE_RECORD):
            return
        message = wire.messages()["metadata", value[1]]
        record = wire.Reader(message, value[2], value[3:]).struct(message.fields)
        partition = self.partitions.setdefault(record.pop("TopicId"), record)
        if partition is not record:
            changed = {f.name: record[f.name] for f in message.fields if f.tag is not None and record[f.name] != f.absent(message)}
            partition.update(changed)
            partition["PartitionEpoch"] += 1
            partition["LeaderEpoch"] += "Leader" in changed
        partition["EligibleLeaderReplicas"] = sorted(partition["EligibleLeaderReplicas"] or [])

    def ask_as(self, broker, key, version, **body):
        return self.ask(key, version, BrokerId=broker, BrokerEpoch=self.epochs[broker], **body)

    def use_elr(self, level):
        update = {"Feature": "eligible.leader.replicas.version", "MaxVersionLevel": level, "UpgradeType": 1 if level else 2}
        assert self.ask(UPDATE_FEATURES, 2, FeatureUpdates=[update])["ErrorCode"] == 0

    def create(self, name, replicas):
        self.ask(DELETE_TOPICS, 5, TopicNames=[name], TimeoutMs=60_000)
        configs = [{"Name": "unclean.leader.election.enable", "Value": str(name == "unclean").lower()}]
        topic = {"Name": name, "NumPartitions": -1, "ReplicationFactor": -1, "Assignments": [{"BrokerIds": replicas}], "Configs": configs}
        self.ids[name] = self.ask(CREATE_TOPICS, 7, Topics=[topic])["Topics"][0]["TopicId"]

    def crash(self, broker):
        """Unregistering ends the session without a wait."""
        self.ask(UNREGISTER, 0, BrokerId=broker)
        identity = {"BrokerId": broker, "ClusterId": CLUSTER_ID, "IncarnationId": uuid.uuid4()}
        listeners, dirs = [{"Name": "PLAINTEXT", "Host": "localhost", "Port": 1}], [directory(broker, n) for n in range(1 + broker % 2)]
        response = self.ask(REGISTER, 4, **identity, Listeners=listeners, Features=self.features, LogDirs=dirs)
        assert response["ErrorCode"] == 0
        self.epochs[broker] = response["BrokerEpoch"]

    def heartbeat(self, broker, fields):
        response = self.ask_as(broker, HEARTBEAT, 2, CurrentMetadataOffset=1 << 40, **fields)
        response.pop("unknown tag 10001", None)  # corelog's controller offers crash detection
        response.pop("unknown tag 10003", None)  # and asks whom the broker reaches
        return response

    def restart(self, broker):
        first = self.heartbeat(broker, {"WantShutDown": True})
        self.crash(broker)
        return first

    def alter(self, name, isr, age):
        partition = self.state()[name]
        members = [{"BrokerId": broker, "BrokerEpoch": self.epochs[broker]} for broker in isr]
        proposal = {"LeaderEpoch": partition["LeaderEpoch"], "PartitionEpoch": partition["PartitionEpoch"] - age, "NewIsrWithEpochs": members}
        topics = [{"TopicId": self.ids[name], "Partitions": [proposal]}]
        return self.ask_as(max(partition["Leader"], 1), ALTER_PARTITION, 3, Topics=topics)["Topics"][0]["Partitions"]

    def elect(self, name, kind):
        response = self.ask(ELECT_LEADERS, 2, ElectionType=kind, TopicPartitions=[{"Topic": name, "Partitions": [0]}])
        return response["ReplicaElectionResults"][0]["PartitionResult"][0]["ErrorCode"]

    def reassign(self, name, replicas):
        response = self.ask(REASSIGN, 1, Topics=[{"Name": name, "Partitions": [{"Replicas": replicas}]}])
        return response, self.ask(LIST_REASSIGNMENTS, 0, Topics=[{"Name": name, "PartitionIndexes": [0]}])

    def assign(self, name, broker, target):
        topics = [{"TopicId": self.ids[name], "Partitions": [{}]}]
        response = self.ask_as(broker, ASSIGN_DIRS, 0, Directories=[{"Id": target, "Topics": topics}])
        return response["Directories"][0]["Topics"][0]["Partitions"]

    def producer_ids(self, broker):
        return self.ask_as(broker, PRODUCER_IDS, 0)

    def configure(self, node, key):
        return self.ask(ALTER_CONFIGS, 1, Resources=[{"ResourceType": 4, "ResourceName": node, "Configs": [{"Name": key, "Value": "5"}]}])


def next_step(draw, state):
    broker, name = draw.choice(BROKERS), draw.choice(TOPICS)
    partition = state[name]
    isr = [replica for replica in partition["Replicas"] if replica == partition["Leader"] or draw.random() < 0.7]
    is_moving = partition["AddingReplicas"] or partition["RemovingReplicas"]
    steps = [
        (12, "heartbeat", broker, {}),
        (3, "heartbeat", broker, {"WantFence": True}),
        (1, "heartbeat", broker, {"WantFence": True, "WantShutDown": True}),
        (1, "crash", broker),
        (1, "restart", broker),
        (12, "alter", name, isr, draw.choice([0] * 8 + [1, -1])),
        (3, "elect", name, draw.randrange(2)),
        (3, "reassign", name, None if is_moving else draw.sample(BROKERS, draw.randint(2, 4))),
        (2, "assign", name, broker, directory(broker, draw.randint(0, broker % 2))),
        (1, "producer_ids", broker),
        (1, "configure", draw.choice(["1", "100", "7", "-1", "x"]), draw.choice(["max.connections", "unknown"])),
    ]
    return draw.choices(steps, [step[0] for step in steps])[0][1:]


def with_known_differences(partition, before, method):
    """What corelog has in place of Kafka's `partition`."""
    # Kafka leaves removed replicas in the ELR.
    changes = {"EligibleLeaderReplicas": [it for it in partition["EligibleLeaderReplicas"] if it in partition["Replicas"]]}
    # An unclean cancel puts a live replica into the ISR. Kafka takes the first, and holds an unclean election if that is down.
    is_cancel = method == "reassign" and before["AddingReplicas"] and not partition["AddingReplicas"]
    if is_cancel and set(before["Isr"]) <= set(before["AddingReplicas"]):
        changes["LeaderRecoveryState"] = before["LeaderRecoveryState"]
    return partition | changes


@pytest.fixture(scope="module")
def controllers(module_clusters):
    settings = {"broker_session_timeout_ms": 3_600_000, "broker_heartbeat_interval_ms": 120_000, "controller_quorum_append_linger_ms": 0}
    # Periodic elections would come at different steps.
    settings |= {"leader_imbalance_check_interval_seconds": 86_400, "unclean_leader_election_interval_ms": 86_400_000}
    nodes = [module_clusters(controllers=[kind], min_insync_replicas=2, **settings)[100].start() for kind in (CORELOG, JAVA)]
    both = [Controller(node) for node in nodes]
    with both[0].connection, both[1].connection:
        yield both


@pytest.mark.parametrize("seed", range(int(os.environ.get("DECISION_SEEDS", "4"))))
def test_corelog_decides_as_kafka_does(controllers, seed):
    draw, (ours, theirs) = random.Random(seed), controllers
    placement = {name: draw.sample(BROKERS, 3) for name in TOPICS}
    for controller in controllers:
        controller.use_elr(int(seed % 4 != 3))
        for broker in BROKERS:
            controller.crash(broker)
            controller.heartbeat(broker, {})
        for name, replicas in placement.items():
            controller.create(name, replicas)
    for _ in range(STEPS):
        before = copy.deepcopy(ours.state())
        method, *arguments = next_step(draw, before)
        print(method, arguments)
        response, expected = (getattr(controller, method)(*arguments) for controller in controllers)
        state, kafka_state = ours.state(), theirs.state()
        if method == "elect" and arguments[1] == PREFERRED and expected == 0:
            # Kafka reports success for any change of the partition.
            elected = kafka_state[arguments[0]]
            expected = 0 if elected["Leader"] == elected["Replicas"][0] else PREFERRED_LEADER_NOT_AVAILABLE
        assert response == expected
        for name, partition in state.items():
            assert partition == with_known_differences(kafka_state[name], before[name], method), f"{name} after {method} {arguments}"
        if state != kafka_state:
            break  # Later decisions would start from different states.
