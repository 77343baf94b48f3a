"""The drop-in image under Podman, started as Testcontainers and the Compose files of Apache's, Confluent's and Bitnami's images do."""

import re

import pytest
from harness.certificates import PASSWORD, authority
from harness.process import run

pytestmark = pytest.mark.container

CLUSTER_ID = "MkU3OEVBNTcwNTJENDM2Qg"
RUNNING, STARTED, STARTED_WITH_ZOOKEEPER = "Transitioning from RECOVERY to RUNNING", "Kafka Server started", r"\[KafkaServer id=\d+\] started"
CONFLUENT = "/etc/confluent/docker"
PLAIN = "org.apache.kafka.common.security.plain.PlainLoginModule required"


def keys(text, prefix="KAFKA_"):
    return {prefix + name: value for name, value in (word.split("=", 1) for word in text.split())}


ONE_NODE = """NODE_ID=1 PROCESS_ROLES=broker,controller CONTROLLER_QUORUM_VOTERS=1@kafka:9093 CONTROLLER_LISTENER_NAMES=CONTROLLER
    LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093 ADVERTISED_LISTENERS=PLAINTEXT://kafka:9092"""


def produce(container, port=9092, options=""):
    container.exec(f"echo hello | kafka-console-producer --bootstrap-server localhost:{port} --topic t {options}")


def consume(container, port=9092, options=""):
    flags = f"--bootstrap-server localhost:{port} --topic t --partition 0 --offset 0 --max-messages 1 {options}"
    return container.exec(f"/opt/kafka/bin/kafka-console-consumer.sh {flags}").out


def serves(container, port=9092, options=""):
    produce(container, port, options)
    return consume(container, port, options) == "hello\n"


def logs_in(engine, mechanism, user, password):
    """With kcat, which shares no code with the node."""
    login = ["security.protocol=SASL_PLAINTEXT", f"sasl.mechanism={mechanism}", f"sasl.username={user}", f"sasl.password={password}"]
    options = [word for setting in login for word in ("-X", setting)]
    done = run([*engine.enter, "kcat", "-L", "-m", "10" if password != "wrong" else "1", "-b", "127.0.0.1:9092", *options], check=False)
    assert done.code == 0 or "Authentication failed" in done.err, done
    return done.code == 0


# What the modules set, and the scripts that they copy into the running container once they know its ports.
TESTCONTAINERS = keys("""BROKER_ID=1 INTER_BROKER_LISTENER_NAME=BROKER OFFSETS_TOPIC_REPLICATION_FACTOR=1 OFFSETS_TOPIC_NUM_PARTITIONS=1
    LOG_FLUSH_INTERVAL_MESSAGES=9223372036854775807 GROUP_INITIAL_REBALANCE_DELAY_MS=0""")
WITH_ZOOKEEPER = keys("""LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092 ZOOKEEPER_CONNECT=localhost:2181
    LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT""")
WITH_KRAFT = keys("""LISTENERS=PLAINTEXT://0.0.0.0:9093,BROKER://0.0.0.0:9092,CONTROLLER://0.0.0.0:9094 NODE_ID=1
    LISTENER_SECURITY_PROTOCOL_MAP=BROKER:PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT PROCESS_ROLES=broker,controller
    CONTROLLER_LISTENER_NAMES=CONTROLLER CONTROLLER_QUORUM_VOTERS=1@localhost:9094""")
WITH_ID = WITH_KRAFT | {"CLUSTER_ID": CLUSTER_ID}
ADVERTISE = "export KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9093,BROKER://$(hostname -i):9092"
ZOOKEEPER = "echo clientPort=2181 >zookeeper.properties\nzookeeper-server-start zookeeper.properties &"
NO_ENSURE = f"echo >{CONFLUENT}/ensure"
STEPS = f". {CONFLUENT}/bash-config\n{CONFLUENT}/configure\n{CONFLUENT}/launch"


def formats(cluster_id, more=""):
    line = f"kafka-storage format --ignore-formatted -t {cluster_id} -c /etc/kafka/kafka.properties {more}"
    return f"sed -i /KAFKA_ZOOKEEPER_CONNECT/d {CONFLUENT}/configure\necho '{line}' >>{CONFLUENT}/configure"


