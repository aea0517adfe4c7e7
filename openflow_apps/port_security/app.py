"""The port security app, which blocks spoofed addresses, rogue DHCP servers and rogue routers.

MAC and IP addresses are checked in separate tables, to avoid a flow for every combination.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import NamedTuple

from openflow_apps.lan.bpdus import BRIDGE_GROUP, record_bpdu
from openflow_apps.port_security.refused_macs import record_refused_mac
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import FreeSources, PortSecurity, Prefix, Switch, SwitchPort
from vswitchctl.pipeline.actions import load, move, resubmit
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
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
    IP_FRAG,
    IP_PROTO,
    IPV4_DST,
    IPV4_SRC,
    IPV6_DST,
    IPV6_SRC,
    METADATA,
    ND_SLL,
    ND_TARGET,
    ND_TLL,
    PROTO_ICMPV6,
    PROTO_UDP,
    UDP_DST,
    UDP_SRC,
    Field,
)
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT, SCRATCH, Bits
from vswitchctl.pipeline.tables import (
    ARP_ND,
    BPDUS,
    NEXT,
    OUTPUT,
    PORT_SECURITY,
    REFUSED_MACS,
    SOURCE_ADDRESS,
    Table,
)
from vswitchctl.runtime.memo import function_cache

# The UDP ports of DHCP servers and clients (RFC 2131 section 4.1).
DHCP_SERVER = 67
DHCP_CLIENT = 68


# The UDP ports of DHCPv6 clients and servers (RFC 8415 section 7.2).
DHCPV6_CLIENT = 546
DHCPV6_SERVER = 547


# The flow priorities of port security, from highest to lowest.
# - `UNREAD_FRAGMENT` reads the UDP ports of a first fragment.
# - `EXEMPT` allows authorised DHCP servers and routers.
# - `GUARDED` blocks rogue DHCP servers and routers.
# - `CHECKED` allows valid ARP and ND messages.
# - `RESERVED` drops neighbour advertisements for reserved link-local addresses.
# - `SELF_ASSIGNED` allows neighbour advertisements for self-assigned link-local addresses.
# - `REFUSED` drops all remaining ARP and ND messages.
# - `BPDU` drops spanning tree frames.
# - `CUT_HEADERS` drops IPv6 packets whose protocol cannot be read.
# - `KNOWN` allows an endpoint's own source addresses.
# - `NO_ADDRESS` lets an endpoint without an IP address obtain an address.
# - `SPOOFED` drops all remaining IP packets.
UNREAD_FRAGMENT = 140
EXEMPT = 130
GUARDED = 120
CHECKED = 110
RESERVED = 108
SELF_ASSIGNED = 107
REFUSED = 105
BPDU = 104
CUT_HEADERS = 103
KNOWN = 100
NO_ADDRESS = 90
SPOOFED = 50
DEFAULT = 0


# The priorities of the flows that check IPv6 link-local sources in table source_address.
# `FROM_RESERVED` drops reserved addresses such as fe80::1. `FROM_SELF_ASSIGNED` allows an address that the
# endpoint chose itself.
FROM_RESERVED = 70
FROM_SELF_ASSIGNED = 60


# The priorities for an interface without addresses, which may use the free ones of its network. Each kind of
# packet has one flow per taken address, which all ports share, above the flows that allow the subnets. ARP is
# compared with the taken addresses in table source_address, where it cannot hide the flows for DHCP renewals.
TAKEN_TARGET = 109
FREE_ARP = 108
FREE_TARGET = 106
FROM_TAKEN = 75
FROM_FREE = 55


_ARP: Match = {ETH_TYPE: ETH_TYPE_ARP}
_ICMPV6: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_ICMPV6}
_NS: Match = {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NS, ICMPV6_CODE: 0}
_NA: Match = {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NA, ICMPV6_CODE: 0}
_UDP4: Match = {ETH_TYPE: ETH_TYPE_IPV4, IP_PROTO: PROTO_UDP}
_UDP6: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_UDP}
_SENDER: Match = {IN_PORT: Var("port"), ETH_SRC: Var("mac")}

HIDDEN = 108
"""The priority in table output of the flow that withholds advertisements. It is above those that send."""

_HIDDEN_ROUTER = Template(OUTPUT, HIDDEN, {OUT_PORT: Var("port"), **_ICMPV6, ICMPV6_TYPE: ICMPV6_RA})


class _GuardedMessage(NamedTuple):
    """A message that only a DHCP server or a router may send.

    `priority_offset` gives overlapping matches different flow priorities.
    """

    match: Match
    priority_offset: int = 0


# A lookup sees the port 0 in every fragment, but an action can read the ports of the first one. See
# rule_dpif_lookup_from_table in ofproto/ofproto-dpif.c.
_FRAGMENT_SRC = Bits(METADATA, 0, 16, SCRATCH.name)
_FRAGMENT_DST = Bits(METADATA, 16, 16, SCRATCH.name)
_FRAGMENT_READ = Bits(METADATA, 32, 1, SCRATCH.name)
_FIRST_FRAGMENT = (1, 3)
_READ_PORTS = [
    move(UDP_SRC, _FRAGMENT_SRC),
    move(UDP_DST, _FRAGMENT_DST),
    load(_FRAGMENT_READ, 1),
    resubmit(PORT_SECURITY),
]
_FRAGMENT_READERS = [
    Template(
        PORT_SECURITY, UNREAD_FRAGMENT, {**udp, IP_FRAG: _FIRST_FRAGMENT, _FRAGMENT_READ: 0}, _READ_PORTS
    )
    for udp in (_UDP4, _UDP6)
]


def _dhcp_replies(udp: Match, server: int, client: int) -> Iterator[_GuardedMessage]:
    """Match the source and destination ports separately, as a rogue DHCP server may change one."""
    yield _GuardedMessage({**udp, UDP_SRC: server})
    yield _GuardedMessage({**udp, UDP_DST: client}, priority_offset=1)
    yield _GuardedMessage({**udp, _FRAGMENT_SRC: server}, priority_offset=2)
    yield _GuardedMessage({**udp, _FRAGMENT_DST: client}, priority_offset=3)


_DHCP = (*_dhcp_replies(_UDP4, DHCP_SERVER, DHCP_CLIENT), *_dhcp_replies(_UDP6, DHCPV6_SERVER, DHCPV6_CLIENT))
_ROUTER = (
    _GuardedMessage({**_ICMPV6, ICMPV6_TYPE: ICMPV6_RA}),
    _GuardedMessage({**_ICMPV6, ICMPV6_TYPE: ICMPV6_REDIRECT}),
)
_GUARDS = [Template(PORT_SECURITY, GUARDED + offset, match) for match, offset in (*_DHCP, *_ROUTER)]
# Drop neighbour solicitations with malformed options.
# Open vSwitch sets nd_target and nd_sll to zero if it cannot parse the options of a solicitation.
_UNREADABLE = Template(PORT_SECURITY, GUARDED, {**_NS, ND_TARGET: 0})
# Drop a first fragment whose IPv6 extension headers continue in the next one and hide its ports (RFC 7112).
# Open vSwitch sees neither a protocol nor a fragment in it (miniflow_extract in lib/flow.c).
_CUT_HEADERS = Template(PORT_SECURITY, CUT_HEADERS, {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: 0})
_REFUSED = [
    Template(PORT_SECURITY, REFUSED, match)
    for match in ({**_ICMPV6, ICMPV6_TYPE: ICMPV6_NS}, {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NA})
]
# Record the source MAC address and the ingress port of dropped frames.
# `duplicate_macs.py` searches the source addresses of dropped frames for duplicate MAC addresses.
_DROP_AND_RECORD = [
    Template(PORT_SECURITY, priority, match, [record_refused_mac()])
    for priority, match in ((REFUSED, _ARP), (DEFAULT, {}))
]
_SPOOFED = [
    Template(SOURCE_ADDRESS, SPOOFED, {ETH_TYPE: ethertype}) for ethertype in (ETH_TYPE_IPV4, ETH_TYPE_IPV6)
]
# An endpoint without an IPv4 address may send DHCP requests from 0.0.0.0.
# An endpoint may use the IPv6 source :: for duplicate address detection, router solicitations and MLD.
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
"""The IPv6 link-local prefix fe80::/64 (RFC 4291 section 2.5.6)."""
_SHORT_ADDRESSES = (int(IPv6Address("fe80::")), int(IPv6Address("ffff:ffff:ffff:ffff:ffff:ffff::")))
_EUI64_ADDRESSES = (int(IPv6Address("fe80::ff:fe00:0")), int(IPv6Address("ffff:ffff:ffff:ffff:0:ff:ff00:0")))
RESERVED_LINK_LOCAL = (_SHORT_ADDRESSES, _EUI64_ADDRESSES)
"""The link-local addresses that an endpoint must not use, as (address, mask) pairs.

