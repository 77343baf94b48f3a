"""The chart on Kubernetes: one node, and what keeps the data safe. The commands are those of docs/deploy/KUBERNETES.md."""

import json

import pytest

from harness.observe import eventually

pytestmark = [pytest.mark.kubernetes, pytest.mark.timeout(1200)]


def wait_until_roll_is_held(namespace, pod):
    is_refusal = lambda line: f"delete Pod {pod} " in line and "The roll waits" in line
    eventually(lambda: any(map(is_refusal, namespace.kubectl("events").out.splitlines())), f"the roll waits at {pod}", 120, pause=1)


def wait_for_service(namespace, *pods):
    def listed():
        slices = namespace.get("endpointslices", "--selector", "kubernetes.io/service-name=corelog-bootstrap")["items"]
        return {it["targetRef"]["name"] for one in slices for it in one["endpoints"] or [] if it["conditions"]["ready"]}

    eventually(lambda: listed() == set(pods), f"the bootstrap service lists {pods}", 120, pause=1)


def test_without_values_one_node_serves_and_its_data_outlasts_the_release(namespace, release):
    assert release.follow("install").out.endswith("hello\n")
    cluster_id = release.cluster_id()
    # Only an API server compiles the policy's expressions.
    release.shell("helm template other ./chart -f chart/production.yaml -s templates/scale-down.yaml -s templates/roll.yaml | kubectl apply --dry-run=server -f -")
    release.follow("uninstall")
    release.shell("helm install corelog ./chart --wait --set-json 'config={\"ssl.key.password\": \"$(ROLE) $$\"}'")
    properties = namespace.execute("corelog-0", "cat", "/mnt/shared/config/server.properties").out
    assert "password=$(ROLE) $$\n" in properties and "corelog.oauthbearer.username.prefix=oauth:\n" in properties
    assert (release.cluster_id(), release.records("orders", 1)) == (cluster_id, ["hello"])

    release.lose_volumes("corelog-0")
    release.shell("helm upgrade corelog ./chart")
    release.wait_for_log("corelog-0", "Not formatting: node 0 has lost its volume")
    assert "meta.properties" not in namespace.execute("corelog-0", "ls", "/var/lib/kafka/data").out


@pytest.mark.long
def test_deleting_the_data_allows_a_new_cluster(release):
    release.follow("install")
    cluster_id = release.cluster_id()
    release.follow("uninstall")
    release.follow("delete")
    release.follow("install")
    assert release.cluster_id() != cluster_id


@pytest.mark.long
def test_a_volume_without_its_identity_is_not_taken_for_a_lost_one(namespace, release):
    release.follow("install")
    namespace.execute("corelog-0", "rm", "/var/lib/kafka/data/meta.properties")
    release.replace("corelog-0")
    release.wait_for_log("corelog-0", "The volume has logs, but its meta.properties is missing")


@pytest.mark.long
def test_applying_the_template_keeps_the_id_and_formats_over_no_lost_cluster(namespace, release):
    pods = ["corelog-0", "corelog-1", "corelog-2"]
    release.set({"brokers.count": 3, "dnsDelaySeconds": 0}).apply_template()
    namespace.wait_until_ready(*pods)
    cluster_id, before = release.cluster_id(), release.pods()
    release.produce("orders", "kept")
    release.apply_template()
    assert namespace.get("statefulset", "corelog")["metadata"]["generation"] == 1 and release.pods() == before

    release.follow("lost-volume")
    namespace.wait_until_ready("corelog-1")
    assert (release.cluster_id(), release.replicas("orders"), release.records("orders", 1)) == (cluster_id, {0, 1, 2}, ["kept"])

    release.lose_volumes(*pods)
    release.set({"brokers.count": 4, "config": {"num.partitions": 2}}).apply_template()
    for pod in pods:
        release.wait_for_log(pod, "Not formatting")
        assert "meta.properties" not in namespace.execute(pod, "ls", "/var/lib/kafka/data").out
    eventually(lambda: "Startup probe failed: Not formatting" in namespace.kubectl("events").out, "the reason in an event", pause=1)


