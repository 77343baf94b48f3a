"""`corelog cluster-setup`: docs/secure/SECURED_CLUSTER.md and the printed steps, run as they are written."""

import json
import re
import shlex
import shutil

import pytest

from harness import manual
from harness.clients import tool_command
from harness.jvm import kafka
from harness.observe import eventually
from harness.paths import CORELOG, NODE_RELEASE
from harness.process import run

pytestmark = [pytest.mark.corelog, pytest.mark.container]

PAGE = "docs/secure/SECURED_CLUSTER.md"
HOSTS = [f"kafka{number}.example.com" for number in (1, 2, 3, 4)]
#: What the steps need of the package and of systemd.
ON_A_NODE = {
    "sudo": '[ "$1" != -u ] || exec setpriv --reuid "$2" --regid "$2" --init-groups "${@:3}"; exec env "$@"',
    "apt": """[ "$CORELOG_SETUP" = no ]; useradd --system --no-log-init --user-group corelog
        install -d -m 750 -o corelog -g corelog /var/lib/corelog; install -d -m 750 -g corelog /etc/corelog
        echo node.id=1 >/etc/corelog/server.properties""",
    "systemctl": "sudo -u corelog corelog /etc/corelog/server.properties >>log 2>&1 </dev/null &",
}
ON_THE_WORKSTATION = {
    "scp": 'to=${*: -1}; cp "${@:1:$#-1}" "../../${to%%:*}/home/${to#*:}"',
    "ssh": 'cd "../../$1/home"; "${@:2}"',
}


def page(network, label):
    return network.workstation.shell("".join(manual.blocks(PAGE, f"sh {label}"))).out


def follow(network, printed, only=""):
    """Runs the indented commands of each paragraph on the machine that its heading names."""
    for heading, commands in re.findall(r"^(\S.*):\n((?:  .*\n)+)", printed, re.MULTILINE):
        if re.search(only, heading):
            named = [machine for name, machine in network.machines.items() if name in heading]
            (named or [network.workstation])[0].shell(commands, timeout=90)


def add_machine(network, host):
    network.add(host).install(ON_A_NODE)


def tool(network, name, arguments, *, server, user="admin", **options):
    return network.workstation.shell(f"corelog {name} --bootstrap-server {server} --command-config cluster/{user}.properties {arguments}", **options)


def quorum(network, server):
    return json.loads(tool(network, "metadata-quorum", "describe --status --output json", server=server).out)


def wait_until_healthy(machine, port=9644):
    is_in_sync = f"curl -fsS --noproxy '*' 127.0.0.1:{port}/health | grep '\"replicas_out_of_sync\":0'"
    eventually(lambda: machine.succeeds(is_in_sync), f"{machine.name} is healthy", 60)


def served_certificate(network, address):
    return network.workstation.shell(f"openssl s_client -connect {address} </dev/null 2>&1 | openssl x509", check=False).out


def assert_strangers_are_refused(network):
    workstation, server = network.workstation, f"{HOSTS[0]}:9092"
    shop = (workstation.home / "cluster/users/shop.properties").read_text()
    workstation.shell(f"corelog cluster-setup create --dir other {HOSTS[0]}")
    clients = {
        "anonymous": shop.replace("SASL_SSL", "SSL"),
        "guessing": shop.replace('password="', 'password="x'),
        "foreign": shop.replace("SASL_SSL", "SSL") + "ssl.keystore.type=PEM\nssl.keystore.location=other/node-1/node.pem\n",
    }
    for name, text in clients.items():
        (workstation.home / f"cluster/{name}.properties").write_text(text + "default.api.timeout.ms=2000\nrequest.timeout.ms=2000\n")
    for user, flag, port, reason in [
        ("anonymous", "server", 9092, "SASL"),
        ("guessing", "server", 9092, "Authentication failed"),
        ("anonymous", "server", 9094, "certificate"),
        ("anonymous", "controller", 9093, "certificate"),
        ("foreign", "server", 9094, "certificate"),
        ("foreign", "controller", 9093, "certificate"),
    ]:
        done = workstation.shell(f"corelog acls --bootstrap-{flag} {HOSTS[0]}:{port} --command-config cluster/{user}.properties --list", check=False)
        assert done.code == 1 and reason in done.out + done.err, (user, port, done)
    done = tool(network, "topics", "--create --topic other", server=server, user="users/shop", check=False)
    assert done.code == 1 and "Authorization" in done.out + done.err, done