Short addresses such as fe80::1 are reserved for routers. An EUI-64 address is reserved for the owner of its
MAC address (RFC 4291 appendix A).

Random addresses (RFC 7217) are allowed, because Windows, macOS and NetworkManager use them.
"""

_SHARED = (*_FRAGMENT_READERS, *_GUARDS, _UNREADABLE, _CUT_HEADERS, *_REFUSED)
_SHARED_IP_CHECKS = (
    *_SPOOFED,
    *_NO_ADDRESS,
    _NOT_IP,
    *(Template(PORT_SECURITY, RESERVED, {**_NA, ND_TARGET: reserved}) for reserved in RESERVED_LINK_LOCAL),
    *(
        Template(SOURCE_ADDRESS, FROM_RESERVED, {ETH_TYPE: ETH_TYPE_IPV6, IPV6_SRC: reserved})
        for reserved in RESERVED_LINK_LOCAL
    ),
)

_ANY_IPV4: Prefix = (0, 0)

PROBE: Prefix = (0, 32)
"""The sender address of an ARP probe, which is 0.0.0.0 (RFC 5227 section 1.1)."""


_ALLOWED_OPTION_VALUES = (Var("mac"), 0)
"""The allowed values of the link-layer address option in neighbour discovery.

The option must contain the endpoint's MAC address or be absent. A reply to a unicast solicitation may omit
the option (RFC 4861 section 4.4).
"""

Address = int | Var


def _match_prefix(field: Field, address: Address, length: int) -> Match:
    """Match the first `length` bits of an address."""
    if not length:
        return {}
    host_bits = field.bits - length
    mask = (field.full >> host_bits) << host_bits
    return {field: (address, mask)}


def _allow_arp(address: Address, length: int) -> Template:
    match: Match = {**_SENDER, **_ARP, ARP_SHA: Var("mac"), **_match_prefix(ARP_SPA, address, length)}
    return Template(PORT_SECURITY, CHECKED, match, goto=NEXT)


def _allow_nd(message: Match, option: Field, next_table: Table, priority: int = CHECKED) -> list[Template]:
    """Return the templates that allow a neighbour discovery message with a valid link-layer address.

    `option` is the field that contains the link-layer address.
    """
    return [
        Template(PORT_SECURITY, priority, {**_SENDER, **message, option: value}, goto=next_table)
        for value in _ALLOWED_OPTION_VALUES
    ]


def _allow_source(field: Field, address: Address, length: int, priority: int = KNOWN) -> Template:
    """Return the flow template that allows IP packets from the given prefix."""
    ethertype = ETH_TYPE_IPV4 if field is IPV4_SRC else ETH_TYPE_IPV6
    match: Match = {**_SENDER, ETH_TYPE: ethertype, **_match_prefix(field, address, length)}
    return Template(SOURCE_ADDRESS, priority, match, goto=NEXT)


def _allow_ipv4(address: Address, length: int) -> list[Template]:
    """Return the flow templates that allow ARP and IPv4 packets from a prefix."""
    return [_allow_arp(address, length), _allow_source(IPV4_SRC, address, length)]


def _allow_ipv6(
    address: Address, length: int, nd_priority: int = CHECKED, ip_priority: int = KNOWN
) -> list[Template]:
    """Return the flow templates that let an endpoint use the addresses of an IPv6 prefix.

    The last two arguments are the flow priorities for neighbour advertisements and for ordinary packets.
    """
    advertised: Match = {**_NA, **_match_prefix(ND_TARGET, address, length)}
    return [
        *_allow_nd(advertised, ND_TLL, SOURCE_ADDRESS, nd_priority),
        _allow_source(IPV6_SRC, address, length, ip_priority),
    ]


MAX_CACHED_TEMPLATES = 1024
"""The size of the cache for port security flow templates.

