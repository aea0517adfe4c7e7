"""Describe a libvirt network with the addresses and names of its VMs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Address, IPv4Interface, ip_address

from vswitchctl.drivers.libvirt.network_definition import Definition, KnownHost, read_definition
from vswitchctl.errors import UserError
from vswitchctl.model.state.dns_rules import is_host_name
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.model.state.joined_nics import DEFAULT_GROUP, node_name
from vswitchctl.topology.queries.dhcp import host_name
from vswitchctl.topology.similar_names import list_some
from vswitchctl.vms.adoption.draft import (
    OPEN_NIC,
    Draft,
    choose_address,
    describe_lost_setting,
    search_addresses,
)
from vswitchctl.vms.adoption.router import add_router


def describe_network(
    draft: Draft, network: LibvirtNetwork, reported: Mapping[str, list[str]], *, keep_nat: bool
) -> None:
    """Fill in the draft. `reported` has the addresses that libvirt knows, by MAC address."""
    guests = draft.candidate.guests
    definition, leases = read_definition(network)
    if lost := [text for text in map(describe_lost_setting, guests) if text]:
        raise UserError(
            f"cannot adopt network '{network.name}': {list_some(lost)}",
            "remove the setting with 'virsh edit', and give the VM 'acls' or 'qos' after the adoption",
        )
    draft.network["libvirt"] = network.name
    own = definition.address
    addresses: dict[str, str] = {}
    if own is not None:
        draft.network["adopted"] = {"ip": str(own.ip), "mac": draft.device.mac}
        draft.network["subnets"] = str(own.network)
        answered = search_addresses(guests, own.network)
        seen = [KnownHost(nic.mac, "", ip) for _, nic in guests for ip in reported.get(nic.mac, ())]
        known = [
            host
            for host in (*definition.hosts, *reversed(leases), *seen)
            if ip_address(host.ip) in own.network
        ]
        addresses = _find_addresses(draft, known, answered)
        used = {host.ip for host in known}.union(*answered.values())
        if network.forward:
            add_router(draft, definition, own, used, keep_nat=keep_nat)
        _assign_addresses(draft, definition, addresses, used)
        if definition.has_dhcp:
            _add_dhcp(draft, definition, own, leases, addresses)
        else:
            draft.network["external_dhcp"] = True
    draft.network["portgroups"] = {name: dict(OPEN_NIC) for name in (DEFAULT_GROUP, *network.portgroups)}
    for guest in guests:
        if guest.nic.type != "network":
            address = addresses.get(guest.nic.mac)
            automatic = "auto" if definition.has_dhcp else ""
            draft.declare(guest, f"{address}/{own.network.prefixlen}" if own and address else automatic)
    if definition.has_ipv6:
        draft.notes.append("libvirt keeps routing IPv6 and giving out its addresses, which the file omits.")


def _find_addresses(
    draft: Draft, known: Sequence[KnownHost], answered: Mapping[str, list[str]]
) -> dict[str, str]:
    """Return the address of each NIC by its MAC address. A NIC that answers wins against a mere record."""
    addresses: dict[str, str] = {}
    for domain, nic in sorted(draft.candidate.guests, key=lambda guest: guest.nic.mac not in answered):
        recorded = [host.ip for host in known if (host.mac or host.name) in (nic.mac, domain.name)]
        address = choose_address(answered.get(nic.mac, []), recorded)
        if address and address not in addresses.values():
            addresses[nic.mac] = address
    return addresses


def _assign_addresses(
    draft: Draft, definition: Definition, addresses: Mapping[str, str], used: set[str]
) -> None:
    guests = draft.candidate.guests
    nic_counts = Counter(domain.name for domain, _ in guests)
    entries = {}
    for domain, nic in guests:
        if nic.type == "network" and nic.mac in addresses:
            entry = domain.name if nic_counts[domain.name] == 1 else f"{domain.name}:{nic.mac}"
            entries[entry] = addresses[nic.mac]
    absent = [host for host in definition.hosts if host.ip in used and host.ip not in addresses.values()]
    for host in absent:
        if host.name and host.name not in nic_counts and host.ip not in entries.values():
            entries.setdefault(host.name, host.ip)
    if absent:
        draft.notes.append(
            f"No VM has the static addresses {list_some([host.ip for host in absent])} now. They stay "
            "free, but a VM gets one by its name under 'addresses', and no longer by its MAC address."
        )
    if entries:
        draft.network["addresses"] = entries
    if others := used.difference(addresses.values(), entries.values()):
        draft.network["reserved"] = sorted(others, key=IPv4Address)


def _add_dhcp(
    draft: Draft,
    definition: Definition,
    own: IPv4Interface,
    leases: Iterable[KnownHost],
    addresses: Mapping[str, str],
) -> None:
    guests = draft.candidate.guests
    vm_names = {addresses.get(nic.mac): host_name(node_name(domain.name)) for domain, nic in guests}
    current_leases = [lease for lease in leases if addresses.get(lease.mac) == lease.ip]
    records: dict[str, list[str]] = {}
    for host in (*definition.records, *definition.hosts, *current_leases):
        name = host.name.lower()
        if is_host_name(name) and host.ip not in records.get(name, ()):
            records.setdefault(name, []).append(host.ip)
    # The VMs have their own names without a record.
    records = {name: ips for name, ips in records.items() if any(vm_names.get(ip) != name for ip in ips)}
    if definition.ranges:
        draft.network["range"] = list(definition.ranges)
    draft.network["dhcp"] = {**definition.dhcp_keys, "resolvers": [str(own.ip)]}
    if records:
        draft.network["dhcp"]["records"] = records
    if unknown := [domain.name for domain, nic in guests if nic.mac not in addresses]:
        draft.notes.append(
            f"No address is known for {list_some(unknown)}, so DHCP will offer a new one. If a VM has a "
            "fixed address, add it under 'addresses'."
        )
    domain = definition.dhcp_keys.get("domain") or f"{host_name(draft.name)}.internal, which is new"
    draft.notes.append(
        f"DHCP offers each guest the name of its VM, and the search domain {domain}. DNS also keeps the "
        "former names. A machine that is bridged behind a VM no longer gets an address from DHCP."
    )
