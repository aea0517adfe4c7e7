"""OpenFlow connections to remote switches: by TLS, or plain TCP where a topology declares that."""

from __future__ import annotations

import contextlib
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final, TypeVar

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import UserError
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.time_scale import scaled

CONNECT_SECONDS: Final = scaled(5.0)
"""Timeout of a TCP connection, and then of the TLS handshake."""

KEEPALIVE: Final = {socket.TCP_KEEPIDLE: 5, socket.TCP_KEEPINTVL: 2, socket.TCP_KEEPCNT: 3}
"""TCP keepalive: seconds of silence until the first probe, seconds between probes, their number: tcp(7)."""

GONE_AFTER_MS: Final = 10_000
"""How long sent data may stay unacknowledged until the connection ends: TCP_USER_TIMEOUT, tcp(7)."""

Result = TypeVar("Result")


class RemoteTransports:
    """Endpoints of a remote switch. sessions: bridge -> 'ssl:ADDRESS:PORT'. directory: see `Identity`."""

    def __init__(self, sessions: Mapping[str, str], directory: Path) -> None:
        self.sessions = sessions
        self._directory = directory

    def connect(self, bridge: str) -> socket.socket | TlsSocket:
        """See `vswitchctl.drivers.openflow.session.Doors`."""
        if bridge not in self.sessions:
            raise ConnectionAbortedError("the bridge is no longer declared in a topology")
        address, identity = parse_server_address(self.sessions[bridge]), Identity(self._directory)
        raw = socket.create_connection((str(address.address), address.port), CONNECT_SECONDS)
        try:
            _watch(raw)
            return raw if address.protocol == "tcp" else _secured(raw, str(address.address), identity)
        except BaseException:
            raw.close()
            raise

    def where(self, bridge: str) -> str:
        """See `vswitchctl.drivers.openflow.session.Doors`."""
        return self.sessions.get(bridge, "no endpoint")


def _watch(raw: socket.socket) -> None:
    """Detect a dead peer by TCP keepalive."""
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in KEEPALIVE.items():
        raw.setsockopt(socket.IPPROTO_TCP, option, value)
    raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, GONE_AFTER_MS)


def _secured(raw: socket.socket, address: str, identity: Identity) -> TlsSocket:
    """TLS on a connected socket. Raises OSError."""
    try:
        wrapped = identity.context().wrap_socket(raw, server_hostname=address, do_handshake_on_connect=False)
        secured = TlsSocket(wrapped, identity)
        secured.handshake()
    except UserError as error:
        raise ConnectionAbortedError(
            f"cannot open a TLS connection to the switch: {error.message}"
        ) from error
    except ssl.SSLError as error:
        identity.note(error)
        raise ConnectionAbortedError(identity.describe_failure("the switch")) from error
    return secured


class TlsSocket:
    """A TLS socket for an OpenFlow session, which one thread reads while another writes.

    OpenSSL allows one call at a time on a connection, so neither may block inside it.
    """

    def __init__(self, sock: ssl.SSLSocket, identity: Identity) -> None:
        self._identity = identity
        self._sock = sock
        self._lock = threading.Lock()
        self._timeout: float | None = sock.gettimeout()
        sock.setblocking(False)

    @property
    def failure(self) -> str:
        """Why the peer ended the connection, '' if unknown. In TLS 1.3 it may refuse after the handshake."""
        return self._identity.describe_failure("the switch")

    def settimeout(self, seconds: float | None) -> None:
        """Set the timeout of each later call."""
        self._timeout = seconds

    def setsockopt(self, level: int, option: int, value: int) -> None:
        """Set an option of the socket."""
        self._sock.setsockopt(level, option, value)

    def handshake(self) -> None:
        """Raises ssl.SSLError, TimeoutError, OSError."""
        self._once(self._sock.do_handshake)

    def recv(self, size: int) -> bytes:
        """Up to `size` bytes, b'' at the end. Raises TimeoutError, OSError."""
        try:
            return self._once(partial(self._sock.recv, size))
        except ssl.SSLError as error:  # os-ken would retry the read
            self._identity.note(error)
            raise ConnectionAbortedError(self.failure) from error

    def sendall(self, data: bytes | bytearray) -> None:
        """Raises TimeoutError where nothing can be sent for too long, OSError."""
        unsent = memoryview(data)
        while unsent:
            unsent = unsent[self._once(partial(self._sock.send, unsent)) :]

    def _once(self, call: Callable[[], Result]) -> Result:
        """Retry a non-blocking call until it succeeds; waits outside of OpenSSL. Raises TimeoutError."""
        deadline = None if self._timeout is None else time.monotonic() + self._timeout
        while True:
            with self._lock:
                try:
                    return call()
                except ssl.SSLWantReadError:
                    wanted = select.POLLIN
                except ssl.SSLWantWriteError:
                    wanted = select.POLLOUT
            self._wait(wanted, deadline)

    def shutdown(self, _how: int) -> None:
        """Shut down both directions, for both threads at once: TLS has no half-closed connections."""
        # SSLSocket.shutdown would drop the TLS state, so that later reads took ciphertext for plain text.
        socket.socket.shutdown(self._sock, socket.SHUT_RDWR)

    def close(self) -> None:
        """Shut down and close."""
        with contextlib.suppress(OSError):
            self.shutdown(socket.SHUT_RDWR)
        self._sock.close()

    def _wait(self, event: int, deadline: float | None) -> None:
        poll = select.poll()
        poll.register(self._sock, event)
        timeout_ms = None if deadline is None else max(0.0, deadline - time.monotonic()) * 1000
        if not poll.poll(timeout_ms):
            raise TimeoutError("timed out")