Most endpoints have one IPv4 and one IPv6 address, and therefore share one cache entry.
"""


@function_cache(maxsize=MAX_CACHED_TEMPLATES)
def _source_templates(
    checks_ip: bool,
    dhcp_server: bool,
    router: bool,
    allow_probes: bool,
    chooses_link_local: bool,
    ipv4: tuple[int, ...],
    ipv6: tuple[int, ...],
) -> TemplateSet:
    """Return the flow templates that let an endpoint send from its own MAC and IP addresses.

    - If `checks_ip` is false, any source IP address is allowed.
    - If `allow_probes` is true, ARP probes are allowed.
    - If `chooses_link_local` is true, the endpoint may choose its own link-local address.
    - `ipv4` and `ipv6` contain the length of each allowed prefix.

    `TemplateSet.of` takes its values in the order in which the variables first appear. Here, that is the
    switch port, the MAC address, the address of each IPv4 prefix, and the address of each IPv6 prefix.
    """
    next_table = SOURCE_ADDRESS if checks_ip else ARP_ND
    exempt: list[_GuardedMessage] = []
    if dhcp_server:
        exempt += _DHCP
    if router:
        exempt += _ROUTER

    templates = [Template(PORT_SECURITY, KNOWN, _SENDER, goto=next_table)]
    templates += _allow_nd(_NS, ND_SLL, next_table)
    if not checks_ip:
        templates.append(_allow_arp(*_ANY_IPV4))
        templates += _allow_nd(_NA, ND_TLL, next_table)
    for match, offset in exempt:
        templates.append(Template(PORT_SECURITY, EXEMPT + offset, {**_SENDER, **match}, goto=next_table))
    if allow_probes:
        templates.append(_allow_arp(*PROBE))
    if chooses_link_local:
        templates += _allow_ipv6(*LINK_LOCAL, nd_priority=SELF_ASSIGNED, ip_priority=FROM_SELF_ASSIGNED)
    for index, length in enumerate(ipv4):
        templates += _allow_ipv4(Var(f"ipv4 {index}"), length)
    for index, length in enumerate(ipv6):
        templates += _allow_ipv6(Var(f"ipv6 {index}"), length)
    return TemplateSet(*templates)


@function_cache(maxsize=MAX_CACHED_TEMPLATES)
def _free_templates(version: int, length: int) -> tuple[Template, ...]:
    """Return the templates that let an endpoint use a prefix, except for the taken addresses in it."""
    address = Var("address")
    if version == 6:
        return tuple(_allow_ipv6(address, length, nd_priority=FREE_TARGET, ip_priority=FROM_FREE))
    arp: Match = {**_SENDER, **_ARP, ARP_SHA: Var("mac"), **_match_prefix(ARP_SPA, address, length)}
    return (
        Template(PORT_SECURITY, FREE_ARP, arp, goto=SOURCE_ADDRESS),
        _allow_source(IPV4_SRC, address, length, FROM_FREE),
    )


@function_cache(maxsize=MAX_CACHED_TEMPLATES)
def _taken_templates(version: int, length: int) -> tuple[Template, ...]:
    """Return the templates that drop a prefix, unless a flow of the sender names it."""

    def drop(table: Table, priority: int, packet: Match, field: Field) -> Template:
        prefix = _match_prefix(field, Var("address"), length)
        return Template(table, priority, {NETWORK: Var("network"), **packet, **prefix})

    if version == 6:
        return (
            drop(PORT_SECURITY, TAKEN_TARGET, _NA, ND_TARGET),
            drop(SOURCE_ADDRESS, FROM_TAKEN, {ETH_TYPE: ETH_TYPE_IPV6}, IPV6_SRC),
        )
    return (
        drop(SOURCE_ADDRESS, FROM_TAKEN, _ARP, ARP_SPA),
        drop(SOURCE_ADDRESS, FROM_TAKEN, {ETH_TYPE: ETH_TYPE_IPV4}, IPV4_SRC),
    )


def _prefix_variable(address: int, length: int) -> dict[str, int]:
    """A prefix of length 0 matches every address, so its templates have no variable for one."""
    return {"address": address} if length else {}


def _free_flows(flow_cookie: int, port: int, mac: int, free: FreeSources) -> Iterator[Flow]:
    for version, prefixes in ((4, free.ipv4), (6, free.ipv6)):
        for address, length in prefixes:
            for template in _free_templates(version, length):
                yield template(flow_cookie, port=port, mac=mac, **_prefix_variable(address, length))


def _taken_flows(free: FreeSources) -> Iterator[Flow]:
    flow_cookie = cookie(free.owner)
    for version, prefixes in ((4, free.taken_ipv4), (6, free.taken_ipv6)):
        for address, length in prefixes:
            for template in _taken_templates(version, length):
                yield template(flow_cookie, network=free.tag, **_prefix_variable(address, length))


VRRP = 112
"""The IP protocol number of VRRP (RFC 5798 section 5.1.1.4)."""


def _vrrp_template(ethertype: int, source: Field, destination: Field, group: int) -> Template:
    match: Match = {
        **_SENDER,
        ETH_TYPE: ethertype,
        IP_PROTO: VRRP,
        source: Var("address"),
        destination: group,
    }
    return Template(SOURCE_ADDRESS, KNOWN, match, goto=NEXT)


_VRRP = {
    4: _vrrp_template(ETH_TYPE_IPV4, IPV4_SRC, IPV4_DST, group=int(IPv4Address("224.0.0.18"))),
    6: _vrrp_template(ETH_TYPE_IPV6, IPV6_SRC, IPV6_DST, group=int(IPv6Address("ff02::12"))),
}
"""The templates that allow VRRP advertisements, by IP version.

