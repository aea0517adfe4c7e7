"""The API's data models for the traffic that a change interrupts."""

from collections.abc import Iterable
from enum import StrEnum

from pydantic import Field

from vswitchctl.model.views.common import View
from vswitchctl.runtime.grouping import without_duplicates
from vswitchctl.runtime.plurals import counted


class InterruptionKind(StrEnum):
    CONNECTIONS = "connections"
    UNPLUGGED = "unplugged"
    RECREATED = "recreated"
    RENUMBERED = "renumbered"
    STALE_SETTINGS = "stale-settings"
    GATEWAY_MOVES = "gateway-moves"
    MAC_CHANGES = "mac-changes"
    PAUSED = "paused"
    UNKNOWN = "unknown"


_LATER_KINDS: dict[str, int] = {
    InterruptionKind.UNKNOWN: 1,
    InterruptionKind.GATEWAY_MOVES: 2,
    InterruptionKind.MAC_CHANGES: 3,
}
"""A list begins with the certain losses, and ends with the kinds that lose no connection."""


class CutConnection(View):
    """An open connection, with the client's and the server's own addresses and ports, even across NAT."""

    protocol: str
    source: str
    source_port: int
    destination: str
    destination_port: int


class InterruptionView(View):
    """Traffic that a change stops or pauses."""

    # A string, so that a host can pass on a kind of a newer release.
    kind: str = Field(
        description=(
            f"One of {', '.join(InterruptionKind)}. The kind 'unknown' means that the change may cut "
            "connections, but that this is not certain."
        )
    )
    entity: str = Field("", description="The object whose change is the cause, such as 'routers/edge'.")
    endpoints: tuple[str, ...] = Field((), description="The interfaces concerned, as 'node:interface'.")
    addresses: tuple[str, ...] = Field((), description="The IP addresses concerned.")
    hosts: tuple[str, ...] = Field((), description="The hosts concerned.")
    message: str = Field(
        description="What the change does, such as 'cuts 12 open connections from web1 to db1:5432'."
    )
    effect: str = Field("", description="The message without its advice, if it has any.")
    route: str = Field("", description="The ends of the listed connections, as in 'from web1 to db1:5432'.")
    count: int = Field(0, description="The number of listed connections.")
    connections: tuple[CutConnection, ...] = Field(
        (), description="The connections that are cut or paused, or that may be cut if the kind is 'unknown'."
    )


def describe_cut(kind: str, count: int, route: str) -> str:
    """Return the message of an entry that lists connections."""
    if kind == InterruptionKind.PAUSED:
        return f"pauses {counted(count, 'open connection')} {route} until the client sends again"
    verb = "cuts" if kind == InterruptionKind.CONNECTIONS else "may cut"
    return f"{verb} {counted(count, 'open connection')} {route}"


def merge_interruptions(interruptions: Iterable[InterruptionView]) -> tuple[InterruptionView, ...]:
    """Merge the entries of several hosts. A connection between two hosts counts once."""
    merged: dict[tuple[object, ...], InterruptionView] = {}
    for entry in interruptions:
        key = entry.kind, entry.entity, entry.endpoints, entry.addresses, entry.route or entry.message
        merged[key] = _merge(merged[key], entry) if key in merged else entry
    return tuple(sorted(merged.values(), key=lambda entry: _LATER_KINDS.get(entry.kind, 0)))


def _merge(first: InterruptionView, second: InterruptionView) -> InterruptionView:
    update: dict[str, object] = {"hosts": tuple(sorted({*first.hosts, *second.hosts}))}
    if first.route:
        connections = without_duplicates((*first.connections, *second.connections))
        update["connections"] = connections
        update["count"] = len(connections)
        update["message"] = describe_cut(first.kind, len(connections), first.route)
    return first.model_copy(update=update)
