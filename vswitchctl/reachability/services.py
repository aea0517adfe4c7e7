"""Number the kinds of packets by IP version, protocol, port or ICMP type, and fragmentation.

A *service* is such a number. Bits 0-15 hold the port or type, bits 16-23 the protocol, bit 24 is set for
IPv6, and bit 25 for a fragmented packet. All 65,536 numbers of a protocol without ports or types mean the
same.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from vswitchctl.model.document.acl import MLD_TYPES, ND_TYPES, UNFOLLOWED
from vswitchctl.model.document.assertions import Assertion, AssertionKind
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, PROTOCOL_NUMBERS, PROTOCOLS_WITH_PORTS
from vswitchctl.reachability.ranges import Ranges
from vswitchctl.topology.queries.traffic_classes import ECHO, ECHO_REPLY, PORT_MAX, spans

_FRAGMENTED = 1 << 25
_IPV6 = 1 << 24
_PROTOCOL = 1 << 16

WHOLE: Final = Ranges((0, _FRAGMENTED))
"""The packets that are not fragmented."""


class Packet(NamedTuple):
    """The meaning of one service. `port` is the type of an ICMP message."""

    version: int
    protocol: int
    port: int
    is_fragmented: bool

    @classmethod
    def of(cls, service: int) -> Packet:
        protocol_and_port = service % _IPV6  # This drops the bits for IPv6 and for fragments.
        protocol, port = divmod(protocol_and_port, _PROTOCOL)
        version = 6 if service & _IPV6 else 4
        return cls(version, protocol, port, is_fragmented=service >= _FRAGMENTED)

    @property
    def has_port(self) -> bool:
        return self.protocol in PROTOCOLS_WITH_PORTS.values()

    @property
    def name(self) -> str:
        """Return words such as 'TCP', 'ping' or 'fragmented UDP'."""
        names = {number: name.upper() for name, number in PROTOCOLS_WITH_PORTS.items()}
        icmp_protocol = ICMP if self.version == 4 else ICMPV6
        if self.protocol == icmp_protocol:
            names[self.protocol] = "ping" if self.port == ECHO[self.version] else f"ICMP type {self.port}"
        name = names.get(self.protocol, f"IP protocol {self.protocol}")
        return f"fragmented {name}" if self.is_fragmented else name


def services(protocol: int | str, ports: Iterable[int | str] = (), version: int = 0) -> Ranges:
    """Return the services that a protocol and its ports or ICMP types stand for in an ACL rule.

    No `ports` mean all ports, and no `version` means each IP version that has the protocol.
    """
    default_versions = {"icmp": (4,), "icmpv6": (6,)}.get(str(protocol), (4, 6))
    versions = (version,) if version else default_versions
    # Each IP version has one block of numbers for whole packets, and one for fragmented packets.
    starts = []
    for ip_version in versions:
        start = _IPV6 if ip_version == 6 else 0
        starts += [start, start + _FRAGMENTED]
    if protocol == "any":
        block_size = 256 * _PROTOCOL
        return Ranges.of((start, start + block_size) for start in starts)
    offset = int(PROTOCOL_NUMBERS.get(str(protocol), protocol)) * _PROTOCOL
    port_spans = spans(ports) or [(0, PORT_MAX)]
    pairs = []
    for first, last in port_spans:
        for start in starts:
            port_zero = start + offset
            pairs.append((port_zero + first, port_zero + last + 1))
    return Ranges.of(pairs)


def whole_protocols(some: Ranges) -> Ranges:
    """Widen services to all ports of their protocols."""
    # This rounds each start down and each stop up to a multiple of `_PROTOCOL`.
    return Ranges.of((start - start % _PROTOCOL, stop + (-stop) % _PROTOCOL) for start, stop in some.pairs())


EVERY_SERVICE: Final = services("any")
OF_VERSION: Final = {version: services("any", version=version) for version in (4, 6)}
TCP: Final = services("tcp")
ALL_ICMP: Final = services("icmp") | services("icmpv6")
PINGS: Final = services("icmp", [ECHO[4]]) | services("icmpv6", [ECHO[6]])

EVERYDAY: Final = TCP | services("udp") | PINGS
"""`always` means these by default, and both datapaths can translate them."""

_NOT_ICMP: Final = EVERY_SERVICE - ALL_ICMP
_TIMESTAMP_REQUEST: Final = 13  # RFC 792
_INFORMATION_REQUEST: Final = 15
_IGMP: Final = 2

STATEFUL: Final = (
    _NOT_ICMP
    | PINGS
    | services("icmp", [_TIMESTAMP_REQUEST, _INFORMATION_REQUEST, *UNFOLLOWED[ICMP]])
    | services("icmpv6", UNFOLLOWED[ICMPV6])
)
"""A stateful rule can allow these. Other ICMP messages open no connection, so conntrack drops them."""

DHCP_REPLIES: Final = services("udp", [68], version=4) | services("udp", [546], version=6)
"""Port security drops these, unless the sender is a DHCP server."""

_DHCP: Final = services("udp", [67, 68, 546, 547])
_NEIGHBOUR_DISCOVERY: Final = services("icmpv6", ND_TYPES)

EXEMPT_ON_LINK: Final = _DHCP | services(_IGMP, version=4) | services("icmpv6", MLD_TYPES)
"""DHCP, IGMP and MLD pass ACLs on the local link, but need a rule like other packets if they are routed."""

_EXPERIMENTAL_PROTOCOL: Final = 253  # RFC 3692
_EXTENSION_HEADERS: Final = (0, 43, 44, 51, 60)
_IMPOSSIBLE: Final = Ranges.union(
    (
        *(services(name, [f"256-{PORT_MAX}"]) for name in ("icmp", "icmpv6")),
        *(services(extension_header, version=6) for extension_header in _EXTENSION_HEADERS),
    )
)
"""An ICMP type has only 8 bits, and an IPv6 extension header is never the protocol of a packet."""

_PORT_ZERO: Final = Ranges.union(services(name, [0]) for name in PROTOCOLS_WITH_PORTS)

FILTERED: Final = EVERY_SERVICE - _IMPOSSIBLE - _NEIGHBOUR_DISCOVERY
"""The services that exist, and that ACLs can decide."""

_STANDING_FOR: Final = (
    (PINGS, services(ICMP) | services(ICMPV6)),
    (services("udp", [67]), _DHCP),
    (services(_EXPERIMENTAL_PROTOCOL), Ranges.union(map(services, _EXTENSION_HEADERS))),
)
"""Pairs of an ordinary service and of similar ones that have no counterpart in the other IP version.

