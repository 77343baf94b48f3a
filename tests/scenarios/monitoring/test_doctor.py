"""What `corelog doctor` finds on a node. Its findings about a cluster are in `test_cluster_operation.py`."""

import json
import time

import pytest

from harness.cluster import wait_for
from harness.console import ask, create_topics, produce
from harness.paths import CORELOG
from harness.process import free_port, run

pytestmark = [pytest.mark.corelog, pytest.mark.basic]


def findings(broker, area, *lines):
    file = broker.directory / "doctor.properties"
    file.write_text("\n".join([*broker.command()[2::2], *lines]))
    report = json.loads(run([CORELOG, "doctor", "--output", "json", "-c", file], check=False).out)
    return [it for it in report["findings"] if it["area"].startswith(area)]


def finding(broker, area, *lines):
    (found,) = findings(broker, area, *lines)
    return f"{found['verdict']}: {found['now']}"


def test_an_advertised_address_that_clients_cannot_reach(broker, make_broker):
    advertising = lambda address, *more: finding(broker, "advertised", f"advertised.listeners=PLAINTEXT://{address}", *more)
    assert advertising(broker.address).startswith("ok: reachable")
    assert "but this address does not" in advertising(f"127.0.0.1:{free_port()}")
    assert advertising(make_broker().start().address).startswith("deviates: it leads to a broker of another cluster")
    assert advertising(broker.address, f"listeners=PLAINTEXT://:{broker.port}").startswith("deviates: a loopback address")
    assert "not tried" in finding(make_broker(), "advertised")


def test_records_from_the_future_count_where_retention_is_by_time(broker):
    for name, configs in {"held": {"retention_ms": 1000}, "forever": {}, "compacted": {"retention_ms": 1000, "cleanup_policy": "compact"}}.items():
        create_topics(broker, name, message_timestamp_after_max_ms=2**62, **configs)
        produce(broker, name, [b"x"], b"key", time=int(time.time() + 86400) * 1000)
    produce(broker, "held", [b"y"])
    assert finding(broker, "retention").startswith("deviates: 1: held-0 at offset 0, dated 20")
    ask(broker, 20, 5, TopicNames=["held"], TimeoutMs=30000)
    assert finding(broker, "retention") == "ok: 0"


def test_the_syncs_of_the_metadata_disk_are_timed_and_leave_nothing(broker):
    assert "median" in finding(broker, "metadata log")
    assert not list(broker.data.glob(".corelog-sync*"))


def test_a_key_that_a_stored_value_overrides_is_named_with_a_command_that_runs_as_printed(make_broker):
    broker = make_broker(log_retention_hours=1).start()
    run([CORELOG, "configs", "--bootstrap-server", broker.address, "--alter", "--broker-defaults", "--add-config", "log.retention.ms=5"])
    broker.restart()
    assert "log.retention.hours: the file's value" in broker.tail()
    overridden = lambda: [it for it in findings(broker, "configuration") if it["what"] == "log.retention.hours"]
    run([CORELOG, *overridden()[0]["wanted"].split()[1:]])
    wait_for(lambda: not overridden(), "the file's value is in force")


def test_a_failure_reaches_standard_error_when_the_output_is_redirected(broker):
    command = [CORELOG, "topics", "--bootstrap-server", broker.address, "--describe", "--topic", "missing"]
    separate = run(command, check=False)
    assert separate.code == 1 and "does not exist" in separate.out and "does not exist" in separate.err
    assert run(["sh", "-c", '"$@" 2>&1', "-", *command], check=False).out == separate.out
