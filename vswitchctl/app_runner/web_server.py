"""Serve the REST routes of the apps. They have no login, so only root and their own user may call them."""

import logging
import os
import socket
from collections.abc import Iterable
from http import HTTPStatus
from ipaddress import ip_address
from typing import Any
from urllib.parse import urlsplit

from os_ken import cfg
from os_ken.lib import hub

from vswitchctl.app_runner.green.sockets import PEER_USER, serve_wsgi
from vswitchctl.app_runner.supplied.wsgi import Response, WSGIApplication
from vswitchctl.errors import UserError
from vswitchctl.runtime import sandbox

LOG = logging.getLogger(__name__)

_PORT_OF_RYU = 8080

cfg.CONF.register_cli_opts(
    [cfg.StrOpt("wsapi-host", default="127.0.0.1"), cfg.IntOpt("wsapi-port", min=1, max=65535)]
)


def listen() -> socket.socket | None:
    """Open the port of --wsapi-port, if the user has given one. Raises UserError."""
    host = cfg.CONF.wsapi_host
    port = cfg.CONF.wsapi_port
    if not _is_loopback(host):
        raise UserError(
            f"--wsapi-host is {host}, but the routes have no authentication and are served only on loopback",
            "remove the option, and reach the port from another computer with 'ssh -L'",
        )
    if port is None:
        return None
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        server: socket.socket = hub.listen((host, port), family, reuse_port=False)
    except OSError as error:
        raise UserError(
            f"cannot listen on port {port} of {host}: {error.strerror}", "choose another --wsapi-port"
        ) from error
    return server


def serve(server: socket.socket | None, contexts: Iterable[object]) -> None:
    """Begin to answer requests, or say why the routes or the port are not in use."""
    routes = next((one for one in contexts if isinstance(one, WSGIApplication)), None)
    has_routes = routes is not None and routes.mapper.matchlist
    if server is None and has_routes and sandbox.is_inside():  # No other user can reach its ports.
        cfg.CONF.set_override("wsapi_port", _PORT_OF_RYU)
        try:
            server = listen()
        except UserError as error:
            LOG.warning("note: %s", error.message)
    if server is None:
        if has_routes:
            LOG.warning("note: the apps have REST routes, which are served only if you add --wsapi-port 8080")
    elif routes is None:
        server.close()
        LOG.warning("note: --wsapi-port has no effect, because no app has REST routes")
    else:
        if sandbox.is_inside():
            _publish(*server.getsockname()[:2])
        hub.spawn(serve_wsgi, server, _LocalOnly(routes), LOG)


def _publish(address: str, port: int) -> None:
    """Open the routes in a sandbox for the user's programs outside, and say where they are."""
    if address != "127.0.0.1":
        LOG.warning("note: to reach the REST routes from outside the sandbox, remove --wsapi-host")
    else:
        try:
            url = f"http://127.0.0.1:{sandbox.publish(port)}"
        except UserError as error:
            LOG.warning("note: %s", error)
        else:
            LOG.warning("note: outside the sandbox, only you can reach the REST routes, at %s", url)


class _LocalOnly:
    """Refuses other users, and what a browser on this computer sends for a page from elsewhere."""

    def __init__(self, routes: WSGIApplication) -> None:
        self._routes = routes

    def __call__(self, environ: dict[str, Any], start_response: Any) -> Iterable[bytes]:
        reason = _find_objection(environ)
        if reason is None:
            return self._routes(environ, start_response)
        refusal = Response(status=HTTPStatus.FORBIDDEN, content_type="text/plain", body=f"{reason}\n")
        body: Iterable[bytes] = refusal(environ, start_response)
        return body


def _list_owners() -> set[int]:
    """Return root and the user that has started the apps, even through sudo."""
    owners = {0, os.geteuid()}
    sudo_user = os.environ.get("SUDO_UID", "")
    if os.geteuid() == 0 and sudo_user.isdecimal():
        owners.add(int(sudo_user))
    return owners


def _find_objection(environ: dict[str, Any]) -> str | None:
    if environ[PEER_USER]() not in _list_owners():
        return "only root and the user that runs the app may use this port"
    # A page can make its own name resolve to loopback, but the header Host still has that name.
    if not _is_local_url("//" + environ.get("HTTP_HOST", "localhost")):
        return "the header Host does not name loopback; use localhost or 127.0.0.1 in the address"
    if "HTTP_ORIGIN" in environ:
        foreign = not _is_local_url(environ["HTTP_ORIGIN"])
    else:  # The request for an image has no Origin, and some apps change flows on a GET.
        foreign = environ.get("HTTP_SEC_FETCH_SITE") == "cross-site"
    if foreign:
        return "the request comes from another site's page; type the address, or serve the page on localhost"
    return None


def _is_local_url(url: str) -> bool:
    try:
        return _is_loopback(urlsplit(url).hostname or "")
    except ValueError:
        return False


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ip_address(host).is_loopback
    except ValueError:
        return False
