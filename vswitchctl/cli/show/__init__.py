"""show: list objects by noun, with their sync status, their health, and the reasons for both."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from enum import StrEnum
from operator import attrgetter
from typing import TYPE_CHECKING, Annotated, Any

import typer

from vswitchctl.cli.common import complete, context
from vswitchctl.cli.common.context import JsonOption
from vswitchctl.cli.common.output import console, print_json, print_table, print_views, status_text
from vswitchctl.errors import UserError

if TYPE_CHECKING:
    from vswitchctl.cli.common.client import Client
    from vswitchctl.cli.show.health import HealthIndex
    from vswitchctl.model.health import HealthView
    from vswitchctl.model.topology import Qos
    from vswitchctl.model.views import TopologyView, View


class Noun(StrEnum):
    TOPOLOGIES = "topologies"
    TOPOLOGY = "topology"
    HOSTS = "hosts"
    BRIDGES = "bridges"
    PORTS = "ports"
    LINKS = "links"
    TENANTS = "tenants"
    NETWORKS = "networks"
    ROUTERS = "routers"
    GROUPS = "groups"
    QOS = "qos"
    HEALTH = "health"


def _generation(view: TopologyView) -> object:
    """The stored one, and the one that this host has, where that differs and hosts are not in sync."""
    if view.applied == view.generation or view.status == "in-sync":
        return view.generation
    return f"{view.applied} of {view.generation}"


COLUMNS: dict[Noun, str] = {
    Noun.TOPOLOGIES: "name status health generation nodes networks links description",
    Noun.HOSTS: (
        "name status health address reachable labels version applied datapath ovs flows last_sync_took"
    ),
    Noun.BRIDGES: "name status health topology kind datapath ports flows",
    Noun.PORTS: "bridge port no status health type members topology entity",
    Noun.LINKS: "a b status health kind cost topology devices",
    Noun.TENANTS: "name status topology endpoints networks namespaces",
    Noun.NETWORKS: "name status health topology tenant tag endpoints subnets gateway",
    Noun.ROUTERS: "name status health topology tenant networks gateways routes",
    Noun.GROUPS: "name topology tenant members acls source",
    Noun.QOS: "name topology limits interfaces source",
    Noun.HEALTH: "kind name health topology entity",
}
"""Each column is a field of the view or an entry of CELLS. The column `health` comes from GET /health."""

CELLS: dict[tuple[Noun, str], Callable[[Any], object]] = {
    (Noun.TOPOLOGIES, "generation"): _generation,
    (Noun.HOSTS, "applied"): lambda v: ", ".join(f"{name} {one}" for name, one in sorted(v.applied.items())),
    (Noun.HOSTS, "ovs"): lambda v: v.ovs_version,
    (Noun.HOSTS, "last_sync_took"): lambda v: (
        "" if v.last_sync_seconds is None else f"{v.last_sync_seconds:.2f} s"
    ),
    (Noun.BRIDGES, "flows"): lambda v: (
        f"{v.flows} + {v.foreign_flows} not ours" if v.foreign_flows else v.flows
    ),
    (Noun.PORTS, "port"): lambda v: v.name,
    (Noun.PORTS, "no"): lambda v: v.ofport,
    (Noun.PORTS, "type"): lambda v: v.type or "system",
    (Noun.ROUTERS, "routes"): lambda v: len(v.routes),
    (Noun.GROUPS, "members"): lambda v: (*v.members, *v.addresses),
    (Noun.QOS, "limits"): lambda v: _limits(v.profile),
}

MAX_NAMED = 3
"""Views with the same reason that get a line each."""

WHERE_ANY = frozenset({"addresses", "health", "labels", "members"})
"""Columns that are left out where they would be empty."""


def show(
    ctx: typer.Context,
    noun: Annotated[
        Noun, typer.Argument(metavar="NOUN", help=f"One of {', '.join(Noun)}.")
    ] = Noun.TOPOLOGIES,
    name: Annotated[
        str | None,
        typer.Argument(metavar="[NAME]", help="Which topology.", autocompletion=complete.topologies),
    ] = None,
    host: complete.HostOption = None,
    json: JsonOption = False,
) -> None:
    """List objects by their noun, or show one topology with each of its entities."""
    if (noun is Noun.TOPOLOGY) != (name is not None):
        given = f"'{name}' is one too many: " if name is not None else "which one? "
        raise UserError(f"{given}only 'show topology' takes a name", "vswitchctl show topology NAME")
    with context.client(ctx) as client:
        if name is not None:
            _show_topology(client, name, json)
        elif noun is Noun.HEALTH:
            _show_health(client, json)
        else:
            _show_list(client, noun, json)


def _show_list(client: Client, noun: Noun, json: bool) -> None:
    views = client.list(f"/{noun}", _view_of(noun))
    has_health = "health" in COLUMNS[noun].split()
    index = _health_index(client) if has_health and views else None
    health = [index.health_of(view) if index else None for view in views]
    if not json:
        _print_views(noun, views, health, f"no {noun.value}")
    else:
        print_json(list(map(_with_health, views, health)) if has_health else views)


def _show_topology(client: Client, name: str, json: bool) -> None:
    detail = client.topology(name)
    index = _health_index(client)
    health = index.health_of(detail.view)
    entity_health = [index.health_of(entity, name) for entity in detail.entities]
    if json:
        entities = list(map(_with_health, detail.entities, entity_health))
        print_json({**dict(detail), "view": _with_health(detail.view, health), "entities": entities})
        return
    _print_views(Noun.TOPOLOGIES, [detail.view], [health], "")
    console().print()
    columns = "entity status health addresses source"
    _print_views(Noun.TOPOLOGY, detail.entities, entity_health, "no entities", columns)


def _show_health(client: Client, json: bool) -> None:
    from vswitchctl.model.health import HealthView

    parts = client.list("/health", HealthView)
    if json:
        print_json(parts)
    else:
        _print_views(Noun.HEALTH, parts, parts, "no parts")


def _health_index(client: Client) -> HealthIndex:
    from vswitchctl.cli.show.health import HealthIndex

    return HealthIndex(client.health_if_known())


def _with_health(view: View, health: HealthView | None) -> dict[str, object]:
    """Return the fields of the view, together with its health."""
    return {
        **view.model_dump(mode="json"),
        "health": None if health is None else health.health,
        "health_reason": "" if health is None else health.reason,
    }


def _view_of(noun: Noun) -> type[View]:
    """What the API lists."""
    from vswitchctl.model import views

    kinds: dict[Noun, type[View]] = {
        Noun.TOPOLOGIES: views.TopologyView,
        Noun.HOSTS: views.HostView,
        Noun.BRIDGES: views.BridgeView,
        Noun.PORTS: views.PortView,
        Noun.LINKS: views.LinkView,
        Noun.TENANTS: views.TenantView,
    }
    if noun not in kinds:
        from vswitchctl.model import noun_views  # slow to import, and for these alone

        kinds = {
            Noun.NETWORKS: noun_views.NetworkView,
            Noun.ROUTERS: noun_views.RouterView,
            Noun.GROUPS: noun_views.GroupView,
            Noun.QOS: noun_views.QosView,
        }
    return kinds[noun]


def _print_views(
    noun: Noun, views: Sequence[Any], health: Sequence[HealthView | None], nothing: str, names: str = ""
) -> None:
    """Print a table. `health` has an item for each view, and `names` overrides the columns of the noun."""
    if not views:
        console(err=True).print(nothing)
        return
    columns = {
        name: [_cell(part and part.health) for part in health]
        if name == "health"
        else [_cell(CELLS.get((noun, name), attrgetter(name))(view)) for view in views]
        for name in (names or COLUMNS[noun]).split()
    }
    columns = {name: cells for name, cells in columns.items() if name not in WHERE_ANY or any(cells)}
    headers, rows = [name.replace("_", " ").upper() for name in columns], zip(*columns.values(), strict=True)
    print_views(headers, rows, views) if hasattr(views[0], "host") else print_table(headers, rows)
    _print_reasons(views)
    _print_health_reasons(health)
    for view in views:
        if getattr(view, "confirm_by", None) is not None:
            console().print(
                f"{view.name} is rolled back at {view.confirm_by.astimezone():%H:%M:%S} unless confirmed: "
                f"vswitchctl confirm {view.name}"
            )


def _print_reasons(views: Sequence[Any]) -> None:
    """Why views are not in sync; a reason that many have in common is printed once."""
    from rich.text import Text

    alike: dict[tuple[str, str], list[str]] = {}
    for view in views:
        if hasattr(view, "status") and view.reason:
            label = getattr(view, "entity", None) or view.name
            alike.setdefault((view.status, view.reason), []).append(label)
    terminal = console()
    for (status, reason), labels in alike.items():
        named = labels if len(labels) <= MAX_NAMED else labels[:1]
        more = f" and {len(labels) - 1} more are " if len(labels) > MAX_NAMED else " is "
        for label in named:
            terminal.print(Text.assemble((label, "bold"), more, status_text(status), f": {reason}"))


def _print_health_reasons(health: Sequence[HealthView | None]) -> None:
    """Print the reason of each fault once."""
    from rich.text import Text

    faults = {(part.health, part.reason): None for part in health if part and part.is_fault and part.reason}
    for state, reason in faults:
        console().print(Text.assemble(status_text(state), f": {reason}"))


def _limits(profile: Qos) -> str:
    """'max_rate in=10mbit out=20mbit, dscp 46'."""
    data: dict[str, Any] = profile.model_dump(mode="json", exclude_defaults=True, exclude={"description"})
    texts = (
        " ".join(f"{way}={one}" for way, one in value.items()) if isinstance(value, dict) else str(value)
        for value in data.values()
    )
    return ", ".join(f"{key} {text}" for key, text in zip(data, texts, strict=True))


def _cell(value: object) -> Any:
    if isinstance(value, dict):
        value = tuple(f"{name}={text}" for name, text in value.items())
    if isinstance(value, tuple):
        return ", ".join(value)
    if isinstance(value, bool):
        return "yes" if value else "no"
    return status_text(value) if isinstance(value, StrEnum) else "" if value is None else str(value)
