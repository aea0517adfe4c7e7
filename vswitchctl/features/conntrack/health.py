"""Report full conntrack zones and a crowded conntrack table."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.errors import UserError
from vswitchctl.features.conntrack.quotas import find_zone_owners
from vswitchctl.features.conntrack.table_sharing import CROWDED
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.reused_zones import bridge_by_datapath
from vswitchctl.shell_words import shell_word

RESIZE_COMMANDS = {
    "netdev": "ovs-appctl dpctl/ct-set-maxconns SIZE",
    "system": "sysctl -w net.netfilter.nf_conntrack_max=SIZE",
}
"""These commands raise the size of the conntrack table, for each datapath type."""


def connection_limit_warning(owner: Owner, zone: ZoneCount, datapath: str, source: str | None) -> Fault:
    """Return the warning for an interface that has reached its connection limit.

    `source` is the 'file:line' at which the interface is declared, if known.
    """
    end = split_entity(owner.entity).name
    return Fault(
        area="switch",
        check="connections of an interface",
        severity=Health.DEGRADED,
        reason=(
            f"interface {end} has {zone.used} connections and has used up its share of the connection "
            "table, so new connections fail"
        ),
        remedy=(
            f"list the connections with 'vswitchctl conns {shell_word(end)}'. Each interface is limited to a "
            "fraction of the connection table. To allow more connections, choose a larger SIZE for "
            f"the table and run: {RESIZE_COMMANDS[datapath]}"
        ),
        topology=owner.topology,
        entity=owner.entity,
        source=source,
    )


def _crowded_table_warnings(limits: ZoneLimits) -> Iterator[Fault]:
    table = limits.table()
    total = limits.total()
    if table and total >= table * CROWDED:
        yield Fault(
            area="switch",
            check="connection limits",
            severity=Health.DEGRADED,
            reason=(
                f"{total} of the {table} entries of the kernel's connection table are in use, so connection "
                "limits apply, which slow down the new connections of busy interfaces"
            ),
            remedy=f"choose a larger SIZE for the table and run: {RESIZE_COMMANDS['system']}",
            concern=concerning("in-force", extent=total, margin=total / 10),
        )


def check_connection_limits(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Warn of each interface that has reached its limit of connections, and of a crowded table."""
    holders = find_zone_owners(snapshot.intent, snapshot.host)
    tenants = {holder.tenant for holder in holders.values()}
    needs_limits = sources.settings().connection_limits != "off" and len(tenants) > 1
    for datapath in bridge_by_datapath(snapshot.last_pass.desired.ovs.bridges):
        limits = ZoneLimits(datapath, sources.appctl)
        try:
            counts = limits.read(holders)
        except UserError:  # The setting `ConnectionLimits` warns about that.
            continue
        if needs_limits and datapath == "system":
            yield from _crowded_table_warnings(limits)
        for zone, limit in sorted(counts.items()):
            if limit.full:
                owner = holders[zone].owner
                source = snapshot.intent[owner.topology].sources.get(owner.entity)
                yield connection_limit_warning(owner, limit, datapath, source)


HOOKS = HealthHooks(
    lambda sources: FeatureHealth((check_on_request(partial(check_connection_limits, sources)),))
)
