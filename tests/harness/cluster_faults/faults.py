"""The faults. The seed fixes their order, victims and lengths; the timing of real processes is not repeatable."""

import itertools
import time
from typing import NamedTuple

KINDS = (
    "kill", "freeze", "isolate", "cut-from-brokers", "cut-from-controllers", "cut-one-way",
    "stop", "kill-two", "kill-controller", "freeze-controller",
)


class Fault(NamedTuple):
    kind: str
    victim: int
    other: int
    seconds: float


def schedule(random, kinds, broker_ids):
    """Endless; every kind occurs once before any occurs again. In the first round each outlasts a broker's session of 4 s."""
    for round_number in itertools.count():
        for kind in random.sample(kinds, len(kinds)):
            seconds = random.uniform(5, 10) if round_number == 0 or random.random() < 0.6 else random.uniform(0, 3)
            yield Fault(kind, *random.sample(broker_ids, 2), round(seconds, 1))


def inflict(fault, cluster, network):
    """Causes the fault and ends it. Clients reach every broker throughout, so they also talk to deposed leaders."""
    victim, other = cluster[fault.victim], cluster[fault.other]

    def cut_from(nodes):
        for node in nodes:
            if node is not victim:
                network.cut(victim, node)
                network.cut(node, victim)

    {
        "kill": victim.kill,
        "freeze": victim.freeze,
        "isolate": lambda: cut_from(cluster.nodes),
        "cut-from-brokers": lambda: cut_from(cluster.brokers),
        "cut-from-controllers": lambda: cut_from(cluster.controllers),
        "cut-one-way": lambda: network.cut(victim, other),
        "stop": victim.stop,
        "kill-two": lambda: (victim.kill(), other.kill()),
        "kill-controller": lambda: cluster.active_controller().kill(),
        "freeze-controller": lambda: cluster.active_controller().freeze(),
    }[fault.kind]()
    down = [node for node in cluster.nodes if not node.running()]
    time.sleep(fault.seconds)  # the length of the fault
    network.heal()
    require_running(node for node in cluster.nodes if node not in down)
    cluster.start()


def require_running(nodes):
    for node in nodes:
        assert node.running(), f"node {node.id} ended by itself with {node.process.returncode}:\n{node.tail()}"
