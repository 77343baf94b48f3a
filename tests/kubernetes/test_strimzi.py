"""The image for Strimzi in pods of the shape that its operator makes. The test takes the operator's steps."""

import pytest
from harness import strimzi
from harness.observe import eventually

pytestmark = [pytest.mark.corelog, pytest.mark.kubernetes, pytest.mark.timeout(1200)]

STEPS = """cp -r "$PACKAGING/container/strimzi" root/usr/share/corelog/
chroot root /usr/share/corelog/strimzi/setup.sh"""
BOOTSTRAP = ["--bootstrap-server", "localhost:9092"]


@pytest.fixture(scope="module")
def strimzi_image(node):
    return node.image("localhost/corelog-strimzi:test", "1001", STEPS)


def resource(kind, name, api="v1", **rest):
    return {"apiVersion": api, "kind": kind, "metadata": {"name": name}, **rest}


class Cluster:
    def __init__(self, namespace, image, directory, roles, **keys):
        self.namespace, self.image = namespace, image
        self.pods = [f"kafka-{id}" for id in range(len(roles))]
        hosts = [f"{pod}.brokers.{namespace.name}.svc" for pod in self.pods]
        voters = {id: host for id, host in enumerate(hosts) if "controller" in roles[id]}
        secrets, rbac = strimzi.Secrets(directory), "rbac.authorization.k8s.io"
        claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        objects = []
        for pod, host, own in zip(self.pods, hosts, roles):
            secrets.add(pod, f"DNS:{host}")
            config = strimzi.server_config(namespace.name, pod, own, voters, host) | keys
            objects += [resource("ConfigMap", pod, data=strimzi.files(config)), resource("PersistentVolumeClaim", pod, spec=claim)]
        rule = {"apiGroups": [""], "resources": ["secrets"], "resourceNames": list(secrets.data), "verbs": ["get"]}
        namespace.enforce("baseline")
        namespace.apply(
            *objects,
            *(resource("Secret", name, data=data) for name, data in secrets.data.items()),
            resource("ServiceAccount", "kafka"),
            resource("Role", "kafka", f"{rbac}/v1", rules=[rule]),
            resource("RoleBinding", "kafka", f"{rbac}/v1", subjects=[{"kind": "ServiceAccount", "name": "kafka"}],
                     roleRef={"apiGroup": rbac, "kind": "Role", "name": "kafka"}),
            resource("Service", "brokers", spec={"clusterIP": "None", "publishNotReadyAddresses": True, "selector": {"app": "kafka"}}),
            *map(self.pod, self.pods),
        )
        namespace.wait_until_ready(*self.pods)

    def pod(self, name):
        volumes = {
            "/var/lib/kafka/data": {"name": "data", "persistentVolumeClaim": {"claimName": name}},
            "/opt/kafka/custom-config/": {"name": "config", "configMap": {"name": name}},
            "/tmp": {"name": "tmp", "emptyDir": {"medium": "Memory", "sizeLimit": "5Mi"}},
        }
        variables = {"KAFKA_CLUSTER_NAME": "cluster", "KAFKA_HEAP_OPTS": "-Xms128M", "KAFKA_JMX_EXPORTER_ENABLED": "true"}
        container = {
            "name": "kafka",
            "image": self.image,
            "args": ["/opt/kafka/kafka_run.sh"],
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "volumeMounts": [{"name": volume["name"], "mountPath": path} for path, volume in volumes.items()],
            "securityContext": {"readOnlyRootFilesystem": True},
            **{
                f"{kind}Probe": {"exec": {"command": [f"/opt/kafka/kafka_{kind}.sh"]}, "periodSeconds": 2, "timeoutSeconds": 5}
                for kind in ("liveness", "readiness")
            },
        }
        spec = {
            "hostname": name, "subdomain": "brokers", "serviceAccountName": "kafka", "securityContext": {"fsGroup": 0},
            "containers": [container], "volumes": list(volumes.values()),
        }
        return resource("Pod", name, spec=spec) | {"metadata": {"name": name, "labels": {"app": "kafka"}}}

    def replace(self, pod):
        self.namespace.kubectl("delete", "pod", pod)
        self.namespace.apply(self.pod(pod))

    def tool(self, pod, name, *argv, **options):
        return self.namespace.execute(pod, f"/opt/kafka/bin/kafka-{name}.sh", *BOOTSTRAP, *argv, **options).out


