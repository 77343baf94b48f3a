"""The warnings about a cluster (docs/operate/MONITORING.md) in /health, the metrics, doctor and the console. Each is provoked, and
then removed with the commands that it advises."""

import json
import re
import shlex
import shutil

import pytest

from harness import paths
from harness.browser import Browser
from harness.cluster import CLUSTER_ID, CORELOG, JAVA, wait_for
from harness.console import Console, commit
from harness.observe import get
from harness.process import run
from harness.sasl import AUTHORIZER, allow

pytestmark = [pytest.mark.corelog, pytest.mark.timeout(400)]
MARKUP = "<img/src=x>`&"
CLUSTER, CLUSTER_ACTION = 4, 9


def health(node):
    code, body = get(node, "/health")
    return json.loads(body) | {"code": code}


def warns(node, *problems, status="ok"):
    """Waits until /health, the metrics and doctor have exactly these problems. Returns the warnings of /health."""
    seen = {}

    def agree():
        seen.clear()
        seen["health"] = report = health(node)
        if {it["problem"] for it in report["warnings"]} != set(problems) or (report["code"], report["status"]) != (200, status) or not report["voters"]:
            return False
        seen["metrics"] = set(re.findall(r'^corelog_cluster_warning\{problem="(\w+)"\} 1$', get(node, "/metrics")[1], re.MULTILINE))
        findings = json.loads(run([paths.CORELOG, "doctor", "--json", "-c", node.file], check=False).out)["findings"]
        seen["doctor"] = {it["what"] for it in findings if it["area"] in ("quorum", "internal topics", "leaders") and it["verdict"] != "ok"}
        return seen["metrics"] == seen["doctor"] == set(problems)

    wait_for(agree, lambda: f"node {node.id} warns of {problems}: {seen}", within=90)
    return {it["problem"]: it for it in seen["health"]["warnings"]}


def follow(warning, node, **words):
    """Runs the commands of the advice in the directory of `node`, with `words` replaced."""
    for command in re.findall("`(.*?)`", warning["advice"]):
        command = " ".join(words.get(word, word) for word in command.split()).replace("corelog", shlex.quote(str(paths.CORELOG)), 1)
        line = ["bash", "-o", "pipefail", "-c", f"cd {shlex.quote(str(node.directory))} && {command}"]
        # A voter is added only once it has caught up, and after the previous change is committed.
        wait_for(lambda: run(line, check=False).code == 0, lambda: f"{command}: {run(line, check=False).err}", within=60)


@pytest.fixture(scope="module")
def page(tmp_path_factory):
    browser = Browser(tmp_path_factory.mktemp("browser"))
    yield browser
    browser.close()
    assert browser.errors == []


def three_combined_nodes(make_cluster, **properties):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=0, corelog_shards=1, **properties)
    servers = ",".join(node.combine().controller_address for node in cluster.brokers)
    cluster.properties |= {"controller.quorum.voters": None, "controller.quorum.bootstrap.servers": servers}
    return cluster


def test_three_standalone_formats_become_one_quorum_that_loses_and_regains_a_voter(make_cluster, page):
    cluster = three_combined_nodes(make_cluster)
    first, second, third = cluster.brokers
    for node, cluster_id in ((first, CLUSTER_ID), (second, CLUSTER_ID), (third, MARKUP)):
        node.format("--standalone", cluster_id=cluster_id)
    # With an empty log, it would follow a leader that has its cluster id.
    second.start().stop()
    for node in cluster.brokers:
        node.start()
    found = {node: warns(node, "other_cluster", status="degraded")["other_cluster"] for node in cluster.brokers}
    assert f"{second.controller_address} (the same cluster id" in found[first]["message"]
    assert "Another cluster answers" in first.read_log()
    page.open(Console(first).url()).sees("Degraded", f'{third.controller_address} (cluster id "{MARKUP}")')
    assert page.texts("main img") == []

    for node in (second, third):
        node.stop()
        shutil.rmtree(node.data)
        follow(found[node], node, ID=CLUSTER_ID)
        node.start()
    for node in (second, third):
        warning = warns(node, "controller_not_voter", "too_few_voters")["controller_not_voter"]
        assert re.match("Controller [23] is not a voter", warning["message"])
        follow(warning, node)
    warns(first)
    page.sees("Healthy", "Active controller\nNode 1").sees("Node 3", "Follower", third.controller_address, within="tr")

    third.stop()
    assert "Voter 3 has not fetched" in warns(second, "voter_not_fetching")["voter_not_fetching"]["message"]
    shutil.rmtree(third.data)
    third.format("--no-initial-controllers")
    third.start()
    warning = warns(first, "voter_disk_replaced")["voter_disk_replaced"]
    page.sees("Needs attention", "Controller 3 has a new disk", "remove-controller").sees("Node 3", "Disk replaced", within="tr")
    page.emulate(phone=True)
    assert page.evaluate("document.documentElement.scrollWidth") == 375
    follow(warning, third)
    warns(third)
    wait_for(lambda: health(third)["voters"][2]["directory_id"] in (third.data / "meta.properties").read_text(), "the new voter")

    # Its registration as a controller stays.
    directory_id = health(third)["voters"][2]["directory_id"]
    run([paths.CORELOG, "metadata-quorum", "--bootstrap-server", first.address, "remove-controller", "-i", "3", "-d", directory_id])
    third.restart(process_roles="broker", listeners=f"PLAINTEXT://{third.address}")
    warns(first, "too_few_voters")


