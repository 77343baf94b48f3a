"""The alert rules about a cluster's redundancy and balance and about its services, evaluated by Prometheus on made-up series."""

import json
import re

import pytest

from harness.paths import ROOT, TOOLS
from harness.process import run

RULES = ROOT / "tuning/prometheus/corelog-alerts.yml"
#: by problem: the alert, and the minutes until it fires
ALERTS = {
    "other_cluster": ("OtherCluster", 1),
    "voter_disk_replaced": ("VoterDiskReplaced", 5),
    "voter_not_fetching": ("VoterNotFetching", 5),
    "controller_not_voter": ("ControllerNotVoter", 15),
    "too_few_voters": ("TooFewVoters", 15),
    "schema_validation_at_risk": ("SchemaValidationAtRisk", 15),
    "internal_topic_replicas": ("InternalTopicReplicas", 15),
    "preferred_leaders_uneven": ("PreferredLeadersUneven", 60),
    "leaders_not_preferred": ("LeadersImbalanced", 60),
}


def check_firing(series, alert, count, minutes, tmp_path, lasts=1):
    firing = [{"labels": f'{{alertname="{alert}",job="c"}}', "value": count}]
    query = 'count by (alertname, job) (ALERTS{alertstate="firing",job="c"})'
    expected = {minutes: [], minutes + 1: firing, minutes + 1 + lasts: []}
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "promql_expr_test": [{"expr": query, "eval_time": f"{at}m", "exp_samples": samples} for at, samples in expected.items()],
    }
    (tmp_path / "test.yml").write_text(json.dumps({"rule_files": [str(RULES)], "evaluation_interval": "1m", "tests": [test]}))
    run([TOOLS / "promtool", "test", "rules", tmp_path / "test.yml"])


def test_every_problem_has_an_alert():
    assert set(re.findall(r'Self::\w+ => "(\w+)"', (ROOT / "src/cluster/src/health/mod.rs").read_text())) == set(ALERTS)


@pytest.mark.parametrize("problem", ALERTS)
def test_an_alert_fires_once_for_a_cluster_after_its_delay_and_ends_with_the_problem(problem, tmp_path):
    alert, minutes = ALERTS[problem]
    nodes, lasting = ["a", "b"], f"0 1x{minutes} 0x5"
    series = {f'corelog_cluster_warning{{job="c",instance="{node}",problem="{it}"}}': lasting if it == problem else "0x70" for node in nodes for it in ALERTS}
    if problem == "leaders_not_preferred":
        series |= {f'kafka_controller_kafkacontroller_preferredreplicaimbalancecount{{job="c",instance="{node}"}}': lasting for node in nodes}
    # Each node may be a cluster of its own.
    check_firing(series, alert, len(nodes) if problem == "other_cluster" else 1, minutes, tmp_path)


@pytest.mark.parametrize(
    ("alert", "name", "minutes"),
    [
        ("TieredStorageFailing", "corelog_remote_storage_failing", 10),
        ("TieredStoreNotOwned", "corelog_remote_storage_read_only", 10),
        ("TieredUploadsBehind", "kafka_server_brokertopicmetrics_remotecopylagsegments", 30),
    ],
)
def test_an_alert_of_tiered_storage_fires_once_for_a_broker(alert, name, minutes, tmp_path):
    lasting = f"0 {11 if alert == 'TieredUploadsBehind' else 1}x{minutes} 0x5"
    labels = ['job="c"', *(['job="c",topic="t"'] if alert == "TieredUploadsBehind" else [])]
    check_firing({f"{name}{{{it}}}": lasting for it in labels}, alert, 1, minutes, tmp_path)


@pytest.mark.parametrize(
    ("alert", "memory"),
    [("RegistryFillsUp", "registry"), ("MqttSessionsFillUp", "mqtt_sessions"), ("MqttRetainedFillsUp", "mqtt_retained"), ("ClientStateFillsUp", "state")],
)
def test_an_alert_fires_before_a_limit_of_memory_is_reached(alert, memory, tmp_path):
    series = {f'corelog_{memory}_used_bytes{{job="c"}}': "60 85x10 60x5", f'corelog_{memory}_limit_bytes{{job="c"}}': "100x20"}
    check_firing(series, alert, 1, 10, tmp_path)


@pytest.mark.parametrize(
    ("alert", "counter", "values", "minutes"),
    [
        ("RegistryErrors", 'corelog_registry_responses_total{job="c",status="%s"}', ("5xx", "4xx"), 10),
        ("MqttMessagesDropped", 'corelog_mqtt_dropped_messages_total{job="c",reason="%s"}', ("retention", "expired"), 0),
    ],
)
def test_only_one_of_two_kinds_of_failure_needs_an_operator(alert, counter, values, minutes, tmp_path):
    check_firing({counter % value: "0+1x11 11x30" for value in values}, alert, 1, minutes, tmp_path, lasts=25)


@pytest.mark.parametrize("name", ["topics_summed", "partitions_left_out", "users_summed"])
def test_an_alert_tells_of_series_that_are_left_out(name, tmp_path):
    check_firing({f'corelog_metrics_{name}{{job="c",instance="a"}}': "0 5x60 0"}, "MetricsLeftOut", 1, 60, tmp_path)
