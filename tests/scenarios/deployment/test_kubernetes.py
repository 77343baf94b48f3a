"""The StatefulSet example (docs/start/KUBERNETES.md): against the API's schemas, and its containers as processes."""

import json
import os
import re
import shutil
import signal

import kubernetes_validate
import pytest
import yaml

from harness import seccomp
from harness.observe import eventually
from harness.paths import ROOT
from harness.process import Running, run

pytestmark = pytest.mark.corelog

OBJECTS = {found["kind"]: found for found in yaml.safe_load_all((ROOT / "scripts/packaging/kubernetes/corelog.yaml").read_text())}
SET, SERVICE = OBJECTS["StatefulSet"], OBJECTS["Service"]
POD = SET["spec"]["template"]["spec"]
(CONTAINER,) = POD["containers"]
NAMESPACE, CLUSTER_ID = "shop", "MkU3OEVBNTcwNTJENDM2Qg"


@pytest.mark.parametrize("version", ["1.28", "1.37"])
def test_every_object_fits_the_strict_schema(version):
    for found in OBJECTS.values():
        assert kubernetes_validate.validate(found, version, strict=True) == version
    misspelled = json.loads(json.dumps(SET).replace("readOnlyRootFilesystem", "readonlyRootFilesystem"))
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(misspelled, version, strict=True)


def test_the_objects_refer_to_each_other():
    labels = SET["spec"]["template"]["metadata"]["labels"]
    assert SERVICE["spec"]["selector"] == labels
    assert {json.dumps(labels)} == set(re.findall(r'"matchLabels": ({.*?})', json.dumps(OBJECTS)))
    assert SET["spec"]["serviceName"] == SERVICE["metadata"]["name"]
    ports = {port["name"]: port["containerPort"] for port in CONTAINER["ports"]}
    assert {port["name"]: port["port"] for port in SERVICE["spec"]["ports"]} == ports
    assert set(re.findall(r'"port": "(\w+)"', json.dumps(OBJECTS))) == set(ports)
    assert [mount["name"] for mount in CONTAINER["volumeMounts"]] == [claim["metadata"]["name"] for claim in SET["spec"]["volumeClaimTemplates"]]


class Pod:
    """What the kubelet does with the container: variables, user, volume, read-only root, seccomp and probes."""

    def __init__(self, network, index):
        name = f"{SET['metadata']['name']}-{index}"
        self.host = f"{name}.{SET['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local"
        self.machine = network.add(self.host)
        fields = {"metadata.name": name, "metadata.namespace": NAMESPACE, "metadata.labels['apps.kubernetes.io/pod-index']": str(index)}
        self.variables = {}
        for variable in CONTAINER["env"]:
            match variable:
                case {"value": text}:
                    value = self.expand(text)
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    value = fields[path]
                case _:
                    assert variable["valueFrom"] == {"configMapKeyRef": {"name": "corelog-cluster", "key": "id"}}
                    value = CLUSTER_ID
            self.variables[variable["name"]] = value
        volume = CONTAINER["volumeMounts"][0]["mountPath"]
        self.machine.shell(f"""
            install -d -m 2775 -g {POD["securityContext"]["fsGroup"]} {volume}; install -d -m 700 {volume}/lost+found
            mount --bind {volume} {volume}; for path in / /etc /run /var/lib; do mount -o remount,bind,ro $path; done""")
        self.container = Running(self.machine.command(*seccomp.refusing(seccomp.IO_URING, seccomp.EPERM), *self.as_user(CONTAINER["command"])), name)

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda found: self.variables[found[1]], text)

    def as_user(self, argv):
        context = POD["securityContext"]
        user = ["setpriv", f"--reuid={context['runAsUser']}", f"--regid={context['runAsGroup']}", "--clear-groups", "--bounding-set=-all"]
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return [*user, "env", "-i", "-C", "/", "PATH=/run/bin:/usr/bin:/bin", *variables, *map(self.expand, argv)]

    def execute(self, *argv, **options):
        return run(self.machine.command(*self.as_user(argv)), **options)

    def passes(self, name):
        assert self.container.alive(), self.container
        probe = CONTAINER[name]
        if "exec" in probe:
            return self.execute(*probe["exec"]["command"], check=False).code == 0
        (port,) = (port["containerPort"] for port in CONTAINER["ports"] if port["name"] == probe["tcpSocket"]["port"])
        return self.machine.succeeds(f": <>/dev/tcp/{self.host}/{port}")

    def wait_until_ready(self):
        eventually(lambda: self.passes("readinessProbe"), f"{self.host} is ready", 60)

    def delete(self):
        nsenter = self.container.process.pid
        os.kill(int(run(["pgrep", "-P", nsenter]).out), signal.SIGTERM)
        self.container.finish(90)
        self.machine.power_off()


@pytest.mark.container
def test_three_pods_form_one_cluster_and_survive_their_replacement(network):
    first = Pod(network, 0)
    eventually(lambda: first.passes("startupProbe"), "the startup probe")
    # Alone it is alive but not ready, so the others must be created and named without waiting for it.
    assert first.passes("livenessProbe") and not first.passes("readinessProbe")
    assert SET["spec"]["podManagementPolicy"] == "Parallel" and SERVICE["spec"]["publishNotReadyAddresses"]
    pods = [first, *(Pod(network, index) for index in range(1, SET["spec"]["replicas"]))]
    for pod in pods:
        pod.wait_until_ready()
    assert "epoll" in "".join(first.container.lines + first.container.errors)

    tool = lambda name, *argv, **options: pods[0].execute("corelog", name, "--bootstrap-server", "localhost:9092", *argv, **options).out
    status = json.loads(tool("metadata-quorum", "describe", "--status", "--output", "json"))
    assert (status["clusterId"], len(status["voters"])) == (CLUSTER_ID, 3)
    tool("topics", "--create", "--topic", "orders", "--partitions", "3")
    for index, loses_volume in (2, False), (1, True):
        pods[index].delete()
        tool("console-producer", "--topic", "orders", input=f"without {index}\n")
        if loses_volume:
            shutil.rmtree(pods[index].machine.var_lib)
        pods[index] = Pod(network, index)
        pods[index].wait_until_ready()
    eventually(lambda: len(re.findall(r"Isr: \d,\d,\d", tool("topics", "--describe", "--topic", "orders"))) == 3, "all replicas are in sync")
    assert sorted(tool("console-consumer", "--topic", "orders", "--from-beginning", "--max-messages", "2").splitlines()) == ["without 1", "without 2"]
