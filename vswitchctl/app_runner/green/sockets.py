"""The web server and the client socket of green threads, with the parameters that eventlet gives them."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from gevent.pywsgi import WSGIServer

Site = Callable[[dict[str, Any], Any], Iterable[Any]]
"""A WSGI application."""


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
    server = WSGIServer(sock, partial(_answer, site), log=request_log, error_log=error_log, environ=variables)
    server.serve_forever()


def _answer(site: Site, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
    """Accept a list of texts as a body, as eventlet does although WSGI demands bytes."""
    body = site(environ, start_response)
    if isinstance(body, list):
        return [part.encode() if isinstance(part, str) else part for part in body]
    return body
