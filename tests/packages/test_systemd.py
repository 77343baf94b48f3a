"""The packages and install.sh under a real systemd, in a container of systemd-nspawn with a network of its own."""

import os
import re
import shutil
import signal
import subprocess
from pathlib import Path

import pytest
from harness.container import GROUPS, SYS_CACHESTAT, is_v2
from harness.kdc import MODULE, REALM, Kdc
from harness.observe import eventually
from harness.paths import CORELOG, ROOT, SCRATCH, TOOLS
from harness.process import die_with_us, run

pytestmark = pytest.mark.container

PROPERTIES = "/etc/corelog/server.properties"
BOOT = """
for group; do echo $$ >"$group/cgroup.procs"; done
mount -t tmpfs tmpfs /run
cd /run
mkdir upper work root
mount -t overlay overlay -o "lowerdir=$TOOLS/systemd-root,upperdir=upper,workdir=work" root
exec systemd-nspawn --quiet --directory root --private-network --register no --keep-unit --link-journal no --console pipe \
  --bind-ro "$TOOLS/corelog.deb:/corelog.deb" --bind-ro "$CHECKOUT:/checkout" --bind-ro "$CORELOG:/corelog" \
  --bind-ro "$TOOLS/release:/release" $JAVA_MOUNTS --kill-signal KILL --boot -- --unit basic.target
"""
HELPERS = r"""
server='--bootstrap-server localhost:9092'
write() { echo "$1" | kafka-console-producer $server --topic t; }
records() { kafka-console-consumer $server --topic t --partition 0 --offset 0 --max-messages "$1"; }
show() { systemctl show --value --property "$1" corelog; }
get() { exec 3<>/dev/tcp/127.0.0.1/9644; printf 'GET %s HTTP/1.0\r\n\r\n' "$1" >&3; cat <&3; }
as() { setpriv --reuid "$1" --regid "$(id -g "$1")" --clear-groups --reset-env "${@:2}"; }
drop_in() {
  mkdir -p /etc/systemd/system/corelog.service.d
  printf '%s\n' '[Service]' "$@" >/etc/systemd/system/corelog.service.d/test.conf
  systemctl daemon-reload
}
"""


