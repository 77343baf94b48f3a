"""The audit log: which lines requests leave, and what becomes of the file."""

import base64
import struct

import pytest

from harness.broker import free_port
from harness.observe import ADMIN, audit_file, audit_lines, eventually, metric
from harness.process import run
from harness.wire import Connection, encode, messages

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
KEYS = {message.name.removesuffix("Request"): key for (kind, key), message in messages().items() if kind == "request"}
SECRET = "never-in-the-file"
AUTHORIZER = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}


def topics(*names):
    return [dict(Name=name, NumPartitions=1, ReplicationFactor=1) for name in names]


def create(broker, *names):
    with Connection(broker.address) as connection:
        connection.ask(KEYS["CreateTopics"], 7, Topics=topics(*names))


def configs(resource_type, name, key, value):
    return dict(Resources=[dict(ResourceType=resource_type, ResourceName=name, Configs=[dict(Name=key, Value=value)])])


def shown(key, value):
    return dict(configs=[dict(operation="SET", key=key, value=value)])


PARTITION = [dict(Name="t", Partitions=[dict(PartitionIndex=0, Replicas=[1], CommittedOffset=7)])]
ACL = dict(ResourceType=2, ResourceName="t", Principal="User:bob", Host="*", Operation=3, PermissionType=3)
ACL_SHOWN = dict(pattern_type="LITERAL", principal="User:bob", host="*", operation="READ", permission="ALLOW")
ANY_ACL = dict(ResourceTypeFilter=1, ResourceNameFilter=None, PatternTypeFilter=1, PrincipalFilter=None, HostFilter=None, Operation=1, PermissionType=1)
QUOTA = dict(Entity=[dict(EntityType="user", EntityName="bob")], Ops=[dict(Key="producer_byte_rate", Value=5)])
USER = dict(Name="bob", Mechanism=1, Iterations=4096, Salt=SECRET.encode(), SaltedPassword=SECRET.encode())
JAAS = "listener.name.other.plain.sasl.jaas.config"
#: API, version, request; then resource, result and some details of its line, if it has one
REQUESTS = [
    ("CreateTopics", 7, dict(Topics=topics("t"), validateOnly=True)),
    ("CreateTopics", 7, dict(Topics=topics("t")), "TOPIC t", "OK", dict(partitions=1)),
    ("CreateTopics", 2, dict(Topics=topics("t")), "TOPIC t", "TOPIC_ALREADY_EXISTS", {}),
    ("CreatePartitions", 3, dict(Topics=[dict(Name="t", Count=2, Assignments=None)]), "TOPIC t", "OK", dict(partitions=2)),
    ("DeleteRecords", 2, dict(Topics=PARTITION), "TOPIC t", "OK", dict(partition=0, log_start_offset=0)),
    ("AlterPartitionReassignments", 0, dict(Topics=PARTITION), "TOPIC t", "OK", dict(replicas=[1])),
    ("ElectLeaders", 2, dict(TopicPartitions=[dict(Topic="t", Partitions=[0])]), "TOPIC t", "ELECTION_NOT_NEEDED", {}),
    ("AlterReplicaLogDirs", 2, dict(Dirs=[dict(Path="/none", Topics=[dict(Name="t", Partitions=[0])])]), "TOPIC t", "LOG_DIR_NOT_FOUND", {}),
    ("WriteTxnMarkers", 1, dict(Markers=[dict(ProducerId=5, Topics=[dict(Name="t", PartitionIndexes=[1])])]), "TOPIC t", "OK", dict(producer_id=5)),
    ("AlterConfigs", 2, configs(2, "t", "retention.ms", "9999999"), "TOPIC t", "OK", shown("retention.ms", "9999999")),
    ("IncrementalAlterConfigs", 1, configs(4, "1", "max.connections", "99"), "BROKER 1", "OK", shown("max.connections", "99")),
    ("IncrementalAlterConfigs", 1, configs(4, "1", "my.pasword", SECRET), "BROKER 1", "OK", shown("my.pasword", "[hidden]")),
    ("IncrementalAlterConfigs", 1, configs(4, "", "ssl.key.password", SECRET), "BROKER ", "INVALID_REQUEST", shown("ssl.key.password", "[hidden]")),
    ("IncrementalAlterConfigs", 1, configs(2, "t", JAAS, SECRET), "TOPIC t", "INVALID_CONFIG", shown(JAAS, "[hidden]")),
    ("AlterClientQuotas", 1, dict(Entries=[QUOTA]), "CLIENT_QUOTA user=bob", "OK", dict(quotas=dict(producer_byte_rate=5))),
    ("AlterUserScramCredentials", 0, dict(Upsertions=[USER]), "USER bob", "OK", dict(mechanism="SCRAM-SHA-256")),
    ("CreateAcls", 3, dict(Creations=[ACL]), "TOPIC t", "OK", ACL_SHOWN),
    ("DeleteAcls", 3, dict(Filters=[ANY_ACL]), "TOPIC t", "OK", ACL_SHOWN),
    ("OffsetCommit", 8, dict(GroupId="g", Topics=PARTITION), "GROUP g", "OK", dict(topic="t", offset=7)),
    ("OffsetCommit", 8, dict(GroupId="g", Topics=PARTITION)),
    ("OffsetCommit", 8, dict(GroupId="h", GenerationIdOrMemberEpoch=1, MemberId="m", Topics=PARTITION)),
    ("LeaveGroup", 4, dict(GroupId="g", Members=[dict(GroupInstanceId="i")]), "GROUP g", "UNKNOWN_MEMBER_ID", dict(group_instance_id="i")),
    ("OffsetDelete", 0, dict(GroupId="g", Topics=PARTITION), "GROUP g", "OK", dict(topic="t", partition=0)),
    ("DeleteShareGroupOffsets", 0, dict(GroupId="g", Topics=[dict(TopicName="t")]), "GROUP g", "GROUP_ID_NOT_FOUND", {}),
    ("AlterShareGroupOffsets", 0, dict(GroupId="g", Topics=[dict(TopicName="t", Partitions=[{}])]), "GROUP g", "GROUP_ID_NOT_FOUND", {}),
    ("DeleteGroups", 2, dict(GroupsNames=["g"]), "GROUP g", "OK", {}),
    ("UpdateFeatures", 2, dict(FeatureUpdates=[dict(Feature="share.version", UpgradeType=2)]), "FEATURE share.version", "OK", dict(level=0)),
    ("UnregisterController", 0, dict(ControllerId=1), "CONTROLLER 1", "INVALID_REQUEST", {}),
    ("UnregisterBroker", 0, dict(BrokerId=9), "BROKER 9", "BROKER_ID_NOT_REGISTERED", {}),
    ("DeleteTopics", 5, dict(TopicNames=["t"]), "TOPIC t", "OK", {}),
    ("Metadata", 9, dict(Topics=[dict(Name="auto")], AllowAutoTopicCreation=True), "TOPIC auto", "OK", dict(auto_created=True)),
]


