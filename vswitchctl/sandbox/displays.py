"""Relay the display of `ssh -X`, which is a port of the host's loopback address, into a sandbox.

Inside, it is a socket in the private /tmp, which programs reach from any network namespace, and which no
other user can open. The relay adds no credentials, so a program still needs the user's cookie.
"""

import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from threading import Lock, Thread
from typing import Final

from vswitchctl.sandbox.ports import HostPorts, exchange
from vswitchctl.sandbox.private_tmp import X_SOCKETS

_FIRST_PORT: Final = 6000  # See "Network connections" in Xserver(1).


class Displays:
    def __init__(self, ports: HostPorts) -> None:
        self._ports = ports
        self._listeners: dict[int, socket.socket] = {}
        self._sessions = Counter[int]()
        self._lock = Lock()

    @contextmanager
    def relaying(self, display: int) -> Iterator[int]:
        """Relay a display only while a session has it, because sshd then gives its number to another user."""
        with self._lock:
            if not self._sessions[display]:
                self._listeners[display] = self._listen(display)
            self._sessions[display] += 1
        try:
            yield display
        finally:
            with self._lock:
                self._sessions[display] -= 1
                if not self._sessions[display]:
                    self._listeners.pop(display).shutdown(socket.SHUT_RDWR)

    def _listen(self, display: int) -> socket.socket:
        path = X_SOCKETS / f"X{display}"
        X_SOCKETS.mkdir(exist_ok=True)
        path.unlink(missing_ok=True)
        listener = socket.create_server(str(path), family=socket.AF_UNIX)
        Thread(target=self._accept, args=(listener, display), daemon=True).start()
        return listener

    def _accept(self, listener: socket.socket, display: int) -> None:
        with listener, suppress(OSError):  # The listener was shut down.
            while True:
                client, _ = listener.accept()
                Thread(target=self._relay, args=(client, display), daemon=True).start()

    def _relay(self, client: socket.socket, display: int) -> None:
        with client, suppress(OSError), self._ports.connect(_FIRST_PORT + display) as server:
            exchange(client, server)
