"""HTTP connections to the daemon, over its Unix socket or over TLS.

This module uses http.client, because httpx is slow to import. It ignores proxies and redirects, so that the
API token is sent only to the daemon.
"""

import select
import socket
import struct
import time
import zlib
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from functools import cached_property, partial
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from pathlib import Path
from typing import Final, cast
lazy from collections.abc import Callable

from vswitchctl.api_client.login import login_headers
lazy from vswitchctl.api_client.remote import Remote

IDLE_TIMEOUT: Final = 4.0
"""The number of seconds for which an idle TLS connection may be used for another request."""

READ_SIZE: Final = 1 << 16


class ConnectError(ConnectionError):
    """The connection could not be established, so the request was not sent."""


class ConnectTimeout(TimeoutError):
    """The daemon did not accept the connection in time, so the request was not sent."""


class UnixConnection(HTTPConnection):
    """An HTTP connection to a Unix socket."""

    def __init__(self, path: Path) -> None:
        super().__init__("vswitchctl")
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        # Set SO_SNDTIMEO, so that connect(2) waits if the daemon's accept queue is full.
        # With Python's settimeout(), connecting to a busy daemon would fail immediately.
        timeval = struct.pack("ll", max(1, int(self.timeout or 0)), 0)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDTIMEO, timeval)
        try:
            self.sock.connect(str(self._path))
        except BlockingIOError as error:
            raise TimeoutError(str(error)) from error


class Response:
    """An HTTP response from the daemon.

    Reading the body raises TimeoutError if the daemon stops sending, and ConnectionError if the body is
    truncated.
    """

    def __init__(self, response: HTTPResponse) -> None:
        self.status_code = response.status
        self.headers = cast(Mapping[str, str], response.headers)
        self.is_complete = False
        self._response = response

    @property
    def is_error(self) -> bool:
        return self.status_code >= HTTPStatus.BAD_REQUEST

    @cached_property
    def content(self) -> bytes:
        return b"".join(self._read_chunks())

    def iter_lines(self) -> Iterator[str]:
        """Yield each line of the body as soon as the line has arrived."""
        pending = bytearray()
        for chunk in self._read_chunks():
            pending += chunk
            if b"\n" in chunk:
                *lines, pending = pending.split(b"\n")
                yield from (line.decode().rstrip("\r") for line in lines)
        if pending:
            yield pending.decode()

    def _read_chunks(self) -> Iterator[bytes]:
        is_gzip = self.headers.get("Content-Encoding") == "gzip"
        # Adding 16 to the window size makes zlib expect the gzip format.
        decompressor = zlib.decompressobj(16 + zlib.MAX_WBITS)
        with _report_failures_as(ConnectionError):
            while chunk := self._response.read1(READ_SIZE):
                yield decompressor.decompress(chunk) if is_gzip else chunk
        # `length` counts the announced bytes that have not been read.
        if self._response.length:
            raise ConnectionError("the reply is shorter than its Content-Length")
        self.is_complete = True


class Connections:
    """The connections to one daemon. TLS connections are reused, because their handshake is slow."""

    def __init__(self, daemon: Path | Remote) -> None:
        """Prepare to connect. Raise UserError if a remote daemon's CA file, URL or token is invalid."""
        self._is_local = isinstance(daemon, Path)
        self._idle: list[tuple[HTTPConnection, float]] = []
        self._create: Callable[[], HTTPConnection]
        if isinstance(daemon, Path):
            self._create = partial(UnixConnection, daemon)
            self._headers = {"Connection": "close", **login_headers()}
        else:
            tls = daemon.tls()
            self._create = partial(HTTPSConnection, *daemon.host_and_port(), context=tls)
            self._headers = {"Authorization": f"Bearer {daemon.token()}", "Accept-Encoding": "gzip"}

    def close(self) -> None:
        while self._idle:
            connection, _ = self._idle.pop()
            connection.close()

    @contextmanager
    def request(
        self, method: str, target: str, headers: Mapping[str, str], body: bytes, timeout: float
    ) -> Iterator[Response]:
        """Send an HTTP request once, and yield the response.

        `timeout` applies to each socket operation. Failures raise ConnectionError or TimeoutError.
        """
        with ExitStack() as cleanup:
            with _report_failures_as(ConnectError):
                connection = self._take_idle() or self._create()
                cleanup.callback(connection.close)
                connection.timeout = timeout
                if connection.sock is None:
                    _connect(connection)
                connection.sock.settimeout(timeout)
            # Read the reply even if sending fails, because the daemon may have rejected the request early.
            with suppress(ConnectionError), _report_failures_as(ConnectionError):
                connection.request(method, target, body or None, {**self._headers, **headers})
            with _report_failures_as(ConnectionError):
                raw_response = connection.getresponse()
            with raw_response:
                self._check_framing(raw_response)
                response = Response(raw_response)
                yield response
            if response.is_complete and not raw_response.will_close and not self._is_local:
                cleanup.pop_all()
                self._idle.append((connection, time.monotonic() + IDLE_TIMEOUT))

    def _take_idle(self) -> HTTPConnection | None:
        """Return an idle connection that has not expired and that the daemon has not closed."""
        while self._idle:
            connection, expiry = self._idle.pop()
            poller = select.poll()
            poller.register(connection.sock, select.POLLIN)
            # An idle connection becomes readable when the daemon closes it.
            if time.monotonic() < expiry and not poller.poll(0):
                return connection
            connection.close()
        return None

    def _check_framing(self, response: HTTPResponse) -> None:
        """Raise ConnectionError if the HTTP headers are truncated, which http.client does not detect.

        The daemon always sends Content-Length or Transfer-Encoding, so the lack of both indicates truncation.
        A reverse proxy may strip these headers, so a remote reply is still accepted if it has a body.
        """
        if response.length is None and not response.chunked:
            with _report_failures_as(ConnectionError):
                if self._is_local or not response.peek(1):
                    raise ConnectionError("the headers of the reply are truncated")


def _connect(connection: HTTPConnection) -> None:
    try:
        connection.connect()
    except TimeoutError as error:
        raise ConnectTimeout(str(error)) from error


@contextmanager
def _report_failures_as(error_class: type[ConnectionError]) -> Iterator[None]:
    """Re-raise socket, TLS and HTTP errors as `error_class`. Timeouts pass through unchanged."""
    try:
        yield
    except TimeoutError:
        raise
    except (OSError, HTTPException, UnicodeError, zlib.error) as error:
        raise error_class(str(error)) from error
