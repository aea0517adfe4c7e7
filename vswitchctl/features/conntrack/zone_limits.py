"""Conntrack limits per interface, so that no tenant fills the connection table that all share.

The limits of a tenant's interfaces together are half of the table at most, and that of one interface an
eighth; a router with NAT may have all of its tenant's half. Half of the tenant's part is reserved for its
interfaces, equally. The rest goes where connections are, so that a busy server among idle interfaces has
enough: of the 262,144 connections that the kernel often allows, one of 50 begins with 2,621 and has 32,768
two looks later. That is 270 new ones a second, each of which TCP remembers for two minutes.

With a single tenant on the datapath there are no limits, for there is no other to be harmed. A host that
needs more raises the limit of the table, and all parts grow with it.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping, Set
from itertools import chain
from typing import NamedTuple

from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.errors import UserError
from vswitchctl.logs import about
from vswitchctl.memo import Latest
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.intent import Intent, nodes_at, zone_parts
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import split_end
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_of_each
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

TENANT, INTERFACE = 2, 8
"""Divisors of the table: for all interfaces of a tenant together, and for a single one."""

FEW = 256
"""Connections that count as used by an idle interface, so that it has a part of what is free."""

LOOK_SECONDS = 10.0
"""Interval between reads of the table's size: its changes cause no event."""

SETTLE_SECONDS = 0.5
"""A new switch or interface has no limit until then."""


class User(NamedTuple):
    """The interface that a conntrack zone belongs to, or the router with NAT, and its tenant."""

    owner: Owner
    tenant: str


def users_of(intent: Intent, host: str) -> dict[int, User]:
    """Zone -> interface or router, and tenant, of a host."""
    found = {}
    for name, stored in intent.items():
        here = nodes_at(stored, host)
        for end, zone in stored.zones.items():
            node = split_end(end)[0]
            if node in here:
                tenant = str(getattr(stored.topology.nodes[node], "tenant", ""))
                found[zone] = User(Owner(name, f"interfaces/{end}"), tenant)
        for router, declared in stored.topology.routers.items() if here else ():
            zone = stored.zones.get(f"routers/{router}", 0)
            if zone:
                found[zone] = User(Owner(name, f"routers/{router}"), declared.tenant)
    return found


def shares(
    table: int, tenants: Mapping[int, str], used: Mapping[int, int], routers: Set[int] = frozenset()
) -> dict[int, int]:
    """Zone -> maximum number of connections. tenants: zone -> tenant of its interface. used: connections now.

    routers: zones with the connections of many endpoints (NAT), which may have all of the tenant's part.

    No limit is below what is used, and what is used counts for the tenant's part: so a tenant that fills one
    interface after the other has no more of the table than one that fills all at once.
    """
    zones: dict[str, list[int]] = {}
    for zone, tenant in sorted(tenants.items()):
        zones.setdefault(tenant, []).append(zone)
    if len(zones) < 2 or table < INTERFACE:
        return {}
    found = {}
    for own in zones.values():
        reserved = table // TENANT // 2 // len(own)
        taken = {zone: max(reserved, used.get(zone, 0)) for zone in own}
        free = max(0, table // TENANT - sum(taken.values()))
        weights = {zone: used.get(zone, 0) + FEW for zone in own}
        total = sum(weights.values())
        found.update({zone: taken[zone] + free * weights[zone] // total for zone in own})
    return {
        zone: min(table // (TENANT if zone in routers else INTERFACE), most) for zone, most in found.items()
    }


class ZoneLimiter(Worker, Watcher):
    """Updates limits now and then, and after a pass with other interfaces or a new switch. Thread-safe."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, appctl: Callable[..., str]) -> None:
        super().__init__("connection limits", self._look, SETTLE_SECONDS)
        self._read = read
        self._loop = loop
        self._appctl = appctl
        self._given: dict[str, set[int]] = {}
        self._full: set[Owner] = set()
        self._unable: set[str] = set()
        self._users = Latest(users_of, lambda intent, _: chain(*map(zone_parts, intent.values())))
        self._shared: Mapping[int, User] | None = None
        self._due = 0.0

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        if pass_changes.changes or pass_changes.flows:  # more than the flows of a changed rule
            self._due = 0.0
        if after.changes:
            self.wake()

    def _look(self) -> float:
        """Update all limits. Raises Unreachable to be retried."""
        users = self._users(self._read(), self._loop.host)
        now = time.monotonic()
        if users is self._shared and now < self._due:
            return self._due - now
        self._shared, self._due = None, now + LOOK_SECONDS
        tenants = {zone: user.tenant for zone, user in users.items()}
        routers = {zone for zone, user in users.items() if user.owner.entity.startswith("routers/")}
        for kind, bridge in bridge_of_each(self._loop.snapshot().last_pass.desired.ovs.bridges).items():
            limits = ZoneLimits(kind, self._appctl)
            try:
                there = self._share(limits, self._given.setdefault(kind, set()), tenants, routers)
            except UserError as error:
                if kind not in self._unable:
                    self._unable.add(kind)
                    LOG.warning(
                        (
                            "cannot set connection limits on datapath '%s', so one tenant can fill the "
                            "connection table that all tenants share: %s"
                        ),
                        kind,
                        error,
                        extra={"bridge": bridge},
                    )
            else:
                self._tell({users[zone].owner: one.most for zone, one in there.items() if one.full})
        self._shared = users
        return LOOK_SECONDS

    def _share(
        self, limits: ZoneLimits, given: set[int], tenants: Mapping[int, str], routers: Set[int]
    ) -> dict[int, ZoneCount]:
        """Set and lift limits. given: zones that have limits of ours. Returns their counts and new limits."""
        there = limits.read()
        wanted = shares(limits.table(), tenants, {zone: one.used for zone, one in there.items()}, routers)
        had = {zone: one.most for zone, one in there.items()}
        limits.limit({zone: most for zone, most in wanted.items() if had.get(zone) != most})
        limits.lift((given | tenants.keys()) & there.keys() - wanted.keys())
        given.clear()
        given.update(wanted)
        return {zone: one._replace(most=wanted[zone]) for zone, one in there.items() if zone in wanted}

    def _tell(self, full: dict[Owner, int]) -> None:
        """Warn of interfaces at their limit, once each."""
        for owner in full.keys() - self._full:
            LOG.warning(
                "%s has reached its limit of %d connections, so new connections are not tracked",
                owner.entity, full[owner], extra=about(owner),
            )  # fmt: skip
        self._full = set(full)