class Machine:
    """A booted Debian. Calling it runs a script as root, and returns what that printed."""

    def __init__(self, directory):
        self.directory = directory
        directory.mkdir(parents=True)
        hierarchies = [GROUPS] if is_v2() else [path for path in (GROUPS / "systemd", GROUPS / "unified") if path.exists()]
        self.groups = [path / directory.name for path in hierarchies]
        for group in self.groups:
            group.mkdir()
        # Without nspawn's own filter, the only filter of system calls is the one under test.
        env = {"PATH": os.environ["PATH"], "SYSTEMD_SECCOMP": "0", "TOOLS": TOOLS, "CHECKOUT": ROOT, "CORELOG": CORELOG}
        # For Apache Kafka. Debian's JDK has links into /etc.
        jdk = Path(shutil.which("java")).resolve().parents[1]
        mounts = [f"{jdk}:/jdk", f"{TOOLS}/kafka-4.4.0:/kafka-libs", *Path("/etc").glob("java-*")]
        env["JAVA_MOUNTS"] = " ".join(f"--bind-ro {mount}" for mount in mounts)
        with open(directory / "console", "w") as console:
            self.process = subprocess.Popen(
                die_with_us(["unshare", "--mount", "sh", "-ec", BOOT, "sh", *self.groups]),
                env=env, stdin=subprocess.DEVNULL, stdout=console, stderr=console,
            )

    def booted_init(self):
        assert self.process.poll() is None, (self.directory / "console").read_text()
        children = Path(f"/proc/{self.process.pid}/task/{self.process.pid}/children").read_text().split()
        return next((pid for pid in children if os.path.exists(f"/proc/{pid}/root/run/systemd/private")), None)

    def __call__(self, script):
        enter = ["nsenter", "--target", eventually(self.booted_init, "systemd", 60), "--all", "--root", "--wd"]
        shell = ["env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "bash", "-euxo", "pipefail", "-c"]
        done = run([*enter, *shell, HELPERS + script], timeout=150, check=False)
        assert done.code == 0, f"{done.out}\n{done.err}\n{run([*enter, 'journalctl', '-n', '40'], check=False).out}"
        return done.out

    def refusal(self, command):
        return self(f"if {command} 2>&1; then exit 1; fi")

    def add_properties(self, *lines):
        self(f"cat >>{PROPERTIES} <<'END'\n" + "\n".join(lines) + "\nEND")

    def remove(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(60)
        for group in self.groups:
            eventually(lambda: not any(file.read_text() for file in group.rglob("cgroup.procs")), "the container's end")
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)
        shutil.rmtree(self.directory)


@pytest.fixture
def machine():
    machine = Machine(SCRATCH / f"corelog-systemd-{os.getpid()}")
    try:
        machine("systemctl start basic.target; echo 127.0.0.1 localhost >/etc/hosts")
        yield machine
    finally:
        machine.remove()


@pytest.fixture
def service(machine):
    assert "corelog serves localhost:9092" in machine("dpkg -i /corelog.deb")
    return machine


def test_the_service_serves_reloads_survives_a_kill_stops_and_is_purged(service):
    assert float(re.search(r"exposure level for corelog.service: ([\d.]+)", service("systemd-analyze security corelog"))[1]) <= 3
    pid = service("write one; show MainPID")
    status = service(f"cat /proc/{pid.strip()}/status")
    assert "Seccomp:\t2" in status and "CapEff:\t0000000000000000" in status
    assert 'corelog_io_backend{backend="io_uring"} 1' in service("get /metrics")
    pinned = re.findall(r"Name:\tcore-(\d+)\n.*?Cpus_allowed_list:\t(\S+)", service(f"cat /proc/{pid.strip()}/task/*/status"), re.S)
    assert pinned and all((core, core) in pinned for core, _ in pinned)
    assert "lowered" not in service("journalctl --sync; journalctl -u corelog")

    # An upgrade neither asks about changed properties nor restarts.
    service.add_properties("corelog.io.backend=epoll")
    assert service("dpkg -i /corelog.deb </dev/null >&2; systemctl reload corelog; write two; show MainPID") == pid
    assert 'corelog_io_backend{backend="epoll"} 1' in service("get /metrics")

    service("kill -9 $(show MainPID)")
    eventually(lambda: service("show NRestarts; show ActiveState") == "1\nactive\n", "the restart", 60)
    assert service("records 2") == "one\ntwo\n"

    service.add_properties("controller.quorum.bootstrap.servers=localhost:9093,localhost:9094")
    assert "runs standalone and would become part of a cluster" in service.refusal("corelog restart")
    service.refusal("systemctl reload corelog")
    assert service("records 1; systemctl stop corelog; show Result") == "one\nsuccess\n"
    service("test -e /var/lib/corelog/.kafka_cleanshutdown; sed -i '$d' /etc/corelog/*; systemctl reset-failed; systemctl start corelog")
    assert service("dpkg --purge corelog >&2; show LoadState; show ActiveState") == "not-found\ninactive\n"
    service("test ! -e /etc/corelog; grep -q two /var/lib/corelog/t-0/*.log")


def test_the_rpm_starts_a_node_and_no_upgrade_or_removal_touches_data(machine: Machine) -> None:
    # This root's libraries are Debian's packages, which rpm does not know.
    install = "rpm --upgrade --nodeps /release/*.rpm"
    listing = "find /usr /etc/systemd ! -type d | sort"
    before = machine(listing)
    assert "corelog serves localhost:9092" in machine(install)
    pid = machine("write one; rpm --verify --nodeps corelog; show MainPID")

    # The scripts of the old package run after those of the new one, and must not undo them.
    machine.add_properties("# mine")
    assert "was not restarted" in machine(install.replace("--upgrade", "--reinstall"))
    assert machine("systemctl reload corelog; write two; show MainPID") == pid
    assert machine("records 2; show UnitFileState") == "one\ntwo\nenabled\n"

    assert machine("rpm --erase corelog >&2; show LoadState; show ActiveState") == "not-found\ninactive\n"
    assert machine(listing) == before
    machine(f"grep '# mine' {PROPERTIES}; cd /var/lib/corelog; test -e .kafka_cleanshutdown; grep -q two t-0/*.log")
    assert "neither formatted nor started: CORELOG_SETUP is no" in machine(f"CORELOG_SETUP=no {install}")


def test_commands_find_the_service_unless_the_directory_has_a_node(service):
    service.add_properties("corelog.admin.listener=:9700", "corelog.admin.token=secret")
    service("systemctl reload corelog; write one")
    for command in "status", "restart", "backup /srv/backup", "verify --running", "top -d 0.1":
        assert service(f"corelog {command} 2>&1 >/dev/null") == f"Using {PROPERTIES}\n", command
    report = service("corelog doctor --output json || [ $? = 1 ]")
    assert "/var/lib/corelog" in report and not re.search(r'[ "](scripts|tuning|docs)/', report), report
    assert "/usr/share/corelog/doc/deploy/SIZING.md" in service("corelog size --records-per-second 5k --record-bytes 1KB")

    for command in "status", "restart", "backup /tmp/backup", "verify", "top":
        assert f"{PROPERTIES}: Permission denied" in service.refusal(f"as nobody corelog {command}"), command
    assert "The service is not checked" in service("cd /tmp; as nobody corelog doctor 2>&1 || [ $? = 1 ]")

    assert f"add --config {PROPERTIES}" in service("cd /root; corelog restore /srv/backup 2>&1; test -d data/t-0")
    assert "answers for ./data" in service.refusal("cd /root; corelog status")
    assert "answers for /srv" in service.refusal("corelog status --override log.dirs=/srv")
    assert service("cd /root; corelog verify 2>&1 >/dev/null") == ""


def test_the_sandbox_admits_other_disks_low_ports_kerberos_and_new_system_calls(service, tmp_path):
    kdc = Kdc(tmp_path)
    try:
        keytab = kdc.keytab("kafka/localhost")
        kdc.kinit("alice")
        run(["kvno", "kafka/localhost"], env=kdc.env)
    finally:
        kdc.stop()
    for file in keytab, kdc.config, tmp_path / "tickets":
        shutil.copy(file, f"/proc/{service.booted_init()}/root/etc")
    service.add_properties(
        "log.dirs=/var/lib/corelog,/srv/disk",
        "corelog.logging.file=/var/log/corelog/server.log",
        "listeners=PLAINTEXT://localhost:9092,SASL_PLAINTEXT://localhost:992,CONTROLLER://localhost:9093",
        "sasl.kerberos.service.name=kafka",
        "listener.name.sasl_plaintext.gssapi.sasl.jaas.config=" + kdc.jaas("kafka/localhost", f"/etc/{keytab.name}"),
    )
    # Each call gets invalid arguments. The kernel's error differs from that of a filter.
    numbers = {"x86_64": "238, 239, 149", "aarch64": "237, 236, 228"}[os.uname().machine]  # set_mempolicy, get_mempolicy, mlock
    service(f"""
        echo 'for ({SYS_CACHESTAT}, {numbers}) {{ syscall($_, -1, -1, -1, -1, -1); print "$_: $!\\n" }}' >/srv/calls.pl
        drop_in AmbientCapabilities=CAP_NET_BIND_SERVICE 'ExecStartPre=sh -c "perl /srv/calls.pl >/var/log/corelog/calls"'
        chown corelog /etc/{keytab.name}
        install -d -o corelog /srv/disk
        systemctl restart corelog
        systemctl reload corelog
        as corelog perl /srv/calls.pl | diff - /var/log/corelog/calls
        test -s /srv/disk/meta.properties -a -s /var/log/corelog/server.log
        cat >/root/client.properties <<'END'
security.protocol=SASL_PLAINTEXT
sasl.kerberos.service.name=kafka
sasl.jaas.config={MODULE} useTicketCache=true ticketCache="/etc/tickets" principal="alice@{REALM}";
END
        kafka-topics --bootstrap-server localhost:992 --command-config /root/client.properties --create --topic t
    """)


def test_a_node_of_a_cluster_is_sent_to_the_manual_and_both_installers_protect_its_files(machine):
    modes = f"stat -c '%a %U:%G' /etc/corelog {PROPERTIES} /var/lib/corelog"
    install = "/checkout/scripts/install.sh --prefix /usr/local --binary /corelog --no-tune"
    for command, remove in ("dpkg -i /corelog.deb", "dpkg --purge corelog"), (install, "true"):
        told = machine(f"CORELOG_SETUP=no {command}")
        pages = re.findall(r"/usr/\S+\.md", told)
        assert "--standalone" not in told and len(pages) == 6, told
        assert machine(f"ls {' '.join(pages)} >&2; {modes}") == "750 root:corelog\n640 root:corelog\n750 corelog:corelog\n"
        machine(remove)
    assert not re.search(r"^\w.*(replication\.factor|min\.isr)", machine(f"cat {PROPERTIES}"), re.M)

    format = f"as corelog /usr/local/bin/corelog storage format --standalone -t $(corelog storage random-uuid) -c {PROPERTIES}"
    machine(f"{format}; systemctl start corelog; write one; corelog status; systemctl stop corelog")
    assert "--standalone" not in machine(install)
    for directory, setting in ("/tmp/kraft-combined-logs", "PrivateTmp"), ("/home/logs", "ProtectHome"):
        machine.add_properties(f"log.dirs={directory}")
        machine(f"install -d -o corelog {directory}; {format}; drop_in Restart=no; systemctl reset-failed")
        machine.refusal("systemctl start corelog")
        # journald cannot tell the unit of a process that has ended before it reads the line.
        eventually(lambda: f"because its unit sets {setting}" in machine("journalctl -t corelog -p warning"), "the reason")