MODULES = {
    "java-apache": (WITH_ID | {"KAFKA_LOG4J_ROOT_LOGLEVEL": "WARN"}, [ADVERTISE, "/etc/kafka/docker/run"], RUNNING),
    "java-confluent": (WITH_ID, [ADVERTISE, formats(CLUSTER_ID), f"{CONFLUENT}/run"], RUNNING),
    "java-zookeeper": (WITH_ZOOKEEPER, [ADVERTISE, NO_ENSURE, ZOOKEEPER, f"{CONFLUENT}/run"], STARTED_WITH_ZOOKEEPER),
    "go": (WITH_KRAFT | keys("REST_BOOTSTRAP_SERVERS=a:1"), [ADVERTISE, formats("$(kafka-storage random-uuid)"), NO_ENSURE, STEPS], RUNNING),
    "python": (WITH_ID, [formats(CLUSTER_ID), ADVERTISE, STEPS], STARTED),
    "python-zookeeper": (WITH_ZOOKEEPER, [ZOOKEEPER, ADVERTISE, STEPS], STARTED_WITH_ZOOKEEPER),
    "dotnet": (WITH_ID, [ADVERTISE + ",", "exec /etc/kafka/docker/run"], RUNNING),
    "dotnet-zookeeper": (
        {name: value for name, value in (WITH_ZOOKEEPER | WITH_ID).items() if not name.endswith(("_ROLES", "_NAMES"))},
        [NO_ENSURE, ZOOKEEPER, ADVERTISE + ",", f"exec {CONFLUENT}/run"], STARTED_WITH_ZOOKEEPER),
}


def start_like_testcontainers(engine, variables, lines):
    wait = "until [ -f /start.sh ]; do sleep 0.05; done; sh /start.sh"
    container = engine.run(TESTCONTAINERS | variables, ["-c", wait], entrypoint="sh")
    container.copy("/start.sh", "\n".join(lines))
    return container


@pytest.mark.parametrize("module", MODULES)
def test_a_group_reads_a_record_once_the_line_is_logged_that_testcontainers_waits_for(engine, module):
    variables, lines, pattern = MODULES[module]
    container = start_like_testcontainers(engine, variables, lines).wait_for(pattern)
    produce(container, 9093)
    assert container.exec("kafka-console-consumer --bootstrap-server localhost:9093 --topic t --from-beginning --max-messages 1").out == "hello\n"
    assert len(re.findall(pattern, container.log())) == 1 and not re.search("ERROR|unknown keys", container.log())


def test_testcontainers_for_node_finds_its_ports_open_and_its_scram_user(engine):
    container = start_like_testcontainers(engine, WITH_ZOOKEEPER, [ADVERTISE, NO_ENSURE, ZOOKEEPER, f"{CONFLUENT}/run"])
    container.exec("dub wait localhost 2181 60; dub wait localhost 9093 60; nc -z localhost 2181")
    container.stop("KILL")
    scram = WITH_ID | keys("""LISTENER_SECURITY_PROTOCOL_MAP=BROKER:SASL_PLAINTEXT,PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
        INTER_BROKER_LISTENER_NAME=PLAINTEXT SASL_ENABLED_MECHANISMS=SCRAM-SHA-512""")
    scram["KAFKA_LISTENER_NAME_BROKER_SCRAM-SHA-512_SASL_JAAS_CONFIG"] = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
    add_user = formats(CLUSTER_ID, '--add-scram "SCRAM-SHA-512=[name=ada,password=first]"')
    start_like_testcontainers(engine, scram, [ADVERTISE, add_user, f"{CONFLUENT}/run"]).wait_for()
    assert logs_in(engine, "SCRAM-SHA-512", "ada", "first")


