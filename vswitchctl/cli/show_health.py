"""Find the health of the objects that `show` lists."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any

from vswitchctl.model.health import Health, HealthView, worst_health
from vswitchctl.model.views import (
    BridgeView,
    EntityStatus,
    HostView,
    LinkView,
    PortView,
    Status,
    TopologyView,
)

_Key = tuple[str, ...]


class HealthIndex:
    """The health of a site's parts, indexed by the objects to which the parts belong."""

    def __init__(self, parts: Iterable[HealthView]) -> None:
        self._parts: dict[_Key, list[HealthView]] = defaultdict(list)
        for part in parts:
            for key in _keys_of_part(part):
                self._parts[key].append(part)

    def health_of(self, view: Any, topology: str = "") -> HealthView | None:
        """Return the worst of the object's parts, or None if the object has no part with a health.

        An EntityStatus does not name its topology, so the caller passes it in `topology`.
        """
        worst = worst_health(
            part for key in _keys_of_view(view, topology) for part in self._parts.get(key, ())
        )
        if isinstance(view, HostView) and not view.reachable:
            return HealthView(kind="host", name=view.name, health=Health.DOWN)
        if worst is not None and not worst.is_fault and getattr(view, "status", None) is Status.STALE:
            return HealthView(kind="host", name="", health=Health.UNKNOWN)  # Some host did not report.
        return worst


def _keys_of_part(part: HealthView) -> Iterator[_Key]:
    if part.is_fault or part.kind == "host":
        yield "host", part.host
    if part.is_fault or part.kind == "switch":
        yield "topology", part.topology
    yield from (("port", part.host, port) for port in part.ports)
    if not part.entity:
        return
    yield "entity", part.topology, part.entity
    if part.kind != "switch":
        yield "endpoint", part.host, part.topology, part.entity.partition("/")[2]
    if part.kind == "vm-interface":
        node = part.entity.partition("/")[2].partition(":")[0]
        yield "entity", part.topology, f"nodes/{node}"
    for network in {blockage.network for blockage in part.blocks if part.kind == "vlan"}:
        yield "entity", part.topology, f"networks/{network}"


def _keys_of_view(view: Any, topology: str) -> Iterator[_Key]:
    if isinstance(view, HostView):
        yield "host", view.name
    elif isinstance(view, TopologyView):
        yield "topology", view.name
    elif isinstance(view, BridgeView):
        yield "entity", view.topology, f"nodes/{view.name}"
    elif isinstance(view, PortView):
        yield "port", view.host, view.name
    elif isinstance(view, LinkView):
        yield "entity", view.topology, f"links/{view.name}"
        yield from (("endpoint", view.host, view.topology, end) for end in (view.a, view.b))
        yield from (("port", view.host, device) for device in re.findall(r"[\w.-]+", view.devices))
    elif isinstance(view, EntityStatus):
        yield "entity", topology, view.entity
    elif hasattr(view, "entity"):
        yield "entity", view.topology, view.entity
