"""One network namespace per node, joined by a bridge. The bridge and the clients are in a namespace that this process creates
for itself, so the machine's network is not touched and everything ends with the process."""

import ctypes
import os
from pathlib import Path

from harness.process import Running, run

CLONE_NEWNET, CLONE_NEWUSER = 0x40000000, 0x10000000
SUBNET = "192.0.2"
NOBODY = "02:00:00:00:ff:ff"


def _leave_the_machines_network():
    uid, gid = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if uid else 0)) != 0:
        raise SystemExit(f"cannot create a network namespace ({os.strerror(ctypes.get_errno())}): run as root, or allow user namespaces")
    if uid:
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {uid} 1"), ("gid_map", f"0 {gid} 1")):
            Path("/proc/self", name).write_text(text)


def _ip(prefix, *commands):
    run([*prefix, "ip", "-batch", "-"], input="".join(f"{command}\n" for command in commands))


def _mac(node):
    return f"02:00:00:00:00:{node.id:02x}"


class Network:
    """Must be created before the process starts a thread."""

    def __init__(self):
        _leave_the_machines_network()
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        self.holders, self.cuts = [], []
        _ip([], "link set lo up", "link add name hub address 02:00:00:00:00:fe type bridge", f"addr add {SUBNET}.254/24 dev hub", "link set hub up")

    def attach(self, node):
        holder = Running(["unshare", "--net", "sh", "-c", "echo ready; exec cat"], f"namespace of node {node.id}")
        self.holders.append(holder)
        holder.wait_for_line("ready")
        pid, link = holder.process.pid, f"node{node.id}"
        node.host, node.prefix = f"{SUBNET}.{node.id}", ["nsenter", f"--net=/proc/{pid}/ns/net"]
        _ip([], f"link add name {link} type veth peer name eth0 netns {pid}", f"link set {link} master hub up")
        _ip(node.prefix, "link set lo up", f"link set eth0 address {_mac(node)} up", f"addr add {node.host}/24 dev eth0")

    def cut(self, source, target):
        """Packets in this direction vanish without an error: they go to a hardware address that nobody has."""
        self.cuts.append((source, target))
        _ip(source.prefix, f"neigh replace {target.host} lladdr {NOBODY} dev eth0")

    def heal(self):
        while self.cuts:
            source, target = self.cuts.pop()
            _ip(source.prefix, f"neigh replace {target.host} lladdr {_mac(target)} dev eth0")

    def close(self):
        for holder in self.holders:
            holder.kill()