An advertisement comes from the virtual MAC address and the router's own IP address (RFC 5798 section 7.2).
"""


_SPANNING_TREE = Template(PORT_SECURITY, BPDU, {ETH_DST: BRIDGE_GROUP}, [record_bpdu()])


def _shared_flows(owner: Owner, checks_ip: bool) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    for template in _SHARED:
        yield template(flow_cookie)
    for template in (_SPANNING_TREE, *_DROP_AND_RECORD):
        yield template(flow_cookie, learned=cookie(owner, LEARNED_RULE))
    if checks_ip:
        for template in _SHARED_IP_CHECKS:
            yield template(flow_cookie)


def _port_flows(port: int, security: PortSecurity) -> Iterator[Entry]:
    flow_cookie = cookie(security.owner)
    if security.hides_routers:
        yield _HIDDEN_ROUTER(flow_cookie, port=port)
    for source in security.sources:
        # ARP probes and link-local addresses need extra flows only if no allowed prefix covers them.
        allow_probes = _ANY_IPV4 not in source.ipv4 and PROBE not in source.ipv4
        checks_ip = not source.any_address
        chooses_link_local = checks_ip and LINK_LOCAL not in source.ipv6
        ipv4_lengths = tuple([length for _, length in source.ipv4])
        ipv6_lengths = tuple([length for _, length in source.ipv6])
        templates = _source_templates(
            checks_ip,
            security.dhcp_server,
            security.router,
            allow_probes,
            chooses_link_local,
            ipv4_lengths,
            ipv6_lengths,
        )
        # A prefix of length 0 matches every address, so its templates have no variable for one.
        addresses = [address for address, length in (*source.ipv4, *source.ipv6) if length]
        yield from templates.of(flow_cookie, port, source.mac, *addresses)
        for version, address in source.routers:
            yield _VRRP[version](flow_cookie, port=port, mac=source.mac, address=address)
        if source.free is not None:
            yield from _free_flows(flow_cookie, port, source.mac, source.free)


def _port_part(port: SwitchPort) -> Part:
    return Part(port.ofport, (port.ofport, port.security), _port_flows)


@dataclass(frozen=True)
class PortSecurityApp(BuiltFromParts):
    """The port security app. It adds no flows for a port without port security."""

    name: str = "port-security"
    tables: tuple[Table, ...] = (PORT_SECURITY, SOURCE_ADDRESS, REFUSED_MACS, BPDUS)
    reads: tuple[str, ...] = ("owner", "ports")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield the port security flows in groups, so that only changed ports are compiled again."""
        checked = [port for port in switch.ports if port.security is not None]
        if checked:
            sources = [source for port in checked if port.security for source in port.security.sources]
            checks_ip = any(not source.any_address for source in sources)
            yield Part("shared", (switch.owner, checks_ip), _shared_flows)
            for tag, free in {source.free.tag: source.free for source in sources if source.free}.items():
                yield Part(("taken", tag), (free,), _taken_flows)
        yield Parts(checked, _port_part)


APP = PortSecurityApp()
