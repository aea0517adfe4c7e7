"""Conntrack zones that pass to another interface: it stays closed until old connections are flushed.

A zone that no interface had is flushed before the first flows lead into it. For any other, a pass first
corrects all flows; those that lead into such a zone drop. Once the old interface has left the zone on every
bridge, the zone is flushed, and only then do flows lead into it. A pass that is cut short leaves the port
closed, and the next one begins again.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from vswitchctl.model.flow import FlowTable
from vswitchctl.model.state.resources import OvsBridgeSpec
from vswitchctl.pipeline.zones import ZoneUse, into_zones, without_zones, zone_uses


@dataclass(slots=True)
class Zones:
    """Conntrack zones by interface.

    users: zone -> cookie of the interface with connections in it. seen: bridges looked at.
    Lives as long as the daemon; what was before is read from the flows that are there.
    """

    users: Mapping[int, int] = field(default_factory=dict)  # Snapshots share it, so it is never modified.
    seen: set[str] = field(default_factory=set)

    def learn_users(self, bridge: str, flows: FlowTable) -> None:
        """Learn each zone's interface from a bridge's flows. Only the first look at a bridge costs time."""
        if bridge not in self.seen:
            self.seen.add(bridge)
            new_users: dict[int, int] = {}
            for zone, user in zone_uses(flows):
                new_users.setdefault(zone, user)
            if new_users:
                self.users = {**new_users, **self.users}

    def given(self, desired: FlowTable, observed: FlowTable) -> set[ZoneUse]:
        """Zones that missing or changed flows give to an interface that did not have them."""
        if desired == observed:
            return set()
        entering = into_zones(desired).items()
        return self.not_flushed(zone_uses({key: to for key, to in entering if observed.get(key) != to}))

    def not_flushed(self, uses: Collection[ZoneUse]) -> set[ZoneUse]:
        """Those of the uses for which the zone has yet to be flushed."""
        return {(zone, user) for zone, user in uses if self.users.get(zone) != user}

    def flushed(self, uses: Collection[ZoneUse]) -> None:
        """Record that these zones were flushed and belong to these interfaces."""
        self.users = {**self.users, **dict(uses)}

    def had_another(self, uses: Collection[ZoneUse]) -> bool:
        """Whether any of these zones has a known earlier user."""
        return any(zone in self.users for zone, _ in uses)


@dataclass(slots=True)
class Handover:
    """Zones that get another interface in one pass. waiting: bridge -> zones and their new interfaces."""

    zones: Zones
    waiting: dict[str, set[ZoneUse]] = field(default_factory=dict)

    def closed(self, bridge: str, desired: FlowTable, observed: FlowTable) -> FlowTable:
        """The desired flows, except that those into a zone that changes its interface drop for now."""
        given = self.zones.given(desired, observed)
        if not given:
            return desired
        self.waiting[bridge] = given
        return without_zones(desired, {zone for zone, _ in given})

    def uses(self) -> set[ZoneUse]:
        return {use for given in self.waiting.values() for use in given}


def one_of_each(datapaths: Mapping[str, str]) -> list[str]:
    """One bridge of each datapath type (bridge -> its type): each type has a connection table of its own."""
    return sorted({kind: bridge for bridge, kind in sorted(datapaths.items(), reverse=True)}.values())


def bridge_of_each(bridges: Mapping[str, OvsBridgeSpec]) -> dict[str, str]:
    """Datapath type -> one bridge on it."""
    types = {bridge: spec.datapath_type for bridge, spec in bridges.items() if not spec.far}
    return {types[bridge]: bridge for bridge in one_of_each(types)}
