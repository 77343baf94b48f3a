"""`corelog.ssl.kernel.enable` with OpenSSL, librdkafka, franz-go and Java: fetches, key updates, alerts, re-authentication and
a change of cores. On a kernel without TLS this tests the fall-back; `scripts/dev/test-kernel-tls.sh` runs it on one that has it."""

import os
import re
import socket
import ssl
import subprocess
from pathlib import Path

import pytest

from compat.differential.batches import batch
from harness import logins, wire
from harness.certificates import authority
from harness.clients import KAFKA_TOOLS
from harness.jvm import java
from harness.observe import ADMIN, eventually, metric
from harness.process import Running, die_with_us, run
from harness.sasl import PLAIN_USERS, add_listener, jaas

pytestmark = pytest.mark.corelog

PRODUCE, FETCH, API_VERSIONS, CREATE_TOPICS = 0, 1, 18, 19
SUITES = [f"TLS_{exchange}{cipher}" for exchange in ("", "ECDHE_ECDSA_WITH_")
          for cipher in ("AES_128_GCM_SHA256", "AES_256_GCM_SHA384", "CHACHA20_POLY1305_SHA256")]
#: Batches of these are large enough for sendfile.
VALUES = [letter * 60_000 for letter in "abcdefghij"]
SESSION_SECONDS = 2
NO_KEY_UPDATE = "it needs a new TLS key, which kernel TLS takes only from Linux 6.14"
STATISTICS = Path("/proc/net/tls_stat")


@pytest.fixture(scope="module")
def broker(_module_brokers, tmp_path_factory):
    broker = _module_brokers(corelog_ssl_kernel_enable="true", corelog_shards=2, corelog_move_partitions="false")
    broker.ca = authority(tmp_path_factory.mktemp("kernel-tls"))
    broker.properties |= broker.ca.issue("broker").key_store() | ADMIN
    broker.tls = add_listener(broker, "SSL", {}, protocol="SSL")
    broker.sasl = add_listener(broker, "SASL", {"PLAIN": PLAIN_USERS}, {"connections.max.reauth.ms": SESSION_SECONDS * 1000}, "SASL_SSL")
    broker.suites = [add_listener(broker, f"SUITE{n}", {}, {"ssl.cipher.suites": suite}, "SSL") for n, suite in enumerate(SUITES)]
    log = broker.start().read_log()
    broker.has_kernel_tls, broker.updates_keys = "the kernel encrypts" in log, "cannot update keys" not in log
    assert broker.has_kernel_tls or "REQUIRE_KERNEL_TLS" not in os.environ, log
    with wire.Connection(broker.address) as connection:
        topics = [{"Name": name, "NumPartitions": 2, "ReplicationFactor": 1} for name in ("large", "moving", logins.TOPIC)]
        assert not any(topic["ErrorCode"] for topic in connection.ask(CREATE_TOPICS, 5, Topics=topics, timeoutMs=30_000)["Topics"])
    run([*kcat(broker, broker.tls), "-P", "-Xbatch.num.messages=1"], input="".join(f"{value}\n" for value in VALUES))
    return broker


def kcat(broker, address):
    return ["kcat", "-b", address, "-t", "large", "-p", "0", "-Xsecurity.protocol=SSL", f"-Xssl.ca.location={broker.ca.certificate}"]


def connect(broker, version=ssl.TLSVersion.TLSv1_3):
    context = ssl.create_default_context(cafile=broker.ca.certificate)
    context.minimum_version = context.maximum_version = version
    connection = wire.Connection(broker.tls)
    connection.socket = context.wrap_socket(connection.socket, server_hostname="localhost")
    return connection


def counter(file, name):
    return int(re.search(rf"^{name}\W+(\d+)", file.read_text(), re.MULTILINE)[1])


def bytes_by_sendfile(broker):
    """The kernel counts sendfile as a write, and send not at all."""
    return counter(Path(f"/proc/{broker.pid}/io"), "wchar")


def fetches_all_values(connection):
    wanted = {"Topic": "large", "Partitions": [{"Partition": 0, "FetchOffset": 0, "PartitionMaxBytes": 1 << 20}]}
    records = connection.ask(FETCH, 4, ReplicaId=-1, MaxBytes=1 << 20, Topics=[wanted])["Responses"][0]["Partitions"][0]["Records"]
    return all(value.encode() in records for value in VALUES)


def reauthentications(broker):
    return metric(broker, "kafka_server_socket_server_metrics_successful_reauthentication_total", listener="SASL")


def test_one_line_of_the_log_says_who_encrypts(broker):
    (line,) = re.findall(".*(?:the kernel encrypts|corelog encrypts by itself).*", broker.read_log())
    if not STATISTICS.exists():
        assert "WARN" in line and "corelog.ssl.kernel.enable" in line and not broker.has_kernel_tls


def test_every_cipher_suite_fetches_and_only_the_kernel_uses_sendfile(broker):
    for suite, address in zip(SUITES, broker.suites):
        before = bytes_by_sendfile(broker)
        is_whole = run([*kcat(broker, address), "-C", "-o0", f"-c{len(VALUES)}", "-Xcheck.crcs=true"]).out.split() == VALUES
        assert is_whole, suite
        assert (bytes_by_sendfile(broker) - before >= sum(map(len, VALUES))) == broker.has_kernel_tls, suite