`in_both_versions` adds the similar services to any set that has the ordinary one.
"""

_USUAL: Final = (
    *(services("tcp", ports) for ports in ([80], [443], [22], [f"1-{PORT_MAX}"])),
    services("udp") - _DHCP - _PORT_ZERO,
    PINGS,
    EVERY_SERVICE - _PORT_ZERO - EXEMPT_ON_LINK,
)
"""The services that make good examples, with the best ones first."""

_LINUX_SOURCE_PORTS: Final = "32768-60999"
USUAL_REPLIES: Final = Ranges.union(
    (
        _NOT_ICMP - Ranges.union(map(services, PROTOCOLS_WITH_PORTS)),
        *(services(name, [_LINUX_SOURCE_PORTS]) for name in PROTOCOLS_WITH_PORTS),
        services("icmp", [ECHO_REPLY[4]]),
        services("icmpv6", [ECHO_REPLY[6]]),
    )
)
"""The replies to a client that uses the default source ports of Linux."""


def in_both_versions(some: Ranges) -> Ranges:
    """Add the same protocols and ports of the other IP version."""
    similar_services = [similar for ordinary, similar in _STANDING_FOR if some & ordinary]
    ipv4_as_ipv6 = _shifted(some & OF_VERSION[4], _IPV6)
    ipv6_as_ipv4 = _shifted(some & OF_VERSION[6], -_IPV6)
    return Ranges.union([some, *similar_services, ipv4_as_ipv6, ipv6_as_ipv4])


def _shifted(some: Ranges, distance: int) -> Ranges:
    return Ranges(tuple(edge + distance for edge in some.edges))


def reassembled(some: Ranges) -> Ranges:
    """Return the fragmented ones among the services as the services of whole packets."""
    return _shifted(some - WHOLE, -_FRAGMENTED)


def choose_service(some: Ranges) -> int:
    """Return the service that is easiest to try out."""
    candidates = (some & WHOLE) or some
    return candidates.choose(*_USUAL)


def asserted_services(kind: AssertionKind, assertion: Assertion) -> Ranges:
    """Return the services that an assertion is about."""
    named = services(assertion.protocol, assertion.ports) & FILTERED
    named -= Ranges.union(services(excepted.protocol, excepted.ports) for excepted in assertion.exceptions)
    if kind == "never":
        return named
    if assertion.protocol == "any":
        named &= EVERYDAY
    return connection_requests(named)


def connection_requests(named: Ranges) -> Ranges:
    """Keep the packets with which a client opens an ordinary connection."""
    requests = named & WHOLE & (_NOT_ICMP | PINGS)
    return requests - EXEMPT_ON_LINK - _PORT_ZERO
