"""How long a share fetch waits for its MinBytes, and for a session."""

import itertools
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from harness.admin import SET, incremental_alter
from harness.cluster import CORELOG
from harness.cluster_admin import wait_for
from harness.wire import Connection

GROUP, PARTITIONS, VALUE = 32, range(4), b"x" * 1000
SHARE_SESSION_LIMIT_REACHED = 133
#: A connection gives up sooner.
FOR_EVER_MS = 600_000


class Member:
    """Of a group that has the name of its topic. It acknowledges nothing."""

    def __init__(self, cluster: Any, name: str, member_id: str) -> None:
        self.cluster, self.name, self.epochs = cluster, name, itertools.count()
        self.ids, self.connection = dict(GroupId=name, MemberId=member_id), Connection(cluster[1].address)
        self.topic_id = wait_for(self.join, "an assignment")[0]["TopicId"]

    def join(self) -> Any:
        self.cluster.ask(10, 3, Key=self.name)
        assignment = self.connection.ask(76, 1, **self.ids, SubscribedTopicNames=[self.name])["Assignment"]
        return assignment and assignment["TopicPartitions"]

    def produce(self, *partitions: int) -> None:
        for partition in partitions:
            assert self.cluster.produce(self.name, [VALUE], partition) == 0

    def fetch(self, min_bytes: int, wait_ms: int = FOR_EVER_MS) -> set[int]:
        """The partitions in which it acquired records."""
        topics = [dict(TopicId=self.topic_id, Partitions=[dict(PartitionIndex=n) for n in PARTITIONS])]
        limits = dict(MaxWaitMs=wait_ms, MinBytes=min_bytes, MaxRecords=500, BatchSize=500)
        answer = self.connection.ask(78, 1, **self.ids, ShareSessionEpoch=next(self.epochs), Topics=topics, **limits)
        assert answer["ErrorCode"] == 0
        return {it["PartitionIndex"] for topic in answer["Responses"] for it in topic["Partitions"] if it["AcquiredRecords"]}


@pytest.fixture(scope="module")
def cluster(module_clusters: Callable[..., Any]) -> Any:
    return module_clusters(CORELOG, controllers=[CORELOG], corelog_shards=2, group_share_assignment_interval_ms=0).start()


@pytest.fixture
def member(cluster: Any, request: pytest.FixtureRequest) -> Iterator[Member]:
    """Its share partitions are loaded, and have no available record."""
    name = request.node.name
    assert incremental_alter(cluster[1].address, (GROUP, name, [("share.auto.offset.reset", SET, "earliest")]))[0][0] == 0
    cluster.create_topic(name, [[1] for _ in PARTITIONS])
    made = Member(cluster, name, "AAAAAAAAQACAAAAAAAAAAA")
    with made.connection:
        for partition in PARTITIONS:
            made.produce(partition)
            wait_for(lambda: made.fetch(1, 500), "the first record")
        yield made


def test_the_partitions_count_together_without_what_another_member_takes(member: Member) -> None:
    other = Member(member.cluster, member.name, "BAAAAAAAQACAAAAAAAAAAA")
    member.produce(0)
    with ThreadPoolExecutor() as pool, other.connection:
        waiting = pool.submit(member.fetch, 2500)
        assert other.fetch(5000, 300) == {0}, "at its deadline a fetch takes what there is"
        member.produce(1, 2, 3)
        assert waiting.result() == {1, 2, 3}


def test_a_fetch_does_not_wait_for_bytes_that_are_there(member: Member) -> None:
    assert member.fetch(0) == set()
    member.produce(2, 2)
    assert member.fetch(2000) == {2}


@pytest.mark.corelog
def test_a_fetch_beyond_the_limit_of_sessions_gets_one_that_ends_while_it_waits(make_cluster: Callable[..., Any]) -> None:
    cluster = make_cluster(CORELOG, controllers=[CORELOG], group_share_max_share_sessions=1, group_share_max_size=1).start()
    cluster.create_topic("full", [[1] for _ in PARTITIONS])
    holder = Member(cluster, "full", "AAAAAAAAQACAAAAAAAAAAA")
    holder.fetch(1, 0)
    other = dict(GroupId="full", MemberId="BAAAAAAAQACAAAAAAAAAAA", ShareSessionEpoch=0)
    with ThreadPoolExecutor() as pool, holder.connection:
        waiting = pool.submit(cluster.ask, 78, 1, **other, MaxWaitMs=4000)
        assert cluster.ask(78, 1, **other, MaxWaitMs=100)["ErrorCode"] == SHARE_SESSION_LIMIT_REACHED
    assert waiting.result()["ErrorCode"] == 0