def test_key_updates_of_openssl_are_answered_or_end_the_connection_with_a_reason(broker, tmp_path):
    messages, errors = tmp_path / "messages", tmp_path / "errors"
    # Padded records take a path of their own through the cipher.
    argv = ["openssl", "s_client", "-connect", broker.tls, "-tls1_3", "-record_padding", 256, "-brief", "-msg", "-msgfile", messages]
    ours, theirs = socket.socketpair()
    ours.settimeout(60)
    with ours, wire.Connection(broker.address) as connection, errors.open("w") as error_file:
        with theirs:
            client = subprocess.Popen(die_with_us(argv), stdin=theirs, stdout=theirs, stderr=error_file)
        try:
            # The requests go through s_client, for which a line "K" means a key update that the server must answer with its own.
            connection.close()
            connection.socket = ours
            assert fetches_all_values(connection)
            for count in range(1, 4):
                ours.sendall(b"K\n")
                eventually(lambda: errors.read_text().count("KEYUPDATE") == count, "the key update")
                if not broker.updates_keys:
                    assert connection.ask(API_VERSIONS, 0) is None
                    eventually(lambda: NO_KEY_UPDATE in broker.read_log(), "the reason")
                    return
                assert fetches_all_values(connection)
            ours.sendall(b"Q\n")
            client.wait(60)
        finally:
            client.kill()
            client.wait()
    assert len(re.findall(r"<<< .*KeyUpdate", messages.read_text())) == 3


@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3], ids=["1.2", "1.3"])
def test_alerts_reach_the_client(broker, version):
    with connect(broker, version) as connection:
        assert fetches_all_values(connection)
        os.write(connection.socket.fileno(), b"\x17\3\3\0\x20" + bytes(32))
        with pytest.raises(ssl.SSLError, match="BAD_RECORD_MAC"):
            connection.socket.recv(1)
    with connect(broker, version) as connection:
        assert fetches_all_values(connection)
        # This fails unless the broker answers close_notify with its own.
        connection.socket.unwrap()


def test_franz_go_authenticates_again_on_its_connection(broker):
    before = reauthentications(broker)
    login = logins.Login(broker.sasl, "PLAIN", "alice", "alice-secret", ca=str(broker.ca.certificate), seconds=SESSION_SECONDS + 0.2)
    assert logins.franz_go([login]) == ["ok"]
    eventually(lambda: reauthentications(broker) > before, "a re-authentication")


def test_a_connection_keeps_its_encryption_on_another_core(broker):
    def produce(connection, partition):
        data = [{"Name": "moving", "PartitionData": [{"Index": partition, "Records": batch([(None, b"value")])}]}]
        answer = connection.ask(PRODUCE, 7, Acks=1, TimeoutMs=30_000, TopicData=data)
        assert answer["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0

    moves = lambda: metric(broker, "corelog_connections_moved_total")
    with connect(broker) as connection:
        assert connection.ask(API_VERSIONS, 0)
        before = moves()
        for turn in range(50):
            for _ in range(200):
                produce(connection, turn % 2)
            if moves() >= before + 2:
                break
        else:
            pytest.fail("the connection did not move")
        before = bytes_by_sendfile(broker)
        assert fetches_all_values(connection)
        assert (bytes_by_sendfile(broker) - before >= sum(map(len, VALUES)) // 2) == broker.has_kernel_tls


@pytest.mark.long
def test_java_reads_everything_across_key_updates_and_re_authentications(broker, tmp_path):
    """Where the kernel cannot update keys, the client connects again instead."""
    limits, settings = tmp_path / "java.security", tmp_path / "client.properties"
    limits.write_text("jdk.tls.keyLimits=AES/GCM/NoPadding KeyUpdate 2^18\n")
    properties = broker.ca.trust_store() | {
        "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", "max.partition.fetch.bytes": 100_000,
        "sasl.jaas.config": jaas("PLAIN", {"username": "alice", "password": "alice-secret"}), "enable.auto.commit": "false",
    }
    settings.write_text("".join(f"{key}={value}\n" for key, value in properties.items()))
    before, position = reauthentications(broker), len(broker.read_log())
    argv = ["--bootstrap-server", broker.sasl, "--command-config", settings, "--topic", "large", "--partition", 0, "--offset", 0]
    options = [f"-Djava.security.properties={limits}", "-Djavax.net.debug=ssl:handshake"]
    consumer = Running(java(*options, KAFKA_TOOLS["kafka-console-consumer"], *argv, level="OFF"), "consumer")
    try:
        consumer.wait_until(lambda: len(consumer.lines) == len(VALUES), "all records", timeout=600)
        consumer.wait_until(lambda: reauthentications(broker) > before, "a re-authentication", timeout=120)
    finally:
        consumer.kill()
    is_whole = consumer.lines == VALUES
    assert is_whole
    assert any("Consuming KeyUpdate" in line for line in consumer.errors) == broker.updates_keys
    assert (NO_KEY_UPDATE in broker.read_log()[position:]) != broker.updates_keys
