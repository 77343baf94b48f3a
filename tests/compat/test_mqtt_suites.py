"""Eclipse Paho's interoperability tests, and those broker tests of Mosquitto 2.0.11 that need no configuration file.

`mqtt.sh` fetches and runs them. `mqtt_exceptions.tsv` has the reason for each test that may fail. Some allow
half a second for an answer, so they need an otherwise idle machine."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from harness import mqtt, paho_suite
from harness.paths import TOOLS
from harness.process import free_port

pytestmark = pytest.mark.corelog
HERE = Path(__file__).resolve().parent
PAHO, MOSQUITTO = TOOLS / "paho.mqtt.testing" / "interoperability", TOOLS / "mosquitto-sources" / "test" / "broker"
EXCEPTIONS = {name: reason for names, reason in (line.split("\t") for line in (HERE / "mqtt_exceptions.tsv").read_text().splitlines())
              for name in names.split()}
#: Some tests wait without a deadline.
SECONDS_MAX = 90


def cases(names):
    return [pytest.param(name, marks=[pytest.mark.xfail(reason=EXCEPTIONS[name])] if name in EXCEPTIONS else []) for name in sorted(names)]


def check(directory, argv):
    done = subprocess.run(argv, cwd=directory, capture_output=True, text=True, timeout=SECONDS_MAX)
    if done.returncode:
        pytest.fail(done.stdout[-1000:] + done.stderr[-1000:], pytrace=False)


@pytest.mark.parametrize("name", cases(map(":".join, paho_suite.tests(PAHO))))
def test_paho(make_broker, name):
    suite, test = name.split(":")
    # That test needs a filter that is refused.
    keys = {"corelog_mqtt_subscribe_filters": "allowed/#"} if test == "test_subscribe_failure" else {}
    node = mqtt.listen(make_broker(**keys)).start()
    with mqtt.Client(node) as client:
        client.publish("first")
    check(PAHO, paho_suite.command(suite, test, node.mqtt["mqtt"]))


def needs_only_a_server(file):
    source = file.read_text() if re.fullmatch(r"\d\d-.*\.py", file.name) else ""
    return "port=port" in source and "start_broker" in source and not re.search("write_config|use_conf|cmd=", source)


@pytest.mark.parametrize("name", cases(file.stem for file in MOSQUITTO.iterdir() if needs_only_a_server(file)))
def test_mosquitto(name):
    check(MOSQUITTO, [sys.executable, "-B", HERE / "mosquitto_adapter.py", f"{name}.py", str(free_port())])
