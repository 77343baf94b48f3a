"""The console's changes and its pages about a cluster. The console is broker 1's; leaders and coordinators are on broker 2."""

import os

import pytest

from harness.cluster import CORELOG, wait_for
from harness.console import THEN, Console, ask, commit, produce
from harness.observe import audit_file, audit_lines
from harness.process import free_port
from harness.sasl import AUTHORIZER, PLAIN_USERS, Refused, Session, allow, jaas

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(300)]
TOPIC, GROUP, CLUSTER, ALL, DESCRIBE = 2, 3, 4, 2, 8
MARKUP = "<img src=x>"


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(
        CORELOG, CORELOG, **AUTHORIZER, super_users="User:ANONYMOUS", corelog_console_allow_changes="true", offsets_topic_num_partitions=1,
        listener_security_protocol_map="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CLIENTS:SASL_PLAINTEXT", sasl_enabled_mechanisms="PLAIN,SCRAM-SHA-512",
        share_coordinator_state_topic_num_partitions=1, corelog_shards=3,
    )
    for mechanism, options in ("PLAIN", PLAIN_USERS), ("SCRAM-SHA-512", {}):
        cluster.properties[f"listener.name.clients.{mechanism.lower()}.sasl.jaas.config"] = jaas(mechanism, options)
    for node in cluster.brokers:
        node.clients = f"127.0.0.1:{free_port()}"
        node.configure(listeners=f"PLAINTEXT://{node.address},CLIENTS://{node.clients}")
    cluster[1].configure(corelog_registry_listener="127.0.0.1:0")
    cluster.start().create_topic("__consumer_offsets", [[2]])
    for resource in (TOPIC, "*"), (GROUP, "*"):
        allow(cluster[1], "bob", DESCRIBE, *resource)
        allow(cluster[1], "alice", ALL, *resource)
    allow(cluster[1], "alice", ALL, CLUSTER, "kafka-cluster")
    return cluster


@pytest.fixture(scope="module")
def alice(cluster, browser):
    """May do everything, and is logged in in the browser too."""
    console = Console(cluster[1]).log_in(user="alice", secret="alice-secret")
    wait_for(lambda: console.status("disks") == 200, "her ACLs")
    browser.open(console.url()).sees("Log in").type("alice").press("Tab").type("alice-secret").press("Enter").sees("User:alice")
    return console


def audited(cluster, api, resource, user="alice", event="changed"):
    fields = dict(api=api, resource=resource, event=event, principal=f"User:{user}", listener="corelog.console")
    return wait_for(lambda: audit_lines(audit_file(cluster[1]), **fields), f"an audit line with {fields}")[-1]


def test_a_record_is_produced_and_records_are_deleted(page, cluster, alice):
    cluster.create_topic("notes", [[2], [1], [2]])
    page.open(alice.url("records", name="notes")).sees("no records").activate("Produce")
    page.type("21").fill(Value=f"{MARKUP}\nsecret", Headers="a=b").activate("Send").sees(f"{MARKUP}\nsecret", "a: b")
    # Java's producer puts this key there.
    assert audited(cluster, "Produce", "notes")["details"] == {"partition": 0, "offset": 0, "key_bytes": 2, "value_bytes": 18}
    for partition in "011":
        alice("produce", {"name": "notes", "partition": partition, "key_format": "long", "key": "-7", "value_format": "hex", "value": "00ff"})
    assert sorted((it["partition"], it["offset"]) for it in alice.search("notes", key=-7)) == [(0, "1"), (1, "0"), (1, "1")]
    page.activate("Delete records").type("0").fill(Before=1, Type_its="notes").press("Enter").sees("holds offsets 1 to 1")
    audited(cluster, "DeleteRecords", "notes")
    assert "after its end" in alice.request("delete-records", {"name": "notes", "partition": "0", "before": "9"})[1]["error"]
    alice("delete-records", {"name": "notes"})
    assert alice.search("notes") == []
    assert {alice.status(change, {"name": "__consumer_offsets"}) for change in ("produce", "delete-records")} == {400}


