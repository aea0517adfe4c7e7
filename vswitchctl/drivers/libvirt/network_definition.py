"""Read the DHCP settings of an adopted libvirt network. See libvirt's "Network XML format"."""

import xml.etree.ElementTree as ET
from collections.abc import Collection, Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

import libvirt

from vswitchctl.drivers.libvirt import xml
from vswitchctl.drivers.libvirt.lease_file import normalise_mac
from vswitchctl.errors import ApplyError
from vswitchctl.model.state.domains import LibvirtNetwork

_SECONDS: Final = {"seconds": 1, "minutes": 60, "hours": 3600}
_MAX_LEASE_SECONDS: Final = 365 * 86400


class KnownHost(NamedTuple):
    """A static host, a lease or a DNS record. The MAC address or the name may be empty."""

    mac: str
    name: str
    ip: str


@dataclass(frozen=True)
class Definition:
    """The IPv4 settings of a network. `dhcp_keys` has them as keys of a topology's `dhcp`."""

    ranges: tuple[str, ...]
    hosts: tuple[KnownHost, ...]
    records: tuple[KnownHost, ...]
    leases: tuple[KnownHost, ...]
    dhcp_keys: dict[str, str | int]


def read_definition(network: LibvirtNetwork) -> Definition:
    """Return the settings and the leases of a running network. Raises ApplyError."""
    with open_network(network) as handle:
        leases = [KnownHost(row["mac"], row["hostname"] or "", row["ipaddr"]) for row in handle.DHCPLeases()]
        return parse_definition(handle.XMLDesc(0), leases)


def parse_definition(text: str, leases: Collection[KnownHost] = ()) -> Definition:
    root = xml.read(text)
    _, ip = next(list_dhcp_elements(root), (0, ET.Element("ip")))
    records = []
    for host in root.findall("dns/host"):
        records += [KnownHost("", node.text or "", host.get("ip", "")) for node in host.findall("hostname")]
    return Definition(
        ranges=tuple(f"{node.get('start')}-{node.get('end')}" for node in ip.findall("dhcp/range")),
        hosts=tuple(map(parse_host, ip.findall("dhcp/host"))),
        records=tuple(records),
        leases=tuple(leases),
        dhcp_keys=dict(_dhcp_keys(root, ip)),
    )


@contextmanager
def open_network(network: LibvirtNetwork) -> Iterator[Any]:
    try:
        with closing(libvirt.open(network.uri)) as connection:
            yield connection.networkLookupByUUIDString(network.uuid)
    except libvirt.libvirtError as error:
        raise ApplyError(f"libvirt has refused a request for network '{network.name}': {error}") from error


def list_dhcp_elements(root: ET.Element) -> Iterator[tuple[int, ET.Element]]:
    """Yield each <ip> element with an IPv4 DHCP server, and its position among all <ip> elements."""
    for index, node in enumerate(root.findall("ip")):
        if ":" not in node.get("address", "") and node.find("dhcp") is not None:
            yield index, node


def parse_host(node: ET.Element) -> KnownHost:
    return KnownHost(normalise_mac(node.get("mac", "")), node.get("name", ""), node.get("ip", ""))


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
