"""List the libvirt networks that a host should have."""

from __future__ import annotations

from vswitchctl.model.document.placement import HOME
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.members import OwnNetwork, libvirt_names, network_bridge, network_uuid
from vswitchctl.model.state.resources import Owner
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.members import bridge_for


def own_networks(host: str, *stored: Stored) -> dict[Owner, OwnNetwork]:
    """By their entity, the networks that libvirt should have on a host with a bridge of their topology.

    Of several with one name, which `claims` rules out, the first.
    """
    found, taken = dict[Owner, OwnNetwork](), set[str]()
    for one in sorted(stored, key=lambda one: one.topology.name):
        topology = one.declared
        names = libvirt_names(topology)
        if not names or not one.concerns(host):
            continue
        mtus = network_mtus(topology)
        place = host if topology.hosts else HOME
        for network, name in names.items():
            if name not in taken and bridge_for(topology, network, place) is not None:
                taken.add(name)
                found[Owner(topology.name, f"networks/{network}")] = OwnNetwork(
                    name,
                    network_uuid(topology.name, network),
                    network_bridge(topology.name, network),
                    mtus[network],
                    tuple(sorted(topology.networks[network].portgroups)),
                )
    return found