def test_without_any_variable_and_on_a_read_only_root_a_node_serves_and_passes_the_usual_checks(engine):
    container = engine.run({}, volumes={"/var/lib/kafka/data": engine.volume()}, read_only=True).wait_for()
    assert serves(container)
    container.exec("""nc -z localhost 9093; : </dev/tcp/localhost/9092; pgrep corelog; netstat -ltn | grep 9092; curl --version; wget --version
        opt/kafka/bin/kafka-cluster.sh list-endpoints --bootstrap-controller localhost:9093
        /opt/bitnami/kafka/bin/kafka-topics.sh --bootstrap-server localhost:9092 --list; /bin/kafka-storage random-uuid
        cub kafka-ready -b localhost:9092 1 30; ub kafka-ready 1 30 --bootstrap-servers=localhost:9092; dub ensure PATH""")
    for check, why in ("cub kafka-ready -b localhost:9092 2 1", "found 1"), ("dub wait localhost 1 0", "not ready"), \
            ("cub kafka-ready -z zookeeper:2181 1 1", "-b HOST:PORT"), ("dub ensure ABSENT", "ABSENT"), ("cub sr-ready localhost 1 0", "not ready"):
        done = container.exec(check, check=False)
        assert done.code == 1 and why in done.err, done
    assert container.stop() == 0


@pytest.mark.parametrize("path, data, target, prefix", [
    ("/tmp/kafka-logs", ".", "drop-in", "KAFKA_"),
    ("/bitnami", "kafka/data", "drop-in-bitnami", "KAFKA_CFG_"),
])
def test_records_are_on_the_volume_and_outlive_a_killed_container(engine, path, data, target, prefix):
    volume, variables = engine.volume(), keys(ONE_NODE + " BROKER_SESSION_TIMEOUT_MS=3000 BROKER_HEARTBEAT_INTERVAL_MS=200", prefix)
    first = engine.run(variables, target=target, volumes={path: volume}).wait_for()
    produce(first)
    first.stop("KILL")
    assert (engine.files_of(volume) / data / "t-0").stat().st_uid == {"drop-in": 1000, "drop-in-bitnami": 1001}[target]
    assert consume(engine.run(variables | {"CLUSTER_ID": CLUSTER_ID}, target=target, volumes={path: volume}).wait_for()) == "hello\n"
    other = engine.run(variables, target=({"drop-in", "drop-in-bitnami"} - {target}).pop(), volumes={path: volume})
    assert other.exit_code() == 1 and f"the target {target}," in other.log()


def test_a_broker_joins_the_only_voter_with_a_login_and_without_a_cluster_id(engine):
    shared = keys("""CONTROLLER_QUORUM_VOTERS=1@kafka:9093 CONTROLLER_LISTENER_NAMES=CONTROLLER INTER_BROKER_LISTENER_NAME=SASL_PLAINTEXT
        LISTENER_SECURITY_PROTOCOL_MAP=SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT SASL_ENABLED_MECHANISMS=PLAIN
        SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN DEFAULT_REPLICATION_FACTOR=2 MIN_INSYNC_REPLICAS=2""")
    shared["KAFKA_LISTENER_NAME_SASL__PLAINTEXT_PLAIN_SASL_JAAS_CONFIG"] = f'{PLAIN} \\\n  username="ada" password="first" \\\n  user_ada="first";\n'
    first = engine.run(shared | keys("NODE_ID=1 PROCESS_ROLES=broker,controller LISTENERS=SASL_PLAINTEXT://:9092,CONTROLLER://:9093"))
    engine.run(shared | keys("NODE_ID=2 PROCESS_ROLES=broker ADVERTISED_LISTENERS=SASL_PLAINTEXT://kafka:9094"), ["/etc/kafka/docker/run"]).wait_for()
    login = f'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config={PLAIN} username="ada" password="first";'
    first.wait_for().exec("cat >login; cub kafka-ready -b kafka:9092 -c login 2 30", input=login)
    assert serves(first, options="--command-config login")
    assert not logs_in(engine, "PLAIN", "ada", "wrong")


