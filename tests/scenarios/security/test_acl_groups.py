"""ACLs of groups, whose members come from tokens or from stored memberships, and the prefix of token users."""

import json
import zlib

import pytest

from compat.authorization import answers
from compat.authorization.cluster import Cluster, errors
from compat.authorization.table import ALLOW, DENY, USERS, acl
from compat.differential.normal import difference
from harness import jwt, logins, mqtt
from harness.cluster import CORELOG, wait_for
from harness.console import Console
from harness.observe import audit_file, audit_lines, eventually, get
from harness.paths import BROKER
from harness.process import free_port
from harness.registry import REGISTRY, Registry, record
from harness.sasl import AUTHORIZER, Session, jaas

pytestmark = pytest.mark.corelog
UNSECURED = jaas("OAUTHBEARER", {"unsecuredLoginStringClaim_sub": "unused"})
TOPIC_DENIED, INVALID_REQUEST = 29, 42


def of_group(group, *arguments, **more):
    return acl("", *arguments, **more) | {"Principal": f"Group:{group}"}


def membership(user, group, **more):
    return acl(user, "Read Group", f"Group:{group}", **more)


def token(name, *groups):
    return jwt.unsecured(sub=name, realm={"groups": groups})


class GroupCluster(Cluster):
    """Each user of the table has its ALLOWs only through a group: half of them by a token, and half by a stored membership."""

    def __init__(self, directory):
        super().__init__(directory, corelog_oauthbearer_groups_claim="realm.groups")
        self.properties |= {"sasl.enabled.mechanisms": "PLAIN,OAUTHBEARER", "listener.name.sasl.oauthbearer.sasl.jaas.config": UNSECURED}
        self.write()
        self.token_users = {user.name for user in USERS if zlib.crc32(user.name.encode()) % 2}

    def user_acls(self):
        for user in USERS:
            yield from (each | {"Principal": f"Group:{user.name}"} if each["PermissionType"] == ALLOW else each for each in user.acls())
            if user.name not in self.token_users:
                yield membership(user.name, user.name)

    def ask(self, user, api, version, **body):
        if user in self.token_users and user not in self.connections:
            self.connections[user] = Session(self.sasl_address).bearer(token(user, "other", user))
        return super().ask(user, api, version, **body)


@pytest.mark.timeout(900)
def test_a_member_gets_for_every_api_the_answers_that_kafka_gives_a_user_with_those_acls(tmp_path):
    node, kafka = GroupCluster(tmp_path / "node"), answers.load()
    node.format_by(BROKER)
    try:
        cells = answers.ask_cells(node.start(BROKER).populate() or node, kafka["versions"])
    finally:
        node.kill()
    asked = ((api, case, user, answer) for api, by_case in cells.items() for case, by_user in by_case.items() for user, answer in by_user.items())
    differences = {f"{api} {parted}": (case, user) for api, case, user, answer in asked if (parted := difference(kafka["cells"][api][case][user], answer))}
    # DescribeAcls also lists the memberships, which are ACLs on consumer groups.
    assert len(cells) > 70 and list(differences) == ["DescribeAcls Resources[].ResourceType: 2, 3"], differences


@pytest.fixture(scope="module")
def cluster(module_clusters):
    cluster = module_clusters(CORELOG, CORELOG, controllers=[CORELOG], **AUTHORIZER, super_users="User:ANONYMOUS;User:admin")
    for broker in cluster.brokers:
        broker.sasl = f"127.0.0.1:{free_port()}"
        mqtt.listen(broker).configure(
            **REGISTRY, listeners=f"PLAINTEXT://{broker.address},SASL://{broker.sasl}", sasl_enabled_mechanisms="OAUTHBEARER",
            listener_security_protocol_map="CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL:SASL_PLAINTEXT",
            corelog_oauthbearer_username_prefix="oauth:", corelog_console_allow_changes="true",
            **{"listener.name.sasl.oauthbearer.sasl.jaas.config": UNSECURED, "listener.name.sasl.corelog.oauthbearer.groups.claim": "$.realm.groups"},
        )
    cluster.start()
    grant(cluster, of_group("team", "All Topic"), of_group("team", "All Group"), of_group("team", "All Topic", "mqtt"), of_group("team", "All Topic", logins.TOPIC))
    return cluster


def grant(cluster, *acls):
    assert not errors(cluster.ask(30, 3, Creations=list(acls)))
    last = {f"{name}Filter": acls[-1][name] for name in ("ResourceType", "ResourceName", "Principal", "Host")}
    for broker in cluster.brokers:
        wait_for(lambda: cluster.ask(29, 3, broker, **last, PatternTypeFilter=1, Operation=1, PermissionType=1)["Resources"], "the ACLs")


