"""A stalled core in the log, `doctor`, the console and the harness's summary (docs/operate/LOGGING.md)."""

import contextlib
import json
import signal
import socket
import struct
import threading
import time

import pytest

from harness.console import Console
from harness.observe import ADMIN, eventually, get
from harness.paths import CORELOG
from harness.process import run
from harness.stalls import StallCollector

pytestmark = [pytest.mark.corelog, pytest.mark.basic]


@contextlib.contextmanager
def metadata_flood(broker):
    """Keeps a core in the handler of Metadata, with v4 requests for 200 unknown topics."""
    request = struct.pack(">hhihi", 3, 4, 0, -1, 200) + b"".join(b"\0\3%03d" % n for n in range(200)) + b"\0"
    frames = (struct.pack(">i", len(request)) + request) * 100

    def repeat(action, argument):
        with contextlib.suppress(OSError):
            while action(argument) != b"":
                pass

    with socket.create_connection(("127.0.0.1", broker.port)) as connection:
        threads = [threading.Thread(target=repeat, args=it, daemon=True) for it in [(connection.sendall, frames), (connection.recv, 1 << 20)]]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            connection.shutdown(socket.SHUT_RDWR)
            for thread in threads:
                thread.join(30)


def test_a_stall_is_shown_under_its_api_and_the_node_stays_healthy(make_broker, tmp_path):
    broker, collector = make_broker(**ADMIN).start(), StallCollector(tmp_path)
    collector.watch(broker.log)
    console = Console(broker)

    def pause_hits_a_request():
        broker.process.send_signal(signal.SIGSTOP)
        time.sleep(0.3)  # the length of the stall
        broker.process.send_signal(signal.SIGCONT)
        longest = console("overview")["node"]["stalls"]["longest"]
        return any(it["task"] == "Metadata" and "pause" in it["cause"] for it in longest)

    with metadata_flood(broker):
        eventually(pause_hits_a_request, "a stall in Metadata", within=120)
    assert json.loads(get(broker, "/health")[1])["status"] == "ok"

    file = tmp_path / "doctor.properties"
    file.write_text("\n".join(broker.command()[2::2]))
    findings = json.loads(run([CORELOG, "doctor", "--json", "-c", file], check=False).out)["findings"]
    verdicts = {it["what"]: it["verdict"] for it in findings if it["area"] == "stalls"}
    assert "Metadata" in verdicts and set(verdicts.values()) == {"note"}

    broker.stop()
    collector.collect("paused")
    collector.summarize()
    assert " Metadata " in collector.summary.read_text()


def test_the_summary_counts_each_line_once_and_ignores_its_own_failures(tmp_path):
    log = tmp_path / "broker.log"
    log.touch()
    collector, unwritable = StallCollector(tmp_path), StallCollector(log / "logs")
    for test, text in {
        "first": b"\xff\nINFO an event loop iteration took 300 ms task=Fetch cpu_ms=290 blocked_ms=1 suppressed=2\nINFO an event loop",
        "second": b' iteration took 900 ms suppressed=0\n{"message":"an event loop iteration took 500 ms","task":"Fetch","cpu_ms":5,"blocked_ms":480}\n',
    }.items():
        for it in (collector, unwritable):
            it.watch(log)
        log.write_bytes(log.read_bytes() + text)
        for it in (collector, unwritable):
            it.collect(test)
            it.summarize()
    log.unlink()
    collector.collect("third")
    rows = [" ".join(row.split()) for row in collector.summary.read_text().splitlines()[1:]]
    assert rows == ["2 500 290 480 Fetch first; second", "1 900 - - unknown second", "not logged: at least 2"]
