"""docs/operate/TEAMS.md as it is written, on a cluster of `cluster-setup`."""

import re

import pytest
from scenarios.cluster.test_cluster_setup import follow

from harness import manual
from harness.observe import eventually
from harness.paths import ROOT
from harness.process import Running

pytestmark = [pytest.mark.corelog, pytest.mark.container]
PAGE, RULES = "docs/operate/TEAMS.md", "docs/reference/TOPIC_RULES.md"


def test_a_team_gets_its_first_record_floods_and_is_charged(network):
    machine = network.workstation
    helpers = manual.example(PAGE, "sh helper") + manual.example(PAGE, "sh first-record").splitlines()[0] + "\n"
    shell = lambda text, **options: machine.shell(helpers + text, **options)
    step = lambda label, page=PAGE, **options: shell(manual.example(page, f"sh {label}"), **options)
    on_all = lambda text: all(shell(f"{text} --bootstrap-server localhost:{port}", check=False).code == 0 for port in (9092, 9102, 9112))
    follow(network, machine.shell("corelog cluster-setup create localhost localhost localhost").out)
    assert "corelog.oauthbearer.username.prefix=oauth" in (machine.home / "cluster/node-1/server.properties").read_text()
    eventually(lambda: on_all("admin topics --list") and shell("admin broker-api-versions").out.count("(id: ") == 3, "three brokers")
    (machine.home / "rules.properties").write_text(manual.example(PAGE, "properties rules"))
    for label in "set-rules", "add-team", "add-user":
        step(label)
    eventually(lambda: on_all("team consumer-groups --list"), "the user")
    assert step("first-record").out.endswith("hello\n")
    refusal = step("refused", check=False)
    manual.assert_shows(PAGE, "refused", refusal.out + refusal.err)
    for name in "payments.x", "payments.x-repartition":
        for unsafe in "--replication-factor 2", "--config min.insync.replicas=3", "--config unclean.leader.election.enable=true", "--partitions 101":
            refusal = shell(f"team topics --create --topic {name} {unsafe}", check=False)
            assert refusal.code and "corelog.topic.policy" in refusal.out + refusal.err
    # Kafka Streams creates these with an unlimited retention, and deletes them.
    for suffix in "repartition", "KTABLE-FK-JOIN-SUBSCRIPTION-RESPONSE-0000000014-topic", "join-subscription-registration-topic":
        name = f"payments.ledger-app-{suffix}"
        shell(f"team topics --create --topic {name} --config retention.ms=-1")
        eventually(lambda: shell(f"team topics --delete --topic {name}", check=False).code == 0, "the deletion")

    load = "--topic payments.ledger --num-records 1000000 --record-size 1000 --throughput 300 --command-property client.id=importer"
    flood = Running(machine.command("corelog", "producer-perf-test", "--command-config", "cluster/users/ledger.properties", *load.split()), "the flood")
    try:
        eventually(lambda: manual.assert_shows(PAGE, "find-flood", step("find-flood").out) is None, "the flood", retry_on=AssertionError)
        step("throttle")
    finally:
        flood.kill()
    step("report")
    manual.assert_shows(PAGE, "report", (machine.home / "usage.csv").read_text())

    step("retire", RULES)
    eventually(lambda: "payments.ledger" not in shell("team topics --list").out, "the topic is hidden")
    assert shell("admin topics --delete --topic payments.ledger", check=False).code == 1
    step("delete", RULES)
    shell("corelog cluster-setup remove-user ledger")
    eventually(lambda: "User:ledger" not in shell("admin acls --list").out, "the membership is gone")


def test_the_guide_is_short():
    assert len(re.findall(r"\S+", (ROOT / PAGE).read_text())) <= 900