def test_offsets_are_reset_after_a_preview_and_a_group_is_deleted(page, cluster, alice):
    cluster.create_topic("jobs", [[2]], retention_ms=-1)
    produce(cluster[2], "jobs", [b"x"] * 10)
    commit([cluster[2]], MARKUP, jobs=8)
    committed = lambda: alice("group", name=MARKUP)["offsets"][0]["offset"]
    previews = [alice("reset-preview", name=MARKUP, to=to, value=value) for to, value in [("earliest", ""), ("latest", ""), ("time", THEN + 2500), ("offset", 99)]]
    assert [it["offsets"][0]["offset"] for it in previews] == ["0", "10", "3", "10"]
    page.open(alice.url("group", name=MARKUP)).sees("jobs").activate("Reset offsets").press(*["ArrowDown"] * 4).fill(Shift=-3).press("Enter")
    page.sees("jobs\t0\t8\t5\t5", within="dialog")
    assert committed() == "8"
    page.activate("Commit").sees("Lag\n5")
    assert audited(cluster, "OffsetCommit", MARKUP)["details"] == {"topic": "jobs", "partition": 0, "offset": 5, "previous_offset": 8}
    page.activate("Delete group").type(MARKUP).press("Enter").sees("No groups")
    audited(cluster, "DeleteGroups", MARKUP)


@pytest.mark.parametrize("kind, key", [("consumer", 68), ("share", 76)])
def test_a_group_with_members_is_not_changed(cluster, alice, kind, key):
    cluster.create_topic(kind, [[2]], retention_ms=-1)
    produce(cluster[2], kind, [b"x"] * 3)
    member = dict(GroupId=kind, MemberId="m", RebalanceTimeoutMs=60000, SubscribedTopicNames=[kind], TopicPartitions=[])
    wait_for(lambda: ask(cluster[2], key, 1, **member)["ErrorCode"] == 0, "the member")
    reset = {"name": kind, "offsets": f'{{"{kind}": {{"0": "2"}}}}'}
    for change in "reset-offsets", "delete-group":
        assert "Stop its consumers" in alice.request(change, reset)[1]["error"]
    ask(cluster[2], key, 1, GroupId=kind, MemberId="m", MemberEpoch=-1)
    is_reset = lambda: alice.status("reset-offsets", reset) == 200 and [it["offset"] for it in alice("group", name=kind)["offsets"]] == ["2"]
    wait_for(is_reset, "the reset")
    assert kind != "share" or alice.search("__share_group_state", key="share", field="startOffset = 2")


def test_other_brokers_change_nothing_for_a_user_without_the_permission(cluster, alice):
    cluster.create_topic("guarded", [[2]], retention_ms=-1)
    produce(cluster[2], "guarded", [b"x"])
    commit([cluster[2]], "guarded", guarded=1)
    bob = Console(cluster[1]).log_in(user="bob", secret="bob-secret")
    fields = {"name": "guarded", "offsets": '{"guarded": {"0": "0"}}', "plan": "0: 1", "partition": "0", "mechanism": "SCRAM-SHA-512", "password": "p",
              "entity": '{"user": "bob"}', "key": "producer_byte_rate", "value": "1", "principal": "User:bob", "host": "*", "type": "TOPIC",
              "pattern": "LITERAL", "operation": "ALL", "permission": "ALLOW"}
    changes = "produce delete-records reset-offsets delete-group reassign cancel-reassignment remove-throttles create-acl delete-acl set-password delete-password alter-quota"
    assert {change: bob.status(change, fields) for change in changes.split()} == dict.fromkeys(changes.split(), 403)
    assert bob.status("alter-config", {"type": "broker", "name": "2", "key": "log.retention.ms", "value": "1"}) == 403
    views = "search disks quorum reassignments balancer acls users quotas".split()
    assert {view: bob.status(view, name="guarded") for view in views} == dict.fromkeys(views, 403)
    assert Console(cluster[1]).log_in(user="carol", secret="carol-secret").status("subject", name="guarded-value") == 403
    audited(cluster, "DeleteGroups", "guarded", "bob", "denied")
    assert len(alice.search("guarded")) == 1 and alice("group", name="guarded")["offsets"][0]["offset"] == "1"


