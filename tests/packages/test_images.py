"""The released images under Podman: the default one by itself and from our Compose file, the drop-in one from Testcontainers."""

import os
import re
import sys

import pytest
from harness.image import name_of
from harness.observe import eventually
from harness.paths import ROOT, TOOLS
from harness.process import run

pytestmark = pytest.mark.container

CONTAINER = ROOT / "scripts/packaging/container"
TARGETS = ["corelog", "drop-in", "drop-in-bitnami", "strimzi"]


def kcat(engine, *arguments, **options):
    return run([*engine.enter, "kcat", "-b", "localhost:9092", "-t", "t", *arguments], **options).out


def wait_until_healthy(engine, container):
    # Podman's own timer needs systemd.
    eventually(lambda: engine.podman("healthcheck", "run", container, check=False).code == 0, "the health check", within=60)


def test_the_archive_has_every_target_for_this_architecture_and_none_runs_as_root(engine):
    loaded = engine.podman("images", "--format={{.Repository}}:{{.Tag}}").out.split()
    assert {f"docker.io/library/{name_of(target)}" for target in TARGETS} <= set(loaded)
    for target in TARGETS:
        image = engine.inspect("image", name_of(target))
        assert image["Architecture"] == {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
        assert re.fullmatch(r"100[01](:\d+)?", image["Config"]["User"])
        # Testcontainers would wait for a health check.
        assert ("Healthcheck" in image) == (target == "corelog")


def test_the_default_image_formats_only_when_told_and_reads_a_mounted_file(engine):
    file, volume = engine.folder() / "server.properties", engine.volume()
    file.write_text("node.id=5\nnum.partitions=9")
    options = {"target": "corelog", "volumes": {"/mnt/shared/config/server.properties": file, "/var/lib/kafka/data": volume}}
    refused = engine.run({}, **options)
    assert refused.exit_code() == 1 and "not formatted" in refused.log()
    assert engine.run({"CORELOG_FORMAT": "only"}, **options).exit_code() == 0

    node = engine.run({"KAFKA_NUM_PARTITIONS": "1"}, **options)
    wait_until_healthy(engine, node.name)
    assert node.exec("""echo hello | kafka-console-producer --bootstrap-server localhost:9092 --topic t
        /opt/kafka/bin/kafka-console-consumer.sh --bootstrap-server localhost:9092 --topic t --partition 0 --offset 0 --max-messages 1
        cd /var/lib/kafka/data; grep node.id meta.properties; echo t-*""").out == "hello\nnode.id=5\nt-0\n"
    node.exec("kafka-server-stop.sh", check=False)  # the container's end may kill the script
    assert node.exit_code() == 0


def test_the_image_for_strimzi_has_the_scripts_that_the_operator_names(engine):
    script = "for name in run liveness readiness; do test -x /opt/kafka/kafka_$name.sh; done; id -u; id -g"
    assert engine.podman("run", "--rm", "--network=none", name_of("strimzi"), "sh", "-ec", script).out == "1001\n0\n"


def test_only_our_seccomp_profile_allows_io_uring(engine):
    start = ["run", "--detach", "--network=host", "--env=CORELOG_FORMAT=if-empty", "--env=CORELOG_IO_BACKEND=io_uring"]
    refused = engine.podman(*start, name_of("corelog")).out.strip()
    assert engine.podman("wait", refused).out == "1\n" and "seccomp" in engine.podman("logs", refused).err
    node = engine.podman(*start, f"--security-opt=seccomp={CONTAINER}/seccomp.json", name_of("corelog")).out.strip()
    wait_until_healthy(engine, node)
    kcat(engine, "-P", input="hello\n")
    assert kcat(engine, "-C", "-c1") == "hello\n"


def test_the_compose_file_serves_the_host_and_other_services_and_keeps_its_records(engine):
    def compose(*arguments):
        return run([*engine.enter, TOOLS / "compose/bin/docker-compose", "--project-directory", CONTAINER, *arguments]).out

    def up():
        compose("up", "--detach", "--no-build")
        wait_until_healthy(engine, "corelog-kafka-1")

    engine.serve()
    engine.podman("tag", name_of("corelog"), "docker.io/library/corelog-kafka")  # the name that a build by Compose gives it
    compose("run", "--rm", "-e", "CORELOG_FORMAT=only", "kafka")
    up()
    kcat(engine, "-P", input="hello\n")
    compose("down")
    up()
    consume = "kafka-console-consumer --bootstrap-server kafka:19092 --topic t --from-beginning --max-messages 1"
    assert engine.podman("run", "--rm", "--network=corelog_default", name_of("corelog"), *consume.split()).out == "hello\n"
    compose("down", "--volumes")
    assert "seccomp=" in compose("-f", CONTAINER / "compose.yaml", "-f", CONTAINER / "compose.io_uring.yaml", "config")


TESTCONTAINERS = """
from confluent_kafka import Consumer, Producer
from testcontainers.community.kafka import KafkaContainer

with KafkaContainer("corelog-drop-in:8.0.0").with_kraft() as kafka:
    servers = {"bootstrap.servers": kafka.get_bootstrap_server()}
    producer = Producer(servers)
    producer.produce("t", b"hello")
    assert producer.flush(30) == 0
    consumer = Consumer(servers | {"group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    print(consumer.poll(30).value().decode())
    consumer.close()
"""


def test_testcontainers_starts_the_drop_in_image_in_place_of_confluents(engine):
    engine.serve()
    engine.podman("tag", name_of("drop-in"), "docker.io/library/corelog-drop-in:8.0.0")
    # Its reaper is an image from a registry. The other two hold where the tests themselves run in a container.
    settings = ["TESTCONTAINERS_RYUK_DISABLED=true", "TESTCONTAINERS_HOST_OVERRIDE=localhost", "TESTCONTAINERS_CONNECTION_MODE=docker_host"]
    assert run([*engine.enter, *settings, sys.executable, "-c", TESTCONTAINERS], timeout=120).out == "hello\n"
