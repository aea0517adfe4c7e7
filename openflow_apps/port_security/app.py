"""Port security (anti-spoofing): endpoints send from their own MAC and IP; no rogue DHCP server or router.

Tables port_security and source_address; only checked ports' frames come here. MACs, ARP and neighbour
discovery in the first, IP sources in the second, so flows grow with MACs plus addresses. What all checked
ports have in common (what is refused, what a host without an address may send) is one flow each.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

from openflow_apps.lan.bpdus import BRIDGE_GROUP, note_bpdu
from openflow_apps.port_security.refused_macs import note_refused_mac
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import PortSecurity, Prefix, Switch, SwitchPort
from vswitchctl.pipeline.app import Part, Parts, single
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, TemplateSet, Var
from vswitchctl.pipeline.fields import (
    ARP_SHA,
    ARP_SPA,
    ETH_DST,
    ETH_SRC,
    ETH_TYPE,
    ETH_TYPE_ARP,
    ETH_TYPE_IPV4,
    ETH_TYPE_IPV6,
    ICMPV6_CODE,
    ICMPV6_MLD2_REPORT,
    ICMPV6_MLD_DONE,
    ICMPV6_MLD_REPORT,
    ICMPV6_NA,
    ICMPV6_NS,
    ICMPV6_RA,
    ICMPV6_REDIRECT,
    ICMPV6_RS,
    ICMPV6_TYPE,
    IN_PORT,
    IP_PROTO,
    IPV4_DST,
    IPV4_SRC,
    IPV6_DST,
    IPV6_SRC,
    ND_SLL,
    ND_TARGET,
    ND_TLL,
    PROTO_ICMPV6,
    PROTO_UDP,
    UDP_DST,
    UDP_SRC,
    Field,
)
from vswitchctl.pipeline.tables import ARP_ND, BPDUS, NEXT, PORT_SECURITY, REFUSED_MACS, SOURCE_ADDRESS, Table

DHCP_SERVER, DHCP_CLIENT = 67, 68
"""UDP ports, RFC 2131 section 4.1."""
DHCPV6_CLIENT, DHCPV6_SERVER = 546, 547
"""UDP ports, RFC 8415 section 7.2."""

EXEMPT, GUARDED, CHECKED, RESERVED, CHOSEN, REFUSED, BPDU = 130, 120, 110, 108, 107, 105, 104
KNOWN, NO_ADDRESS, SPOOFED, DEFAULT = 100, 90, 50, 0
"""Priorities. port_security: DHCP and router messages of declared servers, those of all others, valid ARP and
ND, advertisements of reserved link-local addresses, of chosen ones, any other ARP and ND, BPDUs, the MAC.
source_address: the endpoint's addresses, hosts without one yet, spoofed ones, frames that are not IP."""

FROM_TAKEN, FROM_CHOSEN = 70, 60
"""Priorities of source_address: reserved and self-chosen link-local addresses."""

_ARP: Match = {ETH_TYPE: ETH_TYPE_ARP}
_ICMPV6: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_ICMPV6}
_NS: Match = {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NS, ICMPV6_CODE: 0}
_NA: Match = {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NA, ICMPV6_CODE: 0}
_UDP4: Match = {ETH_TYPE: ETH_TYPE_IPV4, IP_PROTO: PROTO_UDP}
_UDP6: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_UDP}
_SENDER: Match = {IN_PORT: Var("port"), ETH_SRC: Var("mac")}

