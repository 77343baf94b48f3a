"""Learns that a node is ready in the way systemd does (sd_notify(3))."""

import contextlib
import socket
import time
import uuid

from .process import Late


class Readiness:
    """For one start of a node. Keep it while the node runs, because a restart in place reports to it again."""

    def __init__(self):
        #: the value of NOTIFY_SOCKET
        self.address = f"@corelog-test-{uuid.uuid4()}"
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self.address.replace("@", "\0"))
        self._socket.settimeout(0.1)

    def __del__(self):
        self._socket.close()

    def wait(self, process, tail, within):
        """`tail` gives the end of the node's log."""
        end = time.monotonic() + within
        while time.monotonic() < end:
            with contextlib.suppress(TimeoutError):
                if self._socket.recv(1000).startswith(b"READY=1"):
                    return
            assert process.poll() is None, f"the broker ended with {process.returncode}:\n{tail()}"
        raise Late(f"the broker is not ready after {within} s:\n{tail()}")
