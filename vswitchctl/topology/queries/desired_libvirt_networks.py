"""List the libvirt networks that a host should have."""

from __future__ import annotations

from vswitchctl.model.document.placement import HOME
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.members import ManagedLibvirtNetwork, libvirt_names, network_bridge, network_uuid
from vswitchctl.model.state.resources import Owner
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.members import choose_member_bridge


def list_desired_libvirt_networks(host: str, *stored: Stored) -> dict[Owner, ManagedLibvirtNetwork]:
    """Return the libvirt networks of all topologies that have a bridge on the host.

    If two networks have the same libvirt name, the first wins. `intent/allocation.py` normally prevents such
    duplicates.
    """
    networks, used_names = dict[Owner, ManagedLibvirtNetwork](), set[str]()
    for entry in sorted(stored, key=lambda entry: entry.topology.name):
        topology = entry.declared
        names = libvirt_names(topology)
        if not names or not entry.concerns(host):
            continue
        mtus = network_mtus(topology)
        place = host if topology.hosts else HOME
        for network, name in names.items():
            if name not in used_names and choose_member_bridge(topology, network, place) is not None:
                used_names.add(name)
                networks[Owner(topology.name, f"networks/{network}")] = ManagedLibvirtNetwork(
                    name,
                    network_uuid(topology.name, network),
                    network_bridge(topology.name, network),
                    mtus[network],
                    tuple(sorted(topology.networks[network].portgroups)),
                )
    return networks
