"""`cluster-setup change-password` and `remove-user` on a running cluster, and what git takes of its directory."""

import re

import pytest
from scenarios.cluster.test_cluster_setup import follow, page

from harness.clients import tool_command
from harness.machines import Network
from harness.observe import eventually
from harness.process import Running, run

pytestmark = [pytest.mark.corelog, pytest.mark.container]

SECRET = "of-the-tokens"


class Site:
    def __init__(self, network):
        self.network, self.machine, self.dir = network, network.workstation, network.workstation.home / "cluster"
        self.shell = self.machine.shell

    def setup(self, arguments, **options):
        return self.shell(f"corelog cluster-setup {arguments}", **options)

    def refusal(self, arguments):
        done = self.setup(arguments, check=False)
        assert done.code == 1, done
        return done.err

    def admin(self, tool, arguments):
        return self.shell(f"corelog {tool} --command-config cluster/admin.properties {arguments}").out

    def logs_in(self, file):
        """Whether each broker accepts the file's login."""
        return [self.machine.succeeds(f"corelog topics --list --command-config {file} --bootstrap-server localhost:{port}") for port in (9092, 9102)]

    def add_user(self, name):
        follow(self.network, self.setup(f"add-user {name}").out)
        eventually(lambda: all(self.logs_in(f"cluster/users/{name}.properties")), f"{name} logs in")

    def consumer(self, name):
        """One that has an open connection."""
        arguments = f"--command-config cluster/users/{name}.properties --topic TOPIC --partition 0 --offset 0"
        consumer = Running(self.machine.command("corelog", "console-consumer", *arguments.split()), name)
        consumer.wait_for_line("first")
        return consumer


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    site = Site(Network(tmp_path_factory.mktemp("site")))
    try:
        follow(site.network, site.setup(f"create localhost localhost --remote-metrics --override delegation.token.secret.key={SECRET}").out)
        eventually(lambda: all(site.logs_in("cluster/admin.properties")), "both brokers serve")
        site.admin("console-producer", "--topic TOPIC <<<first")
        yield site
    finally:
        site.network.close()


def test_the_page_changes_a_password_and_removes_the_user(site):
    site.add_user("shop")
    site.add_user("shopper")
    for user in "shop", "shopper":
        site.admin("configs", f"--alter --user {user} --add-config producer_byte_rate=1000000")
    site.admin("configs", "--alter --user shop --client till --add-config consumer_byte_rate=2000000")
    site.admin("configs", "--alter --user shop --add-config 'SCRAM-SHA-256=[password=other]'")
    site.admin("acls", "--add --deny-principal User:shop --topic hr. --resource-pattern-type prefixed")
    site.shell("echo client.id=edited >>cluster/users/shop.properties; cp cluster/users/shop.properties old")

    assert "Note" not in page(site.network, "change-password")
    assert site.logs_in("cluster/users/shop.properties") == [True, True] and site.logs_in("old") == [False, False]
    assert "client.id=edited" in (site.dir / "users/shop.properties").read_text()
    assert "2 brokers" in site.shell("cd /; kcat -F $OLDPWD/cluster/users/shop.kcat -L").out
    java = tool_command("kafka-topics", "--bootstrap-server", "localhost:9092", "--command-config", site.dir / "users/shop.properties", "--list")
    assert run(site.machine.command("env", "-C", "/", *java)).out == "TOPIC\n"

    consumer = site.consumer("shop")
    planned, removed = re.split("(?=Removed user)", page(site.network, "remove-user"))
    assert planned.replace("Would remove", "Removed") == removed
    for item in "SCRAM-SHA-256", 'DENY ALL on PREFIXED TOPIC "hr."', 'consumer_byte_rate=2000000 for client id "till"':
        assert item in removed
    eventually(lambda: not consumer.alive(), "the open connection ends")
    described = lambda: site.admin("acls", "--list") + "".join(site.admin("configs", f"--describe --entity-type users {it}") for it in ("", "--entity-type clients"))
    eventually(lambda: not re.search(r"shop\b", described()), "nothing names the user")
    assert "User:shopper" in described() and "producer_byte_rate" in described()
    assert not list(site.dir.glob("users/shop.*"))
    assert "has anything of user shop" in site.refusal("remove-user shop")


def test_only_disconnect_ends_open_connections(site):
    site.add_user("leaked")
    consumer = site.consumer("leaked")
    site.setup("change-password leaked")
    site.admin("console-producer", "--topic TOPIC <<<second")
    consumer.wait_for_line("second")
    site.setup("change-password leaked --disconnect")
    eventually(lambda: not consumer.alive(), "the open connection ends")
    assert all(site.logs_in("cluster/users/leaked.properties"))


@pytest.mark.parametrize("has_reached_the_cluster", [False, True])
def test_an_interrupted_change_of_the_administrators_password_is_finished(site, has_reached_the_cluster):
    password, credential = f"{has_reached_the_cluster:048x}", (site.dir / "node-1/admin.scram").read_text()
    (site.dir / "admin.new-password").write_text(password + "\n")
    if has_reached_the_cluster:
        site.admin("configs", f"--alter --user admin --add-config 'SCRAM-SHA-512=[password={password}]'")
        eventually(lambda: not any(site.logs_in("cluster/admin.properties")), "the old password fails")
    printed = site.setup("change-password admin").out
    assert "finished an earlier change" in printed and password not in printed
    assert all(site.logs_in("cluster/admin.properties")) and password in (site.dir / "admin.kcat").read_text()
    assert not (site.dir / "admin.new-password").exists() and (site.dir / "node-1/admin.scram").read_text() != credential


def test_the_cluster_gets_no_password_that_cannot_be_saved(site):
    (site.dir / "replacement.tmp").mkdir()
    assert "Cannot write" in site.refusal("change-password admin")
    (site.dir / "replacement.tmp").rmdir()
    assert all(site.logs_in("cluster/admin.properties"))


def test_a_node_replaces_the_administrators_lost_password(site):
    site.shell("rm cluster/admin.properties cluster/admin.kcat")
    site.setup("change-password admin --bootstrap-server localhost:9094 --command-config cluster/node-1/node-client.properties")
    assert all(site.logs_in("cluster/admin.properties"))


def test_mistakes_are_refused(site):
    assert "cannot be removed" in site.refusal("remove-user admin")
    assert "lock the administrator out" in site.refusal("change-password admin --disconnect")
    assert all("Invalid user name" in site.refusal(f"{command} ../admin") for command in ("remove-user", "change-password"))
    site.setup("add-user uncreated")
    assert "has no password of user uncreated" in site.refusal("change-password uncreated")
    assert "no files of user nobody" in site.refusal("change-password nobody")
    site.setup("create --dir other localhost")
    assert "belongs to cluster" in site.refusal("remove-user uncreated --dir other --command-config cluster/admin.properties")
    (site.dir / "users/uncreated.new-password").write_text("")
    assert "does not hold a password" in site.refusal("change-password uncreated")


def test_git_takes_the_properties_and_no_secret(site):
    site.add_user("committed")
    assert "corelog_serving 1" in site.shell('curl -fsS --noproxy "*" --cacert cluster/ca.pem --oauth2-bearer "$(<cluster/metrics.token)" https://localhost:9644/metrics').out
    names = site.shell("git init -q; git add cluster; git ls-files").out.split()
    assert {"cluster/setup.properties", "cluster/node-2/server.properties"} <= set(names)
    for name in names:
        assert not re.search(f"{SECRET}|PRIVATE KEY|[0-9a-f]{{48}}|storedkey", (site.machine.home / name).read_text()), name
