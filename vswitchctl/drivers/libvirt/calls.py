"""Read the IP addresses of a libvirt domain, and attach and detach the domain's NICs."""

from collections.abc import Iterator, Sequence, Set
from contextlib import contextmanager
from typing import Any, Final, Literal
from xml.sax.saxutils import quoteattr

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.state.domains import DEFAULT_MTU, Addresses, Domain

ADDRESS_SOURCES: Final[tuple[tuple[Literal["agent", "lease", "arp"], int], ...]] = (
    ("agent", libvirt.VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_AGENT),
    ("lease", libvirt.VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_LEASE),
    ("arp", libvirt.VIR_DOMAIN_INTERFACE_ADDRESSES_SRC_ARP),
)
"""The sources from which libvirt can read a VM's IP addresses, in order of preference.

The guest agent is queried only if it is connected.
"""


@contextmanager
def open_writable_domain(domain: Domain) -> Iterator[Any]:
    """Open a temporary read-write connection, and yield libvirt's object for the domain.

    The driver's permanent connection is read-only.
    """
    connection = libvirt.open(domain.uri)
    try:
        yield connection.lookupByUUIDString(domain.uuid)
    finally:
        connection.close()


def addresses(domain: Any, macs: Set[str], *, agent: bool) -> dict[str, Addresses]:
    """Return the IP addresses of a running domain, keyed by MAC address.

    Each entry also says where libvirt found the addresses: guest agent, DHCP lease or ARP table. A source is
    queried only if the previous ones know no address of some NIC in `macs`.
    """
    by_mac: dict[str, Addresses] = {}
    for name, source in ADDRESS_SOURCES:
        knows_all_nics = by_mac.keys() >= macs
        if knows_all_nics or (name == "agent" and not agent):
            continue
        try:
            reported = domain.interfaceAddresses(source)
        except libvirt.libvirtError:
            continue  # If one source of IP addresses fails, such as the guest agent, try the next.
        for mac, texts in _parse_addresses(reported):
            by_mac.setdefault(mac, Addresses(name, texts))
    return by_mac


def _parse_addresses(reported: Any) -> Iterator[tuple[str, tuple[str, ...]]]:
    for interface in reported.values():
        texts = tuple(map(_format_address, interface.get("addrs") or ()))
        if interface.get("hwaddr") and texts:
            yield interface["hwaddr"].lower(), texts


def _format_address(address: Any) -> str:
    # Omit a prefix length of 0, which libvirt reports for addresses from the ARP table.
    suffix = f"/{address['prefix']}" if address["prefix"] else ""
    return f"{address['addr']}{suffix}"


def attach(
    handle: Any, domain: Domain, mac: str, model: str, *, config: bool, checksums: bool, mtu: int
) -> None:
    """Attach a NIC of type 'ethernet' to a libvirt domain.

    `config=True` makes the change persistent, and is required for a stopped domain. `checksums=True` allows
    checksum offloading. Raises UserError if the domain already has the MAC address.
    """
    if any(interface.mac == mac for interface in domain.interfaces):
        raise UserError(
            f"domain '{domain.name}' already has a NIC with the MAC address {mac}",
            "choose another MAC address",
        )
    no_offloads = "csum='off' gso='off' tso4='off' tso6='off' ecn='off' ufo='off'"
    disables_offloads = model.startswith("virtio") and not checksums
    driver = f"<driver><host {no_offloads}/></driver>" if disables_offloads else ""
    mtu_element = f"<mtu size='{mtu}'/>" if mtu < DEFAULT_MTU else ""
    nic = (
        f"<interface type='ethernet'><mac address={quoteattr(mac)}/>"
        f"<model type={quoteattr(model)}/>{driver}{mtu_element}</interface>"
    )
    handle.attachDeviceFlags(nic, _affect_flags(domain, config))


def detach(handle: Any, domain: Domain, mac: str, *, config: bool) -> None:
    """Request that a NIC be detached. libvirt completes the request when the VM releases the NIC.

    If `config` is true, the NIC is removed from the domain's persistent XML. Raises NotFound for an unknown
    MAC address, and UserError if the domain is stopped and `config` is false.
    """
    if all(interface.mac != mac for interface in domain.interfaces):
        raise NotFound(
            f"domain '{domain.name}' has no NIC with the MAC address {mac}", _mac_address_hint(domain)
        )
    flags = _affect_flags(domain, config)
    # Detach the NIC in two steps, because a domain's live XML and persistent XML can differ.
    if flags & libvirt.VIR_DOMAIN_AFFECT_LIVE:
        _detach_from(handle, mac, libvirt.VIR_DOMAIN_AFFECT_LIVE, xml_flags=0)
    if flags & libvirt.VIR_DOMAIN_AFFECT_CONFIG:
        _detach_from(handle, mac, libvirt.VIR_DOMAIN_AFFECT_CONFIG, xml_flags=libvirt.VIR_DOMAIN_XML_INACTIVE)


def _detach_from(handle: Any, mac: str, affect_flag: int, *, xml_flags: int) -> None:
    """Detach a NIC from either the live or the persistent XML, if that has the NIC."""
    element = xml.nic_detach_xml(handle.XMLDesc(xml_flags), mac)
    if element:
        handle.detachDeviceFlags(element, affect_flag)


def _mac_address_hint(domain: Domain) -> str:
    return (
        "use the MAC address of one of the domain's NICs: "
        f"{', '.join(interface.mac for interface in domain.interfaces) or 'none'}"
    )


def _affect_flags(domain: Domain, config: bool) -> int:
    if not domain.active and not config:
        raise UserError(
            f"domain '{domain.name}' is not running ({domain.state})",
            "add --config to change the domain for its next start",
        )
    flags = libvirt.VIR_DOMAIN_AFFECT_LIVE if domain.active else 0
    return int(flags | (libvirt.VIR_DOMAIN_AFFECT_CONFIG if config else 0))


def find_domain(domains: Sequence[Domain], name: str) -> Domain:
    """Return the domain with the given name or UUID.

    Raises NotFound if no domain matches, and UserError if several domains match.
    """
    matches = [domain for domain in domains if name in (domain.name, domain.uuid)]
    if not matches:
        raise NotFound(f"there is no domain '{name}'", "to list the VMs, run: vswitchctl vm list")
    if len(matches) > 1:
        raise UserError(f"there are {len(matches)} domains named '{name}'", "specify the domain by its UUID")
    return matches[0]
