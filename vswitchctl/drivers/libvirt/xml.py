"""Parse interfaces and networks from libvirt's XML, which is untrusted: invalid content never raises."""

from __future__ import annotations

import re
import xml.etree.ElementTree as ET
from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_interface
from typing import Final

from vswitchctl.model.state.bridge_port import PortVlan, port_words
from vswitchctl.model.state.domains import DomainInterface
from vswitchctl.plurals import counted

MAX_XML: Final = 4 * 1024 * 1024
"""Maximum characters of a document: the longest string in libvirt's RPC (VIR_NET_MESSAGE_STRING_MAX)."""

MAX_INTERFACES: Final = 256
"""Maximum number of NICs read of one domain: more than its PCI slots hold."""

MAX_VLANS: Final = 24
"""Maximum number of VLAN tags read of one NIC: as many as fit its TAP's alias (IFALIASZ, 256 octets)."""

AGENT_CHANNEL: Final = "org.qemu.guest_agent.0"
"""The virtio serial port of QEMU's guest agent, by libvirt's convention."""

_MAC = re.compile(r"[0-9a-f]{2}(:[0-9a-f]{2}){5}")
_TEXT_MAX: Final = 255


class Unreadable(ValueError):
    """The reason why a document was refused."""


class _Builder(ET.TreeBuilder):
    def doctype(self, *_: object) -> None:
        """Refuse a DOCTYPE: libvirt writes none, and its entities could expand without limit."""
        raise Unreadable("the document declares a DOCTYPE")


def read(text: str) -> ET.Element:
    """The root of a document. Raises Unreadable."""
    if len(text) > MAX_XML:
        raise Unreadable(f"the document is longer than {MAX_XML} characters")
    try:
        # No DOCTYPE passes the builder, so there are no entities to expand.
        root = ET.fromstring(text, ET.XMLParser(target=_Builder()))  # noqa: S314
    except ET.ParseError as error:
        raise Unreadable(f"the document is not valid XML: {error}") from error
    if not isinstance(root, ET.Element):
        raise Unreadable("the document has no root element")
    return root


def _get(node: ET.Element | None, name: str) -> str:
    """An attribute as one short printable line; '' where it is missing."""
    value = node.get(name, "") if node is not None else ""
    return "".join(c if c.isprintable() else "?" for c in value[:_TEXT_MAX])


@dataclass(frozen=True, slots=True)
class Interfaces:
    """found: NICs with a MAC address. problem: what could not be parsed, '' for nothing.

    agent: a guest agent is connected.
    """

    found: tuple[DomainInterface, ...] = ()
    problem: str = ""
    agent: bool = False


def interfaces(text: str) -> Interfaces:
    """The interfaces of a domain's XML. Never raises."""
    try:
        root = read(text)
    except Unreadable as error:
        return Interfaces((), f"cannot read the XML from libvirt: {error}")
    nodes = root.findall("./devices/interface")
    found, problems = [], []
    for number, node in enumerate(nodes[:MAX_INTERFACES], 1):
        mac = _get(node.find("mac"), "address").lower()
        if _MAC.fullmatch(mac):
            found.append(_interface(node, mac))
        else:
            problems.append(
                f"NIC {number} has no MAC address"
                if not mac
                else f"NIC {number} has the invalid MAC address '{mac}'"
            )
    if len(nodes) > MAX_INTERFACES:
        problems.append(
            f"the domain has {len(nodes)} NICs, but vswitchctl reads only the first {MAX_INTERFACES}"
        )
    agent = root.find(f"./devices/channel/target[@name='{AGENT_CHANNEL}']")
    if len(problems) > 4:
        problems[4:] = [f"and {counted(len(problems) - 4, 'more problem')}"]
    return Interfaces(tuple(found), "; ".join(problems), _get(agent, "state") == "connected")


def nic(text: str, mac: str) -> str:
    """The <interface> of this MAC address in the form that detaches it; '' where there is none.

    libvirt needs its <source> (virDomainNetDefParseXML); it would compare alias, target and address if given.
    """
    for node in read(text).findall("./devices/interface"):
        if _get(node.find("mac"), "address").lower() == mac:
            for name in ("alias", "target", "address"):
                for child in node.findall(name):
                    node.remove(child)
            return ET.tostring(node, encoding="unicode")
    return ""


