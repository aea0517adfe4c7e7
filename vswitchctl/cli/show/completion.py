"""Shell completion for the arguments of `show`: the object type and the object name."""

from collections.abc import Iterator
from typing import Final

import typer

from vswitchctl.cli.common import complete
from vswitchctl.cli.show.nouns import NOUNS, SPELLINGS


def _section(name: str) -> complete.Completer:
    return complete.completing(lambda document: document[name])


def _vms(document: complete.Document) -> Iterator[str]:
    return (name for name, node in document["nodes"].items() if node["kind"] == "vm")


def _portgroups(document: complete.Document) -> Iterator[str]:
    for name, network in document["networks"].items():
        yield from (f"{name}/{group}" for group in network["portgroups"])


_COMPLETERS: Final[dict[str, complete.Completer]] = {
    "topologies": complete.topologies,
    "hosts": complete.hosts,
    "tenants": complete.tenants,
    "acls": complete.acls,
    "migrations": complete.migrations,
    "vms": complete.completing(_vms),
    "portgroups": complete.completing(_portgroups),
    **dict.fromkeys(("networks", "addresses", "leases"), complete.networks),
    **dict.fromkeys(("interfaces", "connections"), complete.ends),
    **dict.fromkeys(("bridges", "flows", "meters"), complete.bridges),
    **dict.fromkeys(("routers", "routes", "nat"), _section("routers")),
    **{noun: _section(noun) for noun in ("nodes", "groups", "qos")},
}


def complete_noun(incomplete: str) -> list[str]:
    """Return shell completions for the object type in a `show` command.

    Prefer plural names such as 'addresses'. Offer aliases such as 'ip' only if no plural name matches.
    """
    plurals = [noun for noun in SPELLINGS if noun.startswith(incomplete)]
    return plurals or [spelling for spelling in NOUNS if spelling.startswith(incomplete)]


def complete_name(ctx: typer.Context, incomplete: str) -> list[str]:
    """Return shell completions for NAME in the command `show TYPE NAME`."""
    spelling = str(ctx.params.get("noun"))
    plural = NOUNS.get(spelling, "")
    completer = _COMPLETERS.get(plural)
    return completer(ctx, incomplete) if completer else []
