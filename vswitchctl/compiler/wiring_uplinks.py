"""Add physical NICs to bridges as uplinks, unless that would cut the host off from the network."""

from __future__ import annotations

from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.used_uplinks import (
    KernelUplink,
    UplinkConflict,
    find_unsharing_conflict,
    find_uplink_conflict,
)
from vswitchctl.compiler.wiring_builder import HOST_END, UplinkAttachment, WiringBuilder, datapath_type
from vswitchctl.feature import load_hooks
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.host_device import host_port, host_port_peer
from vswitchctl.model.state.resources import ROOT, HostPortSpec, OvsPortSpec, Owner, VethEnd, VethSpec
from vswitchctl.model.topology import Bridge, Link, Uplink


def add_uplink(builder: WiringBuilder, link: Link, owner: Owner) -> None:
    for end, bridge_name in link.ways:
        node = builder.topology.nodes.get(end)
        if not isinstance(node, Uplink):
            continue
        bridge = builder.topology.nodes[bridge_name]
        datapath = datapath_type(bridge, builder.facts) if isinstance(bridge, Bridge) else ""
        members = node.interfaces
        if datapath == "system" and not node.through_host:
            devices = [KernelUplink(end, node, bridge_name, device) for device in node.interfaces]
            builder.uplinks += devices
            conflicts = {
                candidate.device: conflict
                for candidate in devices
                if (conflict := _find_conflict(builder, candidate)) is not None
            }
            if conflicts:
                builder.refuse(Section.NODES.id(end), owner, "; ".join(next(iter(conflicts.values()))))
            members = tuple(device for device in node.interfaces if device not in conflicts)
            if not members:
                continue
            if node.shared_with_host:
                _add_host_port(builder, devices[0])
        uplink = UplinkAttachment(end, node, bridge_name, datapath, members, owner)
        features = load_hooks(CompileHooks).values()
        if not any(hooks.attach_uplink(builder, uplink) for hooks in features if hooks.attach_uplink):
            builder.add_port(bridge_name, end, members[0], OvsPortSpec(owner))


def _find_conflict(builder: WiringBuilder, at: KernelUplink) -> UplinkConflict | None:
    use = builder.facts.used.get(at.device)
    return find_unsharing_conflict(at, builder.facts.moved) or (
        None if use is None else find_uplink_conflict(at, use)
    )


def _add_host_port(builder: WiringBuilder, at: KernelUplink) -> None:
    """Connect the host to a bridge with a veth pair, so that the host can share its NIC with VMs.

    Unlike an internal port, a veth pair keeps the host's IP addresses if the bridge is deleted.
    """
    device = at.device
    owner = Owner(builder.topology.name, Section.NODES.id(at.name))
    mtu = builder.facts.devices[device].mtu if device in builder.facts.devices else 1500
    names = host_port(device), host_port_peer(device)
    first, second = (VethEnd(ROOT, name, mtu) for name in sorted(names))
    builder.netlink.veths[owner.text] = VethSpec(owner, first, second)
    builder.netlink.host_ports[device] = HostPortSpec(owner, names[0])
    builder.add_port(at.bridge, HOST_END.format(at.name), names[1], OvsPortSpec(owner))