def _interface(node: ET.Element, mac: str) -> DomainInterface:
    source, port = node.find("source"), node.find("virtualport")
    kind, model = _get(node, "type"), _get(node.find("model"), "type")
    return DomainInterface(
        mac=mac,
        type=_actual(kind, source, node),
        device=_get(node.find("target"), "dev"),
        model=model,
        source=_get(source, kind) or _get(source, "bridge") or _get(source, "dev"),
        bridge=_get(source, "bridge"),
        portgroup=_get(source, "portgroup"),
        virtualport=_get(port, "type"),
        interface_id=_get(port.find("parameters") if port is not None else None, "interfaceid"),
        mtu=_number(_get(node.find("mtu"), "size")),
        link_up=_get(node.find("link"), "state") != "down",
        host_checksum=model.startswith("virtio") and _get(node.find("driver/host"), "csum") != "off",
        filter=_get(node.find("filterref"), "filter"),
        # Kilobytes a second: libvirt's format of <bandwidth>.
        outbound=8 * _number(_get(node.find("bandwidth/outbound"), "average"), digits=12),
        port=port_words(_vlans(node.find("vlan")), isolated=_get(node.find("port"), "isolated") == "yes"),
        refuses_isolation=_get(node.find("port"), "isolated") == "no",
    )


def _vlans(node: ET.Element | None) -> Iterator[PortVlan]:
    """VLANs as libvirt sets them on a Linux bridge.

    A single tag is the port's PVID; those of a trunk stay tagged, except its native one.
    """
    tags = [] if node is None else node.findall("tag")[:MAX_VLANS]
    trunk = len(tags) > 1 or _get(node, "trunk") == "yes"
    for tag in tags:
        vid, native = _number(_get(tag, "id")), _get(tag, "nativeMode")
        if 0 < vid < 4095:
            yield PortVlan(vid, not trunk or bool(native), not trunk or native == "untagged")


def _actual(kind: str, source: ET.Element | None, node: ET.Element) -> str:
    """The effective type: a network may be a pool of devices for macvtap or passthrough, see its live XML."""
    if kind == "network" and source is not None:
        if _get(source, "mode"):
            return "direct"
        if source.find("address") is not None or node.find("source/address") is not None:
            return "hostdev"
    return kind


def _number(text: str, digits: int = 6) -> int:
    return int(text) if text.isdecimal() and text.isascii() and len(text) <= digits else 0


@dataclass(frozen=True, slots=True)
class Network:
    """The parsed XML of a network: see model.domains.LibvirtNetwork."""

    bridge: str = ""
    forward: str = ""
    virtualport: str = ""
    portgroups: tuple[str, ...] = ()
    subnets: tuple[str, ...] = ()
    problem: str = ""
    mtu: int = 0


def network(text: str) -> Network:
    """The network in an XML document. Never raises."""
    try:
        root = read(text)
    except Unreadable as error:
        return Network(problem=f"cannot read the XML from libvirt: {error}")
    forward = root.find("forward")
    return Network(
        bridge=_get(root.find("bridge"), "name"),
        # A <forward> without a mode means NAT: libvirt's network format.
        forward="" if forward is None else _get(forward, "mode") or "nat",
        virtualport=_get(root.find("virtualport"), "type"),
        portgroups=tuple(_get(node, "name") for node in root.findall("portgroup")[:MAX_INTERFACES]),
        subnets=tuple(filter(None, map(_subnet, root.findall("ip")[:MAX_INTERFACES]))),
        mtu=_number(_get(root.find("mtu"), "size")),
    )


def _subnet(node: ET.Element) -> str:
    """The subnet of an <ip>, '10.1.0.0/24'; '' if invalid."""
    address, length = _get(node, "address"), _get(node, "prefix") or _get(node, "netmask")
    try:
        return str(ip_interface(f"{address}/{length}" if length else address).network)
    except ValueError:
        return ""
