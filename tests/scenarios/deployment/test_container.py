"""A small container: 300 MiB, one CPU, few threads, a read-only root, logs on overlayfs, no `cachestat`."""

import os
import re

import pytest

from harness import clients, corpus
from harness.clients import kcat
from harness.container import Container
from harness.paths import SCRATCH
from harness.process import run

pytestmark = [pytest.mark.corelog, pytest.mark.container]

#: together more than the container's memory
LINES, LINE_BYTES = 4000, 100_000


@pytest.fixture(params=[64, 3])
def container(request):
    """Where there can be none the scenario fails: this is how most brokers run. With 3 threads none is left for io_uring."""
    name = f"corelog-{os.getpid()}"
    made = Container(SCRATCH / f"{name}-layers", name, memory_mib=300, cpus=1, threads=request.param)
    yield made
    made.remove()


def test_a_small_container_goes_through_start_load_and_stop(container, make_broker, seed):
    broker = make_broker()
    broker.prefix = container.prefix(broker.data)
    broker.start()
    log = broker.tail()
    quotas = f"allows 1 CPU, 300 MiB of memory, {container.threads} threads"
    for told in (quotas, r"cores: \[\d+\]\n", "using mincore to detect cached pages"):
        assert re.search(told, log), log

    sent = broker.directory / "lines"
    expected = {0: corpus.random_lines(sent, seed, lines=LINES, line_bytes=LINE_BYTES)}
    clients.create_topic(broker, "t")
    run(kcat(broker, "-P", "-t", "t", "-l", sent), timeout=120)
    assert clients.franz_digests(broker, "t") == expected
    broker.restart()
    assert ", clean" in broker.tail(10), broker.tail()
    assert clients.franz_digests(broker, "t") == expected
    broker.stop()
    assert container.killed_for_memory() == 0
