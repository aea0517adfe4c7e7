"""Accept API connections, enforce the connection limits, and pass the connections to uvicorn.

The built-in listeners are not enough. uvicorn cannot configure each socket separately, and asyncio cannot
limit connections before a slow TLS handshake.
"""

import asyncio
import contextlib
import logging
import socket
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from vswitchctl.http_server.limits import ApiLimits, Slots, site_of
from vswitchctl.http_server.peer import Peer
from vswitchctl.http_server.protocol import BoundedProtocol
from vswitchctl.http_server.tls import AlertingContext

ACCEPT_RETRY_INTERVAL = 1.0
"""The delay in seconds before accept() is retried after a shortage of descriptors or memory.

No event signals the end of such a shortage. asyncio uses the same delay.
"""

WARNING_INTERVAL = 10.0
"""The minimum number of seconds between two log warnings about refused connections."""

REVOCATION_INTERVAL = 2.0
"""A connection from another host is closed within this many seconds after its CA has been retired."""

KEEPALIVE_IDLE_SECONDS = 30
"""The number of idle seconds before the first TCP keepalive probe. See tcp(7)."""

_ALL_CLIENTS = ""
"""The key under which the connections of all clients are counted together."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Listener:
    """A non-blocking listening socket, with the functions that set up each accepted connection.

    - `protocol` creates the HTTP protocol object of a connection.
    - `peer` identifies the client. It raises OSError if the client has disconnected.
    - `tls` returns the SSL context for the next handshake. It is None for a listener without TLS.
    """

    listening: socket.socket
    protocol: Callable[[Peer], BoundedProtocol]
    peer: Callable[[socket.socket], Peer]
    tls: Callable[[], ssl.SSLContext] | None = None


class Acceptor:
    """Accepts the connections of one listener, and enforces the total and per-client limits."""

    def __init__(self, listener: Listener, limits: ApiLimits) -> None:
        self._listener = listener
        self._limits = limits
        self._total_slots = Slots(limits.connections)
        self._client_slots = Slots(limits.connections_per_peer)
        self._tasks: set[asyncio.Task[None]] = set()
        self._accepting: asyncio.Task[None] | None = None
        self._last_warning_at = -WARNING_INTERVAL

    def open(self) -> None:
        self._accepting = asyncio.get_running_loop().create_task(self._accept())

    async def close(self) -> None:
        """Stop accepting connections, and abort TLS handshakes. Established connections stay open."""
        if self._accepting is not None:
            self._accepting.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._accepting
        self._listener.listening.close()
        for task in self._tasks:
            task.cancel()

    async def _accept(self) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                connection, _ = await loop.sock_accept(self._listener.listening)
            except ConnectionError:
                continue  # The client disconnected before the server accepted the connection.
            except OSError as error:
                _log.error("cannot accept connections: %s", error.strerror)
                await asyncio.sleep(ACCEPT_RETRY_INTERVAL)
                continue
            task = loop.create_task(self._serve(connection))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _serve(self, connection: socket.socket) -> None:
        """Serve an accepted connection until it closes, or close it at once if a limit is reached."""
        try:
            peer = self._listener.peer(connection)
        except OSError:
            connection.close()  # The client has already disconnected.
            return
        site = site_of(peer.address) if peer.address else ""
        # The per-client connection limit does not apply to local processes on the Unix socket.
        if not self._total_slots.free(_ALL_CLIENTS) or (site and not self._client_slots.free(site)):
            connection.close()
            self._log_warning(f"closed a connection from client {peer}: too many connections are open")
            return
        with self._total_slots.held(_ALL_CLIENTS), self._client_slots.held(site):
            await self._run_connection(connection, peer)

    async def _run_connection(self, connection: socket.socket, peer: Peer) -> None:
        loop = asyncio.get_running_loop()
        ended = asyncio.Event()

        def create_protocol() -> BoundedProtocol:
            protocol = self._listener.protocol(peer)
            protocol.on_end = ended.set
            return protocol

        tls_timeout = None
        tls = None
        if self._listener.tls is not None:
            tls_timeout = self._limits.head
            tls = AlertingContext(self._listener.tls(), connection)
        # asyncio's type hints require an SSLContext, but asyncio calls only the `wrap_bio` method.
        context: Any = tls
        try:
            transport, protocol = await loop.connect_accepted_socket(
                create_protocol,
                connection,
                ssl=context,
                ssl_handshake_timeout=tls_timeout,
                ssl_shutdown_timeout=tls_timeout,
            )
        except OSError as error:
            # The TLS handshake failed or timed out, or the client disconnected.
            # The socket needs no cleanup here, because the asyncio transport closes it.
            certificate_error = _describe_certificate_error(error)
            if certificate_error:
                self._log_warning(f"refused a connection from client {peer}: {certificate_error}")
            _log.debug("cannot establish a connection with client %s: %s", peer, error)
            return
        certificate = transport.get_extra_info("peercert")
        ssl_object = transport.get_extra_info("ssl_object")
        while certificate and not ended.is_set():
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(REVOCATION_INTERVAL):
                    await ended.wait()
            if not ended.is_set() and not self._may_stay(protocol, certificate, ssl_object.context):
                transport.abort()
        await ended.wait()

    def _may_stay(self, protocol: BoundedProtocol, certificate: Any, first_context: ssl.SSLContext) -> bool:
        """Check whether the CA of another host's connection is still trusted.

        A kept connection also ends if a new one might be refused, so that the status check notices that.
        """
        assert self._listener.tls is not None  # noqa: S101  # The client has presented a certificate.
        context = self._listener.tls()
        if not protocol.is_kept:
            return any(ca["subject"] == certificate["issuer"] for ca in context.get_ca_certs())
        is_valid = time.time() < ssl.cert_time_to_seconds(certificate["notAfter"])
        return context is first_context and is_valid and self._total_slots.free(_ALL_CLIENTS)

    def _log_warning(self, text: str) -> None:
        now = time.monotonic()
        if now - self._last_warning_at >= WARNING_INTERVAL:
            self._last_warning_at = now
            _log.warning("%s", text)


def _describe_certificate_error(error: OSError) -> str:
    """Describe the client certificate error that ended a TLS handshake. Return '' for other errors."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"the client certificate was rejected: {error.verify_message}"
    missing = getattr(error, "reason", "") == "PEER_DID_NOT_RETURN_A_CERTIFICATE"
    return "the client did not present a certificate" if missing else ""


def tcp_peer(connection: socket.socket) -> Peer:
    """Enable TCP keepalive on a connection, and return the client's address as a `Peer`.

    Keepalive detects a lost client even while the server has no data to send.
    """
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_SECONDS)
    return Peer(address=str(connection.getpeername()[0]))
