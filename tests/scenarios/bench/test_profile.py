"""The bench on a user's own cluster. No figure is compared with a time."""

import json
import os

import pytest

from harness.observe import ADMIN
from harness.paths import CORELOG, TARGET
from harness.process import run

pytestmark = [pytest.mark.corelog, pytest.mark.container]
BENCH = TARGET / "debug" / "bench"
LOAD = ["steady", "--rate=200", "--partitions=3", "--seconds=1", "--warm-up-seconds=0.2", "--runs=1"]


@pytest.fixture(autouse=True)
def built_bench():
    if not BENCH.exists():
        pytest.skip("the bench is not built")


def test_a_saved_profile_gives_the_address_and_the_metrics(make_broker, tmp_path):
    broker, environment = make_broker(**ADMIN).start(), os.environ | {"XDG_CONFIG_HOME": str(tmp_path)}
    admin = f"127.0.0.1:{broker.http_port('corelog.admin.listener')}"
    run([CORELOG, "profile", "add", "mine", "--bootstrap-server", broker.address, "--admin-server", admin], env=environment)
    run([BENCH, *LOAD, "--profile=mine", "--json", tmp_path / "runs"], env=environment)
    measured = json.loads((tmp_path / "runs").read_text())
    assert measured["records"] > 0 and measured["rss_bytes"] > 0 and measured["cpu_seconds"] >= 0
    assert "other" in run([BENCH, *LOAD, "--profile=other"], env=environment, check=False).err


def test_tls_settings_for_the_kafka_listener_leave_the_metrics_in_plaintext(make_broker, tmp_path):
    broker, config = make_broker(**ADMIN).start(), tmp_path / "client.properties"
    config.write_text("ssl.endpoint.identification.algorithm=https\n")
    admin = f"127.0.0.1:{broker.http_port('corelog.admin.listener')}"
    run([BENCH, *LOAD, "--address", broker.address, "--command-config", config, "--metrics", admin, "--json", tmp_path / "runs"])
    assert json.loads((tmp_path / "runs").read_text())["rss_bytes"] > 0


@pytest.mark.loop_mount
def test_the_production_shape_runs_and_leaves_nothing_behind(tmp_path):
    run([BENCH, *LOAD, "--replicas=3", "--racks", "--security=scram", "--disks=2", "--binary", CORELOG, "--dir", tmp_path], timeout=150)
    assert not list(tmp_path.iterdir())
