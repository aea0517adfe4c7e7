"""Parse interfaces and networks from libvirt's XML.

The XML is untrusted. The parsers for interfaces and networks report invalid content in their results instead
of raising an error.
"""

import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address, ip_interface
from typing import Final

from vswitchctl.model.state.adopted_networks import MAX_DOMAIN_LENGTH
from vswitchctl.model.state.bridge_port import PortVlan, format_port_settings
from vswitchctl.model.state.domains import DEFAULT_SERVICES, DomainInterface, LibvirtServices
from vswitchctl.runtime.plurals import counted

MAX_XML_LENGTH: Final = 4 * 1024 * 1024
"""The maximum number of characters in an XML document.

The value is the longest string in libvirt's RPC protocol (VIR_NET_MESSAGE_STRING_MAX).
"""

MAX_INTERFACES: Final = 256
"""The parser reads at most this many NICs of a domain, which is more than a domain's PCI slots can hold."""

MAX_VLANS: Final = 24
"""The parser reads at most this many VLAN tags of a NIC.

vswitchctl saves the tags in the TAP device's interface alias, and an alias is limited to 256 bytes
(IFALIASZ).
"""

AGENT_CHANNEL: Final = "org.qemu.guest_agent.0"
"""The name that libvirt uses for the virtio serial port of the QEMU guest agent."""

_MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_MAX_ATTRIBUTE_LENGTH: Final = 255
_MAX_LISTED_PROBLEMS: Final = 4


class Unreadable(ValueError):
    """The error for an XML document that is invalid, too long or unsafe to parse."""


class _Builder(ET.TreeBuilder):
    def doctype(self, *_: object) -> None:
        """Refuse a DOCTYPE, whose entities could expand without limit. libvirt never writes a DOCTYPE."""
        raise Unreadable("the document declares a DOCTYPE")


def read(text: str) -> ET.Element:
    """Parse an XML document and return its root element. Raises `Unreadable` if parsing fails."""
    if len(text) > MAX_XML_LENGTH:
        raise Unreadable(f"the document is longer than {MAX_XML_LENGTH} characters")
    try:
        # `_Builder` refuses any DOCTYPE, so the document cannot define entities that expand.
        root = ET.fromstring(text, ET.XMLParser(target=_Builder()))  # noqa: S314
    except ET.ParseError as error:
        raise Unreadable(f"the document is not valid XML: {error}") from error
    if not isinstance(root, ET.Element):
        raise Unreadable("the document has no root element")
    return root


def _get(node: ET.Element | None, name: str) -> str:
    """Return an XML attribute as a short, printable string, or '' if the attribute is missing."""
    value = node.get(name, "")[:_MAX_ATTRIBUTE_LENGTH] if node is not None else ""
    if value.isprintable():
        return value
    return "".join(character if character.isprintable() else "?" for character in value)


@dataclass(frozen=True, slots=True)
class Interfaces:
    """The result of parsing the NICs in a domain's XML.

    `found` lists the NICs that have a valid MAC address. `problem` describes any content that could not be
    parsed. `agent` is true if a guest agent is connected.
    """

    found: tuple[DomainInterface, ...] = ()
    problem: str = ""
    agent: bool = False


def interfaces(text: str) -> Interfaces:
    """Parse the NICs in a domain's XML. Errors are reported in the result and are never raised."""
    try:
        root = read(text)
    except Unreadable as error:
        return Interfaces((), f"cannot read the XML from libvirt: {error}")
    nodes = root.findall("./devices/interface")
    nics = []
    problems = []
    for number, node in enumerate(nodes[:MAX_INTERFACES], 1):
        mac = _get(node.find("mac"), "address").lower()
        if _MAC.fullmatch(mac):
            nics.append(_parse_interface(node, mac))
        elif mac:
            problems.append(f"NIC {number} has the invalid MAC address '{mac}'")
        else:
            problems.append(f"NIC {number} has no MAC address")
    if len(nodes) > MAX_INTERFACES:
        problems.append(
            f"the domain has {len(nodes)} NICs, but vswitchctl reads only the first {MAX_INTERFACES}"
        )
    agent = root.find(f"./devices/channel/target[@name='{AGENT_CHANNEL}']")
    return Interfaces(tuple(nics), _summarize(problems), agent=_get(agent, "state") == "connected")


def _summarize(problems: list[str]) -> str:
    listed = problems[:_MAX_LISTED_PROBLEMS]
    omitted = len(problems) - len(listed)
    if omitted:
        listed.append(f"and {counted(omitted, 'more problem')}")
    return "; ".join(listed)


def nic_detach_xml(text: str, mac: str) -> str:
    """Return the <interface> XML that libvirt needs to detach a NIC, or '' for an unknown MAC.

    The XML keeps <source>, which libvirt requires (virDomainNetDefParseXML). It omits <alias>, <target> and
    <address>, because a mismatch in these elements would make the detach fail.
    """
    for node in read(text).findall("./devices/interface"):
        if _get(node.find("mac"), "address").lower() == mac:
            for name in ("alias", "target", "address"):
                for child in node.findall(name):
                    node.remove(child)
            return ET.tostring(node, encoding="unicode")
    return ""


