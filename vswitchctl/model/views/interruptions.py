"""The API's data models for the traffic that a change interrupts."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum

from pydantic import Field

from vswitchctl.model.views.common import View


class InterruptionKind(StrEnum):
    CONNECTIONS = "connections"
    UNPLUGGED = "unplugged"
    RECREATED = "recreated"
    RENUMBERED = "renumbered"
    GATEWAY_MOVES = "gateway-moves"
    MAC_CHANGES = "mac-changes"
    PAUSED = "paused"
    UNKNOWN = "unknown"


class CutConnection(View):
    """An open connection, with the addresses and ports that its client uses."""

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
            "connections that could not be counted."
        )
    )
    entity: str = Field("", description="The object whose change is the cause, such as 'routers/edge'.")
    endpoints: tuple[str, ...] = Field((), description="The interfaces concerned, as 'node:interface'.")
    addresses: tuple[str, ...] = Field((), description="The IP addresses concerned.")
    hosts: tuple[str, ...] = Field((), description="The hosts concerned.")
    message: str = Field(
        description="What the change does, such as 'cuts 12 open connections from web1 to db1:5432'."
    )
    count: int = Field(0, description="For the kind 'connections', the number of connections that are cut.")
    connections: tuple[CutConnection, ...] = Field(
        (), description="The connections that are cut. A long list is shorter than `count`."
    )


def merge_interruptions(interruptions: Iterable[InterruptionView]) -> tuple[InterruptionView, ...]:
    """Merge the entries that several hosts have reported."""
    merged: dict[tuple[object, ...], InterruptionView] = {}
    for entry in interruptions:
        key = entry.kind, entry.entity, entry.endpoints, entry.addresses, entry.message
        first = merged.get(key, entry)
        merged[key] = first.model_copy(update={"hosts": tuple(sorted({*first.hosts, *entry.hosts}))})
    return tuple(merged.values())
