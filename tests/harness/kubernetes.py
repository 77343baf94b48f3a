"""A real Kubernetes of one node (`tests/kubernetes/node.sh`), its namespaces, and a producer that runs on it."""

import json
import os
from contextlib import contextmanager
from pathlib import Path

from .jvm import java
from .observe import eventually
from .paths import CORELOG, ROOT, TOOLS
from .process import Running, run

NODE = ROOT / "tests/kubernetes/node.sh"
PROGRAMS = TOOLS / "kubernetes"
HELM = PROGRAMS / "bin/helm"
#: The steps of the Dockerfile's default target, on an overlay of the bare root. Further steps follow in the same shell.
BUILD = """
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$BARE_ROOT,upperdir=upper,workdir=work" root
"$PACKAGING/stage.sh" "$CORELOG" root/usr
cp "$PACKAGING/container/setup.sh" root/usr/share/corelog/scripts/packaging/
chroot root /usr/share/corelog/scripts/packaging/setup.sh
# The Dockerfile gets it with ca-certificates. The bare root is of this machine's release.
for file in /usr/bin/openssl $(ldd /usr/bin/openssl | grep -Eo '/\\S+/lib(ssl|crypto)\\S+'); do cp "$file" "root$file"; done
rm -rf root/usr/share/doc root/usr/share/locale root/var/lib/apt root/var/cache
"""


def why_not():
    """Why this machine cannot run the node. Like `container.is_left_out`, CI without root is a failure."""
    if os.geteuid() != 0 and not os.environ.get("CI"):
        return "root"
    return None if Path("/sys/fs/cgroup/memory").is_dir() else "cgroup v1"


class Node:
    """Commands on it see this machine's files read-only, except those in `/var` outside `/var/cache`."""

    def __init__(self, directory):
        self.directory = directory
        self._script = ["env", f"KUBE_DIR={directory}", f"KUBE_TOOLS={PROGRAMS}", NODE]

    def up(self):
        assert HELM.exists() and (TOOLS / "bare-root").exists(), "run tests/packages/prepare.sh and tests/kubernetes/prepare.sh"
        self.down()
        run([*self._script, "up"], timeout=400)

    def down(self):
        run([*self._script, "down"], timeout=200)

    def command(self, *argv):
        """The command line that runs a program on the node, where the names of pods and services resolve."""
        return [*self._script, "run", *argv]

    def run(self, *argv, **options):
        return run(self.command(*argv), **options)

    def image(self, name, user="1000:1000", steps=""):
        """Imports an image of the program under test. `steps` are shell commands that change the directory `root`."""
        variables = [f"BARE_ROOT={TOOLS}/bare-root", f"PACKAGING={ROOT}/scripts/packaging", f"CORELOG={CORELOG}"]
        script = f'cd "$(mktemp -d)"\n{BUILD}\n{steps}\n"$0" _import_image "$1" root "$2" corelog'
        self.run("env", *variables, "unshare", "--mount", "sh", "-ec", script, NODE, name, user, timeout=300)
        return name


