"""The web server and the client socket of green threads, with the parameters that eventlet gives them."""

import socket
from collections.abc import Callable, Iterable, Iterator
from functools import cached_property, partial
from typing import Any

from gevent.pywsgi import WSGIHandler, WSGIServer

from vswitchctl.runtime.socket_owner import find_peer_user

Site = Callable[[dict[str, Any], Any], Iterable[Any]]
"""A WSGI application."""

TAKE_SOCKET = "vswitchctl.take_socket"
"""The WSGI variable with a function that returns the client's socket, on which HTTP then ends."""

PEER_USER = "vswitchctl.peer_user"
"""The WSGI variable with a function that returns the user ID of a local client, or None."""


class _Handler(WSGIHandler):  # type: ignore[misc]
    def get_environ(self) -> dict[str, Any]:
        environ: dict[str, Any] = super().get_environ()
        environ[TAKE_SOCKET] = self._take_socket
        environ[PEER_USER] = lambda: self._peer_user
        return environ

    @cached_property
    def _peer_user(self) -> int | None:
        return find_peer_user(self.socket)

    def _take_socket(self) -> Any:
        self.headers_sent = True
        self.close_connection = True
        return self.socket


def connect(addr: Any, family: int = socket.AF_INET, bind: Any = None) -> socket.socket:
    client = socket.socket(family)
    if bind is not None:
        client.bind(bind)
    client.connect(addr)
    return client


def serve_wsgi(
    sock: socket.socket,
    site: Site,
    log: Any = None,
    environ: dict[str, Any] | None = None,
    *,
    log_output: bool = True,
    **_tuning: Any,
) -> None:
    """Answer HTTP requests forever. `log` is a logger or a file, and by default the standard error."""
    variables = dict(environ or {})
    if sock.family != socket.AF_UNIX:
        variables.setdefault("SERVER_NAME", sock.getsockname()[0])  # gevent would ask DNS for it.
        # gevent sends the head and the body separately, so the body would wait for a delayed ACK.
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    error_log = log or "default"
    request_log = error_log if log_output else None
    server = WSGIServer(
        sock,
        partial(_answer, site),
        log=request_log,
        error_log=error_log,
        environ=variables,
        handler_class=_Handler,
    )
    server.serve_forever()


def _answer(site: Site, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
    """Accept texts in a body, numbers in headers and a body where HTTP has none, as eventlet does."""
    has_body = True

    def start(status: str, headers: list[tuple[str, object]], exc_info: Any = None) -> Any:
        nonlocal has_body
        has_body = not status.startswith(("204", "304"))
        kept = [(name, str(value)) for name, value in headers if has_body or name.lower() != "content-length"]
        return start_response(status, kept, exc_info)

    def encode(parts: Iterable[Any]) -> Iterator[bytes]:
        try:
            for part in parts:
                if has_body:
                    yield part.encode() if isinstance(part, str) else part
        finally:
            if hasattr(parts, "close"):
                parts.close()

    body = site(environ, start)
    # gevent needs a list to calculate a missing Content-Length.
    return list(encode(body)) if isinstance(body, list) else encode(body)
