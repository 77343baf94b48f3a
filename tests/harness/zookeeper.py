"""The ZooKeeper that Apache Kafka 3.9 ships with."""

import socket
from contextlib import contextmanager

from .connect import properties_file
from .jvm import kafka
from .observe import eventually
from .process import Running


@contextmanager
def zookeeper(directory, port):
    """Enters when the server serves. It listens earlier, but may then leave a connection open and unanswered,
    on which Kafka waits for 18 s and exits."""
    settings = {"dataDir": directory / "zookeeper", "clientPort": port, "clientPortAddress": "127.0.0.1", "admin.enableServer": "false"}
    file = properties_file(directory / "zoo.cfg", settings)
    server = Running(kafka("3.9.1", "org.apache.zookeeper.server.ZooKeeperServerMain", file), "ZooKeeper")

    def serves():
        assert server.alive(), str(server)
        try:
            with socket.create_connection(("127.0.0.1", port), timeout=1) as probe, probe.makefile("rb") as response:
                probe.sendall(b"srvr")
                return b"Mode: standalone" in response.read()
        except OSError:
            return False

    try:
        eventually(serves, "ZooKeeper serves", within=60)
        yield
    finally:
        server.kill()
