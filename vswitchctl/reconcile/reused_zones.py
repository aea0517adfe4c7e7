"""Flush a conntrack zone before reusing it, so that an interface or router never inherits old connections.

A previously unused zone is flushed before the first flows use it. A zone that belonged to another holder is
reassigned in three steps:

1. The reconcile pass updates all flows, but the flows that would use the zone drop their packets.
2. When no bridge uses the zone for the old holder any more, the pass flushes the zone.
3. The pass installs the flows that use the zone for the new holder.

A router whose subnet passes to another network loses only the connections of that subnet in step 2. A router
that is only renamed keeps its zone without these steps.

If a pass is interrupted, the new holder stays blocked and its topology fails, and the next pass repeats the
steps.

A zone is flushed only for a new holder, so neither a restart of the daemon nor deleted flows end a
connection.

A database that release 0.8.0 has written can have one zone for two holders that meet on a host. The present
user keeps the zone, and the other stays blocked until it gets a free zone (docs/how-to/troubleshoot.md).
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.drivers.conntrack.dump import dump_connections
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.flow import FlowTable
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.holders import NO_HOLDER, Holder
from vswitchctl.model.state.resources import OvsBridgeSpec
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.zones import ZoneUse, block_zones, zone_uses
from vswitchctl.reconcile.holder_file import HolderFile
from vswitchctl.topology.queries.number_holders import HostZones

NO_USER: Final = 0
"""This value replaces the cookie of a user that has lost its zone. No flow of vswitchctl has this cookie."""


def _find(holders: Collection[Holder], user: int) -> Holder | None:
    for holder in holders:
        if cookie(holder.owner) == user:
            return holder
    return None


def _find_renamed(holders: Collection[Holder], former: Holder | None) -> Holder | None:
    for holder in holders:
        if former is not None and holder.renames(former):
            return holder
    return None


class Zones:
    """Tracks whose connections are in each conntrack zone.

    The installed flows name the *user* of a zone by its cookie, which is only a hash of names. The file
    therefore records the holder for which each zone was flushed. A user without a record is assumed to be
    unchanged, so that an upgrade from a release that kept no records ends no connections.
    """

    def __init__(self, file: HolderFile | None = None, appctl: Callable[..., str] | None = None) -> None:
        self._appctl = appctl
        # The zones that have the connections of several users, and so must be flushed completely.
        self._mixed: set[int] = set()
        self.holders: Mapping[int, Holder] = {}
        """The holder of each known zone. Other threads read it, so it is replaced instead of modified."""
        self.seen: set[str] = set()
        """The bridges whose flows have been scanned since the daemon started."""
        self.to_block: set[str] = set()
        """The topologies that have lost a zone, but may still have flows that use it."""
        self._users: dict[int, int] = {}
        self._former_names: dict[int, int] = {}
        """The cookie that the user of a zone had before a rename. Unscanned bridges may still have it."""
        self._file = file or HolderFile()
        self._records: dict[int, Holder] = dict(self._file.read())
        self._declared: HostZones | None = None
        self._frozen: Collection[str] = ()

    def follow(self, declared: HostZones, frozen: Collection[str] = ()) -> None:
        """Take each zone from its user, unless the topologies still declare the same holder for it.

        The topologies in `frozen` keep their zones, because they do not compile and so keep their flows.
        """
        zones: Collection[int] = self._users
        if self._declared is not None and frozen == self._frozen:
            zones = declared.changed_zones(self._declared) & self._users.keys()
        self._declared = declared
        self._frozen = frozen
        if zones:
            self._review(zones)

    def learn_users(self, bridge: str, flows: FlowTable) -> None:
        """Find the user of each conntrack zone in a bridge's flows, unless the bridge has been scanned."""
        if bridge in self.seen:
            return
        self.seen.add(bridge)
        uses = zone_uses(flows)
        for zone, user in uses:
            if self._users.setdefault(zone, user) != user and self._former_names.get(zone) != user:
                self._users[zone] = NO_USER  # The zone has the connections of two users.
                self._mixed.add(zone)
                self.to_block.update(claim.owner.topology for claim in self._claims(zone))
        if uses:
            self._review({zone for zone, _ in uses})

    def _claims(self, zone: int) -> tuple[Holder, ...]:
        """Return the holders to which the topologies assign a zone."""
        return () if self._declared is None else self._declared.claims(zone)

    def _review(self, zones: Collection[int]) -> None:
        """Confirm or revoke the users of these zones, and save the confirmed holders."""
        if self._declared is None:
            return
        holders = dict(self.holders)
        for zone in zones:
            user = self._users[zone]
            record = self._records.get(zone)
            holders[zone] = NO_HOLDER
            if user == NO_USER:
                continue
            claim = _find(self._declared.claims(zone), user)
            # Without a saved record for this user, assume that its holder is unchanged.
            former = record if record is not None and cookie(record.owner) == user else claim
            claim = claim or _find_renamed(self._declared.claims(zone), former)
            if former is not None and former.owner.topology in self._frozen:
                holders[zone] = former
            elif claim is not None and claim in self._declared.entitled(zone) and claim.continues(former):
                holders[zone] = claim
                if cookie(claim.owner) != user:
                    self._former_names[zone] = user
                    self._users[zone] = cookie(claim.owner)
            else:
                # The record stays until the flush, so that a restart in between gives the same result.
                self._users[zone] = NO_USER
                if claim is not None:
                    self.to_block.add(claim.owner.topology)
        confirmed = {zone: holders[zone] for zone in zones if holders[zone] is not NO_HOLDER}
        if not confirmed.items() <= self._records.items():
            self._records |= confirmed
            self._file.write(self._records.items())
        self.holders = holders

    def not_flushed(self, uses: Collection[ZoneUse]) -> set[ZoneUse]:
        """Return the uses that must wait for a flush, because the zone does not belong to their user yet."""
        return {(zone, user) for zone, user in uses if self._users.get(zone) != user}

    def is_contested(self, use: ZoneUse) -> bool:
        """Check whether a zone must not pass to a user, because another holder claims it on this host."""
        zone, user = use
        entitled = () if self._declared is None else self._declared.entitled(zone)
        current = self._users.get(zone, NO_USER)
        if current != user and _find(entitled, current) is not None:
            return True
        return bool(entitled) and _find(entitled, user) is None

    def grantable(self, uses: Collection[ZoneUse]) -> set[ZoneUse]:
        """Return the uses that a flush would satisfy now, with at most one user for each zone."""
        waiting = sorted(use for use in self.not_flushed(uses) if not self.is_contested(use))
        user_by_zone = dict(waiting)
        return set(user_by_zone.items())

    def outdated_connections(self, use: ZoneUse, datapath: str) -> list[Connection] | None:
        """Return the connections that a user must not inherit, or None if the whole zone must be flushed."""
        zone, user = use
        former = self._records.get(zone)
        claim = _find(self._claims(zone), user)
        if self._appctl is None or former is None or claim is None or zone in self._mixed:
            return None
        if not claim.is_same_object(former):
            return None
        subnets = claim.reassigned_subnets(former)
        if not subnets:
            return None
        try:
            entries = list(dump_connections([zone], datapath, self._appctl))
        except VswitchctlError:
            return None
        outdated = [entry for entry in entries if entry.concerns(subnets)]
        return outdated if all(entry.endable for entry in outdated) else None

    def flushed(self, uses: Collection[ZoneUse]) -> None:
        """Record the new user of each flushed conntrack zone, before its flows are installed."""
        for zone, user in uses:
            self._users[zone] = user
            self._records.pop(zone, None)
            self._former_names.pop(zone, None)
            self._mixed.discard(zone)
        self._review([zone for zone, _ in uses])

    def had_another(self, uses: Collection[ZoneUse]) -> bool:
        """Return whether any of the given conntrack zones has had a user before."""
        return any(zone in self._users for zone, _ in uses)