def creates(session, name):
    return session.ask(19, 7, Topics=[{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1}], timeoutMs=30000)["Topics"][0]["ErrorCode"] == 0


def session(cluster, name, *groups):
    return Session(cluster[1].sasl).bearer(token(name, *groups))


def test_a_forwarded_request_has_the_groups_and_no_subject_names_a_local_user(cluster):
    many = [f"{number:0256}" for number in range(199)]
    assert creates(session(cluster, "ann", *many, "team"), "a-forwarded")
    assert not creates(session(cluster, "ann", *many, "team", "one too many"), "a-overflow")
    assert not creates(session(cluster, "ann", "team"), "b-other")
    assert not creates(session(cluster, "admin"), "a-admin") and not creates(session(cluster, "ANONYMOUS"), "a-node")
    [line] = eventually(lambda: audit_lines(audit_file(cluster[1]), event="denied", resource="b-other"), "the audit line")
    assert (line["principal"], line["details"]["groups"]) == ("User:oauth:ann", ["Group:team"])


def test_a_deny_of_the_user_wins_and_a_group_cannot_be_denied(cluster):
    grant(cluster, acl("oauth:dan", "Create Topic", "a-denied", permission=DENY))
    assert [creates(session(cluster, "dan", "team"), name) for name in ("a-denied", "a-allowed")] == [False, True]
    [result] = cluster.ask(30, 3, Creations=[of_group("team", "Read Topic", permission=DENY)])["Results"]
    assert result["ErrorCode"] == INVALID_REQUEST and "groups only grant" in result["ErrorMessage"]


def test_only_the_exact_acl_is_a_membership_and_it_reaches_open_connections(cluster):
    eve = session(cluster, "oauth", "tea", "team ", "Group:team", "*")
    grant(cluster, acl("oauth:oauth", "All Group", "*"), acl("oauth:oauth", "Read Group", "Group:", pattern=4), membership("*", "team"))
    assert not creates(eve, "a-member")
    grant(cluster, membership("oauth:oauth", "team"))
    assert creates(eve, "a-member")


@pytest.mark.parametrize("user, denied, name, more", [("any-group", "oauth:any-group", "*", {}), ("one-host", "oauth:one-host", "Group:team", {"host": "127.0.0.1"}), ("anybody", "*", "Group:closed", {})])
def test_every_deny_of_reading_the_consumer_group_ends_a_membership(cluster, user, denied, name, more):
    group = "closed" if denied == "*" else "team"
    grant(cluster, of_group("closed", "All Topic"), membership(f"oauth:{user}", group))
    assert creates(session(cluster, user), f"a-{user}")
    grant(cluster, acl(denied, "All Group", name, permission=DENY, **more))
    assert not creates(session(cluster, user), f"a-{user}-denied")


def test_real_clients_write_and_read_with_a_tokens_group(cluster):
    cluster.create_topic(logins.TOPIC, [[1]])
    grant(cluster, of_group("team", "Read Group", "*"))
    member = logins.Login(cluster[1].sasl, "OAUTHBEARER", "ann", token("ann", "team"))
    assert logins.franz_go([member]) == logins.kafka_python([member]) == ["ok"]


def test_the_console_the_registry_and_mqtt_have_the_groups(cluster):
    member, stranger = token("ann", "team"), token("ann")
    create = lambda secret: Console(cluster[2]).log_in(secret=secret).status("create-topic", {"name": "a-console", "partitions": "1"})
    assert [create(stranger), create(member)] == [403, 200]
    for number, broker in enumerate(cluster.brokers):
        register = lambda secret: Registry(broker, {"Authorization": f"Bearer {secret}"}).request(f"POST /subjects/a-{number}-value/versions", {"schema": record("f")})[0]
        assert wait_for(lambda: (status := register(member)) < 500 and status, "the registry", 90) == 200 and register(stranger) == 403
    with mqtt.Client(cluster[1], password=member) as subscriber:
        subscriber.subscribe("state")
        with mqtt.Client(cluster[1], password=stranger) as refused:
            assert refused.subscribe("state") == [0x87]
        mqtt.Client(cluster[1], "device", password=member, will=("state", b"gone", 0)).close()
        assert subscriber.receive()[:2] == ("state", b"gone")


def test_doctor_names_token_users_without_a_prefix(cluster):
    problems = lambda: [it["problem"] for it in json.loads(get(cluster[2], "/diagnosis")[1])["findings"]]
    assert "token_names_overlap" not in problems()
    cluster[2].restart(corelog_oauthbearer_username_prefix="")
    assert "token_names_overlap" in problems()
