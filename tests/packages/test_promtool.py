"""Prometheus's own checks of the metrics and the alert rules."""

import re

import pytest

from harness.clients import create_topic, rdk
from harness.observe import ADMIN, get
from harness.paths import ROOT, TOOLS
from harness.process import run

PROMTOOL = TOOLS / "promtool"


def test_the_alert_rules_are_valid():
    run([PROMTOOL, "check", "rules", "--lint-fatal", ROOT / "tuning/prometheus/corelog-alerts.yml"])


@pytest.mark.parametrize("names", ["corelog", "strimzi", "confluent"])
def test_the_metrics_parse_and_follow_the_conventions(make_broker, names):
    broker = make_broker(**ADMIN, **{"corelog.metrics.names": names}).start()
    create_topic(broker, "t")
    run(rdk(broker, "transact", "--topic", "t", "--group", 'a "group"\\', transactional_id="id"))
    metrics = get(broker, "/metrics")[1]
    assert "kafka_consumergroup_lag{" in metrics
    done = run([PROMTOOL, "check", "metrics"], input=metrics, check=False)
    assert done.code in (0, 3), done.err  # 3: it parses, with remarks
    # Names that dashboards know from Kafka's exporters cannot change, and the label logDirectory is one of them.
    inherited = r"kafka_\w+ .*should|corelog_log_dir_\w+ label names should"
    remarks = [line for line in done.err.splitlines() if not re.match(inherited, line)]
    assert not remarks, "\n".join(remarks)
