"""Deliver packets from a NAT router directly to devices in its outside subnet.

A device's MAC address comes from the topology or from ARP. The switch cannot queue packets, so it sends them
to the router's next hop until the ARP reply arrives.
"""

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import NamedTuple

from openflow_apps.icmp_arp_tcp_replies import build_address_request
from openflow_apps.qos.storm_control import MAKE_BROADCAST
from openflow_apps.routing.next_hop import MAX_NEIGHBOURS, REACHABLE, STALE, UNKNOWN, learn_mac
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import CONNECTED_ROUTE, Neighbour, RoutedNetwork, Switch, SwitchNat, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import clear_in_port, copy_spec, load, load_spec, move, resubmit, set_field
from vswitchctl.pipeline.app import Part
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.ip import ETHERNET
from vswitchctl.pipeline.punt import Opcode, PacketIn, PacketOut, continue_in, tenant_punt
from vswitchctl.pipeline.registers import (
    ARP_LEARNED,
    GATEWAY_WORDS,
    NETWORK,
    NEXT_HOP_MAC,
    NEXT_HOP_WORDS,
    OUT_PORT,
    ROUTED_FROM,
)
from vswitchctl.pipeline.tables import (
    CT_TO,
    FLOOD,
    GATEWAY,
    L2_LEARNING,
    L2_LOOKUP,
    NAT_OUT_DONE,
    NEXT_HOP,
    OUTER_KNOWN,
    OUTER_LEARNED,
)

# The priorities of the flows that deliver packets to a NAT router's outside subnet.
# The flows are in table nat_out_done. They override the default forwarding to the next hop, but not the flows
# for a router's own addresses.
TO_NEXT_HOP = 80
TO_DECLARED = 70
TO_SUBNET = 60


# The priorities of two ARP flows in table gateway.
# - `LEARNING` is for learning a neighbour's MAC address. It is the highest priority in the table.
# - `RELAYED` is for passing ARP replies on to the NAT bridge instead of dropping them.
LEARNING = 130
RELAYED = 91


KNOWN = 100
"""The priority of the flows that forward a packet after the ARP cache lookup (table outer_known)."""

_GATEWAY_ADDRESS = GATEWAY_WORDS[0]
_NEIGHBOUR_ADDRESS = NEXT_HOP_WORDS[0]
_REQUEST = tenant_punt(Opcode.OUTER_NEIGHBOUR, OUTER_KNOWN)

# Also learn the neighbour's switch port, because normal MAC learning ignores frames to a gateway.
_LEARN = learn_mac(
    OUTER_LEARNED,
    copy_spec(f.ARP_SPA, _NEIGHBOUR_ADDRESS),
    load_spec(f.IN_PORT, OUT_PORT),
    mac=f.ARP_SHA,
    limit=2 * MAX_NEIGHBOURS,
)
_DECLARED = Template(
    NAT_OUT_DONE,
    TO_DECLARED,
    {NETWORK: Var("network"), f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IPV4_DST: Var("address")},
    [
        set_field(f.ETH_SRC, Var("gateway")),
        set_field(f.ETH_DST, Var("mac")),
        clear_in_port(),
        load(OUT_PORT, 0),
    ],
    goto=L2_LOOKUP,
)


def outer_neighbour_flows(switch: Switch) -> Iterator[Flow]:
    """Return the flows with which the NAT routers of a bridge learn and reach their neighbours."""
    routers = {router.number: router for router in switch.routers}
    # This bridge performs the NAT of a router only if it reaches one of the router's next hops.
    local_nats = [nat for nat in switch.nats if nat.hops]
    if local_nats:
        flow_cookie = cookie(switch.owner)
        yield flow(OUTER_KNOWN, KNOWN, {NEXT_HOP_MAC: REACHABLE}, (), CT_TO, cookie=flow_cookie)
        for state in (STALE, UNKNOWN):
            yield flow(OUTER_KNOWN, KNOWN, {NEXT_HOP_MAC: state}, _REQUEST, CT_TO, cookie=flow_cookie)
    distinct_outer_ids = dict.fromkeys(nat.outer for nat in switch.nats)
    for outer_id in distinct_outer_ids:
        outer = routers[outer_id]
        nats_of_network = [nat for nat in local_nats if nat.outer == outer_id]
        if not nats_of_network:
            yield _relay_flow(outer.networks[0])
            continue
        yield from _network_flows(outer, nats_of_network)
        for nat in nats_of_network:
            yield from _router_flows(nat, routers[nat.router], outer.networks[0])


def declared_neighbour_parts(switch: Switch) -> Iterator[Part]:
    """Yield a part for each endpoint in an outside network whose NAT this bridge performs."""
    outer_ids = {nat.outer for nat in switch.nats if nat.hops}
    for router in switch.routers:
        if router.number not in outer_ids:
            continue
        (network,) = router.networks
        for neighbour in router.neighbours:
            if neighbour.version == 4:
                inputs = network.tag, network.mac, neighbour
                yield Part((network.tag, neighbour.address), inputs, _declared_neighbour_flows)


def _declared_neighbour_flows(tag: int, gateway_mac: int, neighbour: Neighbour) -> Iterator[Flow]:
    yield _DECLARED(
        cookie(neighbour.owner),
        network=tag,
        address=neighbour.address,
        gateway=gateway_mac,
        mac=neighbour.mac,
    )


