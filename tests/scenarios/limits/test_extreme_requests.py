"""Every API and version, generated from the schema, with each string at its longest and each array as large as the node
admits. Under a cap of 512 MB the node stays up, its core is never held for long, and the memory returns."""

import os
import uuid

import pytest

from compat.differential.batches import batch
from harness import observe, sasl, wire
from harness.capped import HOLD_MS_MAX, REQUEST_BYTES_MAX, CAP_BYTES, CappedNode, Watcher, frame
from harness.cluster import CORELOG
from harness.extremes import STRING_MAX, Requests
from harness.paths import LONG

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(3600 if LONG else 600)]

#: The short form fills each array in one seeded version, and to this part in the others.
OTHER_VERSIONS_SCALE = 0.005
RECORDS = batch([(b"k", b"v")])


def create_state(node):
    """State that a small request can ask for many times."""
    for _ in range(100):
        node.admin.ask(0, 8, Acks=1, TopicData=[{"Name": "t", "PartitionData": [{"Index": index, "Records": RECORDS} for index in range(4)]}])
    with node.connect("alice") as alice:
        join = dict(GroupId="g-classic", SessionTimeoutMs=1_800_000, RebalanceTimeoutMs=1000, ProtocolType="p")
        member = alice.ask(11, 2, **join, Protocols=[{"Name": "p", "Metadata": bytes(900_000)}])
        assert alice.ask(14, 0, GroupId="g-classic", GenerationId=member["GenerationId"], MemberId=member["MemberId"])["ErrorCode"] == 0
        offsets = [{"PartitionIndex": index, "CommittedMetadata": "m" * 4096} for index in range(4)]
        committed = alice.ask(8, 8, GroupId="g-offsets", Topics=[{"Name": "t", "Partitions": offsets}])
        assert {partition["ErrorCode"] for partition in committed["Topics"][0]["Partitions"]} == {0}


def sweep(send, api_versions, topic_id, seed):
    """Calls `send(label, frame)` with all extreme requests."""
    for api in api_versions:
        key, message = api["ApiKey"], wire.messages()["request", api["ApiKey"]]
        if os.environ.get("API", message.name.removesuffix("Request")) + "Request" != message.name:
            continue
        versions = range(api["MinVersion"], api["MaxVersion"] + 1)
        fields = {version: {path for path in Requests(key, version, topic_id, RECORDS, 0).paths()} for version in versions}
        full = {seed.choice(versions)}
        for version in seed.sample(versions, len(versions)):
            if LONG or any(path[-1].array for path in fields[version].difference(*(fields[it] for it in full))):
                full.add(version)
        for version in versions:
            requests = Requests(key, version, topic_id, RECORDS, REQUEST_BYTES_MAX)
            name = f"{message.name} v{version}"
            send(f"{name} with the longest client id", frame(key, version, requests.encode((), None), b"c" * STRING_MAX))
            for cases in (requests.strings(), requests.arrays(0.97 if version in full else OTHER_VERSIONS_SCALE)):
                for label, body in cases:
                    send(f"{name} {label}", frame(key, version, body))


class Sender:
    """Sends each request on a new connection, and remembers those that held the core for too long."""

    def __init__(self, watcher, connect):
        self.watcher, self.connect, self.holds, self.answered = watcher, connect, [], 0

    def __call__(self, label, request):
        try:
            response, held_ms = self.watcher.least_hold(self.connect, request)
        except (AssertionError, OSError) as error:
            raise AssertionError(f"{label}: {error}") from error
        self.answered += response is not None
        self.holds.append((round(held_ms), label))

    def assert_core_was_never_held(self):
        self.holds.sort(reverse=True)
        print(f"{len(self.holds)} requests, {self.answered} answered; the longest holds in ms:", *self.holds[:25], sep="\n")
        assert self.answered > len(self.holds) / 2, "most requests should reach their handlers"
        assert [hold for hold in self.holds if hold[0] > HOLD_MS_MAX] == []


@pytest.mark.parametrize("user", ["bob", pytest.param("alice", marks=pytest.mark.long), "admin"])
def test_no_request_takes_a_broker_down(make_broker, seed, user):
    node = CappedNode(make_broker(), auto_create_topics_enable="false", delegation_token_secret_key="secret")
    create_state(node)
    resident_before = node.broker.resident_mib()
    send = Sender(node.watcher, lambda: node.connect(user))
    sweep(send, node.admin.ask(18, 0)["ApiKeys"], node.topic_id, seed)
    send.assert_core_was_never_held()
    assert node.admin.ask(16, 0)["ErrorCode"] == 0, "the groups that the requests left can be listed"
    node.until_requests_hold_nothing()
    grown = lambda: node.broker.resident_mib() - resident_before - node.metric("corelog_state_used_bytes") / 2**20
    print(f"peak {node.peak_mib()} MiB")
    observe.eventually(lambda: grown() < 48, "resident memory returns")


def test_a_request_waits_for_more_than_32767_share_partitions(make_broker):
    """glommio allows a task only that many wakers. The sweep seldom has a share group when it comes to this API."""
    node = CappedNode(make_broker(), share_coordinator_state_topic_replication_factor=1, share_coordinator_state_topic_min_isr=1)

    def alter_offsets(count):
        topics = [{"TopicName": "t", "Partitions": [{"PartitionIndex": 0, "StartOffset": 0}] * count}]
        response = node.admin.ask(91, 0, GroupId="g", Topics=topics)
        assert response, "the connection was closed"
        return {partition["ErrorCode"] for topic in response["Responses"] for partition in topic["Partitions"]}

    observe.eventually(lambda: alter_offsets(1) == {0}, "the share coordinator has loaded")
    assert alter_offsets(33_000) == {0}


def test_no_request_of_a_user_without_rights_takes_a_controller_down(make_cluster, seed):
    cluster = make_cluster(controllers=[CORELOG], **sasl.AUTHORIZER, super_users="User:ANONYMOUS", connection_failed_authentication_delay_ms=0,
                           controller_listener_names="CONTROLLER,USERS", listener_security_protocol_map="CONTROLLER:PLAINTEXT,USERS:SASL_PLAINTEXT")
    controller, users = cluster[100], f"127.0.0.1:{sasl.free_port()}"
    controller.prefix = ["prlimit", f"--data={CAP_BYTES}", "--core=0"]
    controller.properties |= {"listeners": f"CONTROLLER://{controller.address},USERS://{users}", "listener.name.users.sasl.enabled.mechanisms": "PLAIN",
                              "listener.name.users.plain.sasl.jaas.config": sasl.jaas("PLAIN", sasl.PLAIN_USERS)}
    controller.start()
    with wire.Connection(controller.address) as admin:
        send = Sender(Watcher(controller.pid, admin), lambda: sasl.Session(users).plain("bob"))
        sweep(send, admin.ask(18, 0)["ApiKeys"], uuid.UUID(int=99), seed)
    send.assert_core_was_never_held()
