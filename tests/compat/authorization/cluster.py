"""A node with an authorizer and SASL users, and the topics, groups and transactions that the cases name."""

import itertools
import uuid

from harness.broker import free_port
from harness.node import Node
from harness.observe import eventually
from harness.wire import Connection, messages

from .table import USERS, acl, acl_filter

AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
KEYS = {message.name.removesuffix("Request"): key for (kind, key), message in messages().items() if kind == "request"}
HOUR_MS = 3_600_000


def errors(answer):
    """All error codes in an answer but 0."""
    if isinstance(answer, dict):
        own = {value for name, value in answer.items() if name.endswith("ErrorCode") and value}
        return own | errors(list(answer.values()))
    return set().union(*map(errors, answer)) if isinstance(answer, list) else set()


def streams_join(group, source, changelogs=()):
    part = dict(SubtopologyId="0", SourceTopics=[source], StateChangelogTopics=[dict(Name=name) for name in changelogs])
    return dict(
        GroupId=group, MemberId="m", RebalanceTimeoutMs=HOUR_MS, Topology=dict(Subtopologies=[part]), ProcessId="p",
        ActiveTasks=[], StandbyTasks=[], WarmupTasks=[],
    )  # fmt: skip


class Cluster(Node):
    """Clients of the PLAINTEXT listener are super users; the others log in at `sasl_address` with the password `secret`."""

    def __init__(self, directory, **properties):
        super().__init__(directory, authorizer_class_name=AUTHORIZER, super_users="User:ANONYMOUS", **properties)
        self.sasl_address = f"127.0.0.1:{next(port for port in iter(free_port, None) if abs(port - self.port) > 1)}"
        logins = " ".join(f'user_{name}="secret"' for name in ["owner", "alice", "bob", *(user.name for user in USERS)])
        self.properties["listeners"] += f",SASL://{self.sasl_address}"
        self.properties["listener.security.protocol.map"] += ",SASL:SASL_PLAINTEXT"
        self.properties |= {
            "sasl.enabled.mechanisms": "PLAIN",
            "listener.name.sasl.plain.sasl.jaas.config": f"org.apache.kafka.common.security.plain.PlainLoginModule required {logins};",
            "delegation.token.secret.key": "secret",
            "share.coordinator.state.topic.num.partitions": 1,
            "share.coordinator.state.topic.replication.factor": 1,
            "share.coordinator.state.topic.min.isr": 1,
            "transaction.max.timeout.ms": HOUR_MS,
            "log.retention.ms": -1,
            "group.streams.initial.rebalance.delay.ms": 0,
            "corelog.admin.listener": "",
        }
        for protocol in "consumer", "share", "streams":
            self.properties[f"group.{protocol}.assignment.interval.ms"] = 0
            self.properties[f"group.{protocol}.session.timeout.ms"] = HOUR_MS
            self.properties[f"group.{protocol}.max.session.timeout.ms"] = HOUR_MS
        self.write()
        self.connections, self.numbers = {}, itertools.count()
        self.ids = {"a-absent": uuid.UUID(int=77), "b-absent": uuid.UUID(int=78)}

    def ask(self, user, api, version, **body):
        """`None` is a super user."""
        if user not in self.connections:
            connection = self.connections[user] = Connection(self.sasl_address if user else self.address, timeout=90)
            if user:
                assert not errors(connection.ask(17, 1, Mechanism="PLAIN"))
                assert not errors(connection.ask(36, 2, AuthBytes=f"\0{user}\0secret".encode()))
        answer = self.connections[user].ask(KEYS[api], version, **body)
        if answer is None:
            self.connections.pop(user).close()
        return answer

    def disconnect(self):
        while self.connections:
            self.connections.popitem()[1].close()

    def admin(self, api, version, **body):
        """Asks as a super user until it succeeds: coordinators take time to load."""
        return eventually(lambda: not errors(answer := self.ask(None, api, version, **body)) and answer, f"{api} {body!r:.300}")

    def settle(self):
        """Apache Kafka answers a change before the broker acts on it. Returns when it acts on all earlier ones."""
        name = f"marker-{next(self.numbers)}"
        self.admin("CreateAcls", 3, Creations=[acl("marker", "Read Group", name)])
        eventually(lambda: self.admin("DescribeAcls", 3, **acl_filter(ResourceNameFilter=name))["Resources"], name)

    def set_acls(self, user, *acls):
        self.admin("DeleteAcls", 3, Filters=[acl_filter(PrincipalFilter=f"User:{user}")])
        self.admin("CreateAcls", 3, Creations=list(acls))
        self.settle()

    def topic(self, name):
        """Creates it unless it exists."""
        wanted = dict(Name=name, NumPartitions=1, ReplicationFactor=1)
        (created,) = self.ask(None, "CreateTopics", 7, Topics=[wanted])["Topics"]
        if not created["ErrorCode"]:
            self.ids[name] = created["TopicId"]
            self.settle()
        return name

    def user_acls(self):
        return (each for user in USERS for each in user.acls())

    def populate(self):
        # Apache Kafka sets this by itself, and CreateTopics tells where a value comes from.
        default = dict(ResourceType=4, Configs=[dict(Name="min.insync.replicas", Value="1")])
        self.admin("IncrementalAlterConfigs", 1, Resources=[default])
        self.admin("CreateAcls", 3, Creations=list(self.user_acls()))
        assert not errors(self.ask("owner", "CreateDelegationToken", 2, MaxLifetimeMs=-1))
        topics = [self.topic("a-topic"), self.topic("b-topic")]
        for kind, key in enumerate(["g", "t", "g:AAAAAAAAAAAAAAAAAAAAAQ:0"]):
            self.admin("FindCoordinator", 6, KeyType=kind, CoordinatorKeys=[key])
        offsets = [dict(Name=name, TopicName=name, Partitions=[{}]) for name in topics]
        for side in "ab":
            self.admin("OffsetCommit", 8, GroupId=f"{side}-group", Topics=offsets)
            self.admin("AlterShareGroupOffsets", 0, GroupId=f"{side}-idle", Topics=offsets)
            producer = self.admin("InitProducerId", 4, TransactionalId=f"{side}-txn", TransactionTimeoutMs=HOUR_MS)
            self.admin(
                "AddPartitionsToTxn", 3, V3AndBelowTransactionalId=f"{side}-txn", V3AndBelowProducerId=producer["ProducerId"],
                V3AndBelowProducerEpoch=producer["ProducerEpoch"], V3AndBelowTopics=[dict(Name=name, Partitions=[0]) for name in topics],
            )  # fmt: skip
        self.assignment(None, "ConsumerGroupHeartbeat", "a-consumer", SubscribedTopicNames=["a-topic"])
        self.assignment(None, "ShareGroupHeartbeat", "a-share", SubscribedTopicNames=["a-topic"])
        self.admin("StreamsGroupHeartbeat", 0, **streams_join("a-streams", "a-topic"))
        self.admin("ListGroups", 5), self.admin("ListTransactions", 2)

    def assignment(self, user, api, group, **subscription):
        """Joins, and gives the ids of the topics first assigned."""
        request = dict(GroupId=group, MemberId="m", RebalanceTimeoutMs=HOUR_MS, TopicPartitions=[], **subscription)

        def assigned():
            answer = self.ask(user, api, 1, **request)
            request["MemberEpoch"] = answer["MemberEpoch"]
            return answer["Assignment"] and {topic["TopicId"] for topic in answer["Assignment"]["TopicPartitions"]}

        return eventually(assigned, f"an assignment in {group}")
