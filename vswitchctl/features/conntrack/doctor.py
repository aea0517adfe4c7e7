"""Report the interfaces that have reached their limit of conntrack entries."""

from __future__ import annotations

from collections.abc import Iterator

from vswitchctl.diagnostics.doctor.feature_hooks import DoctorHooks, RunningHost
from vswitchctl.drivers.conntrack.zone_limits import read_zone_limits
from vswitchctl.features.conntrack.zone_limits import find_zone_owners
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
    end = owner.entity.partition("/")[2]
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


def _check_connection_limits(host: RunningHost) -> Iterator[FindingView]:
    """Warn of each interface that has reached its limit of connections."""
    owners = {zone: user.owner for zone, user in find_zone_owners(host.intent, host.name).items()}
    for datapath in bridge_by_datapath(host.desired.ovs.bridges):
        for zone, limit in sorted(read_zone_limits(datapath, host.appctl).items()):
            if limit.full and (owner := owners.get(zone)) is not None:
                source = host.intent[owner.topology].sources.get(owner.entity)
                yield connection_limit_warning(owner, limit, datapath, source)


HOOKS = DoctorHooks(switch_checks=(_check_connection_limits,))