@pytest.mark.timeout(400)
def test_the_page_from_the_package_to_a_replaced_machine(network):
    workstation, server = network.workstation, f"{HOSTS[0]}:9092"
    workstation.install(ON_THE_WORKSTATION)
    for host in HOSTS:
        add_machine(network, host)
    steps = page(network, "create")
    (shown,) = manual.blocks(PAGE, "text")
    assert re.search(".*".join(map(re.escape, shown.split("..."))), steps, re.DOTALL), steps
    follow(network, steps)
    for host in HOSTS[:3]:
        wait_until_healthy(network.machines[host])
        assert not network.machines[host].succeeds("find /etc/corelog -type f ! -name '*~' -perm /o=r,g=w | grep .")
    assert len(quorum(network, server)["voters"]) == 3

    page(network, "first-user")
    for host in HOSTS[:3]:
        sees_topic = lambda: "orders" in tool(network, "topics", "--list", server=f"{host}:9092", user="users/shop", check=False).out
        eventually(sees_topic, f"{host} knows the user")
    assert page(network, "first-records").splitlines() == ["hello"]
    assert_strangers_are_refused(network)
    described = run(workstation.command(*tool_command("kafka-topics", "--bootstrap-server", server, "--command-config", "cluster/admin.properties", "--describe"))).out
    assert "__consumer_offsets" in described and set(re.findall(r"ReplicationFactor: (\d)", described)) == {"3"}

    follow(network, page(network, "add-node"))
    wait_until_healthy(network.machines[HOSTS[3]])
    old = served_certificate(network, server)
    follow(network, page(network, "renew"))

    before = quorum(network, server)
    lost = HOSTS[before["leaderId"] - 1]
    survivor = next(host for host in HOSTS if host != lost)
    network.machines[lost].power_off()
    for partition in range(6):
        workstation.shell(f"echo {partition} | kcat -F cluster/users/shop.kcat -P -t orders -p {partition}", timeout=90)
    read = tool(network, "console-consumer", "--topic orders --group billing --from-beginning --max-messages 6", server=f"{survivor}:9092", user="users/shop")
    assert sorted(read.out.split()) == list("012345")

    renewed = (workstation.home / f"cluster/node-{HOSTS.index(survivor) + 1}/node.pem").read_text()
    assert old and old not in renewed
    for port in 9092, 9093, 9094:
        eventually(lambda: (served_certificate(network, f"{survivor}:{port}") or "none") in renewed, f"the new certificate on port {port}")

    shutil.rmtree(network.machines[lost].directory)
    add_machine(network, lost)
    workstation.shell(re.search(f"scp .* {lost}:", steps)[0])
    follow(network, re.sub(r"--initial-controllers \S+", "--no-initial-controllers", steps), only=lost)
    wait_until_healthy(network.machines[lost])
    directories = lambda status: {voter["directoryId"] for voter in status["voters"]}
    is_replaced = lambda now: len(now) == 3 and len(now - directories(before)) == 1
    eventually(lambda: is_replaced(directories(quorum(network, f"{survivor}:9092"))), "the new disk votes")
    as_node = f"--bootstrap-controller {lost}:9093 --command-config /etc/corelog/node-client.properties"
    assert "User:shop" in network.machines[lost].shell(f"corelog acls {as_node} --list").out


def test_the_page_on_one_machine(network):
    follow(network, page(network, "one-machine"))
    for port in 9644, 9645, 9646:
        wait_until_healthy(network.workstation, port)
    assert "3 brokers" in network.workstation.shell("kcat -F cluster/admin.kcat -L").out

    shell = lambda script, **options: network.workstation.shell(script, timeout=120, **options)
    tool(network, "topics", "--create --topic a --partitions 4", server="localhost:9092")
    # The machine's own disk may be nearly full.
    tool(network, "configs", "--alter --entity-type brokers --entity-default --add-config corelog.balancer.disk.max.percent=100", server="localhost:9092")
    assert re.search("Mode: +off", shell("corelog balancer status --dir cluster").out)
    steps = shell("corelog cluster-setup add-node localhost --roles broker,controller").out
    follow(network, steps.replace("2>&1 &", "2>&1 & echo $! >pid"))
    assert re.search(r"^4\s+\d -> 3\s", shell(re.search("`(corelog node add .*)`", steps)[1]).out, re.MULTILINE)
    removal = shell("corelog node remove 4 --dir cluster | while read -r line; do echo $line; [[ $line != *'Stop it now'* ]] || kill $(<pid); done").out
    assert "The voters are now 1,2,3." in removal and removal.endswith("Node 4 is removed.\n")
    assert "node.4" not in (network.workstation.home / "cluster/setup.properties").read_text()


@pytest.mark.parametrize("flags", ["::1 --in-place", "127.0.0.1 127.0.0.2 --controller 127.0.0.3 --plaintext"])
def test_a_small_cluster_serves_groups_and_takes_another_voter(network, flags):
    host, setup = flags.split()[0], "corelog cluster-setup --dir \"it's ä dir\""
    follow(network, network.workstation.shell(f"{setup} create {flags} --override group.initial.rebalance.delay.ms=0").out)
    network.workstation.shell("ln -s it* cluster")
    server = f"'[{host}]:9092'" if ":" in host else f"{host}:9092"
    follow(network, network.workstation.shell(f"{setup} add-node {host} --roles broker,controller").out)
    eventually(lambda: len(quorum(network, server)["voters"]) == 2, "the new voter")
    tool(network, "console-producer", "--topic a <<<hello", server=server)
    assert tool(network, "console-consumer", "--topic a --from-beginning --max-messages 1", server=server).out == "hello\n"


