"""Find what a change does to VMs that it does not name."""

from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from vswitchctl.changes.declared.addresses import address_changes
from vswitchctl.changes.harms.harm import Harm, PlannedChange, Risk
from vswitchctl.changes.vm_mtus import changing_mtus
from vswitchctl.changes.vm_protection import disconnected_vm_warnings
from vswitchctl.compiler.vm_nics import running_nics, vm_nics
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.interfaces import Interface, JoinedInterface, PortGroup
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.model.entity_id import interface_id
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, libvirt_names
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.joined_nics import find_port_group
from vswitchctl.topology.queries.assigned_addresses import assignees
from vswitchctl.topology.resolved.endpoints import resolve_end


def _host_of(stored: Stored, node: str) -> str:
    return placement(stored.topology).get(node, HOME) or stored.home


def _nic_id(node: str, interface: str) -> str:
    """Return the entity of the NIC that an interface is, or of which it is a VLAN."""
    return interface_id(node, nic_of(interface))


def _find_disconnected(change: PlannedChange) -> Iterator[WarningView]:
    before = change.before
    if before is not None and before.joined_nics and not change.keeps_layout:
        yield from disconnected_vm_warnings(before, change.after.topology, change.after.refused_nics)


def _find_dropped_acls(change: PlannedChange) -> Iterator[WarningView]:
    """Warn about each NIC that loses the ACLs of its port group, because the file now declares it."""
    before = change.before
    if before is None or not before.joined_nics or change.keeps_layout:
        return
    new_nics = {}
    for name, node in change.declared.topology.nodes.items():
        if isinstance(node, Vm) and node is not before.declared.nodes.get(name):
            new_nics.update({(node.tenant, mac): (name, node.interfaces[mac]) for mac in _untagged(node)})
    if not new_nics:
        return
    for node in before.topology.nodes.values():
        if not isinstance(node, Vm):
            continue
        for mac, joined in node.interfaces.items():
            if (node.tenant, mac) not in new_nics or not isinstance(joined, JoinedInterface):
                continue
            name, declared = new_nics[node.tenant, mac]
            if joined.acls and not joined.audit and not declared.acls:
                yield WarningView(
                    code="acls-dropped",
                    entity=interface_id(name, mac),
                    message="a declared interface does not get the ACLs of port group "
                    f"'{joined.network}/{joined.portgroup}', so all traffic of this VM is allowed",
                    remedy=f"to keep them, write 'acls: [{', '.join(joined.acls)}]' on the interface",
                    concern=concerning("acls", *joined.acls),
                )


def _untagged(node: Vm) -> Iterator[str]:
    return (mac for mac in node.nics if mac in node.interfaces)


def _list_undeclared(change: PlannedChange) -> Iterator[Risk]:
    """Yield each filtered NIC that leaves the file, if VMs can join its network without an ACL."""
    before = change.before
    if before is None or change.keeps_layout:
        return
    new = change.declared.topology
    open_networks = {name for name in libvirt_names(new) if _has_open_group(new.networks[name])}
    removed = before.declared.nodes.keys() - new.nodes.keys() if open_networks else ()
    for name in sorted(removed):
        node = before.declared.nodes[name]
        if isinstance(node, Vm):
            for mac in _untagged(node):
                interface = node.interfaces[mac]
                if interface.enforced_acls and interface.network in open_networks:
                    yield Risk(_host_of(before, name), interface_id(name, mac))


def _has_open_group(network: Network) -> bool:
    groups = {DEFAULT_GROUP: PortGroup(), **network.portgroups}
    return any(not group.acls for group in groups.values())


