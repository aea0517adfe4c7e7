"""Read the definition and the leases of a libvirt network that is to be adopted.

libvirt's "Network XML format" describes the elements. The network keeps running, so the settings that only
concern the host, IPv6, TFTP or the answers of libvirt's DNS server stay in effect without being read.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Interface
from typing import Final, NamedTuple
from xml.parsers import expat

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.errors import UserError
from vswitchctl.model.state.domains import LibvirtNetwork
from vswitchctl.shell_words import shell_command

_DNSMASQ: Final = "{http://libvirt.org/schemas/network/dnsmasq/1.0}"

_KNOWN_ELEMENTS: Final = {
    "name", "uuid", "title", "description", "metadata", "forward", "bridge", "mac", "mtu", "domain", "dns",
    "ip", "route", "portgroup", "port", "bandwidth", "vlan", f"{_DNSMASQ}options",
}  # fmt: skip

_DNS_OPTIONS: Final = {
    "address", "server", "local", "cname", "host-record", "srv-host", "txt-record", "ptr-record", "mx-host",
    "addn-hosts", "no-hosts", "no-resolv", "cache-size", "log-queries", "log-facility", "log-dhcp",
}  # fmt: skip
"""These options of dnsmasq(8) do not change its DHCP replies."""

_LOST_SETTINGS: Final = {
    "bandwidth": "the limit has no effect on Open vSwitch, where the key 'qos' replaces it",
    "vlan": "the VLANs of a Linux bridge's ports are not carried over",
    "port[@isolated='yes']": "port isolation has no effect on Open vSwitch, where an ACL replaces it",
    "portgroup/*": "the settings of a port group have no effect on Open vSwitch",
    "bridge[@macTableManager='libvirt']": "libvirt would tie each MAC address to a port of its bridge",
}

_SECONDS: Final = {"seconds": 1, "minutes": 60, "hours": 3600}
_MAX_LEASE_SECONDS: Final = 365 * 86400


class KnownHost(NamedTuple):
    """A static host, a lease or a DNS record. The MAC address or the name may be empty."""

    mac: str
    name: str
    ip: str


@dataclass(frozen=True)
class Definition:
    """The IPv4 settings of a network. `has_nat_rules` is true if its NAT names a device or an address."""

    address: IPv4Interface | None
    has_dhcp: bool
    has_ipv6: bool
    has_nat_rules: bool
    ranges: tuple[str, ...]
    hosts: tuple[KnownHost, ...]
    records: tuple[KnownHost, ...]
    dhcp_keys: dict[str, str | int]


def read_definition(network: LibvirtNetwork) -> tuple[Definition, list[KnownHost]]:
    """Return the settings and the IPv4 leases of a running network, oldest first. Raises UserError."""
    try:
        with closing(libvirt.openReadOnly(network.uri)) as connection:
            handle = connection.networkLookupByUUIDString(network.uuid)
            text = handle.XMLDesc(0)
            rows = sorted(handle.DHCPLeases(), key=lambda row: row["expirytime"])
    except libvirt.libvirtError as error:
        raise UserError(f"cannot read network '{network.name}' from libvirt: {error}") from error
    leases = [KnownHost(row["mac"], row["hostname"] or "", row["ipaddr"]) for row in rows]
    return parse_definition(network.name, text), [lease for lease in leases if ":" not in lease.ip]


def parse_definition(name: str, text: str) -> Definition:
    """Parse the output of `virsh net-dumpxml`. Raises UserError if a setting cannot be carried over."""
    root = xml.read(text)
    _refuse_lost_settings(name, root, text)
    ipv4 = _ipv4_elements(root)
    ip = ipv4[0] if ipv4 else ET.Element("ip")
    records = []
    for host in root.findall("dns/host"):
        records += [KnownHost("", node.text or "", host.get("ip", "")) for node in host.findall("hostname")]
    return Definition(
        address=_parse_address(ip) if ipv4 else None,
        has_dhcp=ip.find("dhcp") is not None,
        has_ipv6=len(root.findall("ip")) > len(ipv4),
        has_nat_rules=bool(root.findall("forward[@dev]") or root.findall("forward/nat/address")),
        ranges=tuple(f"{node.get('start')}-{node.get('end')}" for node in ip.findall("dhcp/range")),
        hosts=tuple(
            KnownHost(_parse_mac(node.get("mac", "")), node.get("name", ""), node.get("ip", ""))
            for node in ip.findall("dhcp/host")
        ),
        records=tuple(records),
        dhcp_keys=dict(_dhcp_keys(root, ip)),
    )


def _ipv4_elements(root: ET.Element) -> list[ET.Element]:
    return [node for node in root.findall("ip") if ":" not in node.get("address", "")]


def _parse_mac(text: str) -> str:
    """Normalise the MAC address of a static host, which libvirt keeps as it was typed."""
    return text and ":".join(byte.zfill(2) for byte in text.lower().split(":"))


def _parse_address(node: ET.Element) -> IPv4Interface:
    """Parse an <ip> element. Without a prefix length, libvirt takes that of the address's class (RFC 791)."""
    address = IPv4Address(node.get("address"))
    by_class = {0b10: 16, 0b11: 24}.get(int(address) >> 30, 8)
    return IPv4Interface(f"{address}/{node.get('prefix') or node.get('netmask') or by_class}")


