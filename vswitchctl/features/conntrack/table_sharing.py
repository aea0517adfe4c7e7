"""Keep the connection limits of one datapath.

The daemon enforces a tenant's quota with a limit on each zone, and redistributes it every 10 seconds.

Why the kernel has limits only on demand
----------------------------------------
The userspace datapath keeps a counter for each limited zone, but the kernel keeps a list of its connections.
For a new connection, it looks up every entry of that list under a spinlock (`__nf_conncount_add` in
`net/netfilter/nf_conncount.c`). It does so at most once per timer tick, so the connection rate suffers less
than the latency of all packets on that CPU.

By default, the kernel's limits therefore begin when half of the table is in use, and end below three eighths.
That has these risks:

- The table fills between two checks. The daemon reads `nf_conntrack_count` so often that a million new
  connections per second cannot exceed five eighths. For an empty table of 262,144 entries, that is every 160
  ms, and the shortest interval is 20 ms.
- The kernel does not count connections from before a limit. The limits divide only the free half, so a tenant
  can add a quarter of the table to what it had.
- A busy server gets the share of an idle one. After setting the first limits, the daemon lists the table once
  and gives the spare entries to the busiest zones.
- The table fills up to seven eighths all the same. A tenant that holds more than three quarters is cut back
  to half, because established connections would stay for five days. The entries that would expire first are
  deleted.
- Ended connections stay in the kernel's list, and count against the next limit. Each query removes a few, so
  the daemon queries an unlimited zone for as long as its count falls.
"""

import logging
import math
import time
from collections.abc import Mapping
from typing import Final

from vswitchctl.drivers.conntrack import kernel_usage
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.features.conntrack.quotas import TENANT_DIVISOR, calculate_zone_limits, group_by_tenant
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.holders import Holder
from vswitchctl.runtime.logs import about

LOG = logging.getLogger(__name__)

CROWDED = 1 / 2
"""The kernel's limits begin when this part of its table is in use."""
RELIEVED = 3 / 8
"""The kernel's limits end when less than this part of its table is in use."""

FASTEST_FILL_RATE = 1_000_000
"""The highest number of new connections per second for which the checks are frequent enough."""
MAX_OVERSHOOT = 1 / 8
"""At `FASTEST_FILL_RATE`, the table grows by this part beyond `CROWDED` before a check."""

MIN_CHECK_INTERVAL = 0.02
MAX_CHECK_INTERVAL = 1.0

NEARLY_FULL = 7 / 8
EXCESSIVE = 3 / 4
"""If the table is `NEARLY_FULL`, a tenant that holds more than this part of it loses entries."""

CENSUS_PAUSE_FACTOR: Final = 10
"""After the daemon has listed a nearly full table, it waits this many times as long before the next list."""


class StandingLimits:
    """Limits that always apply, and that divide the whole table.

    The methods raise Unreachable if ovs-vswitchd does not reply, and UserError if the datapath refuses.
    """

    def __init__(self, limits: ZoneLimits) -> None:
        self._limits = limits
        self._limited: set[int] = set()
        self._counts: dict[int, ZoneCount] = {}

    def update(self, owners: Mapping[int, Holder]) -> dict[int, ZoneCount]:
        """Adapt the limits to the owners of the zones, and return each limited zone's usage and limit."""
        return self._divide(self._limits.table(), owners, earlier={})

    @property
    def check_needs_switch(self) -> bool:
        """Return whether the next `check` may wait for ovs-vswitchd."""
        return False

    def check(self) -> float:
        """Do the cheap work between two updates, and return the seconds until the next check.

        The result 0 asks for an update at once.
        """
        return math.inf

    def leave(self, owners: Mapping[int, Holder]) -> None:
        """Prepare the limits for a time without the daemon."""

    def _remove_limits(self, owners: Mapping[int, Holder]) -> dict[int, ZoneCount]:
        """Remove all limits. Like `_divide`, this stores the current counts in `_counts`."""
        return self._divide(0, owners, earlier={})

    def _divide(
        self, entries: int, owners: Mapping[int, Holder], earlier: Mapping[int, int]
    ) -> dict[int, ZoneCount]:
        """Divide a number of entries among the zones. With 0 entries, remove all limits.

        `earlier` has the number of connections that each zone had before the limits began.
        """
        counts = self._limits.read(self._limited | owners.keys())
        self._counts = counts
        usage = {zone: count.used for zone, count in counts.items()}
        router_zones = {zone for zone, holder in owners.items() if Section.ROUTERS.has(holder.owner.entity)}
        new_limits = calculate_zone_limits(entries, _tenants(owners), usage, router_zones, earlier)
        old_limits = {zone: count.most for zone, count in counts.items() if count.most}
        self._replace_limits(old_limits, new_limits)
        return {
            zone: count._replace(most=new_limits[zone])
            for zone, count in counts.items()
            if zone in new_limits
        }

    def _replace_limits(self, old: Mapping[int, int], new: Mapping[int, int]) -> None:
        # If one of the commands fails, any zone of either set may be left with a limit.
        self._limited = old.keys() | new.keys()
        self._limits.replace(old, new)
        self._limited = set(new)


