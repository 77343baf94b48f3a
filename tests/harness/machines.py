"""Several machines on one: each has its own network, processes, host name, /etc, /run and /var/lib. They reach only each other."""

import os
import shlex

from .paths import CORELOG
from .process import Running, run

BOOT = """
mount -t tmpfs -o mode=755 tmpfs /run
mkdir -m 755 /run/bin /run/upper /run/work
mount -t overlay overlay -o lowerdir=/etc,upperdir=/run/upper,workdir=/run/work /etc
touch /etc/hosts /run/bin/corelog
mount --bind "$1" /etc/hosts
mount --bind "$2" /run/bin/corelog
mount --bind "$3" /var/lib
echo "hosts: files" >/etc/nsswitch.conf
echo "$4" >/proc/sys/kernel/hostname
ip link set lo up
echo booted
read -r _
"""


class Machine:
    def __init__(self, network, name):
        self.name, self.directory = name, network.directory / name
        self.home, self.var_lib = self.directory / "home", self.directory / "var-lib"
        for directory in self.home, self.var_lib:
            directory.mkdir(parents=True, exist_ok=True)
        self.var_lib.chmod(0o755)
        isolated = ["unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        self.init = Running([*isolated, "sh", "-ec", BOOT, "sh", network.hosts, CORELOG, self.var_lib, name.split(".")[0]], name)
        self.init.wait_for_line("booted")
        self.pid = self.init.process.pid

    def command(self, *argv):
        """The command line that runs a program there, in the home directory."""
        spaces = {"net": "net", "mount": "mnt", "uts": "uts", "pid": "pid_for_children"}
        enter = ["nsenter", *(f"--{flag}=/proc/{self.pid}/ns/{name}" for flag, name in spaces.items())]
        return [*enter, "env", "-C", self.home, f"PATH=/run/bin:{os.environ['PATH']}", *argv]

    def shell(self, script, **options):
        """Runs a script up to its first failure."""
        return run(self.command("bash", "-eo", "pipefail", "-c", script), **options)

    def succeeds(self, script):
        return self.shell(script, check=False).code == 0

    def install(self, programs):
        """Puts shell scripts on the PATH, by name."""
        texts = {name: shlex.quote(f"#!/bin/bash -e\n{text}") for name, text in programs.items()}
        self.shell("\n".join(f"printf %s {text} >/run/bin/{name}; chmod 755 /run/bin/{name}" for name, text in texts.items()))

    def power_off(self):
        self.init.kill()


class Network:
    """`workstation` routes between the machines. A machine that is added again keeps its /var/lib and gets a new address."""

    def __init__(self, directory):
        self.directory, self.hosts = directory, directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.hosts.chmod(0o644)
        self.machines, self.addresses, self.links = {}, {}, 0
        self.workstation = Machine(self, "workstation")
        self.workstation.shell("echo 1 >/proc/sys/net/ipv4/ip_forward")

    def add(self, name):
        machine = self.machines[name] = Machine(self, name)
        link, router, address = f"link{self.links}", f"192.0.2.{4 * self.links + 1}", f"192.0.2.{4 * self.links + 2}"
        self.links += 1
        run(["ip", "link", "add", link, "netns", self.workstation.pid, "type", "veth", "peer", "eth0", "netns", machine.pid])
        self.workstation.shell(f"ip address add {router}/30 dev {link}; ip link set {link} up")
        machine.shell(f"ip address add {address}/30 dev eth0; ip link set eth0 up; ip route add default via {router}")
        self.addresses[name] = address
        self.hosts.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {name}\n" for name, address in self.addresses.items()))
        return machine

    def close(self):
        for machine in [*self.machines.values(), self.workstation]:
            machine.power_off()
            for log in machine.home.glob("**/log"):
                print(f"{log}:", *log.read_text(errors="replace").splitlines()[-25:], sep="\n")