def test_bitnamis_users_and_certificates_guard_the_listeners(engine):
    certs, secret = engine.folder(), engine.folder() / "passwords"
    root = authority(engine.folder() / "authority")
    own = root.issue("kafka")
    for name, file in ("keystore.key", own.key), ("keystore.pem", own.certificate), ("truststore.pem", root.certificate):
        (certs / f"kafka.{name}").write_text(file.read_text())
    secret.write_text('first,se"c\\ond\n')
    variables = keys("""NODE_ID=0 PROCESS_ROLES=controller,broker CONTROLLER_QUORUM_VOTERS=0@kafka:9093 CONTROLLER_LISTENER_NAMES=CONTROLLER
        LISTENERS=OUTSIDE://:9092,CONTROLLER://:9093,CLIENT://localhost:9094 INTER_BROKER_LISTENER_NAME=OUTSIDE
        LISTENER_SECURITY_PROTOCOL_MAP=OUTSIDE:SASL_PLAINTEXT,CONTROLLER:SASL_PLAINTEXT,CLIENT:SASL_SSL
        SASL_MECHANISM_CONTROLLER_PROTOCOL=PLAIN SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256""", "KAFKA_CFG_")
    variables |= keys(f"""CLIENT_USERS=ada,bo@example.org CLIENT_PASSWORDS_FILE=/run/secrets/passwords INTER_BROKER_USER=broker TLS_TYPE=PEM
        INTER_BROKER_PASSWORD=third CONTROLLER_PASSWORD={PASSWORD} KRAFT_CLUSTER_ID={CLUSTER_ID}""")
    volumes = {"/opt/bitnami/kafka/config/certs": certs, "/run/secrets/passwords": secret}
    container = engine.run(variables, ["/opt/bitnami/scripts/kafka/run.sh"], target="drop-in-bitnami", volumes=volumes).wait_for()
    assert serves(container, 9094, "--command-config /opt/bitnami/kafka/config/producer.properties")
    for mechanism in "PLAIN", "SCRAM-SHA-512":
        assert logs_in(engine, mechanism, "bo@example.org", 'se"c\\ond')
    assert logs_in(engine, "SCRAM-SHA-256", "broker", "third") and not logs_in(engine, "PLAIN", "user", "wrong")
    assert CLUSTER_ID in container.log() and not re.search(f"unknown keys|third|{PASSWORD}", container.log())
    assert container.exec("stat -c %a /opt/kafka/config/server.properties").out == "660\n"


@pytest.mark.parametrize("path", ["/mnt/shared/config/server.properties", "/bitnami/kafka/config/server.properties", "/etc/kafka/kafka.properties"])
def test_a_mounted_file_is_read_together_with_the_variables(engine, path):
    file = engine.folder() / "server.properties"
    file.write_text("\ufeffnode.id=5\r\nlisteners=PLAINTEXT://:9095\r\n")
    container = engine.run({"KAFKA_NUM_PARTITIONS": "3"}, volumes={path: file}).wait_for()
    topic = container.exec("for what in create describe; do kafka-topics --bootstrap-server localhost:9095 --$what --topic t; done").out
    assert "PartitionCount: 3" in topic and "Leader: 5" in topic


def test_a_command_may_edit_and_format_the_properties_itself(engine):
    script = f"""{CONFLUENT}/configure; echo num.partitions=4 >>/etc/kafka/kafka.properties
        echo "kafka-storage format -t {CLUSTER_ID} -c /etc/kafka/kafka.properties" >>{CONFLUENT}/ensure
        {CONFLUENT}/ensure; exec {CONFLUENT}/launch"""
    container = engine.run(keys(ONE_NODE), ["sh", "-ec", script]).wait_for()
    produce(container)
    assert "PartitionCount: 4" in container.exec("kafka-topics --bootstrap-server localhost:9092 --describe --topic t").out
    assert CLUSTER_ID in container.log() and container.stop() == 0
    sample = "/opt/kafka/config/server.properties"
    script = f"! kafka-server-start.sh {sample}; kafka-storage.sh format --standalone -t {CLUSTER_ID} -c {sample}; kafka-server-start.sh {sample}"
    engine.run({}, ["sh", "-ec", script]).wait_for().exec("kafka-metadata-quorum --bootstrap-controller localhost:9093 describe --status")


def test_a_controller_that_names_only_another_one_does_not_start_a_cluster_of_its_own(engine):
    variables = keys(ONE_NODE.replace("QUORUM_VOTERS=1@kafka:9093", "QUORUM_BOOTSTRAP_SERVERS=kafka:9193"))
    container = engine.run(variables)
    assert container.exit_code() == 1 and "does not know the voters" in container.log()
    engine.run(variables | keys("CONTROLLER_QUORUM_BOOTSTRAP_SERVERS=kafka:9093")).wait_for()
