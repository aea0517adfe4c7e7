"""Interfaces that have reached their limit of conntrack entries."""

from __future__ import annotations

from vswitchctl.model.state.conntrack import ZoneCount
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.doctor import FindingView

SETTINGS = {
    "netdev": "ovs-appctl dpctl/ct-set-maxconns SIZE",
    "system": "sysctl -w net.netfilter.nf_conntrack_max=SIZE",
}
"""What raises the limit of the whole table, by type of datapath."""


def full_interface(owner: Owner, zone: ZoneCount, datapath: str, source: str | None) -> FindingView:
    """source: 'file:line' of the interface, where known."""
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
            f"the table and run: {SETTINGS[datapath]}"
        ),
        topology=owner.topology,
        entity=owner.entity,
        source=source,
    )
