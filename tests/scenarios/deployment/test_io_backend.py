"""Machines without io_uring. The long form is the whole suite with CORELOG_IO_BACKEND=epoll."""

import os

import pytest

from harness import clients
from harness.observe import ADMIN, metric
from harness.paths import CORELOG
from harness.process import run
from harness.seccomp import ENOSYS, EPERM, IO_URING, IO_URING_ENTER, IO_URING_REGISTER, KILL, SINCE_LINUX_5_1, refusing

pytestmark = pytest.mark.corelog

MACHINES = {
    "container": (refusing(IO_URING, EPERM), "seccomp"),
    "no-newer-system-calls": (refusing(SINCE_LINUX_5_1, ENOSYS), "CONFIG_IO_URING"),
    "enter-refused": (refusing([IO_URING_ENTER], EPERM), "seccomp"),
    "register-refused": (refusing([IO_URING_REGISTER], EPERM), "seccomp"),
    "old-kernel": (["setarch", "--uname-2.6"], "Linux 2.6 is too old"),
    "little-locked-memory": (["prlimit", "--memlock=65536"], "locked memory"),
}


@pytest.fixture(autouse=True)
def backend_not_set(monkeypatch):
    monkeypatch.delenv("CORELOG_IO_BACKEND", raising=False)


def start(make_broker, prefix):
    broker = make_broker(**ADMIN)
    broker.prefix = prefix
    return broker.start()


def test_io_uring_is_used_where_it_works(make_broker):
    broker = start(make_broker, [])
    assert metric(broker, "corelog_io_backend", backend="io_uring") == 1
    assert "backend=io_uring" in broker.read_log()


@pytest.mark.parametrize("machine", MACHINES)
def test_epoll_takes_over_and_the_log_doctor_and_a_metric_say_so(make_broker, machine):
    prefix, cause = MACHINES[machine]
    broker = start(make_broker, prefix)
    assert metric(broker, "corelog_io_backend", backend="epoll") == 1
    [line] = [line for line in broker.read_log().splitlines() if "backend=epoll" in line]
    assert "WARN" in line and cause in line
    broker.stop()
    doctor = run([*prefix, CORELOG, "doctor"], check=False, cwd=broker.directory)
    assert doctor.code == 1 and "epoll" in doctor.out and cause in doctor.out


@pytest.mark.parametrize("machine", ["container", "no-newer-system-calls"])
def test_demanding_io_uring_ends_the_start_with_one_sentence_and_leaves_nothing_behind(make_broker, machine):
    prefix, cause = MACHINES[machine]
    broker = make_broker(corelog_io_backend="io_uring")
    ended = run([*prefix, *broker.command()], check=False)
    [line] = (ended.out + ended.err).splitlines()
    assert ended.code == 1 and cause in line and "corelog.io.backend" in line
    assert not broker.data.exists()


@pytest.mark.parametrize(
    "prefix",
    [MACHINES["container"][0], MACHINES["no-newer-system-calls"][0], ["env", "CORELOG_IO_BACKEND=epoll", *refusing(IO_URING, KILL)]],
    ids=["container", "no-newer-system-calls", "any-io_uring-call-kills"],
)
def test_synced_records_survive_a_kill_and_are_read_from_the_disk(make_broker, prefix):
    broker = start(make_broker, prefix)
    clients.create_topic(broker, "t", partitions=4, flush_messages=1)
    sent = [(f"k{n}", os.urandom(300_000 if n % 200 == 0 else 20).hex()) for n in range(1000)]
    clients.rdk_produce(broker, "t", sent)
    broker.kill()
    broker.start()
    for path in broker.data.rglob("*.log"):
        with open(path, "rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    assert sorted((record.key, record.value) for record in clients.kcat_consume(broker, "t")) == sorted(sent)
    broker.stop()
