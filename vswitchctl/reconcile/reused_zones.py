"""Flush a conntrack zone before reusing it, so that an interface never inherits old connections.

A previously unused zone is flushed before the first flows use it. A zone that belonged to another interface
is reassigned in three steps:

1. The reconcile pass updates all flows, but the flows that would use the zone drop their packets.
2. When no bridge uses the zone for the old interface any more, the pass flushes the zone.
3. The pass installs the flows that use the zone for the new interface.

If a pass is interrupted, the new interface stays blocked, and the next pass repeats the steps.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.model.flow import FlowTable
from vswitchctl.model.state.intent import Intent, zone_entity
from vswitchctl.model.state.resources import OvsBridgeSpec, Owner
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.zones import ZoneUse, block_zones, select_zone_flows, zone_uses

DELETED_USER: Final = 0
"""This value replaces the cookie of a deleted interface. No flow of vswitchctl has it as its cookie."""


@dataclass(slots=True)
class Zones:
    """Tracks which interface uses each conntrack zone.

    `users` maps each zone to its interface, which is identified by an OpenFlow cookie. After a restart, the
    daemon rebuilds this mapping by scanning the flows of each bridge. `seen` lists the bridges that have been
    scanned.
    """

    # Never modify `users` in place, because other threads may be reading it. Assign a new mapping.
    users: Mapping[int, int] = field(default_factory=dict)
    seen: set[str] = field(default_factory=set)

    def learn_users(self, bridge: str, flows: FlowTable) -> None:
        """Scan a bridge's flows to find out which interface uses each conntrack zone.

        Do nothing if the bridge has already been scanned.
        """
        if bridge not in self.seen:
            self.seen.add(bridge)
            new_users: dict[int, int] = {}
            for zone, user in zone_uses(flows):
                new_users.setdefault(zone, user)
            if new_users:
                self.users = {**new_users, **self.users}

    def given(self, desired: FlowTable, observed: FlowTable) -> set[ZoneUse]:
        """Find the conntrack zones whose owner would change if the desired flows were installed.

        Return a set of (zone, new interface) pairs.
        """
        if desired == observed:
            return set()
        entering = select_zone_flows(desired).items()
        return self.not_flushed(zone_uses({key: to for key, to in entering if observed.get(key) != to}))

    def not_flushed(self, uses: Collection[ZoneUse]) -> set[ZoneUse]:
        """Return the (conntrack zone, interface) pairs that still need a conntrack flush.

        A flush is needed unless the zone already belongs to that interface.
        """
        return {(zone, user) for zone, user in uses if self.users.get(zone) != user}

    def flushed(self, uses: Collection[ZoneUse]) -> None:
        """Record the new owner of each flushed conntrack zone. `uses` holds (zone, interface) pairs."""
        self.users = {**self.users, **dict(uses)}

    def release(self, uses: Collection[ZoneUse]) -> None:
        """Make sure that the zones of deleted interfaces are flushed before their next use.

        The next interface can have the same name, and therefore the same cookie, as the deleted one.
        """
        released = {zone: DELETED_USER for zone, user in uses if self.users.get(zone) == user}
        if released:
            self.users = {**self.users, **released}

    def had_another(self, uses: Collection[ZoneUse]) -> bool:
        """Return whether any of the given conntrack zones has already been used by an interface."""
        return any(zone in self.users for zone, _ in uses)


@dataclass(slots=True)
class Handover:
    """Tracks the conntrack zones that are reassigned to another interface in one reconcile pass.

    A zone's old connections must be flushed before the new interface uses the zone. `waiting` maps each
    bridge to the (zone, new interface) pairs that still need a flush.
    """

    zones: Zones
    waiting: dict[str, set[ZoneUse]] = field(default_factory=dict)

    def closed(self, bridge: str, desired: FlowTable, observed: FlowTable) -> FlowTable:
        """Return the desired flows, modified to block each conntrack zone that still needs a flush."""
        reassigned = self.zones.given(desired, observed)
        if not reassigned:
            return desired
        self.waiting[bridge] = reassigned
        return block_zones(desired, {zone for zone, _ in reassigned})

    def uses(self) -> set[ZoneUse]:
        return {use for reassigned in self.waiting.values() for use in reassigned}


def freed_zones(before: Intent, now: Intent) -> set[ZoneUse]:
    """Return the conntrack zones that were taken from their interfaces or routers, with the former users."""
    freed: set[ZoneUse] = set()
    for name, stored in before.items():
        kept = now[name].zones if name in now else {}
        if kept is not stored.zones:
            lost = stored.zones.items() - kept.items()
            freed.update((zone, cookie(Owner(name, zone_entity(user)))) for user, zone in lost)
    return freed


def pick_bridge_per_datapath(datapaths: Mapping[str, str]) -> list[str]:
    """Choose one bridge of each datapath type, given a mapping from bridge name to datapath type.

    Bridges of the same type share a conntrack table, so one bridge is enough to access that table.
    """
    return sorted({kind: bridge for bridge, kind in sorted(datapaths.items(), reverse=True)}.values())


def bridge_by_datapath(bridges: Mapping[str, OvsBridgeSpec]) -> dict[str, str]:
    """Return a mapping from each datapath type to one local bridge of that type."""
    types = {bridge: spec.datapath_type for bridge, spec in bridges.items() if not spec.far}
    return {types[bridge]: bridge for bridge in pick_bridge_per_datapath(types)}
