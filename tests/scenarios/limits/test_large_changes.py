"""A request with thousands of costly configurations holds no core."""

import pytest
from scenarios.limits.test_patterns import core_cpu_seconds

from harness.wire import Connection

pytestmark = pytest.mark.corelog
CREATE_TOPICS, INCREMENTAL_ALTER_CONFIGS, TOPIC, UNKNOWN_TOPIC = (19, 4), (44, 1), 2, 3
CONFIGS = [{"Name": "leader.replication.throttled.replicas", "Value": ",".join(f"{index}:1" for index in range(2000))}]
NAMES = [f"t{index}" for index in range(1000)]
CREATION = {"Topics": [{"Name": name, "NumPartitions": 1, "ReplicationFactor": 1, "Configs": CONFIGS} for name in NAMES], "validateOnly": True}
ALTERATION = {"Resources": [{"ResourceType": TOPIC, "ResourceName": name, "Configs": CONFIGS} for name in NAMES]}


@pytest.mark.parametrize(
    "api, body, results, error", [(CREATE_TOPICS, CREATION, "Topics", 0), (INCREMENTAL_ALTER_CONFIGS, ALTERATION, "Responses", UNKNOWN_TOPIC)]
)
def test_other_threads_do_most_of_the_work(broker, api, body, results, error):
    on_cores, in_all = core_cpu_seconds(broker), broker.cpu_seconds()
    with Connection(broker.address, timeout=120) as connection:
        assert [it["ErrorCode"] for it in connection.ask(*api, **body)[results]] == [error] * len(NAMES)
    assert core_cpu_seconds(broker) - on_cores < (broker.cpu_seconds() - in_all) / 2
