"""The requests. A body has the fields of all versions; each version sends those it knows."""

import uuid
from typing import NamedTuple

from compat.differential.batches import batch

from .cluster import streams_join
from .table import acl, acl_filter

TOPICS = ["b-topic", "a-topic", "a-absent", "b-absent"]
GROUPS = ["b-group", "a-group"]


class Case(NamedTuple):
    api: str
    #: the body, or a function of the user's name and the version that prepares it
    body: object
    label: str = ""
    versions: range = range(100)

    def body_for(self, user, version):
        return self.body(user, version) if callable(self.body) else self.body


def since(version):
    return range(version, 100)


def topics(cluster, partition, names=TOPICS):
    """Topics with partition 0, under all the names that APIs have for these fields."""
    lists = dict(Partitions=[partition], PartitionData=[partition], PartitionIndexes=[0])
    return [dict(Name=name, Topic=name, TopicName=name, TopicId=cluster.ids[name], **lists) for name in names]


def records(c):
    produce = dict(Acks=-1, TimeoutMs=30_000)
    yield Case("Produce", dict(produce, TopicData=topics(c, dict(Records=batch([(None, b"v")])))), versions=since(3))
    data = topics(c, dict(Records=batch([(None, b"v")], 0x10, 999_999, 0, 0)))
    yield Case("Produce", dict(produce, TransactionalId="a-txn", TopicData=data), "transactional", since(3))
    yield Case("Fetch", dict(Topics=topics(c, dict(PartitionMaxBytes=1))))
    follower = dict(ReplicaId=2, ReplicaState=dict(ReplicaId=2))
    yield Case("Fetch", dict(follower, Topics=topics(c, dict(Partition=7))), "follower")
    yield Case("ListOffsets", dict(ReplicaId=-1, Topics=topics(c, dict(Timestamp=-1))))
    yield Case("OffsetForLeaderEpoch", dict(Topics=topics(c, {})))
    yield Case("DeleteRecords", dict(Topics=topics(c, {}), TimeoutMs=30_000))
    yield Case("DescribeProducers", dict(Topics=topics(c, {})))


def metadata(c):
    flags = dict(AllowAutoTopicCreation=False, IncludeClusterAuthorizedOperations=True, IncludeTopicAuthorizedOperations=True)
    named = [dict(Name=name) for name in [*TOPICS, "__consumer_offsets", "a-no name", "b-no name"]]
    yield Case("Metadata", lambda _, version: dict(flags, Topics=named if version >= 4 else named[:2]))
    yield Case("Metadata", lambda _, version: dict(flags, Topics=None if version else []), "all")
    yield Case("Metadata", dict(flags, Topics=topics(c, {})), "by id", since(12))
    yield Case("DescribeTopicPartitions", dict(Topics=named))
    yield Case("DescribeTopicPartitions", dict(ResponsePartitionLimit=1), "all")
    yield Case("DescribeCluster", dict(IncludeClusterAuthorizedOperations=True))
    resources = [*((2, name) for name in TOPICS), *((32, name) for name in GROUPS), (4, "1"), (8, "1"), (16, "metrics")]
    resources = [dict(ResourceType=kind, ResourceName=name, ConfigurationKeys=["retention.ms"]) for kind, name in resources]
    yield Case("DescribeConfigs", dict(Resources=resources))
    yield Case("IncrementalAlterConfigs", dict(Resources=resources, ValidateOnly=True))
    yield Case("AlterConfigs", dict(Resources=[each for each in resources if each["ResourceType"] != 8], ValidateOnly=True))


