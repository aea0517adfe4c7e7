"""Limit conntrack entries, so that no tenant can fill the shared table.

A tenant or its NAT router may use 50% of the table, and one interface may use 12.5%. No limits apply if there
is only one tenant.

Half of a tenant's quota is split equally among its interfaces. The other half is split by usage, so busy
servers get more entries.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Mapping, Set

from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.errors import UserError
from vswitchctl.logs import about
from vswitchctl.memo import Latest
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_by_datapath
from vswitchctl.topology.queries.number_holders import HostZones
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

TENANT_DIVISOR, INTERFACE_DIVISOR = 2, 8
"""A tenant may use half of the conntrack table, and a single interface may use an eighth."""

BASE_WEIGHT = 256
"""The number that is added to each interface's connection count when limits are calculated.

It ensures that idle interfaces also get some of the spare conntrack entries.
"""

UPDATE_INTERVAL = 10.0
"""The conntrack table's size is polled at this interval in seconds, as resizing sends no event."""

SETTLE_SECONDS = 0.5
"""The connection limits are updated this many seconds after a change.

A new switch or interface has no limit during this delay.
"""


def find_zone_owners(intent: Intent, host: str) -> dict[int, Holder]:
    """Map each conntrack zone that needs a limit on a host to its interface or NAT router."""
    return {zone: claims[0] for zone, claims in HostZones(intent, host).present.items()}


def calculate_zone_limits(
    table: int, tenants: Mapping[int, str], used: Mapping[int, int], routers: Set[int] = frozenset()
) -> dict[int, int]:
    """Return the connection limit of each conntrack zone.

    - `table` is the size of the conntrack table.
    - `tenants` maps each zone to its tenant.
    - `used` maps each zone to its current number of connections.
    - `routers` lists the zones of NAT routers, which serve many VMs and may use a tenant's whole quota.

    A limit covers at least the zone's existing connections, up to the per-zone maximum. Existing connections
    count against the tenant's quota, so filling one interface after another does not bypass the quota.
    """
    zones: dict[str, list[int]] = {}
    for zone, tenant in sorted(tenants.items()):
        zones.setdefault(tenant, []).append(zone)
    if len(zones) < 2 or table < INTERFACE_DIVISOR:
        return {}
    limits = {}
    for tenant_zones in zones.values():
        reserved = table // TENANT_DIVISOR // 2 // len(tenant_zones)
        allocated = {zone: max(reserved, used.get(zone, 0)) for zone in tenant_zones}
        free = max(0, table // TENANT_DIVISOR - sum(allocated.values()))
        weights = {zone: used.get(zone, 0) + BASE_WEIGHT for zone in tenant_zones}
        total = sum(weights.values())
        limits.update({zone: allocated[zone] + free * weights[zone] // total for zone in tenant_zones})
    return {
        zone: min(table // (TENANT_DIVISOR if zone in routers else INTERFACE_DIVISOR), limit)
        for zone, limit in limits.items()
    }


class ZoneLimiter(Worker, Watcher):
    """A thread-safe worker that updates the conntrack limits periodically and after switch changes."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle, appctl: Callable[..., str]) -> None:
        super().__init__("connection limits", self._look, SETTLE_SECONDS)
        self._read = read
        self._loop = loop
        self._appctl = appctl
        self._limited_zones: dict[str, set[int]] = {}
        self._full: set[Owner] = set()
        self._unsupported_datapaths: set[str] = set()
        self._users = Latest(find_zone_owners, HostZones.inputs)
        self._last_users: Mapping[int, Holder] | None = None
        self._due = 0.0

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if the reconcile pass has changed anything."""
        # Recalculate the conntrack limits after any change to the switch, except an ACL rule edit.
        if pass_changes.changes or pass_changes.flows:
            self._due = 0.0
        if after.changes:
            self.wake()

    def _look(self) -> float:
        """Update the limits of all conntrack zones, and return the seconds until the next update.

        The worker tries again if this method raises Unreachable.
        """
        users = self._users(self._read(), self._loop.host)
        now = time.monotonic()
        if users == self._last_users and now < self._due:
            return self._due - now
        self._last_users, self._due = None, now + UPDATE_INTERVAL
        tenants = {zone: user.tenant for zone, user in users.items()}
        routers = {zone for zone, user in users.items() if user.owner.entity.startswith("routers/")}
        full: dict[Owner, int] = {}
        for datapath, bridge in bridge_by_datapath(
            self._loop.snapshot().last_pass.desired.ovs.bridges
        ).items():
            limits = ZoneLimits(datapath, self._appctl)
            try:
                counts = self._share(
                    limits, self._limited_zones.setdefault(datapath, set()), tenants, routers
                )
            except UserError as error:
                if datapath not in self._unsupported_datapaths:
                    self._unsupported_datapaths.add(datapath)
                    LOG.warning(
                        (
                            "cannot set connection limits on datapath '%s', so one tenant can fill the "
                            "connection table that all tenants share: %s"
                        ),
                        datapath,
                        error,
                        extra={"bridge": bridge},
                    )
            else:
                full |= {users[zone].owner: count.most for zone, count in counts.items() if count.full}
        self._warn_of_full_zones(full)
        self._last_users = users
        return UPDATE_INTERVAL

    def _share(
        self, limits: ZoneLimits, given: set[int], tenants: Mapping[int, str], routers: Set[int]
    ) -> dict[int, ZoneCount]:
        """Update a datapath's conntrack limits, and return each zone's usage and new limit.

        `given` is the set of zones that have a limit. It is updated in place.
        """
        counts = limits.read()
        new_limits = calculate_zone_limits(
            limits.table(), tenants, {zone: count.used for zone, count in counts.items()}, routers
        )
        old_limits = {zone: count.most for zone, count in counts.items()}
        limits.limit({zone: limit for zone, limit in new_limits.items() if old_limits.get(zone) != limit})
        limits.lift((given | tenants.keys()) & counts.keys() - new_limits.keys())
        given.clear()
        given.update(new_limits)
        return {
            zone: count._replace(most=new_limits[zone])
            for zone, count in counts.items()
            if zone in new_limits
        }

    def _warn_of_full_zones(self, full: dict[Owner, int]) -> None:
        """Log a warning for each interface that has newly reached its connection limit."""
        for owner in full.keys() - self._full:
            LOG.warning(
                "%s has reached its limit of %d connections, so new connections are not tracked",
                owner.entity, full[owner], extra=about(owner),
            )  # fmt: skip
        self._full = set(full)
