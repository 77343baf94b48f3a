"""Containers of the Dockerfile's targets without a container engine: overlays of the bare root in namespaces."""

import json
import re
import shlex
from pathlib import Path

from .paths import CORELOG, ROOT, TOOLS
from .process import Running, run

PACKAGING = ROOT / "scripts/packaging"
PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
BASE_LAYERS = f"{TOOLS}/drop-in-layer:{TOOLS}/bare-root"
BUILD = """
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
"$2/stage.sh" "$3" root/usr
cp "$2/container/setup.sh" root/usr/share/corelog/scripts/packaging/
cp -r "$2/container/drop-in" root/usr/share/corelog/
mount -t proc proc root/proc
chroot root env -i PATH="$4" sh -ec '/usr/share/corelog/scripts/packaging/setup.sh; /usr/share/corelog/drop-in/setup.sh'
"""
# Like an engine, this resolves a volume's path inside the root, and gives an empty volume the owner of that directory.
START = """
mkdir -p upper work root
mount -t overlay overlay -o "lowerdir=$1,upperdir=upper,workdir=work" root
mount -t proc proc root/proc
mount -t sysfs -o ro sysfs root/sys
mount -t tmpfs tmpfs root/dev/shm
hostname container
echo 127.0.0.1 localhost container kafka >root/etc/hosts
while IFS=: read -r source target; do
  target=root$(chroot root realpath -m "$target")
  if [ -f "$source" ]; then
    mkdir -p "${target%/*}" && touch "$target" && mount --bind -o ro "$source" "$target"
  else
    [ -n "$(ls -A "$source")" ] || [ ! -d "$target" ] || cp -a "$target/." "$source"
    mkdir -p "$target" && mount --bind "$source" "$target"
  fi
done <volumes
[ -z "$2" ] || mount -o remount,bind,ro root
shift 2
exec chroot root sh -c 'echo entered; exec "$@"' sh "$@"
"""


def stage(name=None):
    """The instructions of a stage of the Dockerfile, with those that it inherits. The default is the last stage."""
    stages = {}
    for text in re.split("^FROM ", (PACKAGING / "container/Dockerfile").read_text(), flags=re.M)[1:]:
        base, own = re.match(r"(\S+)(?: AS (\S+))?", text).groups()
        stages[own] = stages.get(base, {}) | dict(re.findall("^([A-Z]+) (.*)", text, re.M))
    return stages[name]


def build(directory):
    """The layers of the drop-in image."""
    directory.mkdir(parents=True)
    run(["unshare", "--mount", "sh", "-ec", BUILD, "sh", BASE_LAYERS, PACKAGING, CORELOG, PATH], cwd=directory)
    return f"{directory}/upper:{BASE_LAYERS}"


class Network:
    """A network namespace with only loopback, and its containers."""

    def __init__(self, layers, directory):
        self.layers, self.directory, self.containers = layers, directory, []
        self.holder = Running(["unshare", "--net", "sh", "-ec", "ip link set lo up; echo up; exec cat"], "the network")
        self.holder.wait_for_line("up")
        self.enter = ["nsenter", f"--net=/proc/{self.holder.process.pid}/ns/net"]

    def volume(self, name):
        (self.directory / name).mkdir(parents=True)
        return self.directory / name

    def run(self, variables, command=None, **options):
        """`docker run`. `volumes` maps paths in the container to files or directories."""
        self.containers.append(Container(self, self.volume(f"container-{len(self.containers)}"), variables, command, **options))
        return self.containers[-1]

    def close(self):
        for container in self.containers:
            container.kill()
        self.holder.kill()


class Container:
    def __init__(self, network, directory, variables, command, *, target="drop-in", entrypoint=None, volumes=None, read_only=False):
        image = stage(target)
        user, group = image["USER"].split(":")
        # Small nodes, on the backend that an engine's seccomp profile leaves.
        variables = {"PATH": PATH, "CORELOG_IO_BACKEND": "epoll", "KAFKA_CORELOG_ADMIN_LISTENER": "", **variables}
        self._as_user = ["setpriv", "--reuid", user, "--regid", group, "--clear-groups", "--pdeathsig", "keep",
                         "env", "-i", "-C", image["WORKDIR"], image["ENV"], *(f"{name}={value}" for name, value in variables.items())]
        (directory / "volumes").write_text("".join(f"{source}:{path}\n" for path, source in (volumes or {}).items()))
        argv = [*(entrypoint or json.loads(image["ENTRYPOINT"])), *(command or json.loads(image["CMD"]))]
        namespaces = ["unshare", "--mount", "--uts", "--pid", "--kill-child"]
        start = ["sh", "-ec", START, "sh", network.layers, "yes" if read_only else ""]
        self.running = Running([*network.enter, *namespaces, *start, *self._as_user, *argv], "the container", cwd=directory)
        self.running.wait_for_line("entered")

    def _first_process(self):
        pid = self.running.process.pid
        return Path(f"/proc/{pid}/task/{pid}/children").read_text().split()

    def _enter(self):
        return ["nsenter", "--target", *self._first_process(), "--mount", "--net", "--uts", "--pid", "--root", "--wd"]

    def exec(self, script, **options):
        """`docker exec`, with the shell of a health check."""
        return run([*self._enter(), *self._as_user, "/bin/sh", "-ec", script], **options)

    def copy(self, path, text):
        """`docker cp` of a script, which then belongs to root."""
        path = shlex.quote(path)
        run([*self._enter(), "sh", "-ec", f"cat >{path}.new; chmod 755 {path}.new; mv {path}.new {path}"], input=text)

    def log(self):
        return "\n".join(self.running.lines + self.running.errors)

    def wait_for(self, pattern="Kafka Server started"):
        self.running.wait_until(lambda: re.search(pattern, self.log()), pattern)
        return self

    def exit_code(self):
        self.running.finish(check=False)
        return self.running.process.returncode

    def stop(self, signal="TERM"):
        """`docker stop`: the signal goes to the first process alone."""
        run(["kill", "-s", signal, *self._first_process()])
        return self.exit_code()

    def kill(self):
        self.running.kill()
