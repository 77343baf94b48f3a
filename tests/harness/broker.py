"""A broker under test: corelog, or an Apache Kafka in its place."""

import os
import shutil
import signal
import subprocess
from pathlib import Path

from .jvm import java, kafka
from .paths import BROKER, CORELOG, NODE_RELEASE
from .process import Late, die_with_us, free_port, run, until_listens, until_nobody_listens, until_logs, until_threads_are_idle
from .readiness import Readiness
from .stalls import STALLS

IS_CORELOG = BROKER == "corelog"
#: Apache Kafka takes its time
START_DEADLINE = 20 if IS_CORELOG else 150


class Broker:
    """One broker on a free port of the loopback; its data stays across `start` and `stop` or `kill`."""

    def __init__(self, directory, **properties):
        """Properties with `_` for `.`; `environment` of the process is inherited."""
        self.directory = directory
        self.directory.mkdir(parents=True, exist_ok=True)
        self.data = directory / "data"
        self.port = free_port()
        self.properties = {key.replace("_", "."): str(value) for key, value in properties.items()}
        self.log = directory / "broker.log"
        self.process = None
        #: the limit of open files; `None` leaves it
        self.nofile = None
        #: what starts the command, for example in a container (`container.py`)
        self.prefix = []
        self.is_corelog = IS_CORELOG
        self._http_ports, self._open_ports = {}, set()

    @property
    def address(self):
        return f"127.0.0.1:{self.port}"

    @property
    def pid(self):
        return self.process.pid

    def command(self):
        self.data = Path(self.properties.get("log.dirs", str(self.data)).split(",")[0])
        properties = {
            "listeners": f"PLAINTEXT://{self.address}",
            "log.dirs": str(self.data),
            # Several brokers run at once: none of them gets the default port.
            "corelog.admin.listener": "",
            **self.properties,
        }
        if not IS_CORELOG:
            return self._kafka_command(properties)
        argv = [str(CORELOG)]
        for key, value in self.with_http_ports(properties).items():
            argv += ["--override", f"{key}={value}"]
        return argv

    def _kafka_command(self, properties):
        controller = f"127.0.0.1:{self.port + 1}"
        properties = {
            "node.id": "1",
            **properties,
            "process.roles": "broker,controller",
            "controller.quorum.voters": f"{properties.get('node.id', '1')}@{controller}",
            "controller.listener.names": "CONTROLLER",
            "listeners": f"{properties['listeners']},CONTROLLER://{controller}",
            "listener.security.protocol.map": properties.get("listener.security.protocol.map", "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT"),
            "offsets.topic.replication.factor": "1",
            "transaction.state.log.replication.factor": "1",
            "transaction.state.log.min.isr": "1",
            "share.coordinator.state.topic.replication.factor": "1",
            "share.coordinator.state.topic.min.isr": "1",
        }
        file = self.directory / "server.properties"
        file.write_text("".join(f"{key}={value}\n" for key, value in properties.items() if not key.startswith("corelog.")))
        if not (self.data / "meta.properties").exists():
            run(kafka(NODE_RELEASE, "kafka.tools.StorageTool", "format", "-t", "MkU3OEVBNTcwNTJENDM2Qg", "-c", str(file)))
        return kafka(NODE_RELEASE, "kafka.Kafka", str(file), heap="-Xmx1g", level="WARN")

    def _limited(self, argv):
        limits = [] if self.nofile is None else ["prlimit", f"--nofile={self.nofile}:{self.nofile}"]
        return [*limits, *self.prefix, *argv]

    def with_http_ports(self, properties):
        """Replaces port 0 of the HTTP listeners by a free port, because only the log would name the one that the node chose."""
        properties = dict(properties)
        for key in ("corelog.admin.listener", "corelog.registry.listener"):
            if properties.get(key):
                host, _, port = properties[key].rpartition(":")
                self._http_ports[key] = int(port) or self._http_ports.get(key) or free_port()
                properties[key] = f"{host}:{self._http_ports[key]}"
        return properties

    def http_port(self, key):
        """The port of that listener, once it is open."""
        port = self._http_ports[key]
        if port not in self._open_ports:
            until_listens(port, self.process, self.tail, within=30, pause=0.005)
            self._open_ports.add(port)
        return port

    def spawn(self, **environment):
        """Starts the process without waiting for it."""
        self._http_ports, self._open_ports = {}, set()  # the kernel may still hold the ports of a killed process
        command = die_with_us(self._limited(self.command()))
        with open(self.log, "ab") as log:
            STALLS.watch(self.log)
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.directory, env=os.environ | environment
            )

    def start(self, until=None, **properties):
        """Starts it and returns when it is ready, or has logged `until`; further properties stay for later
        starts."""
        logged = self.log.stat().st_size if self.log.exists() else 0
        self.properties.update({key.replace("_", "."): str(value) for key, value in properties.items()})
        self._readiness = Readiness()
        self.spawn(NOTIFY_SOCKET=self._readiness.address)
        if until:
            until_logs(until, self.log, logged, self.process, within=START_DEADLINE)
        else:
            self.wait_until_ready(START_DEADLINE)
        return self

    def wait_until_ready(self, within):
        if self.is_corelog:
            self._readiness.wait(self.process, self.tail, within)
        else:
            until_listens(self.port, self.process, self.tail, within=within, pause=0.1)

    def running(self):
        return self.process is not None and self.process.poll() is None

    def stop(self, timeout=60):
        """SIGTERM; returns when it has ended as a clean shutdown should."""
        assert self.running(), f"the broker has ended with {self.process.returncode}:\n{self.tail()}"
        self.process.send_signal(signal.SIGTERM)
        try:
            code = self.process.wait(timeout)
        except subprocess.TimeoutExpired:
            raise Late(f"the broker did not stop within {timeout} s of SIGTERM:\n{self.tail()}") from None
        assert code == (0 if IS_CORELOG else 143), f"exit code {code} after SIGTERM:\n{self.tail()}"

    def kill(self):
        """`kill -9`."""
        self.process.kill()
        self.process.wait(30)
        until_nobody_listens(self.port)

    def restart(self, **properties):
        self.stop()
        return self.start(**properties)

    def read_log(self, position=0):
        """All that was logged so far, from this byte on. corelog queues its lines, so the file can lag behind a response."""
        if self.running():
            until_threads_are_idle(self.pid, "log")
        return self.log.read_bytes()[position:].decode(errors="replace")

    def tail(self, lines=30):
        return "\n".join(self.read_log().splitlines()[-lines:]) if self.log.exists() else ""

    def cpu_seconds(self):
        with open(f"/proc/{self.pid}/stat") as stat:
            fields = stat.read().rsplit(")", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def resident_mib(self):
        with open(f"/proc/{self.pid}/status") as status:
            return next(int(line.split()[1]) for line in status if line.startswith("VmRSS")) / 1024

    def remove(self):
        if self.running():
            self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)