def _find_rejoining(change: PlannedChange) -> Iterator[WarningView]:
    """Warn about a NIC that stays connected without its ACLs, because its XML names one of our networks."""
    if change.before is None:
        return
    new = change.declared.topology
    at_risk = {risk.entity for risk in _list_undeclared(change)}
    declared_macs = {mac for node in new.nodes.values() if isinstance(node, Vm) for mac in node.nics}
    networks = {libvirt_name: name for name, libvirt_name in libvirt_names(new).items()}
    for vm in vm_nics(change.before.declared, change.read_domains()):
        network = networks.get(vm.nic.source)
        if network is None or vm.entity not in at_risk or vm.nic.mac in declared_macs:
            continue
        group_name, group = find_port_group(new.networks[network], vm.nic.portgroup)
        if group is not None and not group.acls:
            yield WarningView(
                code="vm-rejoins",
                entity=vm.entity,
                message=f"VM '{vm.domain.name}' is not disconnected, because its libvirt XML names the "
                f"network. It joins port group '{network}/{group_name}', which allows all of its traffic",
                remedy="give that port group an ACL, or first detach the NIC with 'virsh detach-interface'",
            )


def _list_renumbered(change: PlannedChange) -> Iterator[Risk]:
    """Yield each NIC that loses an automatic address, although its network keeps the subnet."""
    before = change.before
    if before is None or change.keeps_layout:
        return
    old = before.topology
    new = change.after.topology
    for changed in address_changes(old, new):
        resolved = resolve_end(new, changed.interface)
        node = resolved.node_name
        former = old.interface(changed.interface)
        future = new.interface(changed.interface)
        if not (resolved.is_vm and former and future) or former.network != future.network:
            continue
        subnets = index_subnets(new.networks[future.network].subnets)
        lost = _automatic_addresses(old, former).difference(future.bare_ips)
        taken = sorted(address for address in lost if subnets.find(ip_address(address)))
        gained = set(future.bare_ips).difference(former.bare_ips)
        if not taken or not gained <= _automatic_addresses(new, future):
            continue
        warning = WarningView(
            code="vm-renumbered",
            entity=_nic_id(node, resolved.device),
            message=f"VM '{changed.name}' loses its address {', '.join(taken)}. {changed.consequence}",
            remedy="Leave the address to this VM, or shut the VM down first",
            concern=concerning("addresses", *taken),
        )
        yield Risk(_host_of(before, node), warning.entity, assumed=warning)


def _automatic_addresses(topology: Topology, interface: Interface) -> set[str]:
    """Return the addresses of an interface that the file does not write."""
    if isinstance(interface, JoinedInterface):
        return {text for text in interface.bare_ips if (interface.network, text) not in assignees(topology)}
    return {text.partition("/")[0] for text in interface.chosen or ()}


def _find_renumbered(change: PlannedChange) -> Iterator[WarningView]:
    running = {vm.entity for vm in running_nics(change.after.topology, change.read_domains())}
    for risk in _list_renumbered(change):
        if risk.assumed and risk.entity in running:
            yield risk.assumed


def _list_lower_mtus(change: PlannedChange) -> Iterator[Risk]:
    """Yield the NICs in each network whose MTU falls although its key `mtu` stays, as for a new tunnel."""
    before = change.before
    if before is None or change.keeps_layout or not change.declared.topology.hosts:
        return
    old = before.topology
    new = change.after.topology
    old_mtus = network_mtus(old)
    lowered = {
        name
        for name, mtu in network_mtus(new).items()
        if mtu < old_mtus.get(name, 0) and new.networks[name].mtu == old.networks[name].mtu
    }
    if not lowered:
        return
    for name, node in old.nodes.items():
        if isinstance(node, Vm):
            for interface, settings in node.interfaces.items():
                if settings.network in lowered:
                    yield Risk(_host_of(before, name), _nic_id(name, interface))


def _find_changing_mtus(change: PlannedChange) -> Iterator[WarningView]:
    loop = change.loop
    with loop.paused():
        taps = loop.preview.read_netlink(loop.ovs.read()).owned.taps
    return changing_mtus(change.before, change.after, change.read_domains(), taps)


VM_HARMS: Final = (
    Harm("acls-dropped", _find_dropped_acls),
    Harm("vm-disconnected", _find_disconnected),
    Harm("vm-mtu-changes", _find_changing_mtus, _list_lower_mtus),
    Harm("vm-rejoins", _find_rejoining, _list_undeclared),
    Harm("vm-renumbered", _find_renumbered, _list_renumbered),
)
