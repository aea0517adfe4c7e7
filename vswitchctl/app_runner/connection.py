"""The connection of a bridge, as os-ken gets it."""

import socket
from contextlib import suppress
from io import BytesIO
from typing import Any, cast

import gevent

from vswitchctl.features.controllers.hello import encode_hello, read_hello

BUFFER_BYTES = 1 << 16


class BridgeConnection:
    """A socket with buffers, without which os-ken makes one or two system calls for each message."""

    def __init__(self, sock: socket.socket) -> None:
        self._socket = sock
        self._received = BytesIO()
        self._unsent = bytearray()
        self._writer: Any = None
        self._failure: OSError | None = None

    def recv(self, size: int) -> bytes:
        if data := self._received.read(size):
            return data
        self._received = BytesIO(self._socket.recv(BUFFER_BYTES))
        return self._received.read(size)

    def peek_versions(self) -> set[int]:
        """Return the versions in the bridge's hello, and leave an equal hello to be read. Raises OSError."""
        versions = read_hello(cast(socket.socket, self))
        if versions:
            self._received = BytesIO(encode_hello(versions) + self._received.read())
        return versions

    def sendall(self, data: bytes) -> None:
        """Queue data, which leaves as soon as the calling thread waits. Raises the error of earlier data."""
        if self._failure is not None:
            raise self._failure
        self._unsent += data
        if self._writer is None:
            self._writer = gevent.spawn(self._write)
        if len(self._unsent) >= BUFFER_BYTES:
            self._writer.join()

    def _write(self) -> None:
        try:
            while self._unsent:
                data = bytes(self._unsent)
                self._unsent.clear()
                self._socket.sendall(data)
        except OSError as error:
            self._failure = error
            with suppress(OSError):  # As os-ken would, this asks the bridge to end the connection.
                self._socket.shutdown(socket.SHUT_WR)
        finally:
            self._writer = None

    def shutdown(self, how: int) -> None:
        if self._writer is not None:
            self._writer.join()
        self._socket.shutdown(how)

    def setsockopt(self, level: int, option: int, value: int | bytes) -> None:
        """Set an option. os-ken sets TCP_NODELAY, which would fail on a Unix socket."""
        if level != socket.IPPROTO_TCP or self._socket.family != socket.AF_UNIX:
            self._socket.setsockopt(level, option, value)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._socket, name)
