"""Shell completion of names, which the daemon is asked for. After any failure there are no suggestions.

Names come from the documents of topologies, so no switch is asked.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from threading import Thread
from typing import TYPE_CHECKING, Annotated, Any
from urllib.parse import quote

import typer

from vswitchctl.control_characters import escape_line
from vswitchctl.time_scale import scaled

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client

SECONDS = scaled(3.0)
"""Timeout of all the daemon's answers; only a silent one takes as long."""

Document = dict[str, Any]
Completer = Callable[[typer.Context, str], list[str]]


@contextlib.contextmanager
def _daemon(ctx: typer.Context) -> Iterator[Client]:
    """Yield a client of the daemon that the incomplete command line selects."""
    from vswitchctl.cli.common.client import Client
    from vswitchctl.cli.common.context import daemon_at, invocation

    # No callback runs during completion, so --socket and --url have not been processed yet.
    asked, given = invocation(ctx), ctx.find_root().params
    asked.url = given.get("url") or None
    asked.socket, asked.token_file, asked.ca_file = (
        Path(given[name]) if given.get(name) else None for name in ("socket", "token_file", "ca_file")
    )
    with Client(daemon_at(ctx)) as client:
        yield client


def _documents(client: Client) -> Iterator[Document]:
    """Every stored topology, as JSON."""
    # Every host has all documents, so the request goes to no other host.
    for view in client.get_json("/topologies", host="."):
        yield client.get_json(f"/topologies/{quote(view['name'], safe='')}", host=".")["document"]


def _migrations(client: Client) -> Iterator[Document]:
    yield from client.get_json("/migrations")


def completing(
    names: Callable[[Document], Iterable[str]],
    documents: Callable[[Client], Iterable[Document]] = _documents,
) -> Completer:
    """names: of one document."""

    def complete(ctx: typer.Context, incomplete: str) -> list[str]:
        from vswitchctl.errors import VswitchctlError

        found: set[str] = set()
        daemon = contextlib.ExitStack()
        failures = (VswitchctlError, ValueError, KeyError, TypeError, OSError)

        def ask(client: Client) -> None:
            with contextlib.suppress(*failures), daemon:
                for document in documents(client):
                    found.update(name for name in names(document) if name.startswith(incomplete))

        with contextlib.suppress(*failures):
            # In a thread: nothing else bounds the look-up of a daemon's name, or many answers, each in time.
            # The time begins once all modules are loaded: on a busy machine that alone takes seconds.
            asking = Thread(target=ask, args=(daemon.enter_context(_daemon(ctx)),), daemon=True)
            asking.start()
            asking.join(SECONDS)
            if not asking.is_alive():
                return sorted(name for name in found if escape_line(name) == name)  # The shell prints names.
        return []

    return complete


def _ends(document: Document) -> Iterator[str]:
    for name, node in document["nodes"].items():
        yield from (f"{name}:{interface}" for interface in node.get("interfaces") or ())


def _ports(document: Document) -> Iterator[str]:
    yield from _ends(document)
    yield from (
        name for name, node in document["nodes"].items() if node["kind"] in ("linux-bridge", "uplink")
    )


topologies = completing(lambda document: [document["name"]])
ends = completing(_ends)
ports = completing(_ports)
tenants = completing(lambda document: document["tenants"])
networks = completing(lambda document: document["networks"])
migrations = completing(lambda migration: [migration["id"]], _migrations)
hosts = completing(lambda document: document["hosts"])
acls = completing(lambda document: document["acls"])
policies = completing(lambda document: [*document["acls"], *document["groups"]])
bridges = completing(
    lambda document: [name for name, node in document["nodes"].items() if node["kind"] == "bridge"]
)


def tables(incomplete: str) -> list[str]:
    """Complete the last of several names with commas."""
    from vswitchctl.pipeline.tables import TABLES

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
    from vswitchctl.cli.common.context import invocation

    if value is not None:
        invocation(ctx).host = value
    return value


HostOption = Annotated[
    str | None,
    typer.Option(
        "--host", metavar="HOST", help="Select one host. Default: all hosts.", callback=_remember_host,
        autocompletion=hosts,
    ),
]  # fmt: skip
BridgeArgument = Annotated[
    str | None,
    typer.Argument(
        metavar="[BRIDGE]",
        help="The name of a bridge that vswitchctl manages. Default: all managed bridges.",
        autocompletion=bridges,
    ),
]
"""Options and arguments of several commands, with completion."""