@dataclass(slots=True)
class Handover:
    """Tracks the conntrack zones that are reassigned in one reconcile pass.

    `waiting` maps each bridge to the uses whose flows are blocked until the zone has been flushed.
    """

    zones: Zones
    waiting: dict[str, set[ZoneUse]] = field(default_factory=dict)

    def closed(self, bridge: str, desired: FlowTable, uses: Collection[ZoneUse]) -> FlowTable:
        """Return the desired flows, modified to block each of the `uses` that still needs a flush."""
        blocked = self.zones.not_flushed(uses)
        if not blocked:
            self.waiting.pop(bridge, None)
            return desired
        self.waiting[bridge] = blocked
        return block_zones(desired, blocked)

    def uses(self) -> set[ZoneUse]:
        return {use for blocked in self.waiting.values() for use in blocked}


def pick_bridge_per_datapath(datapaths: Mapping[str, str]) -> list[str]:
    """Choose one bridge of each datapath type, given a mapping from bridge name to datapath type.

    Bridges of the same type share a conntrack table, so one bridge is enough to access that table.
    """
    first_bridges: dict[str, str] = {}
    for bridge, datapath in sorted(datapaths.items()):
        first_bridges.setdefault(datapath, bridge)
    return sorted(first_bridges.values())


def bridge_by_datapath(bridges: Mapping[str, OvsBridgeSpec]) -> dict[str, str]:
    """Return a mapping from each datapath type to one local bridge of that type."""
    types = {bridge: spec.datapath_type for bridge, spec in bridges.items() if not spec.far}
    return {types[bridge]: bridge for bridge in pick_bridge_per_datapath(types)}
