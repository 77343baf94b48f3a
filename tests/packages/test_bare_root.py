"""The package and the install without root, each in a minimal Debian without a network."""

import fnmatch
import os
import re
import shlex
import shutil

import pytest
from harness.paths import CORELOG, ROOT, SCRATCH, TOOLS
from harness.process import run

pytestmark = pytest.mark.container

ENTER = """
mount -t overlay overlay -o "lowerdir=$1/bare-root,upperdir=upper,workdir=work" root
mkdir -p root/checkout && touch root/corelog root/corelog.deb
mount --bind -o ro "$1/corelog.deb" root/corelog.deb
mount --bind -o ro "$2" root/checkout
mount --bind -o ro "$3" root/corelog
mount -t proc proc root/proc
mount -t sysfs -o ro sysfs root/sys
ip link set lo up
echo 127.0.0.1 localhost >root/etc/hosts
exec chroot root env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -euxo pipefail -c "$4"
"""


def serve_a_record(start, config):
    return f"""
        {start} >&2 &
        until corelog status -c {config} >&2; do kill -0 $!; sleep 0.05; done
        echo hello | kafka-console-producer --bootstrap-server localhost:9092 --topic t
        kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic t --partition 0 --offset 0 --max-messages 1
        kafka-server-stop.sh
        wait $!
    """


def as_user(user, script):
    return f"setpriv --reuid {user} --regid {user} --clear-groups bash -euxo pipefail -c {shlex.quote(script)}"


@pytest.fixture
def shell():
    """Runs a script in the root and returns its output. Files stay between calls; mounts and processes do not."""
    directory = SCRATCH / f"bare-root-{os.getpid()}"
    for layer in "upper", "work", "root":
        (directory / layer).mkdir(parents=True)
    unshare = ["unshare", "--mount", "--net", "--pid", "--kill-child", "sh", "-ec", ENTER, "sh", TOOLS, ROOT, CORELOG]
    yield lambda script: run([*unshare, script], cwd=directory, timeout=150).out
    shutil.rmtree(directory)


def test_the_package_is_at_most_15_mb_and_4_for_the_bench():
    assert (TOOLS / "corelog.deb").stat().st_size <= 19_000_000


def test_the_program_is_linked_with_full_relro():
    # .cargo/config.toml compiles for partial RELRO, and relies on a flag of the linker for the rest.
    headers = run(["readelf", "--program-headers", "--dynamic", CORELOG]).out
    assert "GNU_RELRO" in headers and "BIND_NOW" in headers


def test_the_program_has_the_fastest_aes():
    # AWS-LC leaves it out when it is optimized for size.
    has_avx512 = "aes_gcm_encrypt_avx512" in run(["nm", CORELOG]).out
    assert has_avx512 == (os.uname().machine == "x86_64")


def test_the_request_path_is_linked_together():
    symbols = run(["objdump", "--syms", "--section=.text.request_path", CORELOG]).out.split()
    patterns = (ROOT / "scripts/link-order/functions.txt").read_text().splitlines()[1:]
    found = [pattern for pattern in patterns if fnmatch.filter(symbols, pattern)]
    # Other compilers and profiles inline other functions.
    assert len(found) > len(patterns) * 2 / 3, "the list is out of date: run scripts/link-order/record.py"
    for handler in "4data7produce6handle", "4data5fetch6handle", "7fetcher11run_fetcher":
        assert any(handler in symbol for symbol in symbols), handler


def test_the_package_serves_a_record_and_no_upgrade_or_purge_touches_data(shell):
    listing = "find /usr /etc/systemd ! -type d | sort"
    before = shell(listing)
    shell("dpkg -i /corelog.deb")
    unit = shell("cat /etc/systemd/system/multi-user.target.wants/corelog.service")
    start, user = (re.search(f"^{key}=(.*)", unit, re.M)[1] for key in ("ExecStart", "User"))
    assert shell(as_user(user, serve_a_record(start, "/etc/corelog/server.properties"))) == "hello\n"
    assert "bootstrap" in shell("zcat /usr/share/man/man1/kafka-topics.sh.1.gz")
    for line in "corelog topics", "kafka-topics.sh", "kafka-storage format":
        name = line.split()[0]
        complete = f"""set +eu; . /usr/share/bash-completion/completions/{name}
            COMP_WORDS=({line} --conf) COMP_CWORD={len(line.split())}
            $(complete -p {name} | grep -o ' _[^ ]*') {name} --conf ''; echo $COMPREPLY"""
        assert shell(complete) == "--config\n", line
    shell("""corelog scripts | while read -r name kind _; do [ $kind != tool ] || ${name%.sh} --help; done""")

    # An upgrade while the data disk is not mounted.
    shell("mv /var/lib/corelog /disk; echo '# mine' >>/etc/corelog/server.properties; dpkg -i /corelog.deb")
    shell("rmdir /var/lib/corelog; mv /disk /var/lib/corelog; grep '# mine' /etc/corelog/server.properties; kafka-topics --help")
    assert "were kept" in shell("dpkg --purge corelog")
    shell("grep hello /var/lib/corelog/t-0/*.log")
    assert shell(listing) == before


def test_the_package_leaves_an_installed_kafka_alone(shell):
    shell("for name in topics run-class; do echo 'echo java' >/usr/bin/kafka-$name; chmod +x /usr/bin/kafka-$name; done")
    assert "neither formatted nor started: Kafka is installed" in shell("dpkg -i /corelog.deb")
    assert shell("kafka-topics; ls /var/lib/corelog; ! command -v kafka-server-start.sh") == "java\n"
    assert shell("kafka-topics.sh --version; /usr/share/corelog/tools/bin/kafka-topics --version").count("corelog") == 2
    assert shell("dpkg --purge corelog >&2; cd /usr/bin; echo kafka-*") == "kafka-run-class kafka-topics\n"


def test_a_user_installs_without_root(shell):
    shell("useradd --create-home --home-dir '/home/a user' someone")
    user = lambda script: shell(as_user("someone", f"export HOME='/home/a user'; PATH=~/.local/bin:$PATH; cd\n{script}"))
    told = user("/checkout/scripts/install.sh --home --binary /corelog")
    user(re.search(".* storage format --standalone .*", told.split("next,")[1])[0])
    assert user("stat -c %a .config/corelog{,/server.properties} .local/state/corelog/data") == "700\n600\n700\n"
    start = user("sed -n s/^ExecStart=//p .config/systemd/user/corelog.service").strip()
    assert user(serve_a_record(start, ".config/corelog/server.properties")) == "hello\n"
    assert "Using /home/a user/.config/corelog/server.properties" in user("corelog verify 2>&1")
    assert "'/home/a user/.local/share/corelog/doc/deploy/SIZING.md'" in user("corelog size --records-per-second 5k --record-bytes 1KB")
    user(".local/share/corelog/scripts/install.sh --home --uninstall; grep hello .local/state/corelog/data/t-0/*.log")
    assert user("find .config .local/{bin,share} ! -type d") == ".config/corelog/server.properties\n"