def test_each_administrative_request_leaves_its_line_and_no_secret(make_broker):
    broker = make_broker(super_users="User:ANONYMOUS", offsets_topic_num_partitions=1, **AUTHORIZER).start()
    file, client_id = audit_file(broker), 'two\nlines"'
    with Connection(broker.address, client_id) as connection:
        eventually(lambda: connection.ask(KEYS["FindCoordinator"], 1, Key="g")["ErrorCode"] == 0, "a coordinator")
        eventually(lambda: connection.ask(KEYS["OffsetFetch"], 3, GroupId="g")["ErrorCode"] == 0, "its offsets")
        for api, version, request, *_ in REQUESTS:
            assert connection.ask(KEYS[api], version, **request), api
        address = "%s:%d" % connection.socket.getsockname()
    eventually(lambda: audit_lines(file, resource="auto"), "the last line")
    lines = audit_lines(file, principal="User:ANONYMOUS", address=address, listener="PLAINTEXT", client_id=client_id)
    expected = [(api, *line) for api, _, _, *line in REQUESTS if line]
    assert [(it["api"], f"{it['resource_type']} {it['resource']}", it["result"]) for it in lines] == [it[:3] for it in expected]
    for line, (*_, result, details) in zip(lines, expected):
        assert details.items() <= line["details"].items() and line["event"] == ("changed" if result == "OK" else "change_failed")
    assert SECRET not in file.read_text() and file.stat().st_mode & 0o777 == 0o600
    broker.restart()
    assert audit_lines(file) == lines


def test_a_refused_request_is_one_line_and_a_filtered_list_none(make_broker):
    broker = make_broker().start()
    create(broker, "hidden")
    assert not audit_file(broker).exists(), "off without security"
    broker.restart(corelog_audit_enable="false", **AUTHORIZER)
    assert not audit_file(broker).exists()
    broker.restart(corelog_audit_enable="auto")
    with Connection(broker.address) as connection:
        assert connection.ask(KEYS["Metadata"], 9, Topics=None)["Topics"] == []
        connection.ask(KEYS["DeleteGroups"], 2, GroupsNames=[f"g{n}" for n in range(25)])
        connection.ask(KEYS["AlterClientQuotas"], 1, Entries=[QUOTA])
    broker.stop()
    groups, quotas = audit_lines(audit_file(broker))
    assert (groups["event"], groups["resource_type"], groups["resource"], groups["details"]["operation"]) == ("denied", "GROUP", "g0", "DELETE")
    assert (len(groups["details"]["others"]), groups["details"]["unnamed"]) == (9, 15)
    assert (quotas["event"], quotas["resource_type"], quotas["details"]) == ("denied", "CLUSTER", dict(operation="ALTER_CONFIGS"))


