"""Who uses what: `corelog connections`, `usage` and `top`, the console's page, and the metrics by user."""

import csv
import json

import pytest

from compat.authorization.table import acl
from compat.differential.batches import batch
from harness import mqtt
from harness.cluster import CORELOG, wait_for
from harness.console import Console
from harness.observe import admin_port, get, metric
from harness.process import Running, free_port
from harness.paths import CORELOG as PROGRAM
from harness.sasl import AUTHORIZER, PLAIN_USERS, Session, jaas
from harness.tools import command_config, ours

pytestmark = pytest.mark.corelog
VALUE = b"x" * 10_000


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(
        CORELOG, CORELOG, controllers=[CORELOG], **AUTHORIZER, super_users="User:ANONYMOUS;User:alice", corelog_admin_names_public="true", corelog_admin_names_token="names"
    )
    for broker in cluster.brokers:
        broker.sasl = f"127.0.0.1:{free_port()}"
        mqtt.listen(broker).configure(
            listeners=f"PLAINTEXT://{broker.address},SASL://{broker.sasl}", sasl_enabled_mechanisms="PLAIN",
            listener_security_protocol_map="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
            **{"listener.name.sasl.plain.sasl.jaas.config": jaas("PLAIN", PLAIN_USERS)},
        )
    cluster.start().ask(30, 3, Creations=[acl("bob", "Describe Cluster"), acl("bob", "Describe Topic"), acl("carol", "All Topic"), acl("carol", "All Topic", "mqtt")])
    cluster.create_topic("a-quiet", [[1, 2]])
    cluster.create_topic("secret.flood", [[2, 1]])
    return cluster


def login(cluster, user):
    properties = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.jaas.config": jaas("PLAIN", {"username": user, "password": f"{user}-secret"})}
    return command_config(cluster[1].directory, cluster[1].sasl, properties)


def tool(cluster, user, name, *argv):
    return ours(name, *login(cluster, user), *argv, script=False)


def rows(cluster, user, *argv):
    said = tool(cluster, user, "connections", *argv, "--output", "json")
    assert said.code == 0, said
    return json.loads(said.out)


@pytest.fixture(scope="module")
def flood(cluster):
    arguments = "--topic secret.flood --num-records 1000000 --record-size 1000 --throughput 300 --command-property client.id=importer"
    flood = Running([PROGRAM, "producer-perf-test", *login(cluster, "alice"), *arguments.split()], "the flood")
    wait_for(lambda: cluster.high_watermark("secret.flood") > 100, "the flood")
    yield
    flood.kill()


def test_each_view_names_the_flood_first_whichever_broker_is_asked(cluster, flood):
    [first] = wait_for(lambda: [it for it in rows(cluster, "alice", "--topic", "secret.flood") if it["bytes_in_per_second"] > 0], "a rate")
    assert (first["user"], first["client_id"], first["broker"], first["listener"]) == ("alice", "importer", 2, "SASL")
    for by, key, name in ("user", "user", "alice"), ("client", "client_id", "importer"), ("topic", "topic", "secret.flood"):
        wait_for(lambda: rows(cluster, "alice", "--by", by)[0][key] == name, f"the busiest {by}")
        assert Console(cluster[1]).log_in(user="alice", secret="alice-secret")("usage", by=by)[by][0][key] == name
    (token := cluster[1].directory / "token").write_text("corelog.admin.names.token=names")
    report = json.loads(ours("top", "--command-config", str(token), "--admin-server", f"127.0.0.1:{admin_port(cluster[1])}", "-d", "0.1", "--output", "json", script=False).out)
    assert [report[table][0]["name"] for table in ("users", "clients", "topics_of_cluster")] == ["alice", "importer of alice", "secret.flood"]


def test_a_caller_needs_describe_and_learns_only_its_own_topics(cluster, flood):
    assert "Cluster authorization failed" in tool(cluster, "carol", "connections").err
    assert Console(cluster[1]).log_in(user="carol", secret="carol-secret").status("usage", by="user") == 403
    assert get(cluster[1], "/usage")[0] == 403
    console = Console(cluster[1]).log_in(user="bob", secret="bob-secret")
    seen = [rows(cluster, "bob", *by) for by in ([], ["--by", "client"], ["--by", "topic"])]
    seen += [console("usage", by=by) for by in ("connection", "client", "topic")] + [tool(cluster, "bob", "usage").out]
    assert "importer" in str(seen[0]) and "a-quiet" in str(seen[2]) and "a-quiet" in str(seen[5]) and "secret" not in str(seen)
    assert rows(cluster, "bob", "--topic", "secret.flood") == [] and console.status("usage", by="connection", topic="secret.flood") == 403


