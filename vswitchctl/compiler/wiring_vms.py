"""Connect the TAP devices and the VLAN interfaces of VMs to their bridges."""

from __future__ import annotations

from copy import copy
from dataclasses import replace

from vswitchctl.compiler.checksum_detour import detour, needs_detour
from vswitchctl.compiler.libvirt_protection import UNPLUGGED, describe_losses, join_sentences, lost_protection
from vswitchctl.compiler.vm_nic_facts import ENFORCEABLE, names_other_network, unenforced
from vswitchctl.compiler.wiring_builder import VlanPorts, Wiring, WiringBuilder
from vswitchctl.model.document.vlan_interfaces import carrier_of, tag_of
from vswitchctl.model.state.domains import Vif, VifKey, VmFacts
from vswitchctl.model.state.resources import OvsPortSpec, Owner, PortKey, Remark, TapSpec, VifMarks
from vswitchctl.model.topology import Link, LinuxBridge, Vm, split_end
from vswitchctl.topology.graph.mtu import longest, too_long


def with_vm_ports(fixed: WiringBuilder, vms: VmFacts) -> Wiring:
    """`fixed` with the TAPs of virtual machines. The rest is shared with it, so it must not change."""
    builder = copy(fixed)
    builder.facts = replace(fixed.facts, vms=vms)
    builder.netlink = replace(fixed.netlink, taps={})
    builder.ovs = replace(fixed.ovs, ports=dict(fixed.ovs.ports))
    builder.detours = []
    builder.ports, builder.remarks, builder.refused = (
        dict(fixed.ports),
        dict(fixed.remarks),
        dict(fixed.refused),
    )
    for link, owner in fixed.tap_links:
        _add_tap(builder, link, owner)
    if builder.detours:
        builder.netlink = replace(
            builder.netlink,
            linux_bridges=fixed.netlink.linux_bridges
            | {way.bridge: way.bridge_spec for way in builder.detours},
            veths=fixed.netlink.veths | {way.pair.owner.text: way.pair for way in builder.detours},
        )
    builder.vlans = {}
    for link, owner in fixed.vlan_links:
        _add_vlan(builder, link, owner)
    return Wiring(
        builder.netlink,
        builder.ovs,
        builder.ports,
        builder.remarks,
        builder.vlans,
        builder.ends,
        builder.refused,
        tuple(fixed.uplinks),
        bonds=builder.bonds,
    )


def _former(vif: Vif, wanted: str) -> str:
    """The Linux bridge that a TAP is returned to.

    That is the former one, or another that libvirt has put it into since we took it.
    """
    same = vif.master in ("", wanted, vif.linux_bridge.partition(" ")[0])
    return vif.linux_bridge if same else vif.master


def _add_tap(builder: WiringBuilder, link: Link, owner: Owner) -> None:
    """Make libvirt's TAP our port, and take it out of the bridge that libvirt put it in."""
    for end, other in link.ways:
        name, mac = split_end(end)
        node = builder.topology.nodes[name]
        if not isinstance(node, Vm):
            continue
        vif = builder.facts.vms.vif(VifKey(node.domain, mac))
        if end in builder.coming and not vif.ours:
            continue  # it is not on this host, or another domain of that name is
        in_linux = isinstance(builder.topology.nodes[other], LinuxBridge)
        if in_linux and not vif.device:
            vif = builder.facts.vms.held.get(owner.text, vif)
        lost = "" if in_linux else _lost(builder, end, vif)
        if lost and vif.device and not vif.ours:
            builder.refuse(f"interfaces/{end}", owner, lost)
            continue
        if names_other_network(builder.topology, builder.topology.interface(end), vif.network):
            # The NIC has no port until the intent database has recorded the move.
            builder.netlink.taps[vif.device] = TapSpec(owner, _former(vif, ""))
            vif = replace(vif, status="pending", reason="libvirt has moved the NIC to another network")
        elif vif.device and not in_linux:
            marks = VifMarks(vif.interface_id, mac, vif.vm, node.domain, vif.ovs_bridge)
            port, master = vif.device, ""
            if needs_detour(vif) and not builder.tx_checksum:
                mtu = max(vif.mtu, builder.link_mtu(end, other))
                builder.detours.append(detour(builder.topology.name, end, other, owner, mtu))
                port, master = builder.detours[-1].port, builder.detours[-1].bridge
            builder.netlink.taps[vif.device] = TapSpec(owner, _former(vif, master), master)
            builder.add_port(other, end, port, OvsPortSpec(owner, vif=marks))
        elif vif.device:
            vif = _tap_in_linux_bridge(builder, vif, other, owner)
        _remark(builder, end, owner, vif, lost)


