"""The server's log: formats, levels, outputs, the limit on repeats (docs/operate/LOGGING.md)."""

import json
import os
import re
import shutil
import signal
import socket
import tempfile

import pytest

from harness import clients
from harness.observe import ADMIN, eventually, metric
from harness.paths import CORELOG
from harness.process import run
from harness.wire import Connection

pytestmark = pytest.mark.corelog
METADATA, API_VERSIONS = 3, 18
REQUESTS = {"corelog.logging.level": "corelog.request=DEBUG"}


def loggers(broker, *argv):
    return run([CORELOG, "configs", "--bootstrap-server", broker.address, "--entity-type", "broker-loggers", "--entity-name", "1", *argv]).out


def entries(file, **fields):
    lines = map(json.loads, file.read_text().split("\n")[:-1])
    return [line for line in lines if fields.items() <= line.items()]


def ask(broker, client_id, times=1):
    with Connection(broker.address, client_id) as connection:
        for _ in range(times):
            assert connection.ask_bytes(API_VERSIONS, 0, b"")


def until_in(file, text):
    eventually(lambda: file.exists() and text in file.read_text(), f"{text} in {file}")


@pytest.fixture
def journal():
    """Stands in for journald. The path of a socket must be short."""
    with tempfile.TemporaryDirectory(dir="/tmp") as directory, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(f"{directory}/socket")
        server.settimeout(60)
        yield server


def journal_entry(journal, text):
    while text not in (datagram := journal.recv(1 << 16).decode()):
        pass
    return dict(field.split("=", 1) for field in datagram.splitlines())


@pytest.mark.parametrize(("output", "silence"), [("auto", "2>"), ("stderr", ">")])
def test_each_line_has_time_logger_and_level_whatever_a_client_sends(make_broker, output, silence):
    broker = make_broker(corelog_logging_output=output, **REQUESTS)
    broker.prefix = ["sh", "-c", f'exec "$@" {silence}/dev/null', "sh"]
    broker.start(until=" INFO ready\n")
    broker.process.send_signal(signal.SIGUSR1)
    ask(broker, "a\nforged\x1b" + "x" * 30_000)
    broker.stop()
    assert r'client_id="a\nforged\u{1b}x' in broker.read_log()
    for line in broker.log.read_text().splitlines():  # fails on invalid UTF-8
        assert re.match(r"\d{4}-\S+Z \[corelog[.\w]+\] (DEBUG|INFO|WARN) \S", line) and len(line) < 5000


def test_a_live_level_lets_one_follow_a_request(make_broker):
    broker = make_broker(corelog_logging_format="json").start(until='"ready"')
    clients.create_topic(broker, "t")
    loggers(broker, "--alter", "--add-config", "kafka.request.logger=DEBUG")
    clients.rdk_produce(broker, "t", [("k", "private")])
    clients.kcat_consume(broker, "t")
    with Connection(broker.address) as connection:
        connection.ask(METADATA, 4, Topics=[dict(Name="missing")], AllowAutoTopicCreation=False)
    loggers(broker, "--alter", "--delete-config", "corelog.request")
    ask(broker, "later")
    broker.stop()
    [result] = entries(broker.log, message="produce result", partition="t-0", offset=0, error="NONE")
    steps = entries(broker.log, peer=result["peer"], correlation_id=result["correlation_id"])
    assert [step["message"] for step in steps] == ["request received", "produce result", "request handled", "response sent"]
    assert entries(broker.log, message="fetch result", partition="t-0", high_watermark=1)
    assert entries(broker.log, api="Metadata", error="UNKNOWN_TOPIC_OR_PARTITION")
    assert not entries(broker.log, api="CreateTopics") + entries(broker.log, client_id="later")
    assert "private" not in broker.read_log()


def test_live_levels_are_kept_and_override_the_environment_and_the_key(make_broker):
    broker = make_broker()
    broker.prefix = ["env", "CORELOG_LOG_LEVEL=warn,corelog.log=debug"]
    broker.start(until="INFO ready")

    def levels():
        found = dict(re.findall(r"(\S+)=([A-Z]+) ", loggers(broker, "--describe")))
        return found["root"], found["corelog.log"]

    assert levels() == ("WARN", "DEBUG")
    loggers(broker, "--alter", "--add-config", "root=ERROR,corelog.broker.banner=WARN,corelog.shard.replication=INFO")
    broker.kill()
    broker.start(until="INFO ready", corelog_logging_level="corelog.log=TRACE")
    assert levels() == ("ERROR", "TRACE") and "root is ERROR, as set with kafka-configs" in broker.read_log()
    broker.stop()
    run([CORELOG, "verify", broker.data])
    (broker.data / "corelog-log-levels").write_bytes(b"\xff\0noise")
    broker.start(until="INFO ready")
    assert levels() == ("INFO", "TRACE") and "cannot read the saved log levels" in broker.read_log()