#: A company's root, an intermediate, and a server certificate of that intermediate. Its key is in OpenSSL's traditional format.
COMPANY = """
issue() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 30 -keyout $1.key -out $1.crt -subj "${@:2}"; }
mkdir company; cd company
issue root /C=DE/O=Example/CN=Root
issue issuing /C=DE/O=Example/CN=Issuing -CA root.crt -CAkey root.key
issue localhost /CN=localhost -CA issuing.crt -CAkey issuing.key -addext subjectAltName=DNS:localhost \\
  -addext basicConstraints=CA:FALSE -addext extendedKeyUsage=serverAuth
issue domain /DC=com/DC=example/CN=Root
openssl ec -in localhost.key -out traditional; mv traditional localhost.key
cat issuing.crt >>localhost.crt; cat issuing.crt root.crt >chain.crt; cp root.crt ca.pem
sed -i 's/$/\\r/; 1s/^/\\xef\\xbb\\xbf/' localhost.crt localhost.key chain.crt
"""


@pytest.mark.parametrize("flags", ["--certificates company", "--ca-certificate company/chain.crt --ca-key company/issuing.key"])
def test_clients_trust_only_the_root_of_the_company(network, flags):
    workstation = network.workstation
    workstation.shell(COMPANY)
    follow(network, workstation.shell(f"corelog cluster-setup create localhost localhost --remote-metrics {flags}").out)
    listing = "kcat -F cluster/admin.kcat -X ssl.ca.location=company/root.crt -L"
    eventually(lambda: "2 brokers" in workstation.shell(listing, check=False).out, "both brokers")
    status = lambda path: workstation.shell(f"curl -s --noproxy '*' --cacert cluster/node-1/ca.pem -o /dev/null -w '%{{http_code}}' https://localhost:9644/{path}").out
    assert [status("metrics"), status('metrics -H "Authorization: Bearer $(<cluster/metrics.token)"')] == ["401", "200"]
    eventually(lambda: status("health") == "200", "/health needs no token")
    workstation.shell(f"corelog cluster-setup renew {flags if flags.startswith('--certificates') else ''}")


def test_unusable_certificates_are_refused_with_the_reason(tmp_path):
    shell = lambda script, **options: run(["bash", "-ec", script], cwd=tmp_path, **options)
    shell(COMPANY + "openssl pkey -in root.key -aes256 -passout pass:secret -out encrypted.key; cp localhost.crt a.crt; cp localhost.key a.key")
    for arguments, reason in [
        ("a --certificates company", "not valid for the host a"),
        ("a --ca-certificate company/root.crt --ca-key company/issuing.key", "does not belong"),
        ("a --ca-certificate company/root.crt --ca-key company/encrypted.key", "encrypted"),
        ("a --ca-certificate company/a.crt --ca-key company/a.key", "not a certificate authority"),
        ("a --ca-certificate company/domain.crt --ca-key company/domain.key", "repeats an attribute"),
    ]:
        done = shell(f"{shlex.quote(str(CORELOG))} cluster-setup create {arguments}", check=False)
        assert done.code == 1 and reason in done.err and not (tmp_path / "cluster").exists(), done


@pytest.mark.long
def test_apache_kafka_runs_on_the_same_files(network):
    workstation = network.workstation
    steps = workstation.shell("corelog cluster-setup create localhost localhost localhost --override delegation.token.secret.key=apart").out
    java_node = shlex.join(kafka(NODE_RELEASE, "kafka.Kafka", level="WARN"))
    follow(network, re.sub(r"(?m)^  corelog (?=\S+node-[12]/server.properties)", f"  {java_node} ", steps), only="^Node")
    # Kafka refuses the SCRAM nonce of librdkafka before 2.6.1, so kcat asks corelog, and Java's clients ask Kafka.
    eventually(lambda: "3 brokers" in workstation.shell("kcat -F cluster/admin.kcat -b localhost:9112 -L", check=False).out, "all brokers", 150)
    follow(network, workstation.shell("corelog cluster-setup add-user shop").out)
    tool(network, "topics", "--create --topic TOPIC --replica-assignment 1:2:3", server="localhost:9092")

    def as_shop(name, *arguments, **options):
        common = ["--bootstrap-server", "localhost:9092", "--command-config", "cluster/users/shop.properties", "--topic", "TOPIC"]
        return run(workstation.command(*tool_command(name, *common, *arguments)), **options)

    eventually(lambda: as_shop("kafka-console-producer", "--sync", input="hello\n", check=False).code == 0, "the user may write")
    assert as_shop("kafka-console-consumer", "--from-beginning", "--max-messages", "1", "--group", "GROUP").out == "hello\n"
    assert "Note" not in workstation.shell("corelog cluster-setup change-password admin; corelog cluster-setup change-password shop").out
    assert "ACL ALLOW WRITE" in workstation.shell("corelog cluster-setup remove-user shop").out
