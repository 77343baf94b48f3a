"""A mixed cluster with an authorizer. Between its nodes are mutual TLS and SASL, with sessions of three seconds.
Broker 1 is corelog and broker 2 Apache Kafka. The harness uses a PLAINTEXT listener, as a super user."""

import shutil

import pytest

from harness.certificates import authority
from harness.cluster import CORELOG, JAVA, wait_for
from harness.console import THEN, Console, commit, produce
from harness.kdc import Kdc
from harness.observe import audit_file, audit_lines, metric, wait_for_log
from harness.sasl import AUTHORIZER, PLAIN_USERS, Refused, Session, allow, jaas, set_scram_password
from harness.process import free_port

SECRET = "between-nodes-secret"
LOGIN = {"username": "kafka", "password": SECRET}
METADATA, CREATE_TOPICS, CREATE_ACLS, CREATE_TOKEN, RENEW_TOKEN, EXPIRE_TOKEN, ALTER_CONFIGS = 3, 19, 30, 38, 39, 40, 44
TOPIC, BROKER, CREATE, DESCRIBE = 2, 4, 5, 8
TOPIC_DENIED, INVALID_REQUEST, TOKEN_NOT_FOUND, TOKEN_OWNER_MISMATCH, TOKEN_NOT_ALLOWED = 29, 42, 62, 63, 64
CONTROLLER = "listener.name.controller."


@pytest.fixture(scope="module")
def ca(tmp_path_factory):
    ca = authority(tmp_path_factory.mktemp("certificates"))
    ca.other = authority(ca.directory, "other")
    ca.node = ca.issue("node", extensions=["subjectAltName=DNS:localhost"])
    ca.stranger = ca.other.issue("stranger", "/CN=node")
    return ca


@pytest.fixture(scope="module")
def kdc(tmp_path_factory):
    kdc = Kdc(tmp_path_factory.mktemp("kdc"))
    yield kdc
    kdc.stop()


@pytest.fixture(scope="module")
def cluster(module_clusters, ca, kdc):
    entries = {
        "PLAIN": jaas("PLAIN", {**LOGIN, "user_kafka": SECRET, **PLAIN_USERS}),
        "SCRAM-SHA-512": jaas("SCRAM-SHA-512", LOGIN),
        "OAUTHBEARER": jaas("OAUTHBEARER", {"unsecuredLoginStringClaim_sub": "kafka"}),
        "GSSAPI": kdc.jaas("kafka/localhost"),
    }
    cluster = module_clusters(
        **AUTHORIZER, **ca.node.key_store(), **ca.trust_store(),
        super_users="User:kafka;User:ANONYMOUS",
        listener_security_protocol_map="CONTROLLER:SASL_SSL,INTERNAL:SASL_SSL,CLIENTS:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT",
        sasl_enabled_mechanisms=",".join(entries), sasl_kerberos_service_name="kafka", sasl_mechanism_controller_protocol="PLAIN",
        delegation_token_secret_key="token-secret", corelog_ssl_reload_interval_ms=200, corelog_console_allow_changes="true",
    )
    for listener in ("controller", "internal", "clients"):
        own = {f"{mechanism.lower()}.sasl.jaas.config": entry for mechanism, entry in entries.items()}
        own |= {} if listener == "clients" else {"ssl.client.auth": "required", "connections.max.reauth.ms": 3000}
        cluster.properties |= {f"listener.name.{listener}.{key}": value for key, value in own.items()}
    cluster[100].host = "localhost"
    cluster[100].prefix = ["env", f"JAVA_TOOL_OPTIONS=-Djava.security.krb5.conf={kdc.config}"]
    add_broker(cluster)
    add_broker(cluster, JAVA)
    return cluster.start()


def add_broker(cluster, kind=CORELOG, mechanism="PLAIN", **properties):
    node = cluster.add_broker(kind, sasl_mechanism_controller_protocol=mechanism, sasl_mechanism_inter_broker_protocol=mechanism)
    node.clients, node.prefix = f"127.0.0.1:{free_port()}", cluster[100].prefix
    listeners = f"PLAINTEXT://{node.address},INTERNAL://localhost:{free_port()},CLIENTS://{node.clients}"
    return node.configure(listeners=listeners, inter_broker_listener_name="INTERNAL", **properties)


def wait_for_log_without_secret(node, text):
    wait_for_log(node, text)
    assert SECRET not in node.read_log()


def create(session, name):
    topic = dict(Name=name, NumPartitions=1, ReplicationFactor=1)
    return session.ask(CREATE_TOPICS, 7, Topics=[topic])["Topics"][0]["ErrorCode"]