def test_a_repeated_warning_is_counted_instead_of_written(make_broker):
    broker = make_broker(corelog_logging_format="json", **ADMIN).start(until='"ready"')
    for _ in range(100):
        with Connection(broker.address) as connection:
            assert connection.ask_bytes(METADATA, 4, b"") is None
    assert metric(broker, "corelog_log_lines_suppressed_total") == 80
    broker.stop()
    assert [line.get("suppressed") for line in entries(broker.log, logger="corelog.network.connection")] == [None] * 20 + [80]


def test_the_file_rotates_reopens_on_a_signal_and_recovers_from_errors(make_broker, tmp_path):
    file = tmp_path / "logs" / "server.log"
    file.parent.mkdir()
    broker = make_broker(corelog_logging_file=file, corelog_logging_file_bytes=65536, corelog_logging_file_count=3, **REQUESTS).start()
    ask(broker, "x" * 4000, times=50)
    broker.stop()
    assert sorted(os.listdir(file.parent)) == ["server.log", "server.log.1", "server.log.2"]
    assert all(path.stat().st_size <= 65536 for path in file.parent.iterdir()) and not broker.read_log()

    broker.start(corelog_logging_file_bytes=1 << 30)
    file.rename(tmp_path / "moved")
    ask(broker, "before")
    until_in(tmp_path / "moved", "client_id=before")
    broker.process.send_signal(signal.SIGUSR1)
    eventually(lambda: ask(broker, "after") or file.exists(), "a new file")

    shutil.rmtree(file.parent)
    broker.process.send_signal(signal.SIGUSR1)
    eventually(lambda: ask(broker, "lost") or "cannot write to the log file" in broker.read_log(), "a line on standard error")
    file.parent.mkdir()
    ask(broker, "again")
    until_in(file, "log lines dropped because the log file could not be written")


def test_a_failed_start_is_in_the_file_and_on_standard_error(make_broker, tmp_path):
    broker = make_broker(corelog_logging_file=tmp_path / "log", corelog_logging_format="json", log_dirs=tmp_path / "log" / "below")
    ended = run(broker.command(), check=False)
    assert ended.code == 1 and entries(tmp_path / "log", level="ERROR", message=ended.err.strip())


def test_the_journal_gets_priorities_and_fields_and_cannot_block_the_broker(make_broker, journal):
    broker = make_broker(corelog_logging_journal_socket=journal.getsockname(), no_such_key=1, **REQUESTS)
    broker.prefix = ["env", "JOURNAL_STREAM=1:1"]
    broker.start(until="INFO ready")  # an inherited variable does not describe this standard output
    broker.prefix = ["env", f"JOURNAL_STREAM={broker.log.stat().st_dev}:{broker.log.stat().st_ino}"]
    broker.restart()
    assert journal_entry(journal, "no.such.key")["PRIORITY"] == "4"
    assert journal_entry(journal, "INFO ready\n")["PRIORITY"] == "6"
    ask(broker, "me")
    assert journal_entry(journal, "request received").items() >= dict(PRIORITY="7", LOGGER="corelog.request", CLIENT_ID="me").items()
    ask(broker, "x" * 4000, times=200)
    journal_entry(journal, "log lines dropped because the journal was not read")
    broker.stop()


@pytest.mark.parametrize(
    ("variable", "named"),
    [
        ("CORELOG_LOG_LEVEL=loud", "CORELOG_LOG_LEVEL"),
        ("CORELOG_LOG_LEVEL=kafka.server=INFO", "not a logger"),
        ("CORELOG_LOG_FORMAT=xml", "CORELOG_LOG_FORMAT"),
        ("CORELOG_LOG_OUTPUT=file", "requires corelog.logging.file"),
        ("CORELOG_LOG_OUTPUT=journal", "corelog.logging.journal.socket="),
        ("CORELOG_LOG_FILE=.", "corelog.logging.file=.: not a regular file"),
        ("CORELOG_IO_BACKEND=kqueue", "CORELOG_IO_BACKEND"),
    ],
)
def test_a_wrong_setting_refuses_the_start_by_name(make_broker, tmp_path, variable, named):
    broker = make_broker(corelog_logging_journal_socket="missing")
    ended = run(["env", variable, *broker.command()], check=False, cwd=tmp_path)
    assert ended.code == 1 and named in ended.err and not broker.data.exists()
