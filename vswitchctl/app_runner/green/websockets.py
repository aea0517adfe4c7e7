"""WebSockets with the interface of `eventlet.websocket`. wsproto implements their protocol, RFC 6455."""

import errno
import logging
import socket
from collections.abc import Callable, Iterator
from contextlib import suppress
from typing import Any, Final

import gevent
import gevent.lock
from wsproto import ConnectionType, WSConnection
from wsproto.connection import ConnectionState
from wsproto.events import AcceptConnection, BytesMessage, CloseConnection, Event, Message, Ping, TextMessage
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import LocalProtocolError, RemoteProtocolError

from vswitchctl.app_runner.green.sockets import TAKE_SOCKET

LOG = logging.getLogger(__name__)

MAX_MESSAGE_BYTES: Final = 8 << 20
"""eventlet has the same limit for a frame."""
SEND_SECONDS: Final = 5
"""Apps send from their handlers, so a client that has stopped reading would otherwise stop the network."""
_READ_BYTES: Final = 1 << 16


class WebSocket:
    """An open connection. One thread may wait for messages, while any thread sends."""

    def __init__(self, sock: socket.socket, protocol: WSConnection, environ: dict[str, Any]) -> None:
        self.socket = sock
        self.environ = environ
        self.path = environ["PATH_INFO"]
        self.origin = environ.get("HTTP_ORIGIN")
        self.websocket_closed = False
        self._protocol = protocol
        self._send_lock = gevent.lock.Semaphore()
        self._partial_message = bytearray()

    def send(self, message: str | bytes) -> None:
        """Send a message. Raises OSError if the connection has ended."""
        self._send(TextMessage(message) if isinstance(message, str) else BytesMessage(bytearray(message)))

    def wait(self) -> str | bytes | None:
        """Return the next message, or None once the connection has ended."""
        try:
            for part in self._receive_parts():
                self._partial_message += part.data.encode() if isinstance(part, TextMessage) else part.data
                if len(self._partial_message) > MAX_MESSAGE_BYTES:
                    self.close((CloseReason.MESSAGE_TOO_BIG, f"the limit is {MAX_MESSAGE_BYTES} bytes"))
                elif part.message_finished:
                    message = bytes(self._partial_message)
                    self._partial_message.clear()
                    return message.decode() if isinstance(part, TextMessage) else message
        except ConnectionError:
            self._disconnect()
        except OSError:
            if not self.websocket_closed:  # gevent cancels the read when a sender shuts the socket down.
                raise
        return None

    def close(self, close_data: tuple[int, str | None] = (CloseReason.NORMAL_CLOSURE, None)) -> None:
        with suppress(OSError):  # The connection has ended already.
            self._send(CloseConnection(*close_data))
        self._disconnect()

    def _receive_parts(self) -> Iterator[Message[Any]]:
        while not self.websocket_closed:
            event = next(self._protocol.events(), None)
            if isinstance(event, Message):
                yield event
            elif isinstance(event, Ping):
                self._send(event.response())
            elif isinstance(event, CloseConnection):  # wsproto also reports an invalid frame in this way.
                self.close((event.code, event.reason))
            elif event is None:
                data = self.socket.recv(_READ_BYTES)
                if data and self._protocol.state is ConnectionState.OPEN:
                    self._protocol.receive_data(data)
                else:
                    self._disconnect()

    def _send(self, event: Event) -> None:
        try:
            with self._send_lock, gevent.Timeout(SEND_SECONDS, TimeoutError):
                self.socket.sendall(self._protocol.send(event))
        except (OSError, LocalProtocolError) as error:
            if isinstance(error, TimeoutError):
                LOG.warning("warning: closed a WebSocket of %r, because its client does not read", self.path)
            self._disconnect()
            raise BrokenPipeError(errno.EPIPE, "the WebSocket is closed") from error

    def _disconnect(self) -> None:
        self.websocket_closed = True
        with suppress(OSError):  # The client was first.
            self.socket.shutdown(socket.SHUT_RDWR)


class WebSocketWSGI:
    """A WSGI application that calls a function with each connection, and closes it afterwards."""

    def __init__(self, handler: Callable[[WebSocket], object]) -> None:
        self.handler = handler

    def __call__(self, environ: dict[str, Any], start_response: Any) -> list[bytes]:
        protocol = WSConnection(ConnectionType.SERVER)
        try:
            protocol.receive_data(_rebuild_request(environ))
        except RemoteProtocolError as error:
            start_response("400 Bad Request", [("Content-Type", "text/plain")])
            return [f"this route is a WebSocket, but the request does not open one: {error}\n".encode()]
        start_response("101 Switching Protocols", [])  # This is for the log.
        sock = environ[TAKE_SOCKET]()
        sock.sendall(protocol.send(AcceptConnection()))
        connection = WebSocket(sock, protocol, environ)
        code = CloseReason.INTERNAL_ERROR
        try:
            self.handler(connection)
            code = CloseReason.NORMAL_CLOSURE
        finally:
            connection.close((code, None))
        return []


def _rebuild_request(environ: dict[str, Any]) -> bytes:
    """Return the head of the request, which the web server has consumed, for wsproto to check."""
    lines = [f"{environ['REQUEST_METHOD']} / {environ['SERVER_PROTOCOL']}"]
    for name, value in environ.items():
        if name.startswith("HTTP_"):
            lines.append(f"{name.removeprefix('HTTP_').replace('_', '-')}: {value}")
    return "\r\n".join([*lines, "", ""]).encode("latin-1")
