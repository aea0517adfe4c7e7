"""Physical LANs behind the Linux bridges of an imported host: devices with VLANs in these. Pure."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.topology import Lan, LinuxBridge, Topology

NAME_MAX = 63
"""The longest name of an entity: model.topology.Name."""


def with_lans(topology: Topology, uses: Mapping[str, DeviceUse]) -> Topology:
    """The topology with a node of kind 'lan' for each device with VLANs that are ports of its Linux bridges.

    uses: of all devices of the host. The nodes are linked to nothing, so they change nothing.
    """
    networks = {name: node.network for name, node in topology.nodes.items() if isinstance(node, LinuxBridge)}
    nodes = dict(topology.nodes)
    for device, use in sorted(uses.items()):
        trunk, bridges = dict[str, int](), list[str]()
        for name, tag in sorted(use.vlans.items(), key=lambda item: (item[1], item[0])):
            bridge = uses[name].master if name in uses else ""
            network = networks.get(bridge)
            if network is not None and network not in trunk and tag not in trunk.values():
                trunk[network] = tag
                bridges.append(bridge)
        if trunk:
            nodes[unused(f"lan-{device}", nodes)] = lan_node(device, trunk, bridges)
    return topology.model_copy(update={"nodes": nodes})


def lan_node(device: str, trunk: Mapping[str, int], bridges: Sequence[str]) -> Lan:
    """The physical LAN behind a device. bridges: those of the host that lead there."""
    text = (
        f"the host already reaches this LAN through existing bridges ({', '.join(bridges)}). If you add a "
        "bridge, link it either to this LAN or to the existing bridges, but not to both"
    )
    return Lan(kind="lan", interface=device, trunk=dict(trunk), description=text)


def unused(name: str, taken: Collection[str]) -> str:
    """This name, or with a number where it is taken."""
    wanted, number = name[:NAME_MAX], 2
    while wanted in taken:
        wanted = f"{name[: NAME_MAX - 6]}-{number}"
        number += 1
    return wanted