def groups(c):
    for kind in 0, 1:
        yield Case("FindCoordinator", dict(KeyType=kind, Key="a-group", CoordinatorKeys=GROUPS), f"type {kind}")
    yield Case("FindCoordinator", dict(KeyType=2, CoordinatorKeys=["g:AAAAAAAAAAAAAAAAAAAAAQ:0"]), "share", since(6))
    yield Case("ListGroups", {})
    member = dict(GroupId="a-group", MemberId="x", Members=[dict(MemberId="x")], ProtocolType="p", ProtocolName="n")
    for api in "JoinGroup", "SyncGroup", "Heartbeat", "LeaveGroup":
        yield Case(api, dict(member, SessionTimeoutMs=10_000, Protocols=[dict(Name="n")]))
    yield Case("DescribeGroups", dict(Groups=GROUPS, IncludeAuthorizedOperations=True))
    yield Case("OffsetCommit", dict(GroupId="a-group", Topics=topics(c, dict(CommittedOffset=1))))
    for label, named, first in ("named", topics(c, {}), 0), ("all", None, 2):
        several = [dict(GroupId=group, Topics=named) for group in GROUPS]
        yield Case("OffsetFetch", dict(GroupId="a-group", Topics=named, Groups=several), label, since(first))
    yield Case("OffsetDelete", dict(GroupId="a-group", Topics=topics(c, {})))
    yield Case("DeleteGroups", dict(GroupsNames=["b-group", "a-consumer", "a-absent"]))
    for kind in "Consumer", "Share", "Streams":
        group = f"a-{kind.lower()}"
        yield Case(f"{kind}GroupDescribe", dict(GroupIds=[group, "b-group", "a-absent"], IncludeAuthorizedOperations=True))
        yield Case(f"{kind}GroupHeartbeat", dict(GroupId=group, MemberId="x", MemberEpoch=9, SubscribedTopicNames=["a-topic"]))


def share(c):
    def session(user, version):
        member = dict(GroupId="a-share", MemberId=f"m{next(c.numbers)}")
        c.ask(user, "ShareFetch", version, **member)
        acknowledged = dict(PartitionIndex=7, AcknowledgementBatches=[dict(AcknowledgeTypes=[1])])
        return dict(member, ShareSessionEpoch=1, MaxRecords=1, BatchSize=1, Topics=topics(c, acknowledged, TOPICS[:2]))

    yield Case("ShareFetch", session)
    yield Case("ShareAcknowledge", session)
    for label, named in ("named", topics(c, 0)), ("all", None):
        yield Case("DescribeShareGroupOffsets", dict(Groups=[dict(GroupId=f"{side}-idle", Topics=named) for side in "ba"]), label)
    yield Case("AlterShareGroupOffsets", dict(GroupId="a-idle", Topics=topics(c, {})))
    yield Case("DeleteShareGroupOffsets", dict(GroupId="a-idle", Topics=topics(c, {}, ["b-topic", "a-absent"])))
    for api in "Initialize{}", "Read{}", "Write{}", "Delete{}", "Read{}Summary":
        yield Case(api.format("ShareGroupState"), dict(GroupId="a-idle", Topics=topics(c, dict(Partition=-1), ["a-topic"])))


def transactions(c):
    yield Case("ListTransactions", {})
    yield Case("DescribeTransactions", dict(TransactionalIds=["b-txn", "a-txn", "a-absent"]))
    yield Case("InitProducerId", dict(TransactionalId=None), "idempotent")
    yield Case("InitProducerId", dict(TransactionalId="a-new", TransactionTimeoutMs=60_000))
    producer = dict(TransactionalId="a-txn", ProducerId=999_999)
    internal = [dict(Name="__consumer_offsets", Partitions=[0])]
    for label, named in ("one", topics(c, 0, ["a-topic"])), ("mixed", topics(c, 0) + internal):
        transaction = dict(producer, Topics=named)
        older = {f"V3AndBelow{field}": value for field, value in transaction.items()}
        yield Case("AddPartitionsToTxn", dict(older, Transactions=[transaction]), label)
    for api in "AddOffsetsToTxn", "EndTxn", "TxnOffsetCommit":
        yield Case(api, dict(producer, GroupId="a-group", Topics=topics(c, {})))
    yield Case("WriteTxnMarkers", dict(Markers=[dict(producer, Topics=topics(c, 0, ["a-absent"]))]))


