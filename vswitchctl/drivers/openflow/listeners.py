"""Open OpenFlow connections to remote switches over TLS, or over plain TCP if the topology says so."""

import contextlib
import select
import socket
import ssl
import threading
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Final

from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.errors import UserError
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.runtime.time_scale import scaled

CONNECT_TIMEOUT: Final = scaled(5.0)
"""The timeout in seconds for opening a TCP connection, and separately for the TLS handshake."""

KEEPALIVE: Final = {socket.TCP_KEEPIDLE: 5, socket.TCP_KEEPINTVL: 2, socket.TCP_KEEPCNT: 3}
"""The TCP keepalive options for connections to remote switches (see tcp(7)).

The options set the idle seconds before the first probe, the seconds between probes, and the number of probes.
"""

UNACKNOWLEDGED_TIMEOUT_MS: Final = 10_000
"""The connection is closed if sent data stays unacknowledged this long (TCP_USER_TIMEOUT in tcp(7))."""


class RemoteTransports:
    """Opens OpenFlow connections to the bridges of a remote switch.

    Each bridge has its own address, such as 'ssl:ADDRESS:PORT'. The TLS certificates and the private key are
    read from `directory`.
    """

    def __init__(self, sessions: Mapping[str, str], directory: Path) -> None:
        self.sessions = sessions
        self._directory = directory

    def connect(self, bridge: str) -> socket.socket | TlsSocket:
        """Return a TCP or TLS socket that is connected to the bridge. Raises OSError."""
        if bridge not in self.sessions:
            raise ConnectionAbortedError("the bridge is no longer declared in a topology")
        address = parse_server_address(self.sessions[bridge])
        identity = Identity(self._directory)
        raw = socket.create_connection((str(address.address), address.port), CONNECT_TIMEOUT)
        try:
            _enable_keepalive(raw)
            return raw if address.protocol == "tcp" else _start_tls(raw, str(address.address), identity)
        except BaseException:
            raw.close()
            raise

    def where(self, bridge: str) -> str:
        """Return the bridge's OpenFlow address, for use in messages."""
        return self.sessions.get(bridge, "no endpoint")


def _enable_keepalive(raw: socket.socket) -> None:
    """Enable TCP keepalive and a timeout for unacknowledged data, so that a dead peer is detected."""
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    for option, value in KEEPALIVE.items():
        raw.setsockopt(socket.IPPROTO_TCP, option, value)
    raw.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNACKNOWLEDGED_TIMEOUT_MS)


def _start_tls(raw: socket.socket, address: str, identity: Identity) -> TlsSocket:
    """Perform the TLS handshake on a connected socket, and return the TLS socket. Raises OSError."""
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
    """A TLS socket for an OpenFlow session, which one thread reads while another thread writes.

    OpenSSL allows only one call at a time on a connection, so neither thread may block inside OpenSSL.
    """

    def __init__(self, sock: ssl.SSLSocket, identity: Identity) -> None:
        self._identity = identity
        self._sock = sock
        self._lock = threading.Lock()
        self._timeout: float | None = sock.gettimeout()
        sock.setblocking(False)

    @property
    def failure(self) -> str:
        """Return why the switch closed the connection, or '' if the reason is unknown.

        With TLS 1.3, the switch may still reject the connection after the handshake.
        """
        return self._identity.describe_failure("the switch")

    def settimeout(self, seconds: float | None) -> None:
        """Set the timeout for each later operation on the socket."""
        self._timeout = seconds

    def setsockopt(self, level: int, option: int, value: int) -> None:
        """Set an option of the socket."""
        self._sock.setsockopt(level, option, value)

    def handshake(self) -> None:
        """Perform the TLS handshake. Raises ssl.SSLError, TimeoutError or OSError."""
        self._retry(self._sock.do_handshake)

    def recv(self, size: int) -> bytes:
        """Receive up to `size` bytes, or b'' if the connection is closed. Raises TimeoutError or OSError."""
        try:
            return self._retry(partial(self._sock.recv, size))
        # Convert SSLError to ConnectionAbortedError, because os-ken keeps retrying after an SSLError.
        except ssl.SSLError as error:
            self._identity.note(error)
            raise ConnectionAbortedError(self.failure) from error

    def sendall(self, data: bytes | bytearray) -> None:
        """Send all data. Raises TimeoutError if sending stalls, and OSError if the connection fails."""
        unsent = memoryview(data)
        while unsent:
            sent_bytes = self._retry(partial(self._sock.send, unsent))
            unsent = unsent[sent_bytes:]

    def _retry[Result](self, call: Callable[[], Result]) -> Result:
        """Retry a non-blocking OpenSSL call until it succeeds, or raise TimeoutError.

        The TLS socket is unlocked between attempts, so that another thread can use it.
        """
        deadline = None if self._timeout is None else time.monotonic() + self._timeout
        while True:
            with self._lock:
                try:
                    return call()
                except ssl.SSLWantReadError:
                    poll_event = select.POLLIN
                except ssl.SSLWantWriteError:
                    poll_event = select.POLLOUT
            self._wait(poll_event, deadline)

    def shutdown(self, _how: int) -> None:
        """Shut down the socket for both reading and writing, because TLS has no half-closed connections."""
        # Bypass SSLSocket.shutdown, which discards the TLS state and lets later reads return ciphertext.
        socket.socket.shutdown(self._sock, socket.SHUT_RDWR)

    def close(self) -> None:
        """Shut down and close the socket."""
        with contextlib.suppress(OSError):
            self.shutdown(socket.SHUT_RDWR)
        self._sock.close()

    def _wait(self, event: int, deadline: float | None) -> None:
        poll = select.poll()
        poll.register(self._sock, event)
        timeout_ms = None if deadline is None else max(0.0, deadline - time.monotonic()) * 1000
        if not poll.poll(timeout_ms):
            raise TimeoutError("timed out")