class NoLimits(StandingLimits):
    """Removes the limits that an earlier daemon has set."""

    def update(self, owners: Mapping[int, Holder]) -> dict[int, ZoneCount]:
        return self._remove_limits(owners)


class LimitsOnDemand(StandingLimits):
    """Limits that apply only while the kernel's table is crowded, and that divide the rest of the table.

    For a new connection in a limited zone, the kernel looks up every connection that it has counted in that
    zone (__nf_conncount_add in net/netfilter/nf_conncount.c). It counts only those that were opened under a
    limit. The methods also raise ApplyError or OSError if the kernel does not list its table.
    """

    def __init__(self, limits: ZoneLimits) -> None:
        super().__init__(limits)
        self._is_shared = False
        self._is_crowded = False
        # This has the connection count of each zone at the time when the limits began.
        self._counts_at_start: Mapping[int, int] = {}
        # This has the counts that the kernel still reports after the limits have ended.
        self._leftover_counts: dict[int, int] = {}
        self._next_census = 0.0

    def update(self, owners: Mapping[int, Holder]) -> dict[int, ZoneCount]:
        table = self._limits.table()
        total = self._limits.total()
        self._is_shared = table > 0 and _has_several_tenants(owners)
        threshold = RELIEVED if self._is_crowded else CROWDED
        if not self._is_shared or total < table * threshold:
            self._remove_limits(owners)
            self._is_crowded = False
            self._counts_at_start = {}
            self._leftover_counts = {zone: count.used for zone, count in self._counts.items() if count.used}
            return {}
        if not self._is_crowded:
            self._begin(table, owners)
        if total >= table * NEARLY_FULL and time.monotonic() >= self._next_census:
            self._take_back(table, owners)
        return self._divide(_entries_to_divide(table), owners, self._counts_at_start)

    @property
    def check_needs_switch(self) -> bool:
        return bool(self._leftover_counts)

    def check(self) -> float:
        if self._is_crowded or not self._is_shared:
            return math.inf
        table = self._limits.table()
        total = self._limits.total()
        if not table:
            return math.inf
        if total >= table * CROWDED:
            return 0.0
        self._forget_ended_connections()
        seconds = (table * (CROWDED + MAX_OVERSHOOT) - total) / FASTEST_FILL_RATE
        return min(max(seconds, MIN_CHECK_INTERVAL), MAX_CHECK_INTERVAL)

    def leave(self, owners: Mapping[int, Holder]) -> None:
        if _has_several_tenants(owners) and not self._is_crowded:
            table = self._limits.table()
            self._begin(table, owners)
            self._divide(_entries_to_divide(table), owners, self._counts_at_start)

    def _begin(self, table: int, owners: Mapping[int, Holder]) -> None:
        """Limit all zones first, because it takes much longer to find out which of them are busy."""
        self._divide(_entries_to_divide(table), owners, earlier={})
        self._is_crowded = True
        self._counts_at_start = kernel_usage.count_by_zone()

    def _forget_ended_connections(self) -> None:
        """Make the kernel forget the ended connections that it has counted under an earlier limit.

        They would count against the next limit. Each query removes only a few (nf_conncount_gc_list).
        """
        counts = self._limits.read(self._leftover_counts)
        self._leftover_counts = {
            zone: count.used for zone, count in counts.items() if 0 < count.used < self._leftover_counts[zone]
        }

    def _take_back(self, table: int, owners: Mapping[int, Holder]) -> None:
        """Cut a tenant back to its quota if it has filled the table before the limits could begin."""
        began = time.monotonic()
        counts = kernel_usage.count_by_zone()
        for tenant, zones in group_by_tenant(_tenants(owners)).items():
            held = sum(counts[zone] for zone in zones)
            if held > table * EXCESSIVE:
                deleted = kernel_usage.evict(set(zones), held - table // TENANT_DIVISOR)
                busiest = owners[max(zones, key=counts.__getitem__)].owner
                LOG.warning(
                    "tenant '%s' held %d of the %d entries of the connection table, so %d of its connections "
                    "were deleted to make room for other tenants. %s had the most connections",
                    tenant,
                    held,
                    table,
                    deleted,
                    busiest.entity,
                    extra=about(busiest),
                )
        now = time.monotonic()
        self._next_census = now + CENSUS_PAUSE_FACTOR * (now - began)


def create_sharing(mode: str, datapath: str, limits: ZoneLimits) -> StandingLimits:
    """Return the limits that the setting `connection_limits` selects for a datapath type."""
    if mode == "off":
        return NoLimits(limits)
    if mode == "auto" and datapath == "system":
        return LimitsOnDemand(limits)
    return StandingLimits(limits)


def _entries_to_divide(table: int) -> int:
    """Return the number of entries that are still free when the limits begin."""
    return int(table * (1 - CROWDED))


def _has_several_tenants(owners: Mapping[int, Holder]) -> bool:
    return len(set(_tenants(owners).values())) > 1


def _tenants(owners: Mapping[int, Holder]) -> dict[int, str]:
    return {zone: holder.tenant for zone, holder in owners.items()}