def test_internal_topics_and_leaders_under_a_java_controller(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[JAVA], corelog_shards=1, offsets_topic_replication_factor=1).start()
    node, always = cluster[1], "too_few_voters"
    assert re.search("WARN.*__consumer_offsets with 1.*offsets.topic.replication.factor=", node.read_log())
    assert "offsets.topic.replication.factor=3" in warns(node, always, "internal_topic_replicas")["internal_topic_replicas"]["advice"]
    assert [(voter["id"], voter["state"]) for voter in health(node)["voters"]] == [(100, "leader")]

    cluster.create_topic("t", [[1, 2, 3]] * 24)
    commit(cluster.brokers, "group", t=0)
    # The warning keeps its name, so only its message shows that it was refreshed.
    wait_for(lambda: "__consumer_offsets has 1" in str(health(node)["warnings"]), "the warning about the existing topic", 90)
    found = warns(node, always, "internal_topic_replicas", "preferred_leaders_uneven")
    assert "__consumer_offsets has 1" in found["internal_topic_replicas"]["message"]
    assert "balancer run" in found["preferred_leaders_uneven"]["advice"]
    follow(found["internal_topic_replicas"], node)
    wait_for(lambda: not cluster.reassignments(), "the replicas are added")
    follow(found["preferred_leaders_uneven"], node)
    warns(node, always)

    # Still even, but no partition is led by its preferred replica.
    for partition in cluster.ask(3, 12, Topics=[{"Name": "t"}], AllowAutoTopicCreation=False)["Topics"][0]["Partitions"]:
        replicas = [1 + (partition["LeaderId"] + n) % 3 for n in range(3)]
        cluster.reassign("t", replicas, partition["PartitionIndex"], wait=False)
    follow(warns(node, always, "leaders_not_preferred")["leaders_not_preferred"], node)
    warns(node, always)


def test_a_cordoned_broker_is_owed_no_leaders_and_a_dedicated_controller_warns_too(make_cluster):
    cluster = make_cluster(CORELOG, CORELOG, CORELOG, controllers=[CORELOG], corelog_shards=1).start()
    warns(cluster[100], "too_few_voters")
    cluster.create_topic("t", [[1, 2], [2, 1]] * 20)
    warns(cluster[1], "too_few_voters", "preferred_leaders_uneven")
    run([paths.CORELOG, "configs", "--bootstrap-server", cluster.address, "--alter", "--broker", "3", "--add-config", "cordoned.log.dirs=*"])
    warns(cluster[1], "too_few_voters")


def test_a_broker_that_may_not_describe_the_quorum_serves_and_says_so(make_cluster):
    cluster = make_cluster(CORELOG, controllers=[CORELOG], corelog_shards=1, **AUTHORIZER, allow_everyone_if_no_acl_found="true").start()
    node = cluster[1]
    warns(node)
    allow(node, "ANONYMOUS", CLUSTER_ACTION, CLUSTER, "kafka-cluster")
    wait_for(lambda: "lacks Describe on the cluster" in node.read_log(), "the denial")
    wait_for(lambda: health(node)["voters"] is None, "the voters are forgotten")
    assert (health(node)["status"], health(node)["warnings"]) == ("ok", [])
    assert "voters: not checked" in run([paths.CORELOG, "doctor", "-c", node.file], check=False).out