def test_a_copy_needs_read_on_its_original_and_a_schema_write_on_its_topic(cluster, alice):
    for name in "private", "public":
        cluster.create_topic(name, [[2]], retention_ms=-1)
    produce(cluster[2], "private", [b"x"])
    allow(cluster[1], "bob", ALL, TOPIC, "public")
    bob = Console(cluster[1]).log_in(user="bob", secret="bob-secret")
    register = lambda subject: bob.status("register-schema", {"name": subject, "type": "AVRO", "schema": '"long"'})
    wait_for(lambda: register("public-value") == 200, "his ACL and the registry")
    assert register("private-value") == 403
    writer = cluster.wait_for_leader("_schemas")
    wait_for(lambda: audit_lines(audit_file(writer), api="RegisterSchema", event="changed", principal="User:bob"), "the audit line")
    copy = {"name": "public", "original_topic": "private", "original_partition": "0", "original_offset": "0", "value_format": "original"}
    assert [user.status("produce", copy) for user in (bob, alice)] == [403, 200]


def test_acls_users_and_quotas_are_edited(page, cluster, alice):
    def logs_in():
        with Session(cluster[1].clients) as session:
            try:
                return bool(session.scram("SCRAM-SHA-512", "dave", "pässword"))
            except Refused:
                return False

    page.open(alice.url("acls", q="dave")).sees("No acls match").activate("Add ACL").type("User:dave")
    page.fill(Operation="WRITE", Pattern="PREFIXED", Resource_name=MARKUP).press("Enter").sees("User:dave", "WRITE", MARKUP, "Prefix", within="tr")
    page.activate("Delete ALLOW User:dave").press("Enter").sees("No acls match")
    page.open(alice.url("users")).sees("no SCRAM users").activate("Add user").type("dave").fill(Password="pässword").press("Enter").sees("dave", within="tr")
    wait_for(logs_in, "dave's login")
    page.activate("Delete dave").press("Enter").sees("no SCRAM users")
    page.open(alice.url("quotas")).sees("no quotas").activate("Add quota").type("dave").fill(Client_id="<default>", Limit=2000).press("Enter")
    page.sees('user "dave", default client-id', "2 kB/s", within="tr").activate("Edit").activate("Remove").sees("no quotas")
    for api, resource in ("CreateAcls", MARKUP), ("DeleteAcls", MARKUP), ("AlterUserScramCredentials", "dave"):
        audited(cluster, api, resource)
    wait_for(lambda: len(audit_lines(audit_file(cluster[1]), api="AlterClientQuotas", event="changed", principal="User:alice")) == 2, "both lines")
    assert not any(secret in audit_file(cluster[1]).read_text() for secret in ("pässword", "secret"))


def test_a_throttled_reassignment_is_watched_cancelled_and_completed(page, cluster, alice):
    cluster.create_topic("moving", [[2]], retention_ms=-1)
    for _ in range(16):
        produce(cluster[2], "moving", [os.urandom(900_000)])
    assert "Broker 9 is not registered" in alice.request("reassign", {"name": "moving", "plan": "0: 9"})[1]["error"]
    page.open(alice.url("topic", name="moving")).sees("Partition 0").activate("Move replicas").sees("Active brokers: 1, 2")
    page.type("0: 1").fill(Throttle=1000).press("Enter").sees("moving-0\t2\t1\t14.4 MB", "%", within="tr").sees("Replication is throttled")
    page.activate("Cancel moving-0").press("Enter").sees("No partition is being reassigned", "still throttled")
    page.activate("Remove throttles").sees("of all topics and brokers")
    alice("reassign", {"name": "moving", "plan": "0: 1,2"})
    page.press("Enter")
    cluster.wait_for_isr("moving", [1, 2])
    wait_for(lambda: not alice("reassignments")["throttled"], "the end of the throttle")
    audited(cluster, "AlterPartitionReassignments", "moving")
    audited(cluster, "IncrementalAlterConfigs", "2")


def test_disks_and_the_quorum_fit_a_phone_and_a_stopped_broker_is_named(page, cluster, alice):
    page.emulate(phone=True)
    for view, texts in {"disks": ["Broker 2", "Online"], "quorum": ["Node 100", "Observer"], "acls": ["User:bob"], "reassignments": ["No partition"], "balancer": ["Nothing has to move"]}.items():
        assert page.open(alice.url(view)).sees(*texts).evaluate("document.documentElement.scrollWidth") == 375, view
    cluster.create_topic("halved", [[1], [2]], retention_ms=-1)
    produce(cluster[1], "halved", [b"still here"])
    cluster[2].stop()
    page.open(alice.url("disks")).sees("Broker 2 is fenced")
    page.open(alice.url("records", name="halved")).sees("still here", "halved-1 has no leader")