def test_failed_logins_and_tokens(make_broker):
    broker, address = make_broker(sasl_enabled_mechanisms="PLAIN", delegation_token_secret_key=SECRET), f"127.0.0.1:{free_port()}"
    module = f'org.apache.kafka.common.security.plain.PlainLoginModule required user_alice="{SECRET}";'
    broker.properties["listener.name.sasl_plaintext.plain.sasl.jaas.config"] = module
    broker.start(listeners=f"PLAINTEXT://{broker.address},SASL_PLAINTEXT://{address}")
    with Connection(address) as wrong, Connection(address) as alice:
        for connection, password in (wrong, SECRET + "?"), (alice, SECRET):
            connection.ask(KEYS["SaslHandshake"], 1, Mechanism="PLAIN")
            connection.ask(KEYS["SaslAuthenticate"], 1, AuthBytes=f"\0alice\0{password}".encode())
        token = alice.ask(KEYS["CreateDelegationToken"], 2, MaxLifetimeMs=-1)
        alice.ask(KEYS["RenewDelegationToken"], 2, Hmac=token["Hmac"], RenewPeriodMs=-1)
        alice.ask(KEYS["ExpireDelegationToken"], 2, Hmac=token["Hmac"], ExpiryTimePeriodMs=-1)
    broker.stop()
    login, *changes = audit_lines(audit_file(broker), principal="User:alice", listener="SASL_PLAINTEXT")
    assert (login["event"], login["details"]["mechanism"]) == ("login_failed", "PLAIN")
    assert [(it["resource"], it["result"]) for it in changes] == [(changes[0]["resource"], "OK")] * 3
    assert changes[0]["details"]["token_id"] == token["TokenId"]
    for secret in SECRET, token["Hmac"].hex()[:16], base64.b64encode(token["Hmac"]).decode()[:16]:
        assert secret not in audit_file(broker).read_text()


def test_a_change_is_recorded_although_its_client_has_left(make_broker):
    broker = make_broker(corelog_audit_enable="true").start()
    request = struct.pack(">hhih", KEYS["CreateTopics"], 4, 1, -1) + encode(KEYS["CreateTopics"], 4, dict(Topics=topics("hasty")))
    with Connection(broker.address) as connection:
        connection.socket.sendall(struct.pack(">i", len(request)) + request)
    eventually(lambda: audit_lines(audit_file(broker), resource="hasty", result="OK", client_id=None), "the line")


def test_files_and_the_failures_of_one_request_are_bounded(make_broker, tmp_path):
    broker = make_broker(corelog_audit_file=tmp_path / "audit", corelog_audit_file_bytes=65536, corelog_audit_file_count=3).start()
    for turn in range(10):
        create(broker, *(f"bad name {n}" for n in range(130)), f"good-{turn}")
    broker.stop()
    files = sorted(tmp_path.iterdir(), reverse=True)
    assert [file.name for file in files] == ["audit.2", "audit.1", "audit"]
    assert all(file.stat().st_size <= 65536 for file in files)
    *_, good, rest = (line for file in files for line in audit_lines(file))
    assert (good["resource"], rest["details"]) == ("good-9", dict(unnamed=30))


def test_lost_lines_are_counted_and_told(make_broker, tmp_path):
    file = tmp_path / "audit"
    broker = make_broker(corelog_audit_file=file, **ADMIN).start()
    file.unlink()
    tmp_path.rmdir()
    create(broker, "a", "b")
    eventually(lambda: metric(broker, "corelog_audit_lines_lost_total") == 2, "the metric")
    tmp_path.mkdir()
    create(broker, "c")
    broker.stop()
    assert [(it["event"], it.get("count")) for it in audit_lines(file)] == [("lost", 2), ("changed", None)]
    assert f"{file} cannot be written" in broker.read_log()


@pytest.mark.parametrize("path, reason", [("missing/audit", "No such file"), ("data", "not a regular file"), ("data/audit/file", "read as a partition")])
def test_an_unusable_file_refuses_the_start(make_broker, path, reason):
    broker = make_broker()
    broker.properties["corelog.audit.file"] = broker.directory / path
    done = run(broker.command(), check=False)
    assert done.code == 1 and "corelog.audit.file=" in done.err and reason in done.err
