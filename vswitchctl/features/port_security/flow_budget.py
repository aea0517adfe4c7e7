"""Limit the number of additional MAC/IP address pairs that port security must permit."""

from __future__ import annotations

from collections import Counter

from vswitchctl.compiler.flow_limits import BudgetHooks, FlowLimit, Usage
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.topology import Interface, Topology
from vswitchctl.topology.loading.marked_data import Path

MAX_ALLOWED_PAIRS = 20_000
"""The maximum number of additional MAC/IP address pairs that port security permits per topology."""


def _count_addresses(topology: Topology, interface: Interface) -> int:
    """Count the IP addresses of an interface. With automatic addresses, it may get one from each subnet."""
    network = topology.networks.get(interface.network)
    if network is None or interface.chosen is None:
        return len(interface.ip)
    return max(len(interface.ip), len(network.subnets))


def _measure_allowed_pairs(topology: Topology) -> Usage:
    """Count the additional MAC/IP address pairs for which port security needs flows.

    For example, an interface with 2 MAC addresses under `allowed` and 3 IP addresses has 6 pairs.
    """
    pairs = Counter[Path]()
    for end, interface in topology.endpoints().items():
        if interface.allowed:
            node, name = split_end(end)
            macs = {pair.mac for pair in interface.allowed if pair.mac is not None}
            address_count = _count_addresses(topology, interface)
            pairs["nodes", node, "interfaces", name, "allowed"] = len(macs) * address_count
    for name, spec in topology.networks.items():
        for group_name, group in spec.portgroups.items():  # Assume one NIC per port group.
            macs = {pair.mac for pair in group.allowed if pair.mac is not None}
            if macs:
                pairs["networks", name, "portgroups", group_name, "allowed"] = len(macs) * len(spec.subnets)
    if not pairs:
        return Usage()
    largest_list, _ = pairs.most_common(1)[0]
    return Usage(pairs.total(), largest_list)


_LIMIT = FlowLimit(
    MAX_ALLOWED_PAIRS,
    _measure_allowed_pairs,
    (
        "this topology has too many MAC/IP address pairs in its 'allowed' lists: there are "
        "{amount} pairs, but the limit is {limit}"
    ),
    (
        "list fewer MAC addresses under 'allowed' on this interface, or set 'port_security: false' "
        "on it. This interface has the most combinations of MAC and IP addresses"
    ),
    order=40,
)

HOOKS = BudgetHooks(limits=(_LIMIT,))