def _lost(builder: WiringBuilder, end: str, vif: Vif) -> str:
    """Protection that a NIC loses on Open vSwitch, and that of its VLAN interfaces."""
    found = (
        describe_losses(lost_protection(builder.topology, one, vif)) for one in (end, *builder.tagged[end])
    )
    return next(filter(None, found), "")


def _add_vlan(builder: WiringBuilder, link: Link, owner: Owner) -> None:
    """Give a guest's VLAN interface a port of its own, to which the TAP's port hands its frames over."""
    for end, other in link.ways:
        name, interface = split_end(end)
        node = builder.topology.nodes[name]
        if not isinstance(node, Vm):
            continue
        vif = builder.facts.vms.vif(VifKey(node.domain, interface))
        if end in builder.coming and not vif.ours:
            continue
        _remark(builder, end, owner, vif, "")
        device = builder.ports.get((other, carrier_of(end)))
        if device is None:
            continue
        near, far = builder.device_name(other, end), builder.device_name(end, other)
        builder.add_port(other, end, near, OvsPortSpec(owner, "patch", far))
        tagged = Owner(builder.topology.name, f"interfaces/{end}")
        builder.ovs.ports[PortKey(other, far)] = OvsPortSpec(tagged, "patch", near)
        builder.vlans[other, end] = VlanPorts(device, PortKey(other, far), tag_of(interface))


def _remark(builder: WiringBuilder, end: str, link: Owner, vif: Vif, lost: str) -> None:
    """Remark on the link and the interface of a NIC that has no port now, or bypasses the switch."""
    if vif.status != "in-sync":
        builder.remarks[link] = Remark(vif.status, vif.reason)
    interface = builder.topology.interface(end)
    node, name = builder.topology.nodes[split_end(end)[0]], split_end(end)[1]
    if interface is None or not isinstance(node, Vm):
        return
    remark = _nic_remark(builder, end, longest(node, name, builder.mtus), vif, lost)
    if remark is not None:
        builder.remarks[Owner(builder.topology.name, f"interfaces/{end}")] = remark


def _nic_remark(builder: WiringBuilder, end: str, network: str, vif: Vif, lost: str) -> Remark | None:
    """lost: protection that it has lost, or would lose, as `describe_losses`."""
    unprotected = unenforced(builder.topology, end, vif)
    if unprotected:
        return Remark("failed", f"{unprotected}; {ENFORCEABLE}")
    if vif.status != "in-sync":
        return Remark(vif.status, vif.reason if vif.device else join_sentences((vif.reason, lost)))
    long = "; ".join(too_long(vif.mtu, network, builder.mtus[network]) or ())
    reason = join_sentences((long, f"{lost} ({UNPLUGGED})" if lost else ""))
    return Remark("in-sync", reason) if reason else None


def _tap_in_linux_bridge(builder: WiringBuilder, vif: Vif, bridge: str, owner: Owner) -> Vif:
    """A TAP that libvirt itself puts there is left as it is, without a mark."""
    if vif.ovs_bridge:
        where = vif.ovs_bridge.partition(" ")[0]
        reason = (
            f"libvirt has attached the NIC's TAP device to Open vSwitch bridge '{where}'; link the "
            "interface to an Open vSwitch bridge instead of a Linux bridge"
        )
        return replace(vif, status="pending", reason=reason)
    former = _former(vif, bridge)
    if not former.partition(" ")[0] == bridge == vif.master:
        builder.netlink.taps[vif.device] = TapSpec(owner, former, master=bridge)
    return vif
