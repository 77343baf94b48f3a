"""What `doctor` and the console say about a disk that fills, and that their command frees it."""

import json
import re

import pytest

from harness import paths
from harness.cluster import CORELOG, wait_for
from harness.console import Console, create_topics, produce
from harness.observe import ADMIN, admin_port, get
from harness.process import run
from harness.sasl import AUTHORIZER, PLAIN_USERS, add_listener, allow

pytestmark = [pytest.mark.corelog, pytest.mark.loop_mount]
TOPIC, CLUSTER, DESCRIBE = 2, 4, 8


def doctor(node):
    findings = json.loads(run([paths.CORELOG, "doctor", "--json", "-c", node.file], check=False).out)["findings"]
    return json.dumps([it for it in findings if it["area"] == "disk space"])


def follow(advice):
    run([paths.CORELOG, *re.search("`corelog (.*?)`", advice)[1].split()])


def test_doctor_warns_ahead_and_its_command_frees_disks_that_a_flood_has_just_filled(make_disk, make_cluster):
    cluster = make_cluster(*[CORELOG] * 3, controllers=0, corelog_shards=1, replica_high_watermark_checkpoint_interval_ms=200)
    for node, mib in zip(cluster.brokers, (52, 48, 48)):
        node.combine().log_dirs = [make_disk(mib).path / "data"]
    cluster.start()
    for topic in "flood", "quiet":
        cluster.create_topic(topic, [[1, 2, 3]], min_insync_replicas=2)
    flood = lambda: cluster.produce("flood", [bytes(500_000)], acks=1)
    assert cluster.produce("quiet", [b"x"]) == 0
    wait_for(lambda: flood() == 0 and "will be full in" in doctor(cluster[2]), "the forecast", within=60)

    is_full = lambda node: json.loads(get(node, "/health")[1])["full_log_dirs"]
    wait_for(lambda: flood() != 0 and all(map(is_full, cluster.brokers)), "full disks", within=60)
    assert re.search(r"Largest topics: flood \(.* MB\), quiet", advice := doctor(cluster[2]))
    follow(advice)
    wait_for(lambda: not any(map(is_full, cluster.brokers)) and cluster.produce("quiet", [b"y"]) == 0, "writes resume", within=40)


def test_doctor_top_and_the_console_of_one_broker_show_the_full_disk_of_another(make_disk, make_cluster, browser, tmp_path):
    cluster = make_cluster(CORELOG, CORELOG, controllers=[CORELOG], corelog_shards=1, **ADMIN)
    cluster[2].log_dirs = [make_disk(32).path / "data"]
    cluster[2].configure(metadata_log_dir=cluster[2].directory / "metadata")
    cluster.start().create_topic("flood", [[2]])
    wait_for(lambda: cluster.produce("flood", [bytes(900_000)], acks=1, via=cluster[2]) != 0, "a full disk", within=60)

    browser.open(Console(cluster[1]).url()).sees("of node 2 is full", "Largest topics: flood").sees("Broker 2", "Degraded", within="tr")
    browser.screenshot(tmp_path / "overview.png")
    browser.open(Console(cluster[1]).url("disks")).sees("Broker 2", "Full", within="tr")
    top = json.loads(run([paths.CORELOG, "top", "-d", "0.1", "--admin-server", f"127.0.0.1:{admin_port(cluster[1])}", "--output", "json"]).out)
    assert {cluster[2].id, cluster.controllers[0].id} == {int(it["name"]) for it in top["nodes_elsewhere"] if it["memory_bytes"]}
    [in_top] = [it for it in top["findings"] if it["severity"] == "critical"]
    report = run([paths.CORELOG, "doctor", "--json", "-c", cluster[1].file], check=False)
    [in_doctor] = [it for it in json.loads(report.out)["findings"] if it["what"] == "disk_space" and "node 2" in it["now"]]
    assert (report.code, in_doctor["now"] + ".", in_doctor["mend"]) == (1, in_top["message"], in_top["advice"])
    follow(in_doctor["mend"])
    wait_for(lambda: cluster.produce("flood", [b"y"], via=cluster[2]) == 0, "writes resume", within=60)


def test_the_console_names_only_topics_that_its_user_may_see(make_disk, make_broker, browser):
    broker = make_broker(super_users="User:ANONYMOUS", corelog_log_dir_stall_timeout_ms=2000, **AUTHORIZER, **ADMIN)
    broker.data = make_disk(64).path / "data"
    add_listener(broker, "CLIENTS", {"PLAIN": PLAIN_USERS})
    create_topics(broker.start(), "secret", "table", cleanup_policy="compact")
    for resource in (TOPIC, "table"), (CLUSTER, "kafka-cluster"):
        allow(broker, "alice", DESCRIBE, *resource)
    console = Console(broker).log_in(user="alice", secret="alice-secret")
    produce(broker, "table", [b"x"], b"key")

    def is_filling():
        produce(broker, "secret", [bytes(300_000)], b"key")
        return "will be full in" in str(console("overview")["node"]["log_dirs"])

    wait_for(is_filling, "the forecast", within=60)
    (disk,) = console("disks")["disks"]
    assert "secret" not in str([disk, console("overview")["diagnosis"]]) and "--topic=table --delete" in disk["advice"]
    browser.open(console.url()).sees("Log in").type("alice").press("Tab").type("alice-secret").press("Enter").sees("Largest topics: table")
    browser.open(console.url("disks")).sees("Largest topics: table")
    follow(re.sub(r"127.0.0.1:\d+", broker.address, disk["advice"]))  # the listener without a login


def test_retention_frees_a_follower_that_went_offline_before_it_learned_the_high_watermark(make_disk, make_cluster):
    patient = {"broker_session_timeout_ms": 120_000, "replica_lag_time_max_ms": 120_000}
    cluster = make_cluster(*[CORELOG] * 3, controllers=[CORELOG], corelog_shards=1, **patient)
    logs = make_disk(32).path / "data"
    cluster[2].log_dirs = [logs]
    cluster[2].configure(metadata_log_dir=cluster[2].directory / "metadata")
    cluster.start()
    for topic, replicas in {"flood": [1, 2, 3], "filler": [2]}.items():
        cluster.create_topic(topic, [replicas])
    cluster[3].freeze()  # holds back the high watermark
    for _ in range(16):
        assert cluster.produce("flood", [bytes(900_000)], acks=1, via=cluster[1]) == 0
    wait_for(lambda: sum(it.stat().st_size for it in logs.glob("flood-0/*.log")) > 16 * 900_000, "the follower has all")
    wait_for(lambda: cluster.produce("filler", [bytes(900_000)], acks=1, via=cluster[2]) != 0, "a full disk", within=60)
    cluster.wait_for_state("flood", lambda state: state.offline == {2}, "the follower is offline")
    cluster[3].thaw()
    run([paths.CORELOG, "configs", "--bootstrap-server", cluster[1].address, "--alter", "--topic", "flood", "--add-config", "retention.bytes=0"])
    cluster.wait_for_state("flood", lambda state: state.isr == {1, 2, 3} and not state.offline, "the follower is back")
