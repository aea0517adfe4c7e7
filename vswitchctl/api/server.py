"""The uvicorn server that serves the API on a Unix socket and over TCP, in one event loop.

The Unix socket is created with mode 0600, and admits only root and the daemon's own user. TCP connections
always use TLS.
"""

import asyncio
import contextlib
import logging
import signal
import socket
import ssl
import threading
from collections.abc import Callable, Generator, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from email.utils import formatdate
from pathlib import Path
from types import FrameType
from typing import Any, NamedTuple

import uvicorn
from fastapi import FastAPI

from vswitchctl.api.host_proxy import BrokenReply
from vswitchctl.api.problems import problem_of, problem_response
from vswitchctl.errors import RetryableError
from vswitchctl.http_server.channels import ChannelOrHttpProtocol, ChannelProtocols
from vswitchctl.http_server.limits import ApiLimits
from vswitchctl.http_server.listener import Acceptor, Listener, tcp_peer
from vswitchctl.http_server.peer import Peer
from vswitchctl.http_server.protocol import BoundedProtocol, PeerCheckedProtocol
from vswitchctl.http_server.tls import TlsFiles, bind_tcp
from vswitchctl.http_server.unix_socket import bind_socket, identity, locked, unix_peer
from vswitchctl.runtime.time_scale import scaled


class RetryAfterShutdown:
    """ASGI middleware that replies to a cancelled request with status 503, so the client retries.

    During shutdown, uvicorn cancels the requests that outlast the grace period. Without this middleware,
    uvicorn would reply with status 500.
    """

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        reply_started = False

        async def sending(message: Any) -> None:
            nonlocal reply_started
            reply_started = True
            await send(message)

        try:
            await self._app(scope, receive, sending)
        except asyncio.CancelledError:
            if reply_started:
                raise
            error = RetryableError(
                "the daemon is stopping or restarting", "try again when the daemon is running"
            )
            await problem_response(problem_of(error), {"Retry-After": "1"})(scope, receive, send)


class DateHeader:
    """ASGI middleware that dates each reply (RFC 9110 section 6.6.1), for which uvicorn needs a timer."""

    def __init__(self, app: Any) -> None:
        self._app = app

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        async def sending(message: Any) -> None:
            if message["type"] == "http.response.start":
                date = (b"date", formatdate(usegmt=True).encode())
                message = {**message, "headers": [date, *message.get("headers", ())]}
            await send(message)

        await self._app(scope, receive, sending)


SHUTDOWN_TIMEOUT = int(scaled(2))
"""The number of seconds that open requests may continue after the server begins to shut down.

Without this limit, a progress stream could delay the shutdown for minutes.
"""

__all__ = ["ApiServer", "PeerCheckedProtocol", "Tcp", "bind_socket", "serve"]

TlsContextLoader = Callable[[], ssl.SSLContext]


class _BoundSocket(NamedTuple):
    """A listening socket. `load_tls` is None for the Unix socket, which uses no TLS."""

    listening: socket.socket
    load_tls: TlsContextLoader | None
    channels: ChannelProtocols = frozendict()


class _Uvicorn(uvicorn.Server):
    """A uvicorn server that supports a different protocol and TLS settings on each listening socket.

    Each socket has an `Acceptor` object that accepts its connections. After setting `should_exit`, the
    caller must make the socket `wakeups` readable.
    """

    def __init__(
        self, config: uvicorn.Config, limits: ApiLimits, ready: Callable[[], None], wakeups: socket.socket
    ) -> None:
        super().__init__(config)
        self._wakeups = wakeups
        self._limits = limits
        self._ready = ready
        self._acceptors: list[Acceptor] = []
        self.bound_sockets: list[_BoundSocket] = []

    async def startup(self, sockets: list[socket.socket] | None = None) -> None:
        logging.getLogger("uvicorn.error").addFilter(self._is_worth_logging)
        await super().startup(sockets=[])
        self._acceptors = [
            Acceptor(self._create_listener(bound), self._limits) for bound in self.bound_sockets
        ]
        for acceptor in self._acceptors:
            acceptor.open()
        self._ready()

    def _is_worth_logging(self, record: logging.LogRecord) -> bool:
        """Reject the errors that uvicorn logs when a shutdown of this or another host ends a connection."""
        _, error, _ = record.exc_info or (None, None, None)
        if isinstance(error, BrokenReply):
            return False
        is_timeout = "timeout graceful shutdown exceeded" in record.getMessage()
        is_cancelled = is_timeout or isinstance(error, asyncio.CancelledError)
        return not (self.should_exit and is_cancelled)

    async def main_loop(self) -> None:
        """Sleep until the server must stop. The base class would wake up ten times per second."""
        while not self.should_exit:
            await asyncio.get_running_loop().sock_recv(self._wakeups, 64)

    def _create_listener(self, bound: _BoundSocket) -> Listener:
        is_unix_socket = bound.load_tls is None
        protocol_class = PeerCheckedProtocol if is_unix_socket else ChannelOrHttpProtocol
        identify_peer = unix_peer if is_unix_socket else tcp_peer

        def protocol(peer: Peer) -> BoundedProtocol:
            return protocol_class(
                config=self.config,
                server_state=self.server_state,
                app_state={"peer": peer, "limits": self._limits, "channels": bound.channels},
            )

        return Listener(bound.listening, protocol, identify_peer, bound.load_tls)

    async def shutdown(self, sockets: list[socket.socket] | None = None) -> None:
        for acceptor in self._acceptors:
            await acceptor.close()
        await super().shutdown(sockets=[])

    @contextlib.contextmanager
    def capture_signals(self) -> Generator[None]:
        # Disable uvicorn's signal handling, which would raise each signal again after the shutdown.
        yield


