"""The routing app, which implements distributed routers.

Each packet is routed once, on the first bridge that it enters. A gateway has the same MAC address on every
bridge.

ICMP errors, such as "time exceeded", are sent only while the daemon is running.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from ipaddress import ip_network

from openflow_apps.acl.gateway_ping import clear_connection_state
from openflow_apps.icmp_arp_tcp_replies import NO_ROUTE, PACKET_TOO_BIG, TIME_EXCEEDED, icmp_error
from openflow_apps.routing import next_hop, undeclared
from openflow_apps.routing.floating import floating_flows, floating_known_flows, load_virtual_ip
from openflow_apps.routing.neighbours import neighbour_parts
from openflow_apps.routing.next_hop import address_words, learn_and_reply_template, learning_flows
from openflow_apps.routing.next_hop_probes import counting_flows
from openflow_apps.switching.arp_nd import SOLICITED_OVERRIDE, advertisement_fields
from vswitchctl.model.document.acl import ND_TYPES
from vswitchctl.model.flow import Flow
from vswitchctl.model.open_networks import OPEN_NETWORKS
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import NextHop, NextHopProbe, RoutedNetwork, Switch, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    Action,
    check_pkt_larger,
    clear_in_port,
    dec_ttl,
    load,
    move,
    set_field,
)
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.ip import ETHERNET, version_of
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, continue_in, tenant_punt
from vswitchctl.pipeline.registers import (
    GATEWAY_WORDS,
    NETWORK,
    NEXT_MTU,
    OUT_PORT,
    ROUTED_FROM,
    ROUTER,
    SCRATCH,
    TOO_LARGE,
)
from vswitchctl.pipeline.tables import (
    ACL_SET_TO,
    FLOATING,
    FLOATING_KNOWN,
    FLOATING_LEARNED,
    GATEWAY,
    GATEWAY_ND,
    L2_LEARNING,
    L2_LOOKUP,
    MTU,
    NEIGHBOUR,
    OUTPUT,
    ROUTE,
    Table,
)

# The flow priorities in the OpenFlow table `gateway`.
# A match on a known IP address overrides a match on only the gateway's MAC address.
KNOWN_ADDRESS = 100
TO_GATEWAY_MAC = 90
DEFAULT = 0


# The flow priorities in table route.
# A route's priority is `PREFIX` plus its prefix length (100 to 228), so the longest prefix wins.
ECHO = 400
OWN = 390
TO_MARTIAN = 380
FROM_MARTIAN = 379
LINK_ONLY = 378
EXPIRED = 370
PREFIX = 100
UNROUTABLE = 50


OVERSIZED = 400
"""The priority of the flows in table mtu that drop oversized packets. It is higher than all routes."""

TTL = 64
"""The TTL of a gateway's ping replies. IANA recommends this default in its list of IP option numbers."""

ROUTER_FLAG = 0x80000000
"""The Router flag of a neighbour advertisement (RFC 4861 section 4.4)."""

MARTIANS = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/127", "fe80::/10", "ff00::/8")
"""A router never forwards packets from or to these prefixes (martian addresses).

See RFC 1812 section 5.3.7, RFC 3927 section 2.7, and RFC 4291 sections 2.5.2, 2.5.3, 2.5.6 and 2.7.
"""

_IP = {4: f.ETH_TYPE_IPV4, 6: f.ETH_TYPE_IPV6}
_SRC = {4: f.IPV4_SRC, 6: f.IPV6_SRC}
_DST = {4: f.IPV4_DST, 6: f.IPV6_DST}
_BITS = {4: 32, 6: 128}
_ND: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_CODE: 0}

# Clear in_port, because Open vSwitch otherwise refuses to send a packet back through its ingress port.
_RETURN_TO_SENDER = [move(f.IN_PORT, OUT_PORT), clear_in_port()]

