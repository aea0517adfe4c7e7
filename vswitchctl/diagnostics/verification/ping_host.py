"""Let the host ping from its address on an external Linux bridge, as if that were a host port."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from vswitchctl.drivers.netlink.host_network import read_host_network
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import HostPort, Interface, LinuxBridge

HOST: Final = "host"


def with_host_node(stored: Stored, host: str) -> Stored:
    """Add the node `host` to a topology that has an external bridge on this host, and no such node."""
    topology = stored.topology
    interfaces = {}
    tenant = ""
    for name, node in local_part(topology, host, stored.home).nodes.items():
        if type(node) is not LinuxBridge or not node.external:
            continue
        device = read_host_network().interface(node.device or name)
        if device is not None and device.addresses:
            interfaces[device.name] = Interface(network=node.network, ip=tuple(map(str, device.addresses)))
            tenant = topology.networks[node.network].tenant
    if not interfaces or HOST in topology.nodes:
        return stored
    port = HostPort(
        kind="host-port", tenant=tenant, host=host if topology.hosts else None, interfaces=interfaces
    )
    return replace(stored, topology=topology.model_copy(update={"nodes": {**topology.nodes, HOST: port}}))
