"""Add the veth pairs and patch ports of links to the wiring of a topology."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from vswitchctl.compiler.cache import Items
from vswitchctl.compiler.wiring_builder import WiringBuilder, datapath_type
from vswitchctl.compiler.wiring_uplinks import add_uplink
from vswitchctl.model.document.derived_macs import derived_mac
from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.state.resources import (
    ROOT,
    Facts,
    OvsPortSpec,
    Owner,
    PortKey,
    Remark,
    VethEnd,
    VethSpec,
)
from vswitchctl.model.topology import (
    Bridge,
    Interface,
    Link,
    LinuxBridge,
    Namespace,
    Node,
    Topology,
    Uplink,
    Vm,
    link_name,
    split_end,
)


def link_kind(topology: Topology, link: Link, facts: Facts) -> str:
    """'veth', 'patch', 'uplink', 'tap' or 'vlan': what joins the two ends.

    'auto' is a patch on equal datapaths. A VLAN interface of a namespace has a veth pair of its own: so the
    kernel needs no 8021q.
    """
    a, b = (topology.nodes[split_end(end)[0]] for end in link.ends)
    if link.kind == "vlan":
        return "vlan" if isinstance(a, Vm) or isinstance(b, Vm) else "veth"
    if isinstance(a, Uplink) or isinstance(b, Uplink):
        return "uplink"
    if isinstance(a, Vm) or isinstance(b, Vm):
        return "tap"
    if link.kind != "auto":
        return link.kind
    alike = (
        isinstance(a, Bridge) and isinstance(b, Bridge) and datapath_type(a, facts) == datapath_type(b, facts)
    )
    return "patch" if alike else "veth"


class _NamespaceLink(NamedTuple):
    """The veth pair and the port that connect an interface of a namespace to a bridge."""

    name: str
    veth: VethSpec
    place: tuple[str, str]
    key: PortKey
    port: OvsPortSpec


def add_links(builder: WiringBuilder, items: Items) -> None:
    """Add all links. Links to VMs are only recorded, for `with_vm_ports`."""
    nodes = builder.topology.nodes
    topology, mtus, tx_checksum = builder.topology.name, builder.mtus, builder.tx_checksum
    for link in builder.topology.links:
        ends = link.ends
        first, second = nodes[ends[0].partition(":")[0]], nodes[ends[1].partition(":")[0]]
        devices = items.get(ends, _namespace_link, topology, link, first, second, mtus, tx_checksum)
        if devices is None:
            _add_link(builder, link)
            continue
        name, veth, place, key, port = devices
        builder.netlink.veths[name] = veth
        builder.ovs.ports[key] = port
        builder.ports[place] = key


def _namespace_link(
    topology: str, link: Link, first: Node, second: Node, mtus: Mapping[str, int], tx_checksum: bool
) -> _NamespaceLink | None:
    """Return the devices of a link between a namespace and a bridge, or None for any other link."""
    for (end, bridge), node, peer in ((link.ends, first, second), (link.ends[::-1], second, first)):
        interface = node.interfaces.get(split_end(end)[1]) if isinstance(node, Namespace) else None
        if interface is not None and isinstance(peer, Bridge):
            owner, device = Owner(topology, f"links/{link_name(link)}"), device_name(topology, end, bridge)
            inside = _namespace_end(topology, end, interface, mtus, tx_checksum)
            veth = VethSpec(owner, VethEnd(ROOT, device, inside.mtu), inside)
            return _NamespaceLink(
                owner.text, veth, (bridge, end), PortKey(bridge, device), OvsPortSpec(owner)
            )
    return None


def _namespace_end(
    topology: str, end: str, interface: Interface, mtus: Mapping[str, int], tx_checksum: bool
) -> VethEnd:
    """Return the end of a veth pair that is an interface of a namespace."""
    namespace, name = split_end(end)
    return VethEnd(
        namespace,
        name,
        interface.mtu or mtus[interface.network],
        mac=interface.mac or derived_mac(topology, end),
        addresses=frozenset(interface.ip),
        tx_checksum=tx_checksum,
    )


def _add_link(builder: WiringBuilder, link: Link) -> None:
    owner = Owner(builder.topology.name, f"links/{link_name(link)}")
    for end in link.ends if builder.remarks else ():
        missing = builder.remarks.get(Owner(builder.topology.name, f"nodes/{end}"))
        if missing is not None:
            _wait_for(builder, link, owner, missing)
            return
    if any(_has_only_vlans(builder, end) for end in link.ends):
        return
    kind = link_kind(builder.topology, link, builder.facts)
    if kind == "uplink":
        add_uplink(builder, link, owner)
    elif kind == "tap":
        builder.tap_links.append((link, owner))
    elif kind == "vlan":
        builder.vlan_links.append((link, owner))
    elif kind == "patch":
        _add_patch(builder, link, owner)
    else:
        _add_veth(builder, link, owner)


def _has_only_vlans(builder: WiringBuilder, end: str) -> bool:
    """Whether it names an interface of a namespace that only has VLAN interfaces."""
    node = builder.topology.nodes[split_end(end)[0]]
    return isinstance(node, Namespace) and builder.topology.interface(end) is None


def _wait_for(builder: WiringBuilder, link: Link, owner: Owner, missing: Remark) -> None:
    """Report a link to a missing device, and the interface at its other end."""
    builder.remarks[owner] = missing
    for end in link.ends:
        if builder.topology.interface(end) is not None:
            builder.remarks[Owner(builder.topology.name, f"interfaces/{end}")] = missing


def _add_patch(builder: WiringBuilder, link: Link, owner: Owner) -> None:
    name = {end: builder.device_name(end, other) for end, other in link.ways}
    for end, other in link.ways:
        builder.add_port(end, other, name[end], OvsPortSpec(owner, "patch", name[other]))


def _add_veth(builder: WiringBuilder, link: Link, owner: Owner) -> None:
    ends = [_veth_end(builder, end, other) for end, other in link.ways]
    first, second = sorted(ends, key=lambda end: (end.namespace, end.name))
    builder.netlink.veths[owner.text] = VethSpec(owner, first, second)
    for end, other in link.ways:
        if isinstance(builder.topology.nodes.get(end), Bridge):
            builder.add_port(end, other, builder.device_name(end, other), OvsPortSpec(owner))


def _veth_end(builder: WiringBuilder, end: str, other: str) -> VethEnd:
    interface = builder.topology.interface(end)
    if interface is None:
        linux = isinstance(builder.topology.nodes[end], LinuxBridge)
        # Packets from the host or a guest through a Linux bridge may lack a checksum, too.
        leaves = linux and isinstance(builder.topology.nodes.get(other), Bridge)
        return VethEnd(
            ROOT,
            builder.device_name(end, other),
            builder.link_mtu(end, other),
            master=end if linux else None,
            tx_checksum=builder.tx_checksum or not leaves,
        )
    return _namespace_end(builder.topology.name, end, interface, builder.mtus, builder.tx_checksum)