def _dhcp_keys(root: ET.Element, ip: ET.Element) -> Iterator[tuple[str, str | int]]:
    for node in root.findall("domain[@name]"):
        yield "domain", node.attrib["name"]
    for node in ip.findall("dhcp/bootp"):
        yield "boot_file", _find_boot_file(ip, node)
        yield "boot_server", node.get("server") or ip.attrib["address"]
    for node in ip.findall("dhcp/range/lease"):
        seconds = int(node.attrib["expiry"]) * _SECONDS[node.get("unit", "minutes")]
        yield "lease_time", min(seconds or _MAX_LEASE_SECONDS, _MAX_LEASE_SECONDS)  # 0 means for ever.


def _find_boot_file(ip: ET.Element, bootp: ET.Element) -> str:
    """Make a path on libvirt's TFTP server relative, as dnsmasq does (tftp_request in src/tftp.c)."""
    file = bootp.attrib["file"]
    tftp = ip.find("tftp")
    if tftp is None or bootp.get("server") not in (None, ip.get("address")):
        return file
    return file.removeprefix(tftp.attrib["root"].rstrip("/") + "/").lstrip("/")


def _find_lost_settings(root: ET.Element) -> Iterator[tuple[ET.Element, str]]:
    for node in root:
        if node.tag not in _KNOWN_ELEMENTS:
            yield node, "vswitchctl does not know this element"
    for path, reason in _LOST_SETTINGS.items():
        for node in root.findall(path):
            yield node, reason
    if root.find("ip/dhcp") is not None:
        for node in root.findall("dns[@enable='no']"):
            yield node, "the DHCP service would announce a DNS server that the VMs do not have now"
    for node in _ipv4_elements(root)[1:]:
        yield node, "the host can keep only one IPv4 address in the network"
    for node in root.findall(f"{_DNSMASQ}options/*"):
        option, _, _ = node.get("value", "").partition("=")
        if option not in _DNS_OPTIONS:
            yield node, "the DHCP service takes no options of dnsmasq, but has the key 'dhcp.options'"


def _refuse_lost_settings(name: str, root: ET.Element, text: str) -> None:
    numbers: list[int] = []
    parser = expat.ParserCreate()
    parser.StartElementHandler = lambda *_: numbers.append(parser.CurrentLineNumber)
    parser.Parse(text, True)
    line_of = dict(zip(root.iter(), numbers, strict=True))
    lines = text.split("\n")
    lost = sorted((line_of[node], reason) for node, reason in _find_lost_settings(root))
    if lost:
        listed = ". ".join(f"Line {number}, {lines[number - 1].strip()}: {reason}" for number, reason in lost)
        raise UserError(
            f"cannot adopt network '{name}', because it would lose settings. {listed}",
            "remove them and restart the network. To see the lines, run: "
            + shell_command("virsh net-dumpxml", name),
        )
