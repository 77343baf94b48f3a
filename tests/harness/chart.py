"""The Helm chart in a namespace, as the release `corelog`, and the commands of its guide."""

import json
import re
import shutil
import tomllib

import yaml

from .manual import example
from .observe import eventually
from .paths import ROOT

FOLDER = ROOT / "scripts/packaging/kubernetes"
CHART = FOLDER / "chart"
GUIDE = "docs/deploy/KUBERNETES.md"
VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
#: Several nodes must fit on a machine with two CPUs.
SMALL = {"requests": {"cpu": "50m", "memory": "256Mi"}, "limits": {"cpu": "1", "memory": "1Gi"}}


class Release:
    """Its directory has the chart and `values.yaml`. Commands on the node run there."""

    def __init__(self, namespace):
        self.namespace = namespace
        self.path_on_node = f"/var/tmp/{namespace.name}"
        self.directory = namespace.node.directory / self.path_on_node.lstrip("/")
        shutil.copytree(FOLDER, self.directory)
        # The volumes are on this machine's disk, which may be fuller than the balancer likes.
        fill = {"name": "KAFKA_CORELOG_BALANCER_DISK_MAX_PERCENT", "value": "100"}
        self.values = {"brokers": {"resources": SMALL}, "controllers": {"resources": SMALL}, "pods": {"env": [fill]}}

    def set(self, values):
        """`values` maps paths such as `brokers.count` to values."""
        for path, value in values.items():
            *parents, key = path.split(".")
            place = self.values
            for parent in parents:
                place = place.setdefault(parent, {})
            place[key] = value
        (self.directory / "values.yaml").write_text(yaml.safe_dump(self.values))
        return self

    def shell(self, script, timeout=900, **options):
        defaults = f'cd {self.path_on_node}; export HELM_NAMESPACE={self.namespace.name}; kubectl() {{ command kubectl -n $HELM_NAMESPACE "$@"; }}\n'
        return self.namespace.node.run("bash", "-eo", "pipefail", "-c", defaults + script, timeout=timeout, **options)

    def follow(self, label, changes=None, **options):
        """Runs the guide's block `sh LABEL`."""
        return self.shell(example(GUIDE, f"sh {label}", changes), **options)

    def install(self):
        self.shell("helm install corelog ./chart -f values.yaml --wait")

    def apply_template(self, **options):
        return self.shell("helm template corelog ./chart -f values.yaml | kubectl apply -f -", **options)

    def tool(self, *argv, pod="corelog-0", **options):
        return self.namespace.execute(pod, "corelog", *argv, **options).out

    def cluster_id(self):
        return json.loads(self.tool("metadata-quorum", "describe", "--status", "--output", "json"))["clusterId"]

    def produce(self, topic, value):
        """Waits for the acknowledgement. By default the tool gives up after 6 s with exit code 0, and new pods' names can take longer to resolve."""
        self.tool("console-producer", "--topic", topic, "--sync", "--request-timeout-ms", "50000", input=value + "\n")

    def records(self, topic, count):
        return self.tool("console-consumer", "--topic", topic, "--from-beginning", "--max-messages", str(count)).splitlines()

    def replicas(self, topic, **options):
        """The brokers that have an in-sync replica of the topic."""
        return {int(id) for isr in re.findall(r"Isr: ([\d,]+)", self.tool("topics", "--describe", "--topic", topic, **options)) for id in isr.split(",")}

    def brokers(self):
        """The registered brokers, also fenced ones."""
        return {int(id) for id in re.findall(r"^(\d+) ", self.tool("cluster", "list-endpoints", "--include-fenced-brokers"), re.M)}

    def pods(self):
        """The uid of each node's pod."""
        pods = self.namespace.get("pods", "--selector", "statefulset.kubernetes.io/pod-name")["items"]
        return {pod["metadata"]["name"]: pod["metadata"]["uid"] for pod in pods}

    def wait_for_log(self, pod, text):
        eventually(lambda: text in self.namespace.log(pod), f"{pod} logs {text}", 120, pause=1)

    def lose_volumes(self, *pods):
        self.namespace.kubectl("delete", "pvc", *(f"data-{pod}" for pod in pods), "--wait=false")
        self.replace(*pods)

    def replace(self, *pods):
        """Deletes pods at once. kubectl's own wait can miss that, because their successors have the same names."""
        old = {self.pods()[pod] for pod in pods}
        self.namespace.kubectl("delete", "pod", *pods, "--wait=false")
        eventually(lambda: not old & set(self.pods().values()), f"{pods} are gone", 120, pause=0.5)

    def close(self):
        self.namespace.kubectl("delete", "validatingadmissionpolicybinding", f"corelog.{self.namespace.name}.scale-down", "--ignore-not-found")
