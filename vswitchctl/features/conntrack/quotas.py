"""Divide a conntrack table among tenants and their zones.

A tenant or its NAT router may use 50% of the entries, and one interface may use 12.5%. No limits apply if
there is only one tenant.

Half of a tenant's quota is split equally among its interfaces. The other half is split by usage, so busy
servers get more entries.
"""

from collections.abc import Mapping, Set

from vswitchctl.model.state.holders import Holder
from vswitchctl.model.state.intent import Intent
from vswitchctl.topology.queries.number_holders import HostZones

TENANT_DIVISOR = 2
"""A tenant may use half of the conntrack table."""
INTERFACE_DIVISOR = 8
"""A single interface may use an eighth of the conntrack table."""

MAX_BASE_WEIGHT = 256
BASE_WEIGHT_DIVISOR = 8
"""A base weight is added to each interface's connection count, so that idle ones get some spare entries too.

It is at most an eighth of an interface's equal share. Otherwise, thousands of idle interfaces would outweigh
a busy one.
"""


def find_zone_owners(intent: Intent, host: str) -> dict[int, Holder]:
    """Map each conntrack zone that needs a limit on a host to its interface or NAT router."""
    return {zone: claims[0] for zone, claims in HostZones(intent, host).present.items()}


def group_by_tenant(tenants: Mapping[int, str]) -> dict[str, list[int]]:
    """Return the zones of each tenant. `tenants` maps each zone to its tenant."""
    zones: dict[str, list[int]] = {}
    for zone, tenant in sorted(tenants.items()):
        zones.setdefault(tenant, []).append(zone)
    return zones


def calculate_zone_limits(
    table: int,
    tenants: Mapping[int, str],
    used: Mapping[int, int],
    routers: Set[int] = frozenset(),
    earlier: Mapping[int, int] = frozendict(),
) -> dict[int, int]:
    """Return the connection limit of each conntrack zone.

    - `table` is the number of entries to divide.
    - `tenants` maps each zone to its tenant.
    - `used` maps each zone to its current number of connections.
    - `routers` lists the zones of NAT routers, which serve many VMs and may use a tenant's whole quota.
    - `earlier` maps each zone to the connections that it had before the limits began. They show which zones
      are busy, but do not count against a quota.

    A limit covers at least the zone's existing connections, up to the per-zone maximum. Existing connections
    count against the tenant's quota, so filling one interface after another does not bypass the quota.
    """
    zones = group_by_tenant(tenants)
    is_too_small = table < INTERFACE_DIVISOR  # An interface would get no entry at all.
    if len(zones) < 2 or is_too_small:
        return {}
    tenant_quota = table // TENANT_DIVISOR
    interface_quota = table // INTERFACE_DIVISOR
    limits = {}
    for tenant_zones in zones.values():
        equal_share = max(1, tenant_quota // 2 // len(tenant_zones))  # The limit 0 would mean no limit.
        allocated = {zone: max(equal_share, used.get(zone, 0)) for zone in tenant_zones}
        spare = max(0, tenant_quota - sum(allocated.values()))
        base_weight = min(MAX_BASE_WEIGHT, max(1, equal_share // BASE_WEIGHT_DIVISOR))
        weights = {zone: max(used.get(zone, 0), earlier.get(zone, 0)) + base_weight for zone in tenant_zones}
        total_weight = sum(weights.values())
        for zone in tenant_zones:
            maximum = tenant_quota if zone in routers else interface_quota
            limits[zone] = min(maximum, allocated[zone] + spare * weights[zone] // total_weight)
    return limits