def test_forwarded_requests_and_auto_creation_are_authorized_by_the_clients_user_and_address(cluster):
    acl = dict(ResourceType=TOPIC, ResourceName="alice", ResourcePatternType=4, Principal="User:alice", Host="127.0.0.1", PermissionType=3)
    cluster.ask(CREATE_ACLS, 3, Creations=[dict(acl, Operation=operation) for operation in (CREATE, DESCRIBE)])
    with Session(cluster[1].clients).plain("alice") as alice:
        wait_for(lambda: create(alice, "alice-1") == 0, "alice may create her topic")
        assert create(alice, "bob-1") == TOPIC_DENIED
        alice.ask(METADATA, 12, Topics=[dict(Name="alice-2")], AllowAutoTopicCreation=True)
    cluster.wait_for_leader("alice-2")


@pytest.mark.corelog
def test_forwarded_requests_are_audited(cluster):
    allow(cluster[2], "carol", CREATE, TOPIC, "audited")
    with Session(cluster[1].clients).plain("carol") as carol:
        assert create(carol, "forbidden") == TOPIC_DENIED
        wait_for(lambda: create(carol, "audited") == 0, "carol may create her topic")
    seen = lambda: {(line.get("resource"), line["result"]) for line in audit_lines(audit_file(cluster[1]), principal="User:carol")}
    wait_for(lambda: seen() >= {("forbidden", "DENIED"), ("audited", "OK")}, "both are in the audit log", within=30)


@pytest.mark.corelog
def test_the_console_shows_partitions_and_groups_of_other_brokers_under_the_users_acls(cluster):
    read, group = 3, 3
    cluster.create_topic("__consumer_offsets", [[2]] * cluster.properties["offsets.topic.num.partitions"])
    for topic in "remote", "remote-hidden":
        cluster.create_topic(topic, [[2]], retention_ms=-1)
    produce(cluster[2], "remote", [b"a", b"b", b"c"])
    for name in "remote", "remote-hidden":
        commit([cluster[2]], name, **{"remote": 1, "remote-hidden": 0})
    allow(cluster[1], "carol", DESCRIBE, group, "remote")
    allow(cluster[1], "carol", read, TOPIC, "remote")
    carol = Console(cluster[1]).log_in(user="carol", secret="carol-secret")
    (topic,) = wait_for(lambda: [it for it in carol("topics")["topics"] if "remote" in it["name"]], "the ACLs apply")
    assert (topic["records"], topic["size"]) == ("3", next(cluster[2].partition_dir("remote").glob("*.log")).stat().st_size)
    assert [it["offset"] for it in carol("records", name="remote", partition=0, time=THEN + 1)["records"]] == ["1", "2"]
    assert [(it["name"], it["coordinator"], it["topics"], it["lag"]) for it in carol("groups")["groups"]] == [("remote", 2, ["remote"], "2")]
    assert carol("group", name="remote")["members"] == []
    assert {carol.status(view, name="remote-hidden", partition=0, offset=0) for view in ("topic", "records", "record", "group")} == {403}
    assert carol.status("configs", type="broker", name=2) == 403
    assert [it["offset"] for it in carol.search("remote")] == ["2", "1", "0"]
    assert carol("reset-preview", name="remote", to="latest")["offsets"][0]["offset"] == "3"
    allow(cluster[1], "carol", read, group, "remote")
    wait_for(lambda: carol.status("reset-offsets", {"name": "remote", "offsets": '{"remote": {"0": "3"}}'}) == 200, "the reset")
    assert carol("group", name="remote")["group"]["lag"] == "0"


def test_a_delegation_token_belongs_to_the_client_and_is_valid_on_all_brokers(cluster):
    def user(node):
        with Session(node.clients) as session:
            try:
                assert session.delegation_token(token, "SCRAM-SHA-512").ask(CREATE_TOKEN, 3)["ErrorCode"] == TOKEN_NOT_ALLOWED
            except Refused:
                return None
            return session.user()

    with Session(cluster[1].clients).plain("alice") as alice, Session(cluster[1].clients).plain("bob") as bob:
        token = alice.ask(CREATE_TOKEN, 3, MaxLifetimeMs=-1)
        assert [wait_for(lambda: user(cluster[id]), "a login with the token") for id in (1, 2)] == ["alice", "alice"]
        renew = lambda session: session.ask(RENEW_TOKEN, 2, Hmac=token["Hmac"], RenewPeriodMs=-1)["ErrorCode"]
        # A Java controller finds a token only once it has published the record, which can be later than on the brokers.
        wait_for(lambda: renew(bob) != TOKEN_NOT_FOUND, "the controller knows the token")
        assert (renew(alice), renew(bob)) == (0, TOKEN_OWNER_MISMATCH)
        assert alice.ask(EXPIRE_TOKEN, 2, Hmac=token["Hmac"], ExpiryTimePeriodMs=-1)["ErrorCode"] == 0
    wait_for(lambda: not user(cluster[1]), "the token is gone")