def test_the_page_leads_from_a_client_to_its_connections(cluster, flood, browser):
    browser.open(Console(cluster[1]).url("usage-clients")).sees("User name")
    browser.fill(**{"User name": "alice", "Password": "alice-secret"})
    browser.activate("Log in")
    browser.sees("importer", "secret.flood")
    browser.activate("importer")
    browser.sees("Only those of client importer", "127.0.0.1:")


def test_bytes_outlast_their_connections_and_leave_out_replication(cluster):
    records = batch([(None, VALUE)])
    for _ in range(20):
        with Session(cluster[1].sasl).plain("carol") as carol:
            [topic] = carol.ask(0, 9, Acks=-1, TimeoutMs=30000, TopicData=[{"Name": "a-quiet", "PartitionData": [{"Records": records}]}])["Responses"]
            assert topic["PartitionResponses"][0]["ErrorCode"] == 0
    wait_for(lambda: metric(cluster[1], "corelog_user_connections", user="carol") == 0, "the connections end")
    by_user = lambda: metric(cluster[1], "corelog_user_bytes_in_total", user="carol")
    assert 20 * len(records) < (before := by_user()) < 21 * len(records)
    with mqtt.Client(cluster[1], user="carol") as device:
        device.publish("t", VALUE)
        assert len(VALUE) < by_user() - before < len(VALUE) + 100
        wait_for(lambda: "carol" in [it["user"] for it in rows(cluster, "alice", "--topic", "mqtt")], "the device")
    report = lambda: {row["prefix"]: row for row in csv.DictReader(tool(cluster, "alice", "usage", "--csv").out.splitlines())}["a-"]
    expected = {"topics": 1, "partitions": 1, "bytes_in": 20 * len(records), "bytes_out": 0, "disk_bytes": 40 * len(records)}
    wait_for(lambda: {key: int(report()[key]) for key in expected} == expected, "the report")


def write(cluster, user, topic, broker, records):
    with Session(cluster[broker].sasl).plain(user) as session:
        [answer] = session.ask(0, 9, Acks=-1, TimeoutMs=30000, TopicData=[{"Name": topic, "PartitionData": [{"Records": records}]}])["Responses"]
        assert answer["PartitionResponses"][0]["ErrorCode"] == 0


def test_two_users_with_one_client_id_have_a_row_each(cluster):
    cluster.create_topic("a-shared", [[2]])
    write(cluster, "alice", "a-shared", 2, batch([(None, VALUE)]))
    write(cluster, "carol", "a-shared", 2, batch([(None, b"x")]))
    sent = lambda: {it["user"]: it["bytes_in"] for it in rows(cluster, "alice", "--by", "client") if it["client_id"] == "wire"}
    wait_for(lambda: sent().get("alice", 0) > len(VALUE) and "carol" in sent(), "both rows")
    assert "--by client" in tool(cluster, "alice", "connections", "--topic", "a-shared").err


def test_the_report_keeps_deleted_topics_and_leaves_out_what_the_console_reads(cluster):
    records = batch([(None, VALUE)])
    for broker in 1, 2:
        cluster.create_topic(f"gone.{broker}", [[broker]])
        write(cluster, "alice", f"gone.{broker}", broker, records)
        assert Console(cluster[1]).log_in(user="alice", secret="alice-secret").search(f"gone.{broker}")
    assert tool(cluster, "alice", "topics", "--delete", "--topic", "gone.2").code == 0
    report = lambda user: {row["prefix"]: row for row in json.loads(tool(cluster, user, "usage", "--output", "json").out)["prefixes"]}
    expected = {"topics": 1, "bytes_in": 2 * len(records), "bytes_out": 0}
    wait_for(lambda: expected.items() <= report("alice").get("gone.", {}).items(), "the report")
    assert "gone." not in report("bob")


def test_a_report_without_a_broker_says_so(cluster):
    cluster[2].stop()
    cluster.wait_for_brokers([1])
    said = tool(cluster, "alice", "usage", "--prefix", "a-q,none.", "--output", "json")
    report = json.loads(said.out)
    assert (said.code, report["complete"]) == (1, False) and "Broker 2 is not counted" in said.err
    assert [it["prefix"] for it in report["prefixes"]] == ["(others)", "a-q", "none."]
