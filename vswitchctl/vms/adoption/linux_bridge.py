"""Describe the VMs of a Linux bridge, which keep the gateway and the DHCP server of their LAN."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address

from vswitchctl.errors import UserError
from vswitchctl.shell_words import shell_command
from vswitchctl.vms.adoption.draft import Draft, choose_address, describe_lost_setting, search_addresses


def describe_bridge(draft: Draft, reported: Mapping[str, list[str]]) -> None:
    """Fill in the draft. `reported` has the addresses that libvirt knows, by MAC address."""
    bridge = draft.candidate.bridge
    interface = draft.host.interface(bridge)
    if interface is not None and interface.filters_vlans:
        raise UserError(
            f"cannot adopt Linux bridge '{bridge}', because it filters VLANs, which one network would merge",
            "declare a network for each VLAN, and the VMs as nodes",
        )
    guests = []
    for guest in draft.candidate.guests:
        if lost := describe_lost_setting(guest):
            draft.notes.append(f"{lost}, so that NIC stays in {bridge}.")
        else:
            guests.append(guest)
    if not guests:
        raise UserError(" ".join([f"Linux bridge '{bridge}' has no VM to adopt.", *draft.notes]))
    draft.network["external_dhcp"] = True
    addresses: dict[str, str] = {}
    for subnet in dict.fromkeys(own.network for own in (interface.addresses if interface else ())):
        draft.network.setdefault("subnets", []).append(str(subnet))
        answered = search_addresses(guests, subnet)
        for _, nic in guests:
            recorded = [text for text in reported.get(nic.mac, ()) if ip_address(text) in subnet]
            if address := choose_address(answered.get(nic.mac, []), recorded):
                addresses.setdefault(nic.mac, f"{address}/{subnet.prefixlen}")
    for guest in guests:
        draft.declare(guest, addresses.get(guest.nic.mac, ""))
    # A bridge borrows the lowest address of its ports, and libvirt begins that of a TAP device with fe.
    if addresses and any(draft.device.mac == f"fe{nic.mac[2:]}" for _, nic in guests):
        command = shell_command("ip link set", bridge, "address", draft.device.mac)
        draft.notes.append(
            f"{bridge} has the MAC address of a VM's port. Unless you fix that address, the VMs may lose the "
            f"host for a minute when they move or return, so first run: {command}"
        )
    if addresses:
        draft.notes.append("The file has the VMs' present addresses, so reserve them if they come from DHCP.")
    draft.notes.append(f"A VM that you create later stays in {bridge} until you add it to the file.")
