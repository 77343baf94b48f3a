"""What `doctor` and the console say about a disk that fills, and that their command frees it."""

import json
import re

import pytest

from harness import paths
from harness.cluster import CORELOG, wait_for
from harness.console import Console, create_topics, produce
from harness.observe import ADMIN, get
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
    assert "secret" not in str(disk) and "--topic=table --delete" in disk["advice"]
    browser.open(console.url()).sees("Log in").type("alice").press("Tab").type("alice-secret").press("Enter").sees("See what frees space")
    browser.open(console.url("disks")).sees("Largest topics: table")
    follow(re.sub(r"127.0.0.1:\d+", broker.address, disk["advice"]))  # the listener without a login