@pytest.mark.long
def test_partitions_that_wait_for_a_lost_broker_do_not_keep_it_from_formatting(namespace, release):
    pods = ["corelog-0", "corelog-1", "corelog-2"]
    release.set({"brokers.count": 3, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    old = release.pods()["corelog-1"]
    namespace.kubectl("delete", "pvc", "data-corelog-1", "--wait=false")
    namespace.crash(*pods)
    namespace.kubectl("delete", "pod", "corelog-1", "--grace-period=1", "--wait=false")
    eventually(lambda: release.pods().get("corelog-1", old) != old, "a new pod", 120, pause=1)
    namespace.wait_until_ready("corelog-1", *pods)
    eventually(lambda: release.replicas("orders") == {0, 1, 2}, "all replicas are in sync", 120, pause=1)
    assert release.records("orders", 1) == ["kept"]


@pytest.mark.long
def test_two_lost_voters_get_the_metadata_from_the_third(namespace, release):
    release.set({"brokers.count": 3, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    release.tool("topics", "--create", "--topic", "single", "--replica-assignment", "2")
    release.produce("single", "lost")
    release.lose_volumes("corelog-0", "corelog-2")
    namespace.wait_until_ready("corelog-0", "corelog-1", "corelog-2")
    eventually(lambda: release.replicas("orders") == {0, 1, 2}, "all replicas are in sync", 120, pause=1)
    assert release.records("orders", 1) == ["kept"]
    release.produce("single", "new")
    assert release.records("single", 1) == ["new"]


@pytest.mark.long
def test_with_one_voter_emptied_an_operator_gives_up_another_that_is_down(namespace, release):
    release.set({"brokers.count": 3, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    namespace.kubectl("set", "image", "pod/corelog-2", "corelog=localhost/missing")
    eventually(lambda: release.replicas("orders") == {0, 1}, "node 2 has stopped", 120, pause=1)
    release.lose_volumes("corelog-1")
    release.wait_for_log("corelog-1", "corelog give-up-voter --config env: --id 2")
    release.follow("give-up-voter")
    release.wait_for_log("corelog-1", "Kafka Server started")
    release.produce("orders", "new")
    assert release.records("orders", 2) == ["kept", "new"]
    release.replace("corelog-2")
    namespace.wait_until_ready("corelog-0", "corelog-1", "corelog-2")


@pytest.mark.long
def test_all_controllers_are_recovered_from_a_broker(namespace, release):
    controllers = [f"corelog-controller-{n}" for n in range(3)]
    release.set({"brokers.count": 2, "controllers.separate": True, "controllers.count": 3, "replicationFactor": 2, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    release.lose_volumes(*controllers)
    for pod in controllers:
        release.wait_for_log(pod, "Not formatting")
    old = set(release.pods().values())
    release.follow("recover", {"in corelog-0": "in " + " ".join(controllers)})
    release.follow("restart")
    eventually(lambda: not old & set(release.pods().values()), "new pods", 300, pause=1)
    namespace.wait_until_ready("corelog-0", "corelog-1", *controllers)
    eventually(lambda: release.replicas("orders") == {0, 1}, "all replicas are in sync", 120, pause=1)
    assert release.records("orders", 1) == ["kept"]


@pytest.mark.long
def test_brokers_that_all_lost_their_volumes_do_not_format_under_living_controllers(namespace, release):
    release.set({"brokers.count": 2, "controllers.separate": True, "controllers.count": 3, "replicationFactor": 2, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    release.lose_volumes("corelog-controller-1")
    namespace.wait_until_ready("corelog-controller-1")
    assert release.records("orders", 1) == ["kept"]
    release.lose_volumes("corelog-0", "corelog-1")
    for pod in "corelog-0", "corelog-1":
        release.wait_for_log(pod, "Not formatting")
    release.set({"brokers.count": 3}).shell("helm upgrade corelog ./chart -f values.yaml")
    namespace.wait_until_ready("corelog-2")
    release.replace("corelog-0")
    release.wait_for_log("corelog-0", "Not formatting")
    release.follow("give-up")
    namespace.wait_until_ready("corelog-0", "corelog-1")


@pytest.mark.long
def test_the_only_controller_is_recovered_from_a_broker(namespace, release):
    release.set({"brokers.count": 2, "replicationFactor": 2, "dnsDelaySeconds": 0}).install()
    release.produce("orders", "kept")
    release.lose_volumes("corelog-0")
    release.wait_for_log("corelog-0", "ALL topics would be lost")
    assert "kubectl" not in namespace.log("corelog-0")
    old = set(release.pods().values())
    recover = "kubectl exec -i {} -- bash /etc/corelog/chart/recover.sh"
    for source in "true", "kubectl exec corelog-1 -- tar -C /var/lib/kafka/data -c __cluster_metadata-0 | head -c 3000":
        assert release.shell(f"{source} | {recover.format('corelog-0')}", check=False).code
        assert namespace.execute("corelog-0", "ls", "/var/lib/kafka/data").out == ""
    assert "not a controller" in release.shell(f"true | {recover.format('corelog-1')}", check=False).err
    release.follow("recover")
    release.follow("restart")
    eventually(lambda: not old & set(release.pods().values()), "new pods", 300, pause=1)
    namespace.wait_until_ready("corelog-0", "corelog-1")
    assert (release.replicas("orders"), release.records("orders", 1)) == ({0, 1}, ["kept"])
    assert "is not empty" in release.shell(f"true | {recover.format('corelog-0')}", check=False).err


@pytest.mark.long
def test_a_cluster_outlives_its_config_map(namespace, release):
    release.set({"brokers.count": 3}).install()
    cluster_id = release.cluster_id()
    namespace.kubectl("delete", "configmap", "corelog-cluster")
    release.set({"brokers.count": 4}).follow("change")
    assert namespace.get("configmap", "corelog-cluster")["data"]["id"] == cluster_id


@pytest.mark.long
def test_the_bootstrap_service_has_one_broker_while_none_may_stop(namespace, release):
    values = {"brokers.count": 2, "controllers.separate": True, "replicationFactor": 2, "dnsDelaySeconds": 3600}
    release.set(values).install()
    release.produce("orders", "kept")
    release.replace("corelog-1")
    eventually(lambda: "when DNS caches have expired" in namespace.kubectl("events").out, "the reason in an event", 120, pause=1)
    wait_for_service(namespace, "corelog-0")
    assert not namespace.evict("corelog-controller-0")
    release.replace("corelog-0")
    wait_for_service(namespace, "corelog-1")
    eventually(lambda: 0 in release.replicas("orders", pod="corelog-1"), "node 0 is in sync", 120, pause=1)

    release.lose_volumes(*(f"corelog-controller-{n}" for n in range(3)))
    wait_for_service(namespace, "corelog-0")
    assert not namespace.evict("corelog-0")
    namespace.execute("corelog-0", "touch", "/mnt/shared/config/users-pending")
    namespace.execute("corelog-1", "touch", "/mnt/shared/config/users-pending")
    wait_for_service(namespace)
    namespace.kubectl("rollout", "restart", "statefulset/corelog")
    wait_until_roll_is_held(namespace, "corelog-1")
    namespace.kubectl("scale", "statefulset/corelog", "--replicas=0")
    eventually(lambda: not {"corelog-0", "corelog-1"} & release.pods().keys(), "the brokers are gone", 400, pause=1)


@pytest.mark.long
def test_a_broker_that_alone_is_cut_off_holds_a_roll_also_after_a_new_installation(namespace, release):
    release.set({"brokers.count": 3, "dnsDelaySeconds": 0}).install()
    release.follow("uninstall")
    release.install()
    before = release.pods()
    with namespace.without_ports("corelog-0", 9093, 9094):
        wait_for_service(namespace, "corelog-1", "corelog-2")
        assert not namespace.evict("corelog-1")
        namespace.kubectl("rollout", "restart", "statefulset/corelog")
        wait_until_roll_is_held(namespace, "corelog-2")
        assert release.pods() == before
    release.shell("kubectl rollout status statefulset/corelog")
    assert not before.items() & release.pods().items()


@pytest.mark.long
def test_a_roll_is_corrected_at_its_first_pod_and_waits_for_one_that_fails_later(namespace, release):
    upgrade = lambda: release.shell("helm upgrade corelog ./chart -f values.yaml")
    release.set({"brokers.count": 3, "dnsDelaySeconds": 30}).install()
    release.tool("topics", "--create", "--topic", "orders")
    release.set({"config": {"num.partitions": "many"}})
    upgrade()
    release.wait_for_log("corelog-2", "num.partitions")
    namespace.execute("corelog-0", "bash", "-c", "kill 1")
    container = lambda: namespace.get("pod", "corelog-0")["status"]["containerStatuses"][0]
    eventually(lambda: (it := container())["restartCount"] == 1 and it["ready"], "a restart with the old properties", 180, pause=1)
    release.replace("corelog-0")
    namespace.wait_until_ready("corelog-0")

    before = release.pods()
    release.set({"config": {"num.partitions": 2}})
    upgrade()
    eventually(lambda: release.pods().get("corelog-2") != before["corelog-2"], "the corrected pod", 120, pause=1)
    release.wait_for_log("corelog-2", "Kafka Server started")
    image = namespace.get("pod", "corelog-0")["spec"]["containers"][0]["image"]
    namespace.kubectl("set", "image", "pod/corelog-0", "corelog=localhost/missing")
    wait_until_roll_is_held(namespace, "corelog-1")
    assert release.pods()["corelog-1"] == before["corelog-1"]
    namespace.kubectl("set", "image", "pod/corelog-0", f"corelog={image}")
    release.shell("kubectl rollout status statefulset/corelog")
    assert not before.items() & release.pods().items()


@pytest.mark.long
def test_a_broker_that_leaves_does_not_stand_in_for_an_unready_one(namespace, release):
    release.set({"brokers.count": 4, "dnsDelaySeconds": 0}).install()
    before = release.pods()
    with namespace.without_ports("corelog-0", 9093, 9094):
        wait_for_service(namespace, "corelog-1", "corelog-2", "corelog-3")
        # What a drain and a change of the pods apply together.
        drained = {"corelog/brokers": "3", "corelog/drained": "3 brokers"}
        change = {"metadata": {"annotations": drained}, "spec": {"replicas": 3, "template": {"metadata": {"annotations": {"a": "b"}}}}}
        namespace.kubectl("patch", "statefulset", "corelog", "-p", json.dumps(change))
        eventually(lambda: "corelog-3" not in release.pods(), "the broker has left", 120, pause=1)
        wait_until_roll_is_held(namespace, "corelog-2")
        assert release.pods().items() < before.items()
    release.shell("kubectl rollout status statefulset/corelog")
    assert not before.items() & release.pods().items()


@pytest.mark.long
def test_one_node_gets_more_brokers_but_no_more_controllers(namespace, release):
    release.follow("install")
    refused = release.set({"brokers.count": 3}).follow("change", check=False)
    assert "The controllers cannot change: the cluster has 1 in corelog" in refused.err
    # Two empty voters could elect each other.
    release.apply_template()
    for pod in "corelog-1", "corelog-2":
        release.wait_for_log(pod, "The controllers cannot change")
    assert release.records("orders", 1) == ["hello"]

    release.set({"controllers.count": 1, "dnsDelaySeconds": 0}).apply_template()
    release.replace("corelog-1", "corelog-2")
    release.shell("kubectl rollout status statefulset/corelog")
    assert (release.brokers(), release.records("orders", 1)) == ({0, 1, 2}, ["hello"])


@pytest.mark.long
def test_brokers_are_removed_only_after_a_drain(namespace, release):
    release.set({"brokers.count": 5}).apply_template()
    namespace.wait_until_ready(*(f"corelog-{n}" for n in range(5)))
    release.tool("topics", "--create", "--topic", "orders", "--partitions", "10")
    load = namespace.load("corelog-bootstrap:9092", "orders")
    assert "must be drained" in namespace.kubectl("scale", "statefulset/corelog", "--replicas=4", check=False).err
    assert "change brokers.count" in namespace.kubectl("scale", "statefulset/corelog", "--replicas=6", check=False).err
    assert "must be drained" in release.set({"brokers.count": 3}).apply_template(check=False).err
    assert len(release.pods()) == 5
    budget = lambda: namespace.get("poddisruptionbudget", "corelog")
    eventually(lambda: (it := budget())["status"]["observedGeneration"] == it["metadata"]["generation"], "the budget's status")
    assert budget()["status"]["desiredHealthy"] == 4

    release.tool("topics", "--create", "--topic", "wide", "--replication-factor", "4")
    assert "cannot do with 3 brokers" in release.follow("shrink", check=False).err
    assert "drain." not in release.tool("configs", "--describe", "--entity-type", "brokers", "--entity-default")
    release.tool("topics", "--delete", "--topic", "wide")
    release.follow("shrink")
    assert release.brokers() == release.replicas("orders") == {0, 1, 2}
    load.finish()

    # The drain was for that one change.
    release.set({"brokers.count": 4}).apply_template()
    assert "must be drained" in release.set({"brokers.count": 3}).apply_template(check=False).err

    # A stopped cluster cannot be drained, and so cannot shrink.
    release.set({"brokers.count": 4}).apply_template()
    namespace.kubectl("scale", "statefulset/corelog", "--replicas=0")
    assert "Scale only to 0 and back" in namespace.kubectl("scale", "statefulset/corelog", "--replicas=1", check=False).err
    assert "must be drained" in release.set({"brokers.count": 3}).apply_template(check=False).err
    namespace.kubectl("scale", "statefulset/corelog", "--replicas=4")


@pytest.mark.long
@pytest.mark.parametrize("count", [3, 4])
def test_the_next_upgrade_finishes_or_cancels_the_drain_of_a_failed_one(namespace, release, count):
    release.set({"brokers.count": 4, "dnsDelaySeconds": 0}).install()
    release.tool("topics", "--create", "--topic", "single", "--replica-assignment", "3")
    release.produce("single", "kept")
    release.set({"brokers.count": 3, "config": {"num.partitions": "many"}})
    assert release.follow("change", {"1h": "3m"}, check=False).code
    assert "corelog-3" not in release.pods()
    release.set({"brokers.count": count, "config": {"num.partitions": 2}})
    # Helm's wait fails at once while the pod with the wrong value is still there.
    eventually(lambda: release.follow("change", check=False).code == 0, "an upgrade succeeds", 600, pause=10)
    assert (release.brokers(), release.records("single", 1)) == (set(range(count)), ["kept"])
    assert "drain." not in release.tool("configs", "--describe", "--entity-type", "brokers", "--entity-default")
    assert "corelog-resize" not in namespace.kubectl("get", "configmaps").out
    release.tool("status", "--config", "env:")


@pytest.mark.long
def test_a_broker_is_drained_also_while_the_statefulset_is_deleted(namespace, release):
    release.set({"brokers.count": 2}).install()
    release.tool("topics", "--create", "--topic", "single", "--replica-assignment", "1")
    release.produce("single", "only on 1")
    namespace.kubectl("delete", "statefulset", "corelog", "--cascade=orphan")
    release.set({"brokers.count": 1}).follow("change")
    assert (release.brokers(), release.records("single", 1)) == ({0}, ["only on 1"])


@pytest.mark.long
def test_the_drain_of_an_earlier_revision_allows_no_later_change(namespace, release):
    release.set({"brokers.count": 3, "controllers.count": 1}).install()
    release.set({"brokers.count": 2}).follow("change")
    resize = lambda count: namespace.kubectl("patch", "statefulset", "corelog", "-p", f'{{"spec":{{"replicas":{count}}}}}', check=False)
    assert resize(3).code == 0
    namespace.wait_until_ready("corelog-2")
    assert "must be drained" in resize(2).err