# A DHCP server answers from its port to a client's: each alone is enough to deceive a client. The second
# number makes a frame with both match one flow only.
_DHCP: tuple[tuple[Match, int], ...] = (
    ({**_UDP4, UDP_SRC: DHCP_SERVER}, 0),
    ({**_UDP4, UDP_DST: DHCP_CLIENT}, 1),
    ({**_UDP6, UDP_SRC: DHCPV6_SERVER}, 0),
    ({**_UDP6, UDP_DST: DHCPV6_CLIENT}, 1),
)
_ROUTER: tuple[tuple[Match, int], ...] = (
    ({**_ICMPV6, ICMPV6_TYPE: ICMPV6_RA}, 0),
    ({**_ICMPV6, ICMPV6_TYPE: ICMPV6_REDIRECT}, 0),
)
_GUARDS = [Template(PORT_SECURITY, GUARDED + more, match) for match, more in (*_DHCP, *_ROUTER)]
# Open vSwitch shows a solicitation with unreadable options as one without target and source option.
_UNREADABLE = Template(PORT_SECURITY, GUARDED, {**_NS, ND_TARGET: 0})
_REFUSED = [
    Template(PORT_SECURITY, REFUSED, match)
    for match in ({**_ICMPV6, ICMPV6_TYPE: ICMPV6_NS}, {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NA})
]
# Dropped, and its MAC noted with the port: it may duplicate a declared one (`duplicate_macs.py`).
_NOTED = [
    Template(PORT_SECURITY, priority, match, [note_refused_mac()])
    for priority, match in ((REFUSED, _ARP), (DEFAULT, {}))
]
_SPOOFED = [
    Template(SOURCE_ADDRESS, SPOOFED, {ETH_TYPE: ethertype}) for ethertype in (ETH_TYPE_IPV4, ETH_TYPE_IPV6)
]
# Without an address: DHCP requests from 0.0.0.0; duplicate address detection, RS and MLD from ::.
_UNADDRESSED: tuple[Match, ...] = (
    {**_UDP4, IPV4_SRC: 0, UDP_SRC: DHCP_CLIENT, UDP_DST: DHCP_SERVER},
    *(
        {**_ICMPV6, IPV6_SRC: 0, ICMPV6_TYPE: kind}
        for kind in (ICMPV6_MLD_REPORT, ICMPV6_MLD_DONE, ICMPV6_RS, ICMPV6_NS, ICMPV6_MLD2_REPORT)
    ),
)
_NO_ADDRESS = [Template(SOURCE_ADDRESS, NO_ADDRESS, match, goto=NEXT) for match in _UNADDRESSED]
_NOT_IP = Template(SOURCE_ADDRESS, DEFAULT, {}, goto=NEXT)

LINK_LOCAL: Prefix = (0xFE80 << 112, 64)
"""RFC 4291 section 2.5.6."""
_MASK = (1 << 128) - (1 << 64)
TAKEN = (
    (LINK_LOCAL[0], _MASK | (1 << 64) - (1 << 32)),
    (LINK_LOCAL[0] | 0xFFFE << 24, _MASK | 0xFFFF << 24),
)
"""(address, mask) of reserved link-local addresses, which no host chooses. Windows, macOS and NetworkManager
choose random ones (RFC 7217). Those that administrators give to routers are short (fe80::1), those made of a
MAC have ff:fe in the middle (EUI-64, RFC 4291 appendix A): the endpoint's own of these is allowed by itself.
"""

_SHARED = (*_GUARDS, _UNREADABLE, *_REFUSED)
_SHARED_ADDRESSES = (
    *_SPOOFED,
    *_NO_ADDRESS,
    _NOT_IP,
    *(Template(PORT_SECURITY, RESERVED, {**_NA, ND_TARGET: taken}) for taken in TAKEN),
    *(Template(SOURCE_ADDRESS, FROM_TAKEN, {ETH_TYPE: ETH_TYPE_IPV6, IPV6_SRC: taken}) for taken in TAKEN),
)

PROBE: Prefix = (0, 32)
"""The sender address of an ARP probe, RFC 5227 section 1.1."""


_OPTION = (Var("mac"), 0)
"""The link-layer address option in ND: the endpoint's MAC, or none, as in an answer to a unicast solicitation
(RFC 4861 section 4.4)."""

Address = int | Var


def _leading(field: Field, address: Address, length: int) -> Match:
    """Match the first `length` bits of an address."""
    return {field: (address, field.full >> field.bits - length << field.bits - length)} if length else {}


def _arp(address: Address, length: int) -> Template:
    match: Match = {**_SENDER, **_ARP, ARP_SHA: Var("mac"), **_leading(ARP_SPA, address, length)}
    return Template(PORT_SECURITY, CHECKED, match, goto=NEXT)


def _neighbours(message: Match, option: Field, after: Table, priority: int = CHECKED) -> list[Template]:
    """Messages of neighbour discovery. option: the field with their link-layer address."""
    return [
        Template(PORT_SECURITY, priority, {**_SENDER, **message, option: value}, goto=after)
        for value in _OPTION
    ]


def _from(field: Field, address: Address, length: int, priority: int = KNOWN) -> Template:
    """IP packets with a source address that begins with these bits."""
    ethertype = ETH_TYPE_IPV4 if field is IPV4_SRC else ETH_TYPE_IPV6
    match: Match = {**_SENDER, ETH_TYPE: ethertype, **_leading(field, address, length)}
    return Template(SOURCE_ADDRESS, priority, match, goto=NEXT)


def _ipv4(address: Address, length: int) -> list[Template]:
    """ARP and packets from an address."""
    return [_arp(address, length), _from(IPV4_SRC, address, length)]


def _ipv6(address: Address, length: int, priority: int = CHECKED, source: int = KNOWN) -> list[Template]:
    """Advertisements of an address, and packets from it. priority, source: of the two."""
    advertised: Match = {**_NA, **_leading(ND_TARGET, address, length)}
    return [
        *_neighbours(advertised, ND_TLL, SOURCE_ADDRESS, priority),
        _from(IPV6_SRC, address, length, source),
    ]