_ARP_REPLY = [
    move(f.ETH_SRC, f.ETH_DST),
    set_field(f.ETH_SRC, Var("gateway_mac")),
    set_field(f.ARP_OP, f.ARP_REPLY),
    move(f.ARP_SHA, f.ARP_THA),
    set_field(f.ARP_SHA, Var("gateway_mac")),
    move(f.ARP_SPA, f.ARP_TPA),
    set_field(f.ARP_SPA, Var("gateway")),
    *_RETURN_TO_SENDER,
]
_ARP_REQUEST: Match = {
    NETWORK: Var("network"),
    f.ETH_TYPE: f.ETH_TYPE_ARP,
    f.ARP_OP: f.ARP_REQUEST,
    f.ARP_TPA: Var("gateway"),
}
ANSWER_ARP = Template(GATEWAY, KNOWN_ADDRESS, _ARP_REQUEST, _ARP_REPLY, goto=OUTPUT)
ANSWER_NEXT_HOP_ARP = learn_and_reply_template(_ARP_REPLY)
_SOLICITATION: Match = {
    NETWORK: Var("network"),
    **_ND,
    f.ICMPV6_TYPE: f.ICMPV6_NS,
    f.ND_TARGET: Var("address"),
}
_SOLICITED = Template(
    GATEWAY,
    KNOWN_ADDRESS,
    _SOLICITATION,
    [
        move(f.ETH_SRC, f.ETH_DST),
        set_field(f.ETH_SRC, Var("mac")),
        move(f.IPV6_SRC, f.IPV6_DST),
        set_field(f.IPV6_SRC, Var("address")),
        set_field(f.ICMPV6_TYPE, f.ICMPV6_NA),
        *advertisement_fields(ROUTER_FLAG | SOLICITED_OVERRIDE),
    ],
    goto=GATEWAY_ND,
)
# Drop solicitations that lack a MAC address option, such as DAD probes (RFC 4862, 5.4.2).
# An ND reply needs a MAC address option, and the switch cannot add options to a packet.
_NO_SOURCE = Template(GATEWAY, KNOWN_ADDRESS + 1, {**_SOLICITATION, f.ND_SLL: 0})
_ADVERTISE = Template(
    GATEWAY_ND,
    KNOWN_ADDRESS,
    {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NA},
    [move(f.ETH_SRC, f.ND_TLL), *_RETURN_TO_SENDER],
    goto=OUTPUT,
)
SEND_TO_ROUTER = {
    version: Template(
        GATEWAY,
        TO_GATEWAY_MAC + 1,
        {NETWORK: Var("network"), f.ETH_DST: Var("mac"), f.ETH_TYPE: ip},
        [load(ROUTER, Var("router")), load(ROUTED_FROM, Var("network"))],
        goto=ROUTE,
    )
    for version, ip in _IP.items()
}
_NOT_ROUTED = Template(GATEWAY, TO_GATEWAY_MAC, {NETWORK: Var("network"), f.ETH_DST: Var("mac")})
_NOT_TO_GATEWAY = Template(GATEWAY, DEFAULT, {}, goto=L2_LEARNING)


def _echo_reply_template(version: int) -> Template:
    """Return the template that rewrites an echo request (ping) into its reply.

    The template does not match fragments, because the switch cannot reply to a single fragment.
    """
    icmp: Match = {f.IP_PROTO: f.PROTO_ICMP, f.ICMP_TYPE: 8, f.ICMP_CODE: 0}
    set_reply_type = set_field(f.ICMP_TYPE, 0)
    if version == 6:
        icmp = {f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_TYPE: 128, f.ICMPV6_CODE: 0}
        set_reply_type = set_field(f.ICMPV6_TYPE, 129)
    match: Match = {
        ROUTER: Var("router"),
        f.ETH_TYPE: _IP[version],
        f.IP_FRAG: 0,
        _DST[version]: Var("address"),
        **icmp,
    }
    actions = [
        *clear_connection_state(),
        move(f.ETH_SRC, SCRATCH),
        move(f.ETH_DST, f.ETH_SRC),
        move(SCRATCH, f.ETH_DST),
        move(_SRC[version], _DST[version]),
        set_field(_SRC[version], Var("address")),
        set_reply_type,
        set_field(f.IP_TTL, TTL),
        *_RETURN_TO_SENDER,
    ]
    return Template(ROUTE, ECHO, match, actions, goto=ACL_SET_TO)


ANSWER_PING = {version: _echo_reply_template(version) for version in _IP}
_DROP_TO_GATEWAY = {
    version: Template(ROUTE, OWN, {ROUTER: Var("router"), f.ETH_TYPE: ip, _DST[version]: Var("address")})
    for version, ip in _IP.items()
}


def _invalid_packet_templates() -> Iterator[Template]:
    """Yield the flow templates that drop packets with a martian address or a TTL of 0.

    Neighbour discovery is dropped too. It has no meaning beyond its link, and no ACL has checked it.
    """
    for text in MARTIANS:
        net = ip_network(text)
        prefix = int(net.network_address), int(net.netmask)
        family: Match = {f.ETH_TYPE: _IP[net.version]}
        yield Template(ROUTE, TO_MARTIAN, {**family, _DST[net.version]: prefix})
        yield Template(ROUTE, FROM_MARTIAN, {**family, _SRC[net.version]: prefix})
    for ip in _IP.values():
        yield Template(ROUTE, EXPIRED, {f.ETH_TYPE: ip, f.IP_TTL: 0})
    for icmp_type in ND_TYPES:
        icmp: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.ICMPV6_TYPE: icmp_type}
        yield Template(ROUTE, LINK_ONLY, icmp)


_DROP_INVALID = tuple(_invalid_packet_templates())


