"""librdkafka's tests of share groups in full, on one node and on three. They mostly wait, so several run at once."""

from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from compat.test_librdkafka import check, listed, run_number
from harness.cluster import CORELOG

Reports = dict[str, Future[dict[str, Any]]]

NAMES = [name for name, _ in listed(share=True)]
NEED_TWO_LEADERS = {"0179_share_consumer_destroy"}
DEADLINE = 1800
AT_ONCE = 3
SETTINGS = "test.timeout.multiplier=4\n"
#: Each subtest waits a heartbeat for its assignment.
HEARTBEATS = {"group_share_heartbeat_interval_ms": 500, "group_share_min_heartbeat_interval_ms": 500}
#: 0174 counts first deliveries. A new leader repeats those that were not acknowledged, so a busy machine must not get a broker fenced.
NO_FENCING = {"broker.session.timeout.ms": 120_000}
PROPERTIES = {**HEARTBEATS, "num_partitions": 4, "auto_create_topics_enable": "true", "group_share_min_record_lock_duration_ms": 1000}


@pytest.fixture(scope="module", params=["one-node", "three-nodes"])
def reports(
    request: pytest.FixtureRequest,
    _module_brokers: Callable[..., Any],
    module_clusters: Callable[..., Any],
    tmp_path_factory: pytest.TempPathFactory,
) -> Iterator[Reports]:
    nodes = _module_brokers(**PROPERTIES) if request.param == "one-node" else module_clusters(*[CORELOG] * 3, **PROPERTIES, **NO_FENCING)
    nodes.start()
    names = [name for name in NAMES if request.param != "one-node" or name not in NEED_TWO_LEADERS]
    with ThreadPoolExecutor(AT_ONCE) as pool:
        yield {name: pool.submit(run_number, nodes, tmp_path_factory.mktemp(name), name[:4], "default", (), DEADLINE, SETTINGS) for name in names}


@pytest.mark.parametrize("name", NAMES)
def test_librdkafka_share(reports: Reports, name: str) -> None:
    if name not in reports:
        pytest.skip("it expects a response from each of two leaders")
    report = reports[name].result()
    check(report, name)
    print(report["subtests"], "subtests passed")
    assert report["subtests"] > 0, "nothing ran"