SHAPES_KEPT = 1024
"""Maximum number of cached shapes: most endpoints have one address of each IP version."""


@lru_cache(maxsize=SHAPES_KEPT)
def _of_source(
    by_address: bool,
    dhcp_server: bool,
    router: bool,
    probes: bool,
    chooses: bool,
    ipv4: tuple[int, ...],
    ipv6: tuple[int, ...],
) -> TemplateSet:
    """The flows of an allowed source, with its port, its MAC and the addresses of its prefixes in this order.

    by_address: its packets are checked against those. probes: it may send ARP probes. chooses: it may have a
    link-local address of its own choice. ipv4, ipv6: lengths of its prefixes.
    """
    after = SOURCE_ADDRESS if by_address else ARP_ND
    exempt = (*(_DHCP if dhcp_server else ()), *(_ROUTER if router else ()))
    return TemplateSet(
        Template(PORT_SECURITY, KNOWN, _SENDER, goto=after),
        *_neighbours(_NS, ND_SLL, after),
        *([] if by_address else [_arp(0, 0), *_neighbours(_NA, ND_TLL, after)]),
        *(Template(PORT_SECURITY, EXEMPT + more, {**_SENDER, **match}, goto=after) for match, more in exempt),
        *([_arp(*PROBE)] if probes else []),
        *(_ipv6(*LINK_LOCAL, CHOSEN, FROM_CHOSEN) if chooses else []),
        *(shape for at, length in enumerate(ipv4) for shape in _ipv4(Var(f"ipv4 {at}"), length)),
        *(shape for at, length in enumerate(ipv6) for shape in _ipv6(Var(f"ipv6 {at}"), length)),
    )


VRRP = 112
"""IP protocol number of VRRP, RFC 5798 section 5.1.1.4."""

_VRRP = {
    version: Template(
        SOURCE_ADDRESS,
        KNOWN,
        {**_SENDER, ETH_TYPE: ethertype, IP_PROTO: VRRP, source: Var("address"), destination: group},
        goto=NEXT,
    )
    for version, ethertype, source, destination, group in (
        (4, ETH_TYPE_IPV4, IPV4_SRC, IPV4_DST, 224 << 24 | 18),
        (6, ETH_TYPE_IPV6, IPV6_SRC, IPV6_DST, 0xFF02 << 112 | 18),
    )
}
"""VRRP advertisements come from the virtual MAC and the router's own address: RFC 5798 section 7.2."""


_SPANNING_TREE = Template(PORT_SECURITY, BPDU, {ETH_DST: BRIDGE_GROUP}, [note_bpdu()])


def _shared(owner: Owner, by_address: bool) -> Iterator[Flow]:
    mark = cookie(owner)
    yield from (shape(mark) for shape in _SHARED)
    yield from (shape(mark, learned=cookie(owner, LEARNED_RULE)) for shape in (_SPANNING_TREE, *_NOTED))
    if by_address:
        yield from (shape(mark) for shape in _SHARED_ADDRESSES)


def _port(port: int, security: PortSecurity) -> Iterator[Entry]:
    mark = cookie(security.owner)
    for source in security.sources:
        probes = (0, 0) not in source.ipv4 and PROBE not in source.ipv4
        chooses = not source.any_address and LINK_LOCAL not in source.ipv6
        lengths = [tuple([length for _, length in some]) for some in (source.ipv4, source.ipv6)]
        allowed = not source.any_address, security.dhcp_server, security.router, probes, chooses
        addresses = [address for address, length in (*source.ipv4, *source.ipv6) if length]
        yield from _of_source(*allowed, *lengths).of(mark, port, source.mac, *addresses)
        for version, address in source.routers:
            yield _VRRP[version](mark, port=port, mac=source.mac, address=address)


def _port_part(port: SwitchPort) -> Part:
    return Part(port.ofport, (port.ofport, port.security), _port)


@dataclass(frozen=True)
class PortSecurityApp:
    """App: port security. Ports that are not checked have no flow here."""

    name: str = "port-security"
    tables: tuple[Table, ...] = (PORT_SECURITY, SOURCE_ADDRESS, REFUSED_MACS, BPDUS)
    reads: tuple[str, ...] = ("owner", "ports")

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Flows that allow each checked port its own sources, and drop the rest."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield a shared part, and a part for each port with port security."""
        checked = [port for port in switch.ports if port.security is not None]
        if checked:
            securities = (port.security for port in checked if port.security is not None)
            by_address = any(not source.any_address for one in securities for source in one.sources)
            yield Part("shared", (switch.owner, by_address), _shared)
        yield Parts(checked, _port_part)


APP = PortSecurityApp()