@pytest.mark.corelog
def test_brokers_join_replicate_and_reauthenticate_with_every_mechanism(cluster):
    set_scram_password(cluster[1], "SCRAM-SHA-512", "kafka", SECRET)
    added = [add_broker(cluster, mechanism=mechanism) for mechanism in ("SCRAM-SHA-512", "OAUTHBEARER", "GSSAPI")]
    ids = [node.id for node in added]
    cluster.start().create_topic("all", [[1, 2, *ids], [2, 1, *ids]])
    counted = lambda event: metric(cluster[1], f"kafka_server_socket_server_metrics_{event}_total", listener="INTERNAL") or 0
    wait_for(lambda: counted("successful_reauthentication") >= 4, "the followers log in again")
    for partition in (0, 1):
        assert cluster.produce("all", [b"small", bytes(900_000)], partition) == 0
        cluster.wait_for_equal_replicas("all", partition)
    assert counted("failed_reauthentication") == 0


@pytest.mark.corelog
def test_a_broker_that_cannot_authenticate_says_what_to_check(cluster, ca):
    protocol = lambda name: cluster.properties["listener.security.protocol.map"].replace("SASL_SSL", name, 1)
    wrong_password = jaas("PLAIN", {**LOGIN, "password": "wrong"})
    for properties, advice in [
        ({CONTROLLER + "ssl.truststore.location": ca.other.certificate}, "must be in ssl.truststore.location"),
        ({CONTROLLER + "plain.sasl.jaas.config": wrong_password}, "Invalid username or password"),
        ({"controller.quorum.voters": f"100@127.0.0.1:{cluster[100].port}"}, "ssl.endpoint.identification.algorithm"),
        ({"listener.security.protocol.map": protocol("PLAINTEXT")}, "listener.security.protocol.map"),
        ({"listener.security.protocol.map": protocol("SSL")}, "listener.security.protocol.map"),
    ]:
        node = add_broker(cluster, **properties).start(wait=False)
        wait_for_log_without_secret(node, advice)
        node.kill()


@pytest.mark.corelog
def test_settings_that_cannot_work_between_nodes_refuse_the_start(cluster, ca):
    for key, value, named in [
        ("sasl.mechanism.inter.broker.protocol", "SCRAM-SHA-256", "must be in sasl.enabled.mechanisms"),
        ("sasl.mechanism.controller.protocol", "SCRAM-SHA-256", CONTROLLER + "scram-sha-256.sasl.jaas.config"),
        ("listener.name.internal.plain.sasl.jaas.config", jaas("PLAIN", PLAIN_USERS), "has no username option"),
        (CONTROLLER + "ssl.keystore.location", "/absent", CONTROLLER + "ssl.keystore.location"),
        (CONTROLLER + "plain.sasl.login.class", "com.example.Login", "cannot load Java classes"),
        ("listener.name.internal.ssl.keystore.location", ca.stranger.pem, "brokers could not connect to each other"),
    ]:
        node = add_broker(cluster, **{key: value}).start(wait=False)
        assert node.process.wait(60) == 1
        wait_for_log_without_secret(node, named)


@pytest.mark.corelog
def test_a_replaced_key_store_is_used_for_the_next_connection_to_the_controller(cluster, ca, tmp_path):
    store = shutil.copy(ca.stranger.pem, tmp_path)
    node = add_broker(cluster, **{CONTROLLER + "ssl.keystore.location": store}).start(wait=False)
    wait_for_log_without_secret(node, f"localhost:{cluster[100].port}: ")
    assert node.id not in cluster.unfenced()
    shutil.copy(ca.node.pem, store)
    node.wait_until_serving()


def test_a_key_store_that_would_cut_the_broker_off_is_refused(cluster, ca):
    def change(store):
        configs = [dict(Name="listener.name.internal.ssl.keystore.location", Value=str(store))]
        resource = dict(ResourceType=BROKER, ResourceName="1", Configs=configs)
        return cluster.ask(ALTER_CONFIGS, 1, cluster[1], Resources=[resource])["Responses"][0]["ErrorCode"]

    assert change(ca.stranger.pem) == INVALID_REQUEST
    assert change(ca.issue("renewed", "/CN=node").pem) == 0