def _icmp_error_template(version: int, table: Table, priority: int, match: Match, opcode: Opcode) -> Template:
    """Return a flow template that drops a packet and makes the daemon reply with an ICMP error."""
    words = GATEWAY_WORDS[: _BITS[version] // 32]
    loads = [load(word, Var(word.name)) for word in words]
    full_match: Match = {NETWORK: Var("network"), f.ETH_TYPE: _IP[version], **match}
    return Template(table, priority, full_match, [*loads, *tenant_punt(opcode, table)])


_EXPIRED = {
    version: _icmp_error_template(version, ROUTE, EXPIRED, {f.IP_TTL: 1}, Opcode.TIME_EXCEEDED)
    for version in _IP
}
_UNROUTABLE = {
    version: _icmp_error_template(version, ROUTE, UNROUTABLE, {}, Opcode.NO_ROUTE) for version in _IP
}
_OVERSIZED = {
    version: _icmp_error_template(version, MTU, OVERSIZED, {TOO_LARGE: 1}, Opcode.TOO_LARGE)
    for version in _IP
}
REPORT_OVERSIZED = _icmp_error_template(
    6, MTU, OVERSIZED + 1, {ROUTER: Var("router"), TOO_LARGE: 1}, Opcode.TOO_LARGE
)
"""The flow for oversized IPv6 packets that reach a router from its outside network."""


def _send_icmp_error(
    packet: PacketIn, kinds: Mapping[int, tuple[int, int]], mtu: int = 0
) -> Iterator[PacketOut]:
    """Send an ICMP error from the gateway through the packet's ingress port."""
    version = version_of(packet.data)
    if version is None:
        return
    words = GATEWAY_WORDS[: _BITS[version] // 32]
    source = b"".join(packet.register(word).to_bytes(4, "big") for word in words)
    kind, code = kinds[version]
    gateway_mac = packet.data[:6]  # The packet was addressed to the gateway.
    reply = icmp_error(packet.data, kind, code, gateway_mac, source, mtu)
    if reply is not None:
        yield continue_in(OUTPUT, reply, {NETWORK: packet.register(NETWORK), OUT_PORT: packet.in_port})


def time_exceeded(packet: PacketIn) -> Iterator[PacketOut]:
    """Reply with ICMP "time exceeded" to a packet whose TTL or hop limit has expired."""
    return _send_icmp_error(packet, TIME_EXCEEDED)


def no_route(packet: PacketIn) -> Iterator[PacketOut]:
    """Reply with ICMP "destination unreachable" to a packet for which the router has no route."""
    return _send_icmp_error(packet, NO_ROUTE)


def too_large(packet: PacketIn) -> Iterator[PacketOut]:
    """Reply to an oversized packet with an ICMP error that reports the MTU.

    The switch cannot fragment packets, so it sends the error even if the DF flag is not set.
    """
    return _send_icmp_error(packet, PACKET_TOO_BIG, packet.register(NEXT_MTU))


def _gateway_flows(network: RoutedNetwork, router: int, versions_with_mtu: Collection[int]) -> Iterator[Flow]:
    """Yield the flows that act as the default gateway of one network.

    `versions_with_mtu` lists the IP versions (4, 6) that need an MTU check.
    """
    flow_cookie = cookie(network.owner)
    for version, address in network.gateways:
        if version == 4:
            yield ANSWER_ARP(flow_cookie, network=network.tag, gateway=address, gateway_mac=network.mac)
        else:
            yield _SOLICITED(flow_cookie, network=network.tag, address=address, mac=network.mac)
            yield _NO_SOURCE(flow_cookie, network=network.tag, address=address)
        yield ANSWER_PING[version](flow_cookie, router=router, address=address)
        yield _DROP_TO_GATEWAY[version](flow_cookie, router=router, address=address)
    # If a gateway has several IPv4 or IPv6 addresses, it sends ICMP errors from the first address.
    # `gateways` holds (version, address) pairs, and a dictionary keeps the last pair of each version.
    first_addresses = dict(reversed(network.gateways))
    for version, address in first_addresses.items():
        words = address_words(GATEWAY_WORDS, version, address)
        yield SEND_TO_ROUTER[version](flow_cookie, network=network.tag, mac=network.mac, router=router)
        yield _EXPIRED[version](flow_cookie, network=network.tag, **words)
        yield _UNROUTABLE[version](flow_cookie, network=network.tag, **words)
        if version in versions_with_mtu:
            yield _OVERSIZED[version](flow_cookie, network=network.tag, **words)
    yield _NOT_ROUTED(flow_cookie, network=network.tag, mac=network.mac)


def _match_prefix(router: int, version: int, prefix: tuple[int, int]) -> tuple[int, Match]:
    address, length = prefix
    bits = _BITS[version]
    mask = (1 << bits) - (1 << (bits - length))
    match: Match = {ROUTER: router, f.ETH_TYPE: _IP[version]}
    if length:
        match = {**match, _DST[version]: (address, mask)}
    return PREFIX + length, match


def _enter_network(tag: int, gateway: int) -> list[Action]:
    """Return the actions that route a packet into the network with the ID `tag`.

    The actions decrement the TTL, and set the source MAC address to `gateway`.
    """
    return [dec_ttl(), load(NETWORK, tag), set_field(f.ETH_SRC, gateway), clear_in_port()]


def _route_flows(
    mtu: int, priority_and_match: tuple[int, Match], actions: Sequence[Action], goto: Table, flow_cookie: int
) -> Iterator[Flow]:
    """Yield the flows of one route.

    The first flow compares the packet's length with the MTU, and the second flow forwards the packet. If
    `mtu` is 0, the length check is omitted.
    """
    priority, match = priority_and_match
    if mtu:
        check_length = [load(NEXT_MTU, mtu), check_pkt_larger(mtu + ETHERNET, TOO_LARGE)]
        yield flow(ROUTE, priority, match, check_length, MTU, cookie=flow_cookie)
    yield flow(MTU if mtu else ROUTE, priority, match, actions, goto, cookie=flow_cookie)


def _routing_table_flows(router: SwitchRouter) -> Iterator[Flow]:
    for network in router.networks:
        for version, prefix in network.subnets:
            priority_and_match = _match_prefix(router.number, version, prefix)
            actions = _enter_network(network.tag, network.mac)
            yield from _route_flows(
                network.mtu, priority_and_match, actions, NEIGHBOUR, cookie(network.owner)
            )
    for route in router.routes:
        priority_and_match = _match_prefix(router.number, route.version, route.prefix)
        actions = _enter_network(route.tag, route.gateway)
        if route.floating:
            # `floating` is the address of the next hop, which is a virtual IP.
            actions = [*actions, *load_virtual_ip(route.version, route.floating)]
            next_table = FLOATING
        else:
            actions = [*actions, set_field(f.ETH_DST, route.mac)]
            next_table = L2_LOOKUP
        yield from _route_flows(
            route.mtu, priority_and_match, actions, next_table, cookie(router.owner, route.number)
        )


@dataclass(frozen=True)
class Routing(BuiltFromParts):
    """The routing app.

    A router needs one flow for each address that it can reach. A bridge without routers needs only one flow.
    """

    name: str = "routing"
    tables: tuple[Table, ...] = (
        GATEWAY,
        GATEWAY_ND,
        ROUTE,
        MTU,
        NEIGHBOUR,
        FLOATING,
        FLOATING_LEARNED,
        FLOATING_KNOWN,
    )
    reads: tuple[str, ...] = ("owner", "networks", "routers", "next_hops", "next_hop_probes", "features")
    answers: Mapping[int, Answer] = field(
        default_factory=lambda: {
            Opcode.TIME_EXCEEDED: time_exceeded,
            Opcode.NO_ROUTE: no_route,
            Opcode.TOO_LARGE: too_large,
        }
    )

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield separately cached sets of flows, so that adding a VM does not recompile its router."""
        if switch.networks or switch.routers:
            yield Part("shared", (switch.owner, bool(switch.routers)), _shared_flows)
        yield Part("next hops", (switch.next_hops, switch.next_hop_probes), _next_hop_flows)
        if OPEN_NETWORKS in switch.features or any(router.floating for router in switch.routers):
            yield Part("virtual IPs", (switch.owner,), floating_known_flows)
        yield Parts(switch.routers, _router_part)
        yield neighbour_parts(switch.routers)


def _shared_flows(owner: Owner, has_routers: bool) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    yield _NOT_TO_GATEWAY(flow_cookie)
    if has_routers:
        yield _ADVERTISE(flow_cookie)
        for template in _DROP_INVALID:
            yield template(flow_cookie)


def _next_hop_flows(hops: Sequence[NextHop], probes: Sequence[NextHopProbe]) -> Iterator[Flow]:
    for hop in hops:
        yield from learning_flows(hop, ANSWER_NEXT_HOP_ARP)
    yield from counting_flows(probes)


def _router_part(router: SwitchRouter) -> Part:
    return Part(router.number, (replace(router, neighbours=()),), _router_flows)


def _router_flows(router: SwitchRouter) -> Iterator[Flow]:
    versions_with_mtu = {route.version for route in router.routes if route.mtu}
    for network in router.networks:
        if network.mtu:
            versions_with_mtu.update(version for version, _ in network.subnets)
    for network in router.networks:
        yield from _gateway_flows(network, router.number, versions_with_mtu)
    yield from _routing_table_flows(router)
    yield from floating_flows(router)


APP = Routing()

APPS = [APP, next_hop.APP, undeclared.APP]
"""The apps for routing and for the resolution of addresses, which can be recompiled independently."""
