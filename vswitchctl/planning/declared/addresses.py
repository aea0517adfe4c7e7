"""Find the interfaces whose IP addresses would change if a proposed topology were applied."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from vswitchctl.errors import Conflict
from vswitchctl.model.document.lease_time import lease_seconds
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic, libvirt_names
from vswitchctl.model.topology import EndpointNode, Interface, Topology, Vm
from vswitchctl.model.views.plan import AddressChange
from vswitchctl.topology.addresses.reservations import JoinedAddresses, reservation_of, usable_reservations
from vswitchctl.topology.joined_nics import effective
from vswitchctl.topology.object_reuse import reuse_unchanged_objects, shares_layout
from vswitchctl.topology.queries.dhcp import lease_time_of


def renumbered_joined_nics(stored: Stored, topology: Topology) -> tuple[JoinedNic, ...]:
    """Predict the new IP addresses of the VMs that joined a network through their libvirt XML.

    The prediction uses the same algorithm as the real assignment (see `intent/joined_nic_allocation.py`).
    The real addresses can still differ if two hosts compete for the same free address.
    """
    if not stored.joined_nics:
        return stored.joined_nics
    if shares_layout(reuse_unchanged_objects(topology, stored.declared), stored.declared):
        return stored.joined_nics
    # A NIC names its network by the name in libvirt, so it follows a rename that keeps that name.
    old_names = libvirt_names(stored.declared)
    by_libvirt_name = {in_libvirt: name for name, in_libvirt in libvirt_names(topology).items()}
    members = []
    displaced = []
    for member in sorted(effective(stored.joined_nics), key=lambda nic: (nic.network, nic.domain, nic.mac)):
        network = by_libvirt_name.get(old_names.get(member.network, ""), member.network)
        if network == member.network:
            members.append(member)
        else:
            displaced.append(reservation_of(member, stored.declared))
            members.append(member._replace(network=network, ip=""))
    reservations = list(usable_reservations((*displaced, *stored.reservations), topology))

    @cache
    def addresses_of(network: str) -> JoinedAddresses:
        addresses = JoinedAddresses(topology, network)
        for member in members:
            if member.network == network:
                addresses.hold((member.domain, member.mac), member.ip.split())
        addresses.reserve(reservations)
        return addresses

    def renumbered(member: JoinedNic) -> JoinedNic:
        if member.problem or member.network not in topology.networks:
            return member
        try:
            chosen = addresses_of(member.network).assign(
                (member.domain, member.mac), member.mac, member.ip.split()
            )
        except Conflict as error:
            return member._replace(ip="", problem=str(error))
        return member._replace(ip=" ".join(chosen))

    return tuple(map(renumbered, members))


def address_changes(old: Topology, new: Topology) -> Iterator[AddressChange]:
    """Yield the interfaces whose IP addresses differ between two topologies.

    Both topologies must include the undeclared VMs whose libvirt XML connects them to a network.
    """
    if old.nodes is new.nodes:
        return
    # Match NICs by MAC address, because a VM's name depends on whether the topology file lists it.
    renamed_nics = {
        (node.tenant, mac): interface
        for name, node in old.nodes.items()
        if name not in new.nodes and isinstance(node, Vm)
        for mac, interface in node.interfaces.items()
    }
    for name, node in new.nodes.items():
        old_node = old.nodes.get(name)
        if node is old_node or not isinstance(node, EndpointNode):
            continue
        old_interfaces = old_node.interfaces if isinstance(old_node, EndpointNode) else {}
        for interface_name, interface in node.interfaces.items():
            former = old_interfaces.get(interface_name) or renamed_nics.get((node.tenant, interface_name))
            if former is None or set(former.ip) == set(interface.ip):
                continue
            end = f"{name}:{interface_name}"
            is_vm = isinstance(node, Vm)
            consequence = _vm_consequence if is_vm else _namespace_consequence
            lease_time = _describe_lease(old, former) if _has_dhcp(new, interface) else ""
            yield AddressChange(
                name=name if is_vm and len(node.interfaces) == 1 else end,
                interface=end,
                old=former.ip,
                new=interface.ip,
                consequence=consequence(former, interface, lease_time),
            )


def _has_dhcp(topology: Topology, interface: Interface) -> bool:
    return topology.networks[interface.network].dhcp is not None


def _describe_lease(topology: Topology, interface: Interface) -> str:
    """Return an interface's DHCP lease time, such as '12 hours', or '' if its network has no DHCP.

    A client normally renews after half of the lease time. If the DHCP server's address has changed, the
    client may need the whole lease time to get a new lease (RFC 2131 section 4.4.5).
    """
    if not _has_dhcp(topology, interface):
        return ""
    seconds = lease_seconds(lease_time_of(topology.networks[interface.network], interface.dhcp))
    for unit, length in (("days", 86400), ("hours", 3600), ("minutes", 60)):
        if seconds > length and seconds % length == 0:
            return f"{seconds // length} {unit}"
    return f"{seconds} seconds"


def _namespace_consequence(old: Interface, new: Interface, lease_time: str) -> str:
    if set(old.ip) <= set(new.ip):
        return "The namespace gets the new address immediately."
    text = (
        "The addresses of the namespace change immediately, and connections that use the old address are "
        "lost."
    )
    if lease_time:
        text += f" A DHCP client in the namespace keeps its old lease for at most {lease_time}."
    return text


def _vm_consequence(old: Interface, new: Interface, lease_time: str) -> str:
    if not new.ip:
        return "The topology no longer gives the VM an address on this interface."
    if set(new.ip) < set(old.ip):
        return "The VM can no longer use the removed address."
    is_cut_off = old.ip and set(old.ip).isdisjoint(new.ip) and new.port_security
    if lease_time:
        if is_cut_off:
            return (
                "A running VM will lose connectivity on this interface until the VM renews its DHCP lease. "
                f"The VM renews its lease within {lease_time}."
            )
        return (
            "If the VM is running, it does not use the new address until it renews its DHCP lease. The VM "
            f"renews its lease within {lease_time}."
        )
    if is_cut_off:
        return (
            "A running VM will lose connectivity on this interface until you configure the new address in "
            "the VM."
        )
    return (
        "If the VM is running, it does not use the new address until you configure the new address in the VM."
    )
