"""Short form of the long matrices (`scripts/dev/compat.sh`): kafka-python's own tests of consumer and producer, unchanged."""

import pytest

pytestmark = pytest.mark.long

#: the suite leaves it out itself: for brokers before 0.10.1
LEFT_OUT = {"consumer::kafka_consumer_offsets_for_time_old"}
FILES = ("consumer", "producer")


def wrong_in(found):
    return {name: outcomes for name, outcomes in found.items() if outcomes and name not in LEFT_OUT}


def test_kafka_pythons_own_tests_of_consumer_and_producer(make_broker, tmp_path):
    """What fails is asked once more: kafka-python 3.0.12 forgets a subscription that is made while the answer to its first
    metadata request is on its way, and looks at the topic five minutes later (on any broker, where the machine is busy)."""
    from compat.test_kafka_python import run_suite, start  # reads the suite, which only a long run installs

    broker = start(make_broker)
    found = run_suite(broker, tmp_path, FILES)
    assert len(found) > 15, f"the suite has shrunk: {sorted(found)}"
    wrong = wrong_in(found)
    if wrong:
        print(f"asked once more: {wrong}")
        again = run_suite(broker, tmp_path, FILES, only=wrong)
        assert set(again) == set(wrong)
        wrong = wrong_in(again)
    assert not wrong, "\n".join(f"{name}: {outcomes[0][1]}" for name, outcomes in wrong.items())
