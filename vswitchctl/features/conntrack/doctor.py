"""Report full conntrack zones, a crowded conntrack table, and connection limits that do not work."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.drivers.conntrack.zone_limits import ZoneLimits
from vswitchctl.errors import UserError
from vswitchctl.features.conntrack.quotas import find_zone_owners
from vswitchctl.features.conntrack.table_sharing import CROWDED
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.reconcile.reused_zones import bridge_by_datapath

RESIZE_COMMANDS = {
    "netdev": "ovs-appctl dpctl/ct-set-maxconns SIZE",
    "system": "sysctl -w net.netfilter.nf_conntrack_max=SIZE",
}
"""These commands raise the size of the conntrack table, for each datapath type."""


def connection_limit_warning(owner: Owner, zone: ZoneCount, datapath: str, source: str | None) -> FindingView:
    """Return the warning for an interface that has reached its connection limit.

    `source` is the 'file:line' at which the interface is declared, if known.
    """
    end = split_entity(owner.entity).name
    return FindingView(
        area="switch",
        check="connections of an interface",
        level="warning",
        found=(
            f"interface {end} has {zone.used} connections and has used up its share of the connection "
            "table, so new connections fail"
        ),
        remedy=(
            f"list the connections with 'vswitchctl conns {end}'. Each interface is limited to a "
            "fraction of the connection table. To allow more connections, choose a larger SIZE for "
            f"the table and run: {RESIZE_COMMANDS[datapath]}"
        ),
        topology=owner.topology,
        entity=owner.entity,
        source=source,
    )


def _unreadable_limits_warning(datapath: str, error: UserError) -> FindingView:
    return FindingView(
        area="switch",
        check="connection limits",
        level="warning",
        found=(
            f"cannot read the connection limits of datapath '{datapath}', so one tenant may be able to fill "
            f"the connection table that all tenants share: {error.message}"
        ),
        remedy=(
            "look for the cause in the log of ovs-vswitchd. The kernel datapath needs a kernel with "
            "CONFIG_NETFILTER_CONNCOUNT. To run without limits, set VSWITCHCTL_CONNECTION_LIMITS=off"
        ),
    )


def _crowded_table_warnings(limits: ZoneLimits) -> Iterator[FindingView]:
    table = limits.table()
    total = limits.total()
    if table and total >= table * CROWDED:
        yield FindingView(
            area="switch",
            check="connection limits",
            level="warning",
            found=(
                f"{total} of the {table} entries of the kernel's connection table are in use, so connection "
                "limits apply, which slow down the new connections of busy interfaces"
            ),
            remedy=f"choose a larger SIZE for the table and run: {RESIZE_COMMANDS['system']}",
        )


def _check_connection_limits(host: RunningHost) -> Iterator[FindingView]:
    """Warn of each interface that has reached its limit of connections, and of problems with the limits."""
    holders = find_zone_owners(host.intent, host.name)
    needs_limits = host.connection_limits != "off" and len({holder.tenant for holder in holders.values()}) > 1
    for datapath in bridge_by_datapath(host.desired.ovs.bridges):
        limits = ZoneLimits(datapath, host.appctl)
        try:
            counts = limits.read(holders)
        except UserError as error:
            if needs_limits:
                yield _unreadable_limits_warning(datapath, error)
            continue
        if needs_limits and datapath == "system":
            yield from _crowded_table_warnings(limits)
        for zone, limit in sorted(counts.items()):
            if limit.full:
                owner = holders[zone].owner
                source = host.intent[owner.topology].sources.get(owner.entity)
                yield connection_limit_warning(owner, limit, datapath, source)


HOOKS = DoctorHooks(switch_checks=(_check_connection_limits,))