def test_a_pod_gets_its_secrets_becomes_ready_and_keeps_its_records(namespace, strimzi_image, tmp_path):
    cluster = Cluster(namespace, strimzi_image, tmp_path, ["broker,controller"])
    cluster.tool("kafka-0", "console-producer", "--topic", "t", input="kept\n")
    cluster.replace("kafka-0")
    namespace.wait_until_ready("kafka-0")
    assert cluster.tool("kafka-0", "console-consumer", "--topic", "t", "--partition", 0, "--offset", 0, "--max-messages", 1) == "kept\n"
    metrics = namespace.kubectl("get", "--raw", f"/api/v1/namespaces/{namespace.name}/pods/kafka-0:9404/proxy/metrics").out
    assert "kafka_server_replicamanager_leadercount" in metrics
    assert namespace.get("pod", "kafka-0")["status"]["containerStatuses"][0]["restartCount"] == 0


@pytest.mark.long
def test_a_roll_with_separate_controllers_waits_for_dns_caches_and_loses_nothing(namespace, strimzi_image, tmp_path):
    # With so short an interval, leaders would return to a pod that clients cannot resolve yet.
    keys = {"min.insync.replicas": 2, "offsets.topic.replication.factor": 3, "leader.imbalance.check.interval.seconds": 5}
    cluster = Cluster(namespace, strimzi_image, tmp_path, ["controller"] * 3 + ["broker"] * 3, **keys)
    cluster.tool("kafka-3", "topics", "--create", "--topic", "t", "--partitions", 6, "--replication-factor", 3)
    load = namespace.load("kafka-3.brokers:9092", "t")
    for pod in cluster.pods:
        cluster.replace(pod)

        def waits_for_caches():
            probe = namespace.execute(pod, "/opt/kafka/kafka_readiness.sh", check=False)
            return probe.code == 1 and "DNS caches" in probe.out

        eventually(waits_for_caches, f"the delay of {pod}", 120, pause=1)
        namespace.wait_until_ready(pod)
        load.pause(f"the replacement of {pod}")
    load.finish()


@pytest.mark.long
def test_after_a_full_restart_one_broker_does_not_wait(namespace, strimzi_image, tmp_path):
    cluster = Cluster(namespace, strimzi_image, tmp_path, ["broker,controller"] * 3, **{"corelog.dns.cache.ms": 0})
    cluster.tool("kafka-0", "topics", "--create", "--topic", "t", "--partitions", 6, "--replication-factor", 3)
    for pod in cluster.pods:
        wait_long_after_the_next_start(cluster, pod)
    namespace.kubectl("delete", "pod", *cluster.pods)
    namespace.apply(*map(cluster.pod, cluster.pods))
    probe = lambda pod: namespace.execute(pod, "/opt/kafka/kafka_readiness.sh", check=False).code
    eventually(lambda: 0 in map(probe, cluster.pods), "a ready pod", 120, pause=1)


def wait_long_after_the_next_start(cluster, pod):
    files = cluster.namespace.get("configmap", pod)["data"]
    files["server.config"] += "corelog.dns.cache.ms=3600000\n"
    cluster.namespace.apply(resource("ConfigMap", pod, data=files))
    return files


@pytest.mark.long
def test_the_only_broker_does_not_wait_beside_a_separate_controller(namespace, strimzi_image, tmp_path):
    cluster = Cluster(namespace, strimzi_image, tmp_path, ["controller", "broker"], **{"corelog.dns.cache.ms": 0})
    cluster.tool("kafka-1", "topics", "--create", "--topic", "older", "--replica-assignment", "1")
    wait_long_after_the_next_start(cluster, "kafka-1")
    cluster.replace("kafka-1")
    namespace.wait_until_ready("kafka-1")


@pytest.mark.long
@pytest.mark.parametrize("is_outside", [False, True])
def test_a_broker_behind_its_own_service_does_not_wait(namespace, strimzi_image, tmp_path, is_outside):
    cluster = Cluster(namespace, strimzi_image, tmp_path, ["broker,controller", "broker"], **{"corelog.dns.cache.ms": 0})
    cluster.tool("kafka-0", "topics", "--create", "--topic", "older", "--replica-assignment", "0")
    files = wait_long_after_the_next_start(cluster, "kafka-1")
    if is_outside:
        files["server.config"] = files["server.config"].replace("PLAIN-9092://kafka-1.brokers", "PLAIN-9092://outside")
    namespace.apply(resource("ConfigMap", "kafka-1", data=files))
    cluster.replace("kafka-1")
    probe = lambda: namespace.execute("kafka-1", "/opt/kafka/kafka_readiness.sh", check=False)
    if is_outside:
        namespace.wait_until_ready("kafka-1")
    else:
        eventually(lambda: "when DNS caches have expired" in (it := probe()).out + it.err, "the wait", 120, pause=1)
