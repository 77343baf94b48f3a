"""Regular expressions from clients: subscriptions and ListTransactions read them as RE2, and they hold up no core."""

import os
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from harness.observe import eventually
from harness.wire import Connection

pytestmark = pytest.mark.basic

FIND_COORDINATOR, CREATE_TOPICS, INIT_PRODUCER_ID, LIST_TRANSACTIONS, CONSUMER_GROUP_HEARTBEAT = 10, 19, 22, 66, 68
LOAD_IN_PROGRESS, INVALID_REGULAR_EXPRESSION = 14, 128
RETRIABLE = (LOAD_IN_PROGRESS, 15, 16)
NAMES = ["app-t", "app-t_2", "app.t", "APP-T", "other"]
MATCHES = {
    r"app-\w{1,64}": ["app-t", "app-t_2"],
    r"\Qapp.t\E": ["app.t"],
    r"(?i)app-\164": ["app-t", "APP-T"],
    r"[\pL-]{1,9}\b|x{,1}": ["app-t", "APP-T", "other"],
    r"\<app.t|[o&&x]ther": ["other"],
    "|".join([*(f"team{n}.orders" for n in range(1500)), "other"]): ["other"],
}
INVALID = ["a)|(b", "(?x)a", r"\u0061", r"\p{Letter}", "a{1001}", "a**", pytest.param("(" * 32_767, marks=pytest.mark.corelog)]


def settled(connection, key, version, **body):
    """The answer, once the coordinator is there."""
    return eventually(lambda: (answer := connection.ask(key, version, **body))["ErrorCode"] not in RETRIABLE and answer, "a coordinator")


def create_id(connection, name):
    settled(connection, FIND_COORDINATOR, 3, Key=name, KeyType=1)
    assert settled(connection, INIT_PRODUCER_ID, 2, TransactionalId=name, TransactionTimeoutMs=60_000)["ErrorCode"] == 0


@pytest.fixture(scope="module")
def topics(broker):
    """The name of each topic by its id. Transactional ids have the same names."""
    with Connection(broker.address) as connection:
        wanted = [dict(Name=name, NumPartitions=1, ReplicationFactor=1) for name in NAMES]
        created = connection.ask(CREATE_TOPICS, 7, Topics=wanted, timeoutMs=30_000)["Topics"]
        settled(connection, FIND_COORDINATOR, 3, Key="g", KeyType=0)
        for name in [*NAMES, "app-é"]:
            create_id(connection, name)
    return {topic["TopicId"]: topic["Name"] for topic in created}


def join(connection, pattern):
    member = dict(GroupId=str(uuid.uuid4()), MemberId="m")
    return member, settled(connection, CONSUMER_GROUP_HEARTBEAT, 1, **member, RebalanceTimeoutMs=60_000, SubscribedTopicRegex=pattern, TopicPartitions=[])


def assigned(connection, pattern):
    """The ids of the first topics that a member with this pattern gets."""
    member, answer = join(connection, pattern)
    assert answer["ErrorCode"] == 0, answer

    def heartbeat():
        answer.update(settled(connection, CONSUMER_GROUP_HEARTBEAT, 1, **member, MemberEpoch=answer["MemberEpoch"]))
        return answer["Assignment"] and answer["Assignment"]["TopicPartitions"]

    return [topic["TopicId"] for topic in eventually(heartbeat, "an assignment")]


def listed(connection, pattern):
    answer = settled(connection, LIST_TRANSACTIONS, 2, TransactionalIdPattern=pattern)
    return answer["ErrorCode"] or sorted(state["TransactionalId"] for state in answer["TransactionStates"])


@pytest.mark.parametrize("pattern", MATCHES, ids=lambda pattern: pattern[:20])
def test_a_pattern_means_what_it_means_in_re2(broker, topics, pattern):
    with Connection(broker.address) as connection:
        assert sorted(topics[topic] for topic in assigned(connection, pattern)) == sorted(MATCHES[pattern])
        assert listed(connection, pattern) == sorted(MATCHES[pattern])


@pytest.mark.parametrize("pattern", INVALID, ids=lambda pattern: pattern[:20])
def test_what_re2_refuses_is_refused(broker, topics, pattern):
    with Connection(broker.address) as connection:
        assert (join(connection, pattern)[1]["ErrorCode"], listed(connection, pattern)) == (INVALID_REGULAR_EXPRESSION,) * 2


def core_cpu_seconds(broker):
    """The CPU time of all threads but those of the blocking pool."""
    ticks = 0
    for stat in Path(f"/proc/{broker.pid}/task").glob("*/stat"):
        try:
            name, _, fields = stat.read_text().rpartition(")")
        except (FileNotFoundError, ProcessLookupError):
            continue
        ticks += 0 if "(blocking-" in name else sum(map(int, fields.split()[11:13]))
    return ticks / os.sysconf("SC_CLK_TCK")


@pytest.mark.corelog
@pytest.mark.parametrize(
    "pattern, error",
    [
        ("(?i)" + r"\p{Any}" * 400, 0),
        (r"\W" * 16_000, 0),
        ("(x{1000}){250}", 0),
        ("(?i)" + r"[\x00-\x{ffff}]" * 2000, INVALID_REGULAR_EXPRESSION),
        (r"\pL" * 10_000, INVALID_REGULAR_EXPRESSION),
        ("[" + "[:" * 16_000, INVALID_REGULAR_EXPRESSION),
        ("((x{1000}){1000}){1000}", INVALID_REGULAR_EXPRESSION),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_costly_pattern_holds_no_core(broker, topics, pattern, error):
    with Connection(broker.address) as connection:
        before = core_cpu_seconds(broker)
        assert join(connection, pattern)[1]["ErrorCode"] == error
        listed(connection, pattern)
        # Two requests, and room for a debug build.
        assert core_cpu_seconds(broker) - before < 0.4


@pytest.mark.corelog
def test_listings_beyond_their_slots_are_told_to_retry(make_broker, seed):
    broker = make_broker().start()
    connections = [Connection(broker.address, timeout=120) for _ in range(24)]
    create_id(connections[0], "".join(seed.choices("ab", k=1500)))
    assert listed(connections[0], "x") == []
    together = threading.Barrier(len(connections))

    def ask(connection):
        together.wait()
        # Every byte of the id needs a new state.
        return connection.ask(LIST_TRANSACTIONS, 2, TransactionalIdPattern=".*a.{999}x")["ErrorCode"]

    def burst():
        errors = list(threads.map(ask, connections))
        return any(errors) and errors

    with ThreadPoolExecutor(len(connections)) as threads:
        errors = eventually(burst, "requests that arrive faster than they are answered")
    assert set(errors) == {0, LOAD_IN_PROGRESS} and errors.count(0) >= 8
    assert len(listed(connections[0], "[ab]+")) == 1
    for connection in connections:
        connection.close()
