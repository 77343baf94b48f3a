"""The released images under Podman. Each engine has its own storage, and a network without a route out."""

import itertools
import json
import re
import shutil
import tomllib
from pathlib import Path

from .observe import eventually
from .paths import ROOT, TOOLS
from .process import Late, Running, run

VERSION = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
SOCKET = "/run/podman.sock"


def name_of(target):
    return f"corelog:{VERSION}" if target == "corelog" else f"corelog-{target}:{VERSION}"


class Engine:
    """A Podman that has loaded the release's archive. A command after `enter` runs on its host, where published ports are."""

    def __init__(self, directory):
        self.directory, self._numbers, self._service = directory, itertools.count(), None
        shutil.rmtree(directory, ignore_errors=True)
        hold = ["sh", "-ec", "ip link set lo up; echo up; exec cat"]
        self._holder = Running(["unshare", "--net", ROOT / "tests/packages/with-podman.sh", directory, *hold], "the engine's host")
        self._holder.wait_for_line("up")
        pid = self._holder.process.pid
        [first] = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        # No variable of the caller's may point a client to another engine.
        self.enter = ["nsenter", "--target", first, "--mount", "--net", "--pid", "env", "-i", "PATH=/usr/local/bin:/usr/sbin:/usr/bin",
                      f"HOME={directory}", f"DOCKER_HOST=unix://{SOCKET}"]
        [archive] = (TOOLS / "release").glob("*-images-*.tar")
        self.podman("load", "--input", archive, timeout=150)

    def podman(self, *arguments, **options):
        return run([*self.enter, "podman", *arguments], **options)

    def inspect(self, kind, name):
        return json.loads(self.podman(kind, "inspect", name).out)[0]

    def serve(self):
        """Offers Docker's API to the commands that run on the host."""
        self._service = self._service or Running([*self.enter, "podman", "system", "service", "--time=0", f"unix://{SOCKET}"], "the API")
        eventually(lambda: run([*self.enter, "test", "-S", SOCKET], check=False).code == 0, "the API's socket")

    def folder(self):
        """A new directory for files to mount."""
        path = self.directory / f"files-{next(self._numbers)}"
        path.mkdir()
        return path

    def volume(self):
        """The name of a new volume."""
        return f"volume-{next(self._numbers)}"

    def files_of(self, volume):
        return self.directory / "volumes" / volume / "_data"

    def run(self, variables, command=(), *, target="drop-in", entrypoint=None, volumes=None, read_only=False):
        """Starts a container in the host's network. `volumes` maps its paths to the names of volumes, or to paths, which are read-only."""
        container = Container(self, f"container-{next(self._numbers)}")
        flags = ["--name", container.name, f"--log-opt=path={container.log_file}", "--network=host", "--hostname=container",
                 "--add-host=container:127.0.0.1", "--add-host=kafka:127.0.0.1"]
        # Two nodes would ask for the same port.
        flags += [f"--env={name}={value}" for name, value in {"KAFKA_CORELOG_ADMIN_LISTENER": "", **variables}.items()]
        flags += [f"--volume={source}:{path}{':ro' if isinstance(source, Path) else ''}" for path, source in (volumes or {}).items()]
        flags += [f"--entrypoint={entrypoint}"] if entrypoint else []
        flags += ["--read-only", "--read-only-tmpfs=false"] if read_only else []  # like Docker, without a writable /tmp
        self.podman("run", "--detach", "--pull=never", *flags, name_of(target), *command)
        return container

    def remove_containers(self):
        self.podman("rm", "--all", "--force", "--time=0", "--volumes")

    def close(self):
        try:
            self.remove_containers()  # and their control groups
        finally:
            self._holder.finish()
            if self._service:
                self._service.kill()
        shutil.rmtree(self.directory)


class Container:
    def __init__(self, engine, name):
        self.engine, self.name, self.log_file = engine, name, engine.directory / f"{name}.log"

    def exec(self, script, *flags, input=None, **options):
        """Runs a script with the shell of a health check."""
        flags += ("--interactive",) if input is not None else ()
        return self.engine.podman("exec", *flags, self.name, "/bin/sh", "-ec", script, input=input, **options)

    def copy(self, path, text):
        """Puts a script there, which belongs to root and appears at once."""
        self.exec(f"cat >{path}.new; chmod 755 {path}.new; mv {path}.new {path}", "--user=0", input=text)

    def log(self):
        # Each entry has a time, a stream, and F for the end of a line or P for a part of one.
        entries = re.findall(r"^\S+ \S+ ([FP]) (.*)", self.log_file.read_text(errors="replace"), re.M)
        return "".join(text + "\n" * (kind == "F") for kind, text in entries)

    def wait_for(self, pattern="Kafka Server started"):
        try:
            eventually(lambda: re.search(pattern, self.log()), pattern, within=60)
        except Late as late:
            raise Late(f"{late}\n{self.log()[-3000:]}") from None
        return self

    def exit_code(self):
        return int(self.engine.podman("wait", "--interval=50ms", self.name).out)

    def stop(self, signal="TERM"):
        self.engine.podman("kill", "--signal", signal, self.name)
        return self.exit_code()
