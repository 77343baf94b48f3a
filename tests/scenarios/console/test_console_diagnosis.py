"""Why a group stands still, and what is wrong on other brokers (docs/operate/CONSOLE.md)."""

import itertools
import time

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import paths
from harness.cluster import CORELOG
from harness.console import Console, ask, commit, create_topics, produce
from harness.observe import ADMIN, eventually
from harness.process import run

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def node(_module_brokers):
    sizes = {"offsets_topic_num_partitions": 1, "transaction_state_log_num_partitions": 1}
    return _module_brokers(group_initial_rebalance_delay_ms=0, log_initial_task_delay_ms=3_600_000, **sizes, **ADMIN).start()


def diagnosis(node, group):
    return Console(node)("group", name=group)["diagnosis"]


def findings(node, group):
    return {it["problem"]: it["message"] for it in diagnosis(node, group)["findings"]}


def member(node, group, topic, **more):
    """A consumer that has its partition."""
    settings = {"bootstrap.servers": node.address, "group.id": group, "client.id": f"{group}-client", "enable.auto.commit": False}
    consumer = Consumer(settings | {"auto.offset.reset": "earliest"} | more)
    consumer.subscribe([topic])
    eventually(lambda: consumer.poll(0.1) and False or consumer.assignment(), "an assignment")
    return consumer


def write(node, topic, count=1):
    produce(node, topic, [b"record"] * count, time=int(time.time() * 1000) - 1000 * count)


def test_an_absent_group_and_its_records_at_risk(node):
    create_topics(node, "expiring", retention_ms=1_000_000)
    produce(node, "expiring", [b"old"], time=int(time.time() - 950) * 1000)
    commit([node], "absent", expiring=0)
    assert set(findings(node, "absent")) == {"no_members", "retention"} and 950_000 <= diagnosis(node, "absent")["lag_ms"]
    [row] = [it for it in Console(node)("topics")["topics"] if it["name"] == "expiring"]
    assert (row["policy"], row["retention_ms"]) == ("delete", 1_000_000)
    commit([node], "present", expiring=1)
    rows = lambda: [(it.get("groups"), it.get("lag")) for it in Console(node)("topics")["topics"] if it["name"] == "expiring"]
    eventually(lambda: rows() == [(2, "1")], "both groups, and the larger lag")
    ask(node, 21, 2, Topics=[{"Name": "expiring", "Partitions": [{"PartitionIndex": 0, "Offset": 1}]}], TimeoutMs=30000)
    assert "1 offset(s) of expiring-0" in findings(node, "absent")["records_deleted"]


def test_a_member_that_does_not_commit_and_a_quota_are_named_and_a_healthy_group_gets_nothing(node):
    create_topics(node, "jobs")
    write(node, "jobs", 3)
    quota = {"Entity": [{"EntityType": "client-id", "EntityName": "slow-client"}], "Ops": [{"Key": "consumer_byte_rate", "Value": 1e4}]}
    assert ask(node, 49, 1, Entries=[quota])["Entries"][0]["ErrorCode"] == 0
    consumers = {group: member(node, group, "jobs") for group in ("stuck", "slow", "healthy")}
    consumers["stuck"].commit(eventually(lambda: consumers["stuck"].poll(1), "a record"), asynchronous=False)

    def are_named():
        write(node, "jobs", 3)
        for group, count in ("healthy", 100), ("slow", 1):
            for message in consumers[group].consume(count, 0.3)[-1:]:
                consumers[group].commit(message, asynchronous=False)
        assert findings(node, "healthy") == {}
        return (found := [findings(node, "stuck"), findings(node, "slow")]) and all(found) and found

    stuck, slow = eventually(are_named, "both causes", 120)
    assert stuck["no_commits"].startswith("stuck-client on 127.0.0.1 has committed nothing in jobs-0")
    in_overview = lambda: {(it["group"], it["problem"]) for it in Console(node)("overview")["diagnosis"]["findings"]}
    assert "healthy" not in str(eventually(lambda: ("stuck", "no_commits") in (found := in_overview()) and found, "the overview's finding"))
    assert "slow-client read 10000 bytes" in slow["quota"] and len(diagnosis(node, "slow")["history"]["lag"]) > 3
    [consumer.close() for consumer in consumers.values()]


def test_doctor_looks_twice_at_a_group_that_nobody_has_watched(make_broker):
    node = make_broker(group_initial_rebalance_delay_ms=0, offsets_topic_num_partitions=1).start()
    create_topics(node, "jobs")
    produce(node, "jobs", [b"poison"])
    consumer = member(node, "red\x1b[31m", "jobs")
    (file := node.directory / "doctor.properties").write_text(f"log.dirs={node.data}\nlisteners=PLAINTEXT://{node.address}\n")
    report = run([paths.CORELOG, "doctor", "--config", file], check=False)
    assert "Looking again" in report.err and "has committed nothing in jobs-0" in report.out and "\x1b" not in report.out
    consumer.close()


