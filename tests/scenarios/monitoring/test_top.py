"""`corelog top`, with and without a terminal."""

import json
import os
import pty
import select
import subprocess
import termios

import pytest

from harness.console import commit, create_topics, produce
from harness.observe import ADMIN, admin_port, eventually
from harness.paths import CORELOG
from harness.process import die_with_us, free_port, run

pytestmark = [pytest.mark.corelog, pytest.mark.basic]
GROUP = 'red\x1b[31m "group"'


@pytest.fixture(scope="module")
def node(_module_brokers):
    node = _module_brokers(corelog_admin_token="s3cret", offsets_topic_num_partitions=1, **ADMIN).start()
    create_topics(node, "orders", "busy")
    produce(node, "orders", [b"x"] * 50)
    commit([node], GROUP, orders=8)
    return node


@pytest.fixture
def top(node, tmp_path):
    (tmp_path / "top.properties").write_text("corelog.admin.token=s3cret\n")
    return [str(CORELOG), "top", "-d", "0.1", "--admin-server", f"127.0.0.1:{admin_port(node)}", "--command-config", str(tmp_path / "top.properties")]


def test_without_a_terminal_it_prints_one_plain_report(top):
    text = run(top).out
    assert text.count("corelog top") == 1 and "orders" in text and "\x1b" not in text
    tables = {table.split()[0]: table.split() for table in text.strip().split("\n\n")}
    assert tables["GROUP"][-3:] == ["0", "42", "0"] and {"USER", "CLIENT"} < set(tables)


def test_json_lines_have_rates_slow_requests_and_lag(top, node):
    def report_with_traffic():
        produce(node, "busy", [b"x" * 10_000])
        report = json.loads(process.stdout.readline())
        slow = [row["name"] for row in report["requests"] if row["slow"]]
        return slow == ["Produce"] and report["topics"][0]["records_in_per_second"] and report

    with subprocess.Popen(die_with_us([*top, "-n", "0", "--slow-ms", "0", "--output", "json"]), stdout=subprocess.PIPE) as process:
        report = eventually(report_with_traffic, "a report with traffic")
    assert process.returncode == 0, "it ends when its reader does"
    assert report["topics"][0]["name"] == "busy" and (report["groups"][0]["name"], report["groups"][0]["lag"]) == (GROUP, 42)


@pytest.mark.parametrize("by_signal", [False, True])
def test_on_a_terminal_it_takes_keys_and_restores_the_terminal(top, by_signal):
    keyboard, terminal = pty.openpty()
    before, screen = termios.tcgetattr(terminal), bytearray()

    def shows(text):
        screen.extend(os.read(keyboard, 65536) if select.select([keyboard], [], [], 0)[0] else b"")
        return text in screen.rsplit(b"\x1b[H")[-1]

    process = subprocess.Popen(die_with_us(top), stdin=terminal, stdout=terminal, env=os.environ | {"TERM": "xterm"})
    eventually(lambda: shows(b"orders"), "the topics")
    os.write(keyboard, b"g ")
    eventually(lambda: shows(b"Paused") and shows(b"LAG") and not shows(b"orders"), "only the groups")
    process.terminate() if by_signal else os.write(keyboard, b"q")
    eventually(lambda: shows(b"\x1b[?1049l"), "the normal screen")
    assert process.wait(30) == (143 if by_signal else 0) and termios.tcgetattr(terminal) == before
    os.close(keyboard)
    os.close(terminal)


def test_failures_say_what_to_do(top):
    assert "corelog.admin.token" in run(top[:-2], check=False).err
    one_down = run([*top, "--admin-server", f"127.0.0.1:{free_port()}"], check=False)
    assert one_down.code == 1 and "Cannot read" in one_down.out and "orders" in one_down.out
