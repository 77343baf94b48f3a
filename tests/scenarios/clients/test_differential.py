"""Short form of `scripts/dev/differential.sh`: what Apache Kafka 4.4.0 answered to some hundred sequences of requests, asked of
corelog alone."""

import pytest

from compat.differential import PROPERTIES, recorded
from compat.differential.compare import Comparison
from compat.differential.side import Side
from harness.tools import ours


@pytest.mark.corelog
def test_answers_are_those_that_apache_kafka_gave(make_broker):
    versions, chunks = recorded.read()
    broker = make_broker(**{key.replace(".", "_"): value for key, value in PROPERTIES.items()}).start()
    assert ours("features", "--bootstrap-server", broker.address, "upgrade", "--feature", "metadata.version=33", "--feature", "share.version=2").code == 0
    side, comparison = Side(broker.address, pid=broker.pid), Comparison()
    side.prepare(versions)
    for chunk, answers in chunks:
        for (number, requests), expected, found in zip(chunk, answers, side.run_all(chunk), strict=True):
            comparison.add(number, requests, expected, found)
    assert not comparison.unexplained, "\n".join([*comparison.untold, comparison.summary(sum(len(chunk) for chunk, _ in chunks))])
    assert len(comparison.asked) > 60 and sum(comparison.asked.values()) > 1900, comparison.asked