def test_a_small_lag_that_stands_among_larger_ones_and_a_topic_without_a_member_are_named(node):
    create_topics(node, "wide", partitions=12)
    create_topics(node, "orphan")
    write(node, "orphan")
    commit([node], "partly", orphan=0)
    consumer, producer = member(node, "partly", "wide"), Producer({"bootstrap.servers": node.address})
    producer.produce("wide", b"poison", partition=0)
    rounds = itertools.count()

    def are_named():
        for partition, _ in itertools.product(range(1, 12), range(5)):
            producer.produce("wide", b"record", partition=partition)
        producer.flush()
        offset = 5 * next(rounds)
        consumer.poll(0.5)
        consumer.commit(offsets=[TopicPartition("wide", it, offset if it else 0) for it in range(12)], asynchronous=False)
        return len(found := findings(node, "partly")) == 2 and found

    found = eventually(are_named, "both causes", 120)
    assert "in wide-0 " in found["no_commits"] and "orphan-0" in found["not_assigned"]
    consumer.close()


def test_a_consumer_that_commits_without_joining_is_not_absent(node):
    create_topics(node, "backlog")
    produce(node, "backlog", [b"old"] * 3, time=int(time.time() - 100) * 1000)
    for offset, expected in (0, {"no_members"}), (1, set()):
        commit([node], "assigning", backlog=offset)
        assert set(findings(node, "assigning")) == expected


def test_a_transaction_before_a_groups_first_commit_is_named(node):
    create_topics(node, "first")
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "first-writer"})
    producer.init_transactions()
    producer.begin_transaction()
    producer.produce("first", b"open", timestamp=int(time.time() - 100) * 1000)
    producer.flush()
    consumer = member(node, "new", "first")
    assert set(findings(node, "new")) == {"open_transaction"}
    producer.abort_transaction()
    eventually(lambda: diagnosis(node, "new")["has_only_markers"], "aborted records are no lag")
    producer.begin_transaction()
    producer.produce("first", b"open again", timestamp=int(time.time() - 100) * 1000)
    producer.flush()
    eventually(lambda: set(findings(node, "new")) == {"open_transaction"}, "the transaction after the aborted one")
    producer.abort_transaction()
    consumer.close()


def test_a_client_that_keeps_joining_is_named(node):
    create_topics(node, "crashes")
    commit([node], "crashing", crashes=0)
    for rejoins in range(4):
        consumer = member(node, "crashing", "crashes")
        assert ("rebalances" in findings(node, "crashing")) == (rejoins == 3)
        consumer.close()
    assert "crashing-client on 127.0.0.1 has joined again 3 times" in findings(node, "crashing")["rebalances"]


def test_an_open_transaction_and_then_its_marker(node, page, tmp_path):
    create_topics(node, "payments")
    commit([node], "ledger", payments=0)
    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "<checkout>", "transaction.timeout.ms": 600_000})
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce("payments", b"open", timestamp=int(time.time() - 60) * 1000)
    assert producer.flush(60) == 0
    consumer = member(node, "ledger", "payments")
    page.open(Console(node).url("group", name="ledger")).sees("Stable", "wait in payments-0", "transactional id <checkout>", "Oldest unread record")
    page.screenshot(tmp_path / "group.png")
    page.open(Console(node).url("groups")).activate("Open transactions").sees("<checkout>", "Ongoing", "payments", within="tbody tr")
    page.screenshot(tmp_path / "transactions.png")
    producer.commit_transaction(60)
    consumer.commit(eventually(lambda: consumer.poll(1), "the record"), asynchronous=False)
    page.sees("No transaction is open").open(Console(node).url("group", name="ledger")).sees("only of transaction markers")
    assert findings(node, "ledger") == {}
    consumer.close()
    page.open("about:blank")


def test_a_silent_broker_is_unknown_and_its_partition_is_named_once_it_is_fenced(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], offsets_topic_replication_factor=1, **ADMIN).start()
    cluster.create_topic("__consumer_offsets", [[1]], **{"cleanup.policy": "compact"})
    cluster.create_topic("t", [[2]])
    commit(cluster.brokers, "g", t=0)
    console = Console(cluster[1])
    states = lambda: {it["id"]: it["state"] for it in console("overview")["diagnosis"]["nodes"]}
    eventually(lambda: len(found := states()) == 3 and "unknown" not in found.values(), "an answer of every node")
    for node in cluster.controllers[0], cluster[2]:
        node.freeze()
        assert states()[node.id] == "unknown"
        report = run([paths.CORELOG, "doctor", "-c", cluster[1].file], check=False)
        assert report.code and f"The state of node {node.id} is unknown" in report.out
        node.thaw()
    cluster[2].kill()
    eventually(lambda: "no_leader" in findings(cluster[1], "g"), "the partition without a leader", 60)
