"""The `ui` command, which serves the web UI on the loopback address for the user that runs the command."""

import os
import secrets
import socket
import webbrowser
from contextlib import suppress
from pathlib import Path
from typing import Annotated
lazy import logging
lazy import ssl

import typer
lazy import httpx
lazy import uvicorn

from vswitchctl.api_client.login import login_headers
from vswitchctl.cli.common import context
from vswitchctl.cli.common.output import print_lines
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.api_client.remote import Remote
lazy from vswitchctl.http_server.tls import bind_tcp
lazy from vswitchctl.lab.lab import API_SOCKET, Lab
lazy from vswitchctl.runtime.sandbox import publish
lazy from vswitchctl.web_ui import bundle
lazy from vswitchctl.web_ui.failover import FailoverTransport
lazy from vswitchctl.web_ui.files import BUILD_REMEDY, MISSING_FILES, is_built
lazy from vswitchctl.web_ui.local import ONE_TIME_CODE_PATH, local_page

CONNECT_TIMEOUT = 10.0
READ_TIMEOUT = 3600.0
"""The number of seconds to wait for data from the daemon.

The timeout must be long enough for the daemon to finish applying a topology. Event streams do not time out,
because they send data every 15 seconds.
"""

IDLE_TIMEOUT = 2.0
"""The number of seconds for which an idle TLS connection to a daemon is reused.

The daemon closes a connection after 5 idle seconds. A request that is sent at that moment fails.
"""

FIRST_PORT = 8471
"""A browser keeps unapplied edits for each port, so a restart should get the same port again."""

PortOption = Annotated[
    int,
    typer.Option(
        "--port",
        min=0,
        max=65535,
        help=(
            "The TCP port on the loopback address at which to serve the web UI. The value 0 selects the "
            f"first free port from {FIRST_PORT}."
        ),
    ),
]


def ui(
    ctx: typer.Context,
    port: PortOption = 0,
    open_browser: Annotated[
        bool,
        typer.Option(
            "--browser/--no-browser",
            help="Open the web UI in a browser if a desktop session is available and you are not root.",
        ),
    ] = True,
    build: Annotated[
        bool,
        typer.Option(
            "--build",
            help=(
                "Build the web UI with npm, and exit. "
                "You need this option only if npm was missing when you installed vswitchctl with pip."
            ),
        ),
    ] = False,
) -> None:
    """Open the web UI.

    The web UI shows the health, the objects and the traffic of the site. You can also edit topologies and
    migrate VMs there.

    The command serves the web UI on the loopback address until you press Ctrl-C. The printed link contains
    the access key, so do not share the link.
    """
    if build:
        _build_web_ui()
        return
    address = context.daemon_at(ctx)
    _require_built()
    with Client(address) as client:
        # Test the connection now, because an error is easier to read in the terminal than in the web UI.
        client.topologies()
    _serve(_create_http_client(address), port, open_browser)


def serve_lab_page(lab: Lab, port: int) -> None:
    """Serve the web UI of a lab until Ctrl-C. Requests go to any lab host whose daemon is running."""
    _require_built()
    machines = [lab.machine(host) for host in lab.plan.hosts]

    def find_sockets() -> dict[str, Path]:
        sockets = {}
        for machine in machines:
            with suppress(NotFound):  # Skip lab hosts that are powered off.
                sockets[machine.name] = machine.path(API_SOCKET)
        return sockets

    def no_daemon() -> Unreachable:
        if not lab.directory.exists():
            return Unreachable(f"lab {lab.name} was removed", "start the lab again with 'vswitchctl lab up'")
        return Unreachable(
            f"no host of lab {lab.name} has a running daemon",
            f"start the hosts with 'vswitchctl lab heal {lab.name}'",
        )

    if not any("daemon" in machine.processes() for machine in machines):
        raise no_daemon()
    transport = FailoverTransport(find_sockets, no_daemon)
    _serve(_local_http_client(transport), port)


def _build_web_ui() -> None:
    try:
        bundle.install()
    except bundle.BuildError as error:
        raise UserError(f"cannot build the web UI: {error.reason}", error.remedy) from error
    print_lines(("The web UI is ready. Open it with 'vswitchctl ui'.",))


def _require_built() -> None:
    if not is_built():
        raise UserError(MISSING_FILES, BUILD_REMEDY)


def _serve(daemon: httpx.AsyncClient, port: int, open_browser: bool = False) -> None:
    """Serve the web UI of a daemon until Ctrl-C. Raise Conflict if the port is in use."""
    # API requests need `key`. The browser that is opened below gets it in exchange for the one-time `code`.
    key = secrets.token_urlsafe(24)
    code = secrets.token_urlsafe(24)
    app = local_page(daemon, key, code)
    server = uvicorn.Server(
        uvicorn.Config(
            app, "127.0.0.1", port, lifespan="off", ws="none", log_level="error", timeout_graceful_shutdown=1
        )
    )
    listener = _listen(port)  # Listen early, so that the browser's first connection is not refused.
    origin = f"http://127.0.0.1:{publish(listener.getsockname()[1])}"
    print_lines((f"{origin}/ui/#key={key}", "Press Ctrl-C to stop the web UI."))
    wayland_display = os.environ.get("WAYLAND_DISPLAY")
    display = os.environ.get("DISPLAY", wayland_display)
    is_root = os.geteuid() == 0
    if open_browser and display and not is_root:
        webbrowser.open(f"{origin}{ONE_TIME_CODE_PATH}{code}")
    # After Ctrl-C, uvicorn's `Server.shutdown` cancels the open requests and logs each one as an error.
    logging.getLogger("uvicorn.error").addFilter(lambda _: not server.should_exit)
    server.run(sockets=[listener])


def _listen(port: int) -> socket.socket:
    """Listen on a port of the loopback address, or on the first free one. Raise Conflict."""
    for candidate in [port] if port else range(FIRST_PORT, 65536):
        with suppress(UserError):
            return bind_tcp(f"127.0.0.1:{candidate}")
    raise Conflict(
        f"port {port} on the loopback address is already in use", "choose another port with --port"
    )


def _local_http_client(transport: httpx.AsyncBaseTransport) -> httpx.AsyncClient:
    timeout = httpx.Timeout(CONNECT_TIMEOUT, read=READ_TIMEOUT)
    return httpx.AsyncClient(
        transport=transport, base_url="http://vswitchctl", headers=login_headers(), timeout=timeout
    )


def _create_http_client(address: Path | Remote) -> httpx.AsyncClient:
    """Create an HTTP client for the daemon. Raise UserError if the URL, token or CA file is invalid."""
    timeout = httpx.Timeout(CONNECT_TIMEOUT, read=READ_TIMEOUT)
    if isinstance(address, Path):
        transport = httpx.AsyncHTTPTransport(
            uds=str(address),
            verify=ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT),
            limits=httpx.Limits(max_keepalive_connections=0),  # A new connection to a Unix socket is cheap.
        )
        return _local_http_client(transport)
    headers = {"Authorization": f"Bearer {address.token()}"}
    return httpx.AsyncClient(
        verify=address.tls(),
        base_url=address.checked_url(),
        headers=headers,
        timeout=timeout,
        limits=httpx.Limits(keepalive_expiry=IDLE_TIMEOUT),
        trust_env=False,
    )