@dataclass(frozen=True)
class Tcp:
    """The 'ADDRESS:PORT' strings of TCP listeners that share one TLS certificate and key."""

    addresses: Sequence[str]
    files: TlsFiles
    channels: ChannelProtocols = frozendict()


class ApiServer:
    """Serves the API on the Unix socket and on the TCP listeners.

    `run()` blocks until any thread or signal handler calls `stop()`. `addresses` holds the address and the
    port to which each TCP listener is bound. Any data that is sent to `waker` wakes the server's thread.
    """

    def __init__(
        self,
        app: FastAPI,
        socket_path: Path,
        *,
        ready: Callable[[], None] | None = None,
        tcp: Sequence[Tcp] = (),
        limits: ApiLimits | None = None,
    ) -> None:
        """Bind all sockets immediately, so that errors appear before the server starts.

        Raise Conflict if an address is in use, and UserError if a socket cannot be set up for another reason.
        """
        self.path = socket_path
        self.ready = threading.Event()
        self._ready_callback = ready
        with ExitStack() as close_on_error:
            tcp_sockets: list[_BoundSocket] = []
            for tcp_config in tcp:
                tcp_sockets += _bind_tcp(tcp_config, close_on_error)
            self.addresses = [bound.listening.getsockname()[:2] for bound in tcp_sockets]
            self._socket = bind_socket(socket_path)
            close_on_error.pop_all()
        self._identity = identity(socket_path)
        config = uvicorn.Config(
            DateHeader(RetryAfterShutdown(app)),
            http=PeerCheckedProtocol,
            loop="asyncio",
            ws="none",
            lifespan="off",
            log_config=None,
            access_log=False,
            proxy_headers=False,
            server_header=False,
            date_header=False,
            timeout_graceful_shutdown=SHUTDOWN_TIMEOUT,
        )
        self._wakeups, self.waker = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        self._server = _Uvicorn(config, limits or ApiLimits(), self._on_ready, self._wakeups)
        self._server.bound_sockets = [_BoundSocket(self._socket, load_tls=None), *tcp_sockets]

    def run(self) -> None:
        """Serve requests until `stop()` is called, and then remove the socket file."""
        try:
            self._server.run(sockets=[])
        finally:
            self.close()

    def _on_ready(self) -> None:
        self.ready.set()
        if self._ready_callback is not None:
            self._ready_callback()

    def stop(self) -> None:
        """Begin the shutdown, and remove the socket file. Open requests still receive their replies."""
        self._server.should_exit = True
        with contextlib.suppress(OSError):  # The server has already ended, or has enough unread wakeups.
            self.waker.send(b"\0")
        if identity(self.path) == self._identity:
            self.path.unlink(missing_ok=True)

    def close(self) -> None:
        """Close the listeners, and remove the socket file unless another server has replaced the file."""
        for bound in self._server.bound_sockets:
            bound.listening.close()
        self.waker.close()
        self._wakeups.close()
        with locked(self.path.parent):
            if identity(self.path) == self._identity:
                self.path.unlink()


def _bind_tcp(tcp: Tcp, close_on_error: ExitStack) -> list[_BoundSocket]:
    load_tls = replace(tcp.files, channels=tuple(tcp.channels)).fresh()
    sockets = []
    for address in tcp.addresses:
        load_tls()  # Load the TLS files now, so that an invalid file is reported before the bind.
        listening = close_on_error.enter_context(bind_tcp(address, tcp.files.setting))
        sockets.append(_BoundSocket(listening, load_tls, tcp.channels))
    return sockets


def serve(
    app: FastAPI,
    socket_path: Path,
    *,
    ready: Callable[[], None] | None = None,
    tcp: Sequence[Tcp] = (),
    limits: ApiLimits | None = None,
) -> None:
    """Serve the API until SIGTERM or SIGINT arrives, and then return.

    Call this function from the main thread. `ready` is called once, when the server begins to accept
    requests. Raise Conflict or UserError if a socket cannot be bound.
    """
    server = ApiServer(app, socket_path, ready=ready, tcp=tcp, limits=limits)

    def stop(_signal: int, _frame: FrameType | None) -> None:
        server.stop()

    previous_handlers = {number: signal.signal(number, stop) for number in (signal.SIGTERM, signal.SIGINT)}
    # The kernel may deliver a signal to any thread, but Python runs the handler only in the main thread.
    # The copy of the socket stays open after `run` has closed the original.
    waker = server.waker.dup()
    previous_waker = signal.set_wakeup_fd(waker.fileno(), warn_on_full_buffer=False)
    try:
        server.run()
    finally:
        signal.set_wakeup_fd(previous_waker)
        waker.close()
        for number, handler in previous_handlers.items():
            signal.signal(number, handler)