def _parse_interface(node: ET.Element, mac: str) -> DomainInterface:
    source = node.find("source")
    port = node.find("virtualport")
    kind = _get(node, "type")
    model = _get(node.find("model"), "type")
    parameters = port.find("parameters") if port is not None else None
    isolated = _get(node.find("port"), "isolated")
    return DomainInterface(
        mac=mac,
        type=_effective_type(kind, source, node),
        device=_get(node.find("target"), "dev"),
        model=model,
        # The attribute is often named after the type, as in <source network='default'/>.
        source=_get(source, kind) or _get(source, "bridge") or _get(source, "dev"),
        bridge=_get(source, "bridge"),
        portgroup=_get(source, "portgroup"),
        virtualport=_get(port, "type"),
        interface_id=_get(parameters, "interfaceid"),
        mtu=_parse_number(_get(node.find("mtu"), "size")),
        link_up=_get(node.find("link"), "state") != "down",
        host_checksum=model.startswith("virtio") and _get(node.find("driver/host"), "csum") != "off",
        filter=_get(node.find("filterref"), "filter"),
        # libvirt specifies <bandwidth> in kilobytes per second.
        outbound=8 * _parse_number(_get(node.find("bandwidth/outbound"), "average"), digits=12),
        port=format_port_settings(_parse_vlans(node.find("vlan")), isolated=isolated == "yes"),
        refuses_isolation=isolated == "no",
    )


def _parse_vlans(node: ET.Element | None) -> Iterator[PortVlan]:
    """Yield the VLANs that libvirt configures on a Linux bridge port for a <vlan> element.

    A single tag becomes the port's PVID. The VLANs of a trunk stay tagged, except for an untagged native
    VLAN.
    """
    tags = [] if node is None else node.findall("tag")[:MAX_VLANS]
    trunk = len(tags) > 1 or _get(node, "trunk") == "yes"
    for tag in tags:
        vid = _parse_number(_get(tag, "id"))
        native = _get(tag, "nativeMode")
        if 0 < vid < 4095:
            is_pvid = not trunk or bool(native)
            is_untagged = not trunk or native == "untagged"
            yield PortVlan(vid, pvid=is_pvid, untagged=is_untagged)


def _effective_type(kind: str, source: ET.Element | None, node: ET.Element) -> str:
    """Return the actual interface type of a VM's NIC, based on libvirt's live XML.

    The declared type 'network' can hide another type. Return 'direct' if the NIC uses macvtap, and 'hostdev'
    if it uses device passthrough.
    """
    if kind == "network" and source is not None:
        if _get(source, "mode"):
            return "direct"
        if source.find("address") is not None or node.find("source/address") is not None:
            return "hostdev"
    return kind


def _parse_number(text: str, digits: int = 6) -> int:
    """Return a decimal number of at most `digits` digits, or 0 for any other text."""
    return int(text) if text.isdecimal() and text.isascii() and len(text) <= digits else 0


@dataclass(frozen=True, slots=True)
class Network:
    """The settings that were parsed from the XML of a libvirt network."""

    bridge: str = ""
    forward: str = ""
    virtualport: str = ""
    portgroups: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
    problem: str = ""
    mtu: int = 0
    mac: str = ""
    services: LibvirtServices = DEFAULT_SERVICES


def network(text: str) -> Network:
    """Parse the XML of a libvirt network. Errors are reported in the result and are never raised."""
    try:
        root = read(text)
    except Unreadable as error:
        return Network(problem=f"cannot read the XML from libvirt: {error}")
    forward = root.find("forward")
    return Network(
        bridge=_get(root.find("bridge"), "name"),
        # In libvirt's network format, a <forward> element without a mode means NAT.
        forward="" if forward is None else (_get(forward, "mode") or "nat"),
        virtualport=_get(root.find("virtualport"), "type"),
        portgroups=tuple(_get(node, "name") for node in root.findall("portgroup")[:MAX_INTERFACES]),
        addresses=tuple(filter(None, map(parse_address, root.findall("ip")[:MAX_INTERFACES]))),
        mtu=_parse_number(_get(root.find("mtu"), "size")),
        mac=_get(root.find("mac"), "address").lower(),
        services=_parse_services(root),
    )


def _parse_services(root: ET.Element) -> LibvirtServices:
    """Read what a network's dnsmasq offers (https://libvirt.org/formatnetwork.html#addressing)."""
    with_dhcp = (node for node in root.findall("ip") if node.find("dhcp") is not None)
    return LibvirtServices(
        has_dhcp=any(":" not in _get(node, "address") for node in with_dhcp),
        has_dns=_get(root.find("dns"), "enable") != "no",
        domain=_get(root.find("domain"), "name")[:MAX_DOMAIN_LENGTH],
    )


def parse_address(node: ET.Element) -> str:
    """Return the address of an <ip> element, such as '10.1.0.1/24', or '' if the element is invalid."""
    address = _get(node, "address")
    length = _get(node, "prefix") or _get(node, "netmask")
    try:
        return str(ip_interface(f"{address}/{length or _default_prefix_length(address)}"))
    except ValueError:
        return ""


def _default_prefix_length(text: str) -> int:
    """Return the length that libvirt takes from an address's class (virSocketAddrGetIPPrefix, RFC 791)."""
    address = ip_address(text)
    return 64 if address.version == 6 else {0b10: 16, 0b11: 24}.get(int(address) >> 30, 8)