def administration(c):
    one = topics(c, 0, ["a-topic"])
    quota = dict(Entity=[dict(EntityType="user", EntityName="u")], Ops=[dict(Key="producer_byte_rate", Value=1e6)])
    voter = dict(ClusterId="other", VoterId=2, VoterDirectoryId=uuid.UUID(int=9))
    bodies = dict(
        DescribeAcls=acl_filter(PrincipalFilter="User:only_ReadTopic"),
        CreateAcls=dict(Creations=[acl("other", "Read Topic")]),
        DeleteAcls=dict(Filters=[acl_filter(PrincipalFilter="User:other")]),
        AlterReplicaLogDirs=dict(Dirs=[dict(Path="/absent", Topics=one)]),
        DescribeLogDirs=dict(Topics=one),
        ElectLeaders=dict(TopicPartitions=one),
        AlterPartitionReassignments=dict(Topics=topics(c, {}, ["a-topic"])),
        ListPartitionReassignments=dict(Topics=one),
        DescribeClientQuotas={},
        AlterClientQuotas=dict(Entries=[quota], ValidateOnly=True),
        DescribeUserScramCredentials=dict(Users=[dict(Name="u")]),
        AlterUserScramCredentials=dict(Deletions=[dict(Name="u", Mechanism=1)]),
        DescribeQuorum=dict(Topics=topics(c, {}, ["a-topic"])),
        UpdateFeatures=dict(FeatureUpdates=[dict(Feature="absent", MaxVersionLevel=1)]),
        UnregisterBroker=dict(BrokerId=9),
        UnregisterController=dict(ControllerId=1),
        StreamsGroupTopologyDescriptionUpdate=dict(GroupId="a-group", MemberId="m"),
        ListConfigResources=dict(ResourceTypes=[4]),
        AddRaftVoter=voter,
        RemoveRaftVoter=voter,
        ApiVersions=dict(ClientSoftwareName="test", ClientSoftwareVersion="1"),
        SaslAuthenticate={},
        GetTelemetrySubscriptions={},
        PushTelemetry={},
        DescribeDelegationToken=dict(Owners=None),
        RenewDelegationToken=dict(Hmac=b"absent"),
        ExpireDelegationToken=dict(Hmac=b"absent"),
    )
    yield from (Case(api, body) for api, body in bodies.items())
    yield Case("CreateDelegationToken", dict(OwnerPrincipalType="User", OwnerPrincipalName="owner", MaxLifetimeMs=-1), versions=since(3))


def changes_of_topics(c):
    def deletion(by):
        def body(*_):
            names = [c.topic("a-doomed"), c.topic("b-doomed"), "a-absent", "b-absent"]
            return dict(TopicNames=names, Topics=[{by: each[by]} for each in topics(c, 0, names)], TimeoutMs=30_000)

        return body

    wanted = [dict(Name=name, NumPartitions=1, ReplicationFactor=1, Count=2, Assignments=[]) for name in TOPICS]
    yield Case("CreateTopics", dict(Topics=wanted, validateOnly=True))
    yield Case("CreatePartitions", dict(Topics=[dict(each, Assignments=None) for each in wanted], ValidateOnly=True, TimeoutMs=30_000))
    yield Case("DeleteTopics", deletion("Name"), versions=(1, 6))
    yield Case("DeleteTopics", deletion("TopicId"), "by id", since(6))
    yield Case("Metadata", lambda user, _: dict(Topics=[dict(Name=f"a-auto-{user}")]), "auto-creation", since(13))
    yield Case("StreamsGroupHeartbeat", lambda user, _: streams_join(f"a-{user}", "a-topic", [f"a-log-{user}"]), "internal topics", since(1))


def cases(cluster):
    """Lists are asked for before the cases that add to them."""
    for family in records, metadata, groups, share, transactions, administration, changes_of_topics:
        yield from family(cluster)