class _Subnet(NamedTuple):
    address_and_mask: tuple[int, int]
    gateway: int


def _subnets(network: RoutedNetwork) -> Iterator[_Subnet]:
    """Yield each IPv4 subnet of a network."""
    gateways = [IPv4Address(address) for version, address in network.gateways if version == 4]
    for version, prefix in network.subnets:
        if version != 4:
            continue
        subnet = IPv4Network(prefix)
        gateway = next(address for address in gateways if address in subnet)
        yield _Subnet((int(subnet.network_address), int(subnet.netmask)), int(gateway))


def _relay_flow(network: RoutedNetwork) -> Flow:
    """Return the flow that turns ARP replies to the gateway into broadcasts.

    Otherwise, the first bridge would consume a reply before it reaches the bridge that performs NAT.
    """
    match: Match = {
        NETWORK: network.tag,
        f.ETH_DST: network.mac,
        f.ETH_TYPE: f.ETH_TYPE_ARP,
        f.ARP_OP: f.ARP_REPLY,
    }
    return flow(GATEWAY, RELAYED, match, MAKE_BROADCAST, L2_LEARNING, cookie=cookie(network.owner))


def _network_flows(outer: SwitchRouter, nats: Sequence[SwitchNat]) -> Iterator[Flow]:
    """Yield the flows that find the MAC addresses of neighbours in one outside network.

    All NAT routers on that network share these flows.
    """
    (network,) = outer.networks
    flow_cookie = cookie(network.owner)
    hops = [hop for nat in nats for hop in nat.hops]
    # Derive the cookie from the uplink ports, so that changing an uplink flushes the ARP cache.
    # When the cookie changes, the switch deletes the learned flows (delete_learned, ovs-actions(7)).
    uplinks = sorted({hop.ofport for hop in hops})
    learned = cookie(network.owner.part("neighbours", uplinks), LEARNED_RULE)
    for subnet, _ in _subnets(network):
        match: Match = {
            NETWORK: network.tag,
            ARP_LEARNED: 0,
            f.ETH_TYPE: f.ETH_TYPE_ARP,
            f.ARP_SPA: subnet,
            f.ARP_SHA: (0, f.GROUP_BIT),  # Never learn a multicast MAC (RFC 1812 section 3.3.2).
        }
        actions = [*_LEARN, load(ARP_LEARNED, 1), resubmit(GATEWAY)]
        yield Template(GATEWAY, LEARNING, match, actions)(flow_cookie, learned=learned)
    # A packet for an unknown neighbour goes to the next hop. If ARP resolves that hop too (`asked`), the
    # packet has only a placeholder (`onward`) as its destination, which table next_hop must replace.
    for placeholder in sorted({hop.onward for hop in hops if hop.asked}):
        match = {NEXT_HOP_MAC: UNKNOWN, NETWORK: network.tag, f.ETH_DST: placeholder}
        yield flow(OUTER_KNOWN, KNOWN + 1, match, _REQUEST, NEXT_HOP, cookie=flow_cookie)


def _router_flows(nat: SwitchNat, router: SwitchRouter, network: RoutedNetwork) -> Iterator[Flow]:
    """Yield the flows that set the destination MAC address of outbound packets after source NAT."""
    flow_cookie = cookie(nat.owner)
    for hop in nat.hops:
        match: Match = {NETWORK: nat.tag, f.ETH_DST: hop.mac, f.ETH_TYPE: f.ETH_TYPE_IPV4}
        to_hop = [set_field(f.ETH_SRC, nat.gateway), set_field(f.ETH_DST, hop.onward), clear_in_port()]
        # Skip the ARP cache lookup for packets that are addressed to the next hop itself.
        for route in router.routes:
            address, length = route.prefix
            if route.number == CONNECTED_ROUTE and route.mac == hop.mac and length == 32:
                exact = {**match, f.IPV4_DST: address}
                next_table = NEXT_HOP if hop.asked else CT_TO
                yield flow(NAT_OUT_DONE, TO_NEXT_HOP, exact, to_hop, next_table, cookie=flow_cookie)
        for subnet, gateway in _subnets(network):
            actions = [
                *to_hop,
                # Charge packet-ins to the rate limit of the tenant that owns the router.
                load(ROUTED_FROM, router.networks[0].tag),
                load(_GATEWAY_ADDRESS, gateway),
                move(f.IPV4_DST, _NEIGHBOUR_ADDRESS),
                resubmit(OUTER_LEARNED),
            ]
            in_subnet = {**match, f.IPV4_DST: subnet}
            yield flow(NAT_OUT_DONE, TO_SUBNET, in_subnet, actions, OUTER_KNOWN, cookie=flow_cookie)


def request_neighbour(packet: PacketIn) -> Iterator[PacketOut]:
    """Broadcast an ARP request for the packet's destination in the NAT router's outside network."""
    gateway = packet.register(_GATEWAY_ADDRESS)
    neighbour = packet.register(_NEIGHBOUR_ADDRESS)
    if neighbour != gateway and len(packet.data) >= ETHERNET:
        gateway_mac = packet.data[6:12]  # The router has already set the source MAC address.
        frame = build_address_request(gateway_mac, gateway.to_bytes(4), neighbour.to_bytes(4))
        yield continue_in(FLOOD, frame, {NETWORK: packet.register(NETWORK)})
