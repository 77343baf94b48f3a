"""The manual's guides to Debezium and MirrorMaker 2, followed as they are written."""

import re
import shlex
from contextlib import ExitStack, closing

import pytest
from scenarios.cluster.test_cluster_setup import wait_until_healthy

from harness import manual
from harness.connect import compat_java, wait_for
from harness.paths import TOOLS
from harness.postgres import Postgres
from harness.process import Running, free_port


def start(cleanup, directory, name, *arguments):
    program = Running(compat_java(f"org.apache.kafka.connect.{name}", *arguments), name, cwd=directory)
    cleanup.callback(print, program)
    cleanup.callback(program.kill)


def test_a_tables_rows_arrive_through_debezium(make_broker, tmp_path):
    page, address = "docs/build/CONNECT.md", {"localhost:9092": make_broker().start().address}
    with closing(Postgres()) as database, ExitStack() as cleanup:
        database.sql("create table items (id int primary key, name text)", "insert into items values (1, 'book')")
        worker = {":8083": f":{free_port()}", "/opt/connectors": TOOLS / "debezium", **address}
        for name, changes in ("worker", worker), ("shop", {"5432": database.port}):
            (tmp_path / f"{name}.properties").write_text(manual.example(page, f"properties {name}", changes))
        start(cleanup, tmp_path, "cli.ConnectStandalone", "worker.properties", "shop.properties")
        manual.assert_shows(page, "read", manual.follow(page, "read", tmp_path, address))


@pytest.mark.container
@pytest.mark.timeout(400)
def test_applications_fail_over_to_a_second_secured_cluster(network):
    page, workstation = "docs/deploy/MIRRORING.md", network.workstation
    for directory, host in ("cluster", "kafka1.example.com"), ("standby", "standby1.example.com"):
        # Each site is one machine here, and runs its three nodes from the workstation's files.
        site = network.add(host)
        steps = workstation.shell(f"corelog cluster-setup create --dir {directory} {host} {host} {host}").out
        site.shell("".join(re.findall(r"(?m)^  .*\n", steps[: steps.index("The cluster serves")])))
        for port in 9644, 9645, 9646:
            wait_until_healthy(site, port)
    workstation.shell(manual.example("docs/secure/SECURED_CLUSTER.md", "sh first-user", {"--partitions 6": "--partitions 1"}))
    workstation.shell(manual.example(page, "sh users"))
    as_admin = "--command-config cluster/admin.properties --topic orders"
    workstation.shell(f"seq 0 29999 | corelog console-producer {as_admin}")
    groups = {"billing": 30_000, "near": 29_000, "halfway": 15_000}
    for group, count in groups.items():
        workstation.shell(f"corelog console-consumer {as_admin} --group {group} --from-beginning --max-messages {count}")

    def offsets():
        described = workstation.shell(manual.example(page, "sh check", {"--group billing": "--all-groups"}), check=False).out
        return {group: int(offset) for group, offset in re.findall(r"(?m)^(\w+) +orders +0 +(\d+)", described)}

    (workstation.home / "mirror.properties").write_text(manual.example(page, "properties"))
    program = "echo $$ >mirror.pid; exec " + shlex.join(compat_java("org.apache.kafka.connect.mirror.MirrorMaker"))
    mirror = Running(workstation.command("bash", "-ec", manual.example(page, "sh start", {"bin/connect-mirror-maker.sh": program})), "mirror")
    try:
        wait_for(lambda: (now := offsets()).keys() == groups.keys() and now["billing"] == 30_000, "the groups' offsets", 150, pause=1)
    finally:
        print(mirror)
        workstation.shell("kill -KILL $(<mirror.pid)", check=False)
        mirror.kill()
    network.machines["kafka1.example.com"].power_off()

    read_again = {group: groups[group] - offset for group, offset in offsets().items()}
    print("read again:", read_again)
    assert min(read_again.values()) == 0, "no group skips a record"
    assert workstation.shell(manual.example(page, "sh fail-over")).out == "after\n"
    only_the_address = "corelog topics --list --command-config cluster/users/shop.properties --bootstrap-server standby1.example.com:9092"
    assert "certificate" in workstation.shell(f"{only_the_address} 2>&1", check=False).out
