"""Shell completion for object names, which are fetched from the daemon's stored topologies.

If the request fails, no names are suggested.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from threading import Thread
from typing import Annotated, Any
from urllib.parse import quote

import typer

from vswitchctl.runtime.control_characters import escape_line
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.api_client.client import Client
lazy from vswitchctl.cli.common.context import daemon_at, invocation
lazy from vswitchctl.errors import VswitchctlError
lazy from vswitchctl.pipeline.tables import TABLES

SECONDS = scaled(3.0)
"""The number of seconds that shell completion waits for the daemon before giving up."""

Document = dict[str, Any]
Completer = Callable[[typer.Context, str], list[str]]


@contextlib.contextmanager
def _open_client(ctx: typer.Context) -> Iterator[Client]:
    """Yield an API client for shell completion, using any --socket or --url option typed so far."""
    # Typer skips the global options callback during completion, so read the options directly.
    options = invocation(ctx)
    params = ctx.find_root().params
    options.url = params.get("url") or None
    options.socket = _optional_path(params.get("socket"))
    options.token_file = _optional_path(params.get("token_file"))
    options.ca_file = _optional_path(params.get("ca_file"))
    with Client(daemon_at(ctx)) as client:
        yield client


def _optional_path(text: str | None) -> Path | None:
    return Path(text) if text else None


def _fetch_topologies(client: Client) -> Iterator[Document]:
    """Yield every stored topology as JSON data."""
    # Every host stores all topologies, so ask only the connected daemon (host=".").
    for view in client.get_json("/topologies", host="."):
        yield client.get_json(f"/topologies/{quote(view['name'], safe='')}", host=".")["document"]


def _fetch_migrations(client: Client) -> Iterator[Document]:
    yield from client.get_json("/migrations")


def completing(
    names: Callable[[Document], Iterable[str]],
    documents: Callable[[Client], Iterable[Document]] = _fetch_topologies,
) -> Completer:
    """Create a shell completion callback that suggests names fetched from the daemon.

    The function `documents` fetches JSON objects, and the function `names` extracts the names from each
    object.
    """

    def complete(ctx: typer.Context, incomplete: str) -> list[str]:
        matches: set[str] = set()
        cleanup = contextlib.ExitStack()
        failures = (VswitchctlError, ValueError, KeyError, TypeError, OSError)

        def ask(client: Client) -> None:
            with contextlib.suppress(*failures), cleanup:
                for document in documents(client):
                    matches.update(name for name in names(document) if name.startswith(incomplete))

        with contextlib.suppress(*failures):
            # Query the daemon in a thread, so that one timeout covers the DNS lookup and all requests.
            # Create the client first, so that its slow imports do not count towards the timeout.
            client = cleanup.enter_context(_open_client(ctx))
            thread = Thread(target=ask, args=(client,), daemon=True)
            thread.start()
            thread.join(SECONDS)
            if not thread.is_alive():
                # Skip names with control characters, which are unsafe to print in a terminal.
                return sorted(name for name in matches if escape_line(name) == name)
        return []

    return complete


def _interface_names(document: Document) -> Iterator[str]:
    for name, node in document["nodes"].items():
        yield from (f"{name}:{interface}" for interface in node.get("interfaces") or ())


def _port_names(document: Document) -> Iterator[str]:
    yield from _interface_names(document)
    yield from (
        name for name, node in document["nodes"].items() if node["kind"] in ("linux-bridge", "uplink")
    )


topologies = completing(lambda document: [document["name"]])
ends = completing(_interface_names)
ports = completing(_port_names)
tenants = completing(lambda document: document["tenants"])
networks = completing(lambda document: document["networks"])
migrations = completing(lambda migration: [migration["id"]], _fetch_migrations)
hosts = completing(lambda document: document["hosts"])
acls = completing(lambda document: document["acls"])
policies = completing(lambda document: [*document["acls"], *document["groups"]])
bridges = completing(
    lambda document: [name for name, node in document["nodes"].items() if node["kind"] == "bridge"]
)


def tables(incomplete: str) -> list[str]:
    """Complete the last name in a comma-separated list of OpenFlow table names."""
    before, comma, last = incomplete.rpartition(",")
    return [f"{before}{comma}{table.name}" for table in TABLES if table.name.startswith(last)]


TopologyOption = Annotated[
    str | None, typer.Option(help="Select only the objects of this topology.", autocompletion=topologies)
]
TenantOption = Annotated[
    str | None,
    typer.Option(
        help="Select only the objects of this tenant, given as NAME or TOPOLOGY/NAME.", autocompletion=tenants
    ),
]
NetworkOption = Annotated[
    str | None,
    typer.Option(
        help="Select only the objects of this network, given as NAME or TOPOLOGY/NAME.",
        autocompletion=networks,
    ),
]


def _remember_host(ctx: typer.Context, value: str | None) -> str | None:
    if value is not None:
        invocation(ctx).host = value
    return value


HostOption = Annotated[
    str | None,
    typer.Option(
        "--host",
        metavar="HOST",
        help="Select one host. Default: all hosts.",
        callback=_remember_host,
        autocompletion=hosts,
    ),
]
BridgeArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[BRIDGE]",
        help="The name of a bridge that vswitchctl manages. Default: all managed bridges.",
        autocompletion=bridges,
    ),
]
"""The optional BRIDGE argument that several commands share, with shell completion."""


TopologyArgument = Annotated[
    str,
    typer.Argument(metavar="TOPOLOGY", help="The name of an applied topology.", autocompletion=topologies),
]