class Namespace:
    """A namespace that admits only pods of the `restricted` security standard, unless `standard` names another."""

    def __init__(self, node, name, standard="restricted"):
        self.node, self.name, self._loads = node, name, []
        self.kubectl("create", "namespace", name)
        self.enforce(standard)

    def enforce(self, standard):
        self.kubectl("label", "--overwrite", "namespace", self.name, f"pod-security.kubernetes.io/enforce={standard}")

    def kubectl(self, *argv, **options):
        return self.node.run("kubectl", "--namespace", self.name, *argv, **options)

    def helm(self, *argv, timeout=600, **options):
        return self.node.run("helm", "--namespace", self.name, *argv, timeout=timeout, **options)

    def apply(self, *objects):
        self.kubectl("apply", "-f", "-", input=json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "--output", "json").out)

    def execute(self, pod, *argv, **options):
        stdin = ["--stdin"] if "input" in options else []
        return self.kubectl("exec", *stdin, pod, "--", *argv, **options)

    def log(self, pod):
        return self.kubectl("logs", pod, check=False).out

    def wait_until_ready(self, *pods, within=300):
        """The pods need not exist yet."""
        for condition in "create", "condition=Ready":
            for pod in pods:
                self.kubectl("wait", f"--for={condition}", f"--timeout={within}s", f"pod/{pod}", timeout=within + 30)

    def evict(self, pod):
        """Asks for an eviction, as a drain does. False if a disruption budget refuses it."""
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod, "namespace": self.name}})
        done = self.kubectl("create", "--raw", f"/api/v1/namespaces/{self.name}/pods/{pod}/eviction", "-f", "-", input=eviction, check=False)
        assert done.code == 0 or "disruption budget" in done.err, done.err
        return done.code == 0

    def evict_when_allowed(self, pod, within=300):
        eventually(lambda: self.evict(pod), f"the eviction of {pod}", within, pause=1)

    @contextmanager
    def without_ports(self, pod, *ports):
        """Drops what the pod sends to or from these ports."""
        pid = self._pid(pod)
        nft = lambda rules: self.node.run("nsenter", "-t", pid, "-n", "nft", "-f", "-", input=f"{rules}\n")
        drops = "".join(f"tcp {end} {port} drop; " for end in ("dport", "sport") for port in ports)
        nft(f"table inet test {{ chain out {{ type filter hook output priority 0; {drops}}}; }}")
        yield
        nft("delete table inet test")

    def crash(self, *pods):
        """Kills the pods' processes together. The kubelet starts them again."""
        self.node.run("bash", "-c", 'kill -KILL "$@"', "-", *map(self._pid, pods))

    def _pid(self, pod):
        container = self.get("pod", pod)["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        return next(line.split()[1] for line in self.node.run("ctr", "tasks", "ls").out.splitlines() if line.startswith(container))

    def load(self, service, topic, properties=None):
        """Starts a producer on an existing, empty topic. `service` is `NAME:PORT`, and `properties` a file."""
        self._loads.append(Load(self.node, service.replace(":", f".{self.name}.svc.cluster.local:"), topic, properties))
        return self._loads[-1]

    def describe(self):
        """What helps to understand a failure."""
        pods = self.kubectl("get", "pods", "--output", "name", check=False).out.split()
        logs = [f"{pod}:\n{self.kubectl('logs', '--all-containers', '--tail=25', pod, check=False).out}" for pod in pods]
        return "\n".join([self.kubectl("get", "pods,pvc", check=False).out, self.kubectl("events", "--types=Warning", check=False).out[-4000:], *logs])

    def close(self):
        for load in self._loads:
            load.close()
        self.kubectl("delete", "statefulsets,jobs", "--all", "--cascade=orphan", "--wait=false")
        self.kubectl("delete", "namespace", self.name, "--wait=false")
        self.kubectl("delete", "pods", "--all", "--grace-period=1", "--wait=false")


class Load:
    """`SteadyLoad.java`, with the default DNS caches of the JVM."""

    def __init__(self, node, bootstrap, topic, properties):
        argv = java(Path(__file__).with_name("SteadyLoad.java"), bootstrap, topic, *filter(None, [properties]))
        self.running = Running(node.command(*argv), "the producer")
        self.running.wait_for_line("started", 120)

    def pause(self, during):
        """Prints and returns the longest wait for an acknowledgement since the last call, in seconds."""
        seen = len(self.running.lines)
        print(file=self.running.process.stdin, flush=True)
        answer = self.running.wait_until(lambda: [line for line in self.running.lines[seen:] if line.startswith("pause ")], "the pause", 150)
        seconds = float(answer[0].split()[1])
        print(f"longest pause during {during}: {seconds:.2f} s")
        return seconds

    def finish(self):
        """Stops the producer, and asserts that the topic has each record once. Returns their number."""
        counts = json.loads(next(line for line in self.running.finish(240) if line.startswith("{")))
        sent = counts.pop("sent")
        assert counts == {"failed": 0, "lost": 0, "doubled": 0}, f"{counts} of {sent}; {self.running}"
        print(f"{sent} records, none lost or doubled")
        return sent

    def close(self):
        # The JVM is a child of nsenter, and would outlive it.
        if self.running.alive():
            run(["pkill", "-KILL", "--parent", self.running.process.pid], check=False)
        self.running.kill()
