"""The NAT app, which translates addresses with conntrack.

Outbound packets use tables nat_out and nat_out_done, and inbound packets use nat_in and nat_in_done. Hairpin
packets use all four. Only the bridge that performs NAT needs these flows.

Each router has its own conntrack zone, because tenants' addresses may overlap. Existing connections keep
their translation when the rules change.

If several hosts share the outside LAN, the active gateway host performs source NAT and port forwarding. A
floating IP is translated on its VM's host.

In a `SwitchNat`, `answers` is true on the active gateway host, and `host` is that host's MAC address.
`router` is the router's ID, and `outer` is a second router ID that stands for the outside network.

    out:  route --> l2_lookup (placeholder MAC) --> nat_out --ct--> nat_out_done --> next hop or neighbour
    in:   route (outside network) --> nat_in --ct--> nat_in_done --> route (the router) --> endpoint

A packet for a next hop in the outside network gets a placeholder MAC address on the bridge that routes it,
which identifies both the router and the next hop. Table l2_lookup drops such a packet if it arrives from the
uplink, unless several hosts share the LAN and another may have routed it. A standby host does not translate
it, but sends it to that address, which the active gateway host announces.

Table route checks the TTL and the path MTU before NAT, so ICMP errors quote the untranslated packet.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from itertools import product

from openflow_apps.nat.conntrack_actions import IPV4, PORT_FIELDS, translate
from openflow_apps.nat.fragments import fragment_flows
from openflow_apps.nat.ftp_helpers import (
    INBOUND,
    OUTBOUND,
    Direction,
    available_helpers,
    commit_with_helper,
    helper_templates,
    related_flows,
)
from openflow_apps.nat.hairpin import hairpin_parts
from openflow_apps.nat.outer_neighbours import (
    declared_neighbour_parts,
    outer_neighbour_flows,
    request_neighbour,
)
from openflow_apps.nat.path_mtu import oversized_flows, report_mtu
from openflow_apps.nat.port_forwards import combining_flows, port_forward_flows
from openflow_apps.nat.routed_ipv6 import routed_ipv6_flows
from openflow_apps.routing.app import ANSWER_ARP, ANSWER_NEXT_HOP_ARP, ANSWER_PING, SEND_TO_ROUTER
from openflow_apps.routing.next_hop import nat_address_learning_flow
from vswitchctl.model.document.nat import (
    COLLISION_RULE,
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    INSIDE_SOURCE_RULE,
    SOURCE_RULE,
    Helper,
    Range,
)
from vswitchctl.model.flow import Flow
from vswitchctl.model.open_networks import Origin
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import NatHop, NextHop, Switch, SwitchNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    Action,
    clear_in_port,
    dec_ttl,
    load,
    nat,
    set_field,
    translate_as_before,
)
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.punt import Answer, Opcode
from vswitchctl.pipeline.registers import NETWORK, ORIGIN, OUT_PORT, ROUTER
from vswitchctl.pipeline.tables import (
    CT_TO,
    HAIRPIN,
    HAIRPIN_REPLY,
    HAIRPIN_REPLY_RULES,
    HAIRPIN_RULES,
    L2_LOOKUP,
    NAT_FRAGMENTS,
    NAT_IN,
    NAT_IN_DONE,
    NAT_OUT,
    NAT_OUT_DONE,
    NAT_TARGET,
    NEXT,
    NEXT_HOP,
    OUTER_KNOWN,
    OUTER_LEARNED,
    ROUTE,
    Table,
)

# The flow priorities in the NAT tables.
# - `EXHAUSTED` is for new connections for which source NAT found no free port.
# - `COLLISION` is for new connections that failed although source NAT chooses no port for their protocol.
# - `UNTRANSLATED` is for packets that conntrack did not translate.
# - `REPLIES` is for replies from the servers behind port forwards.
# - `TO_OUTER` is for packets to a router's outside address.
# - `SINGLE` is for NAT rules that match one address or port.
# - `ANY` is for a router's remaining packets.
EXHAUSTED = 120
COLLISION = 115
UNTRANSLATED = 110
REPLIES = 110
TO_OUTER = 100
SINGLE = 100
ANY = 50
DEFAULT = 0


INSIDE_SOURCE = 110
"""The priority of the flow in table nat_in that drops inbound packets with a spoofed inside source."""

NOT_ROUTED = 110
"""The priority of the flow that prevents source NAT for packets from the outside network.

The flow is in table l2_lookup.
"""

WITHOUT_SYN = (0, 2)
"""The tcp_flags value and mask that match segments without the SYN flag."""

# The priorities of the flows that route packets to a NAT router's outside address.
# Packets to a gateway are normally dropped. If NAT uses the gateway's address, it therefore needs the higher
# priority.
OUTER = 132
SHARED_WITH_GATEWAY = 395


NO_TRANSLATION = (0, 0xC0)
"""The ct_state value and mask for packets that NAT has not translated (-snat-dnat in ovs-fields(7)).

Both flags are checked, because the kernel and userspace datapaths set different flags for a reply.
"""

_NEW_WITHOUT_TRANSLATION = (0x01, 0xC1)  # +new-snat-dnat
_ONE_ADDRESS = 0xFFFFFFFF
_ONE_PORT = 0xFFFF
_THIS_HOST = 0  # This value replaces the MAC address of a translating host if that host is the local one.
_OF_ROUTER: Match = {ROUTER: Var("router"), **IPV4}


def _lookup_template(sender: Match, /) -> Template:
    match = {NETWORK: Var("network"), **sender, f.ETH_DST: Var("mac")}
    return Template(
        L2_LOOKUP, SINGLE, match, [load(OUT_PORT, Var("port")), load(ROUTER, Var("router"))], goto=NAT_OUT
    )


_LOOKUP = _lookup_template({f.ETH_SRC: Var("gateway")})
_LOOKUP_FROM_LAN = _lookup_template({})
# Do not apply source NAT to packets from the outside network. Drop them instead.
# Source NAT for an outside sender would wrongly direct the replies into the inside network.
_FROM_OUTSIDE = Template(
    L2_LOOKUP, NOT_ROUTED, {f.IN_PORT: Var("port"), NETWORK: Var("network"), f.ETH_DST: Var("mac")}
)
_OUT_EXISTING = Template(
    NAT_OUT, ANY, _OF_ROUTER, translate(translate_as_before(), NAT_OUT_DONE, commit=False)
)
_OUT_FAILED = Template(NAT_OUT_DONE, UNTRANSLATED, {ROUTER: Var("router"), f.CT_STATE: NO_TRANSLATION})
# Count the new connections that fail because source NAT has no free port.
# Match only new connections, so that invalid packets are not counted.
# Counting NAT failures needs the userspace datapath (conn_not_found in lib/conntrack.c).
# The kernel drops a packet as soon as NAT fails (ovs_ct_commit in net/openvswitch/conntrack.c).
_FAILED_CONNECTION: Match = {ROUTER: Var("router"), f.CT_STATE: _NEW_WITHOUT_TRANSLATION}
_OUT_EXHAUSTED = [
    Template(NAT_OUT_DONE, EXHAUSTED, {**_FAILED_CONNECTION, **IPV4, f.IP_PROTO: protocol})
    for protocol in (f.PROTO_TCP, f.PROTO_UDP)
]
_OUT_COLLISION = Template(NAT_OUT_DONE, COLLISION, _FAILED_CONNECTION)
_OUT_TO_ACTIVE_HOST = Template(NAT_OUT, ANY, _OF_ROUTER, goto=NEXT)
# Clear in_port, so that Open vSwitch lets a packet leave through the uplink on which it arrived.
_TO_NEXT_HOP = {
    next_table: Template(
        NAT_OUT_DONE,
        ANY,
        {NETWORK: Var("network"), f.ETH_DST: Var("mac")},
        [set_field(f.ETH_SRC, Var("gateway")), set_field(f.ETH_DST, Var("onward")), clear_in_port()],
        goto=next_table,
    )
    for next_table in (NEXT_HOP, CT_TO)
}
_IN_EXISTING = Template(NAT_IN, ANY, _OF_ROUTER, translate(translate_as_before(), NAT_IN_DONE, commit=False))
_IN_FAILED = Template(NAT_IN_DONE, UNTRANSLATED, {ROUTER: Var("router"), f.CT_STATE: NO_TRANSLATION})
_IN_DONE = Template(NAT_IN_DONE, DEFAULT, {}, [load(ORIGIN, Origin.NAT)], goto=ROUTE)


def _lookup_flows(router: SwitchNat, hop: NatHop) -> Iterator[Flow]:
    """Yield the flows that send a router's outbound packets to source NAT.

    If several hosts share the outside LAN, the flows accept any source MAC address, because each host uses
    its own.
    """
    flow_cookie = cookie(router.owner)
    variables = {"network": router.tag, "mac": hop.mac, "port": hop.ofport}
    if router.lan:
        yield _LOOKUP_FROM_LAN(flow_cookie, **variables, router=router.router)
        return
    yield _LOOKUP(flow_cookie, **variables, router=router.router, gateway=router.gateway)
    yield _FROM_OUTSIDE(flow_cookie, **variables)


@cache
def _address_templates(
    direction: Direction, priority: int, mask: int, helpers: tuple[Helper, ...]
) -> tuple[Template, ...]:
    """Return the flow templates for a NAT rule that replaces an IP address.

    The template variable `before` is the original address, and `after` is the new address. `mask` selects
    the bits of `before` that must match, so a mask of 0 matches every address.
    """
    address_field, side = (f.IPV4_SRC, "src") if direction is OUTBOUND else (f.IPV4_DST, "dst")
    match = dict(_OF_ROUTER)
    if mask == _ONE_ADDRESS:
        match[address_field] = Var("before")
    elif mask:
        match[address_field] = (Var("before"), mask)
    translation = nat(side, 4, Var("after"), None)
    templates = [Template(direction.table, priority, match, translate(translation, direction.done))]
    for helper in helpers:
        commit = commit_with_helper(direction, translation, helper)
        templates += helper_templates(direction, priority, match, helper, [commit])
    return tuple(templates)


def _fill_templates(
    templates: Iterable[Template], flow_cookie: int, router: SwitchNat, **values: int
) -> Iterator[Flow]:
    """Yield a router's NAT flows by filling in the variables of the given flow templates."""
    values |= {"router": router.router, "zone": router.zone}
    for template in templates:
        yield template(flow_cookie, **{name: values[name] for name in template.vars})


def _source_nat(router: SwitchNat, pool: Range) -> Iterator[Flow]:
    """Yield source NAT flows that always give a client the same pool address (RFC 4787 REQ-2).

    The lowest bits of the client's address select the pool address. Conntrack's 'persistent' flag is not
    used, because userspace conntrack ignores it (nat_range_hash in lib/conntrack.c, Open vSwitch 3.1).
    """
    # A share is a value of the lowest address bits. The number of shares is a power of two.
    share_mask = pool.shares - 1
    templates = _address_templates(OUTBOUND, ANY, share_mask, available_helpers(router))
    flow_cookie = cookie(router.owner, SOURCE_RULE)
    for share in range(pool.shares):
        yield from _fill_templates(
            templates, flow_cookie, router, before=share, after=pool.paired_address(share)
        )


def _outbound_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows of table nat_out, which translate the source of a router's outbound packets."""
    is_active_host = router.answers
    templates = _address_templates(OUTBOUND, SINGLE, _ONE_ADDRESS, available_helpers(router))
    for floating_ip in router.floating:
        rule_cookie = cookie(router.owner, FLOATING_RULE + floating_ip.number)
        if is_active_host or not floating_ip.pooled:
            yield from _fill_templates(
                templates, rule_cookie, router, before=floating_ip.inner, after=floating_ip.address
            )
    if not is_active_host:
        # The cookie names no NAT rule, because only the active host counts packets in a rule's statistics.
        yield _OUT_TO_ACTIVE_HOST(cookie(router.owner), router=router.router)
        return
    yield from _forward_reply_flows(router)
    if router.pool is None:
        yield _OUT_EXISTING(cookie(router.owner, SOURCE_RULE), router=router.router, zone=router.zone)
    else:
        yield from _source_nat(router, router.pool)
        yield from _fill_templates(_OUT_EXHAUSTED, cookie(router.owner, EXHAUSTED_RULE), router)
        yield _OUT_COLLISION(cookie(router.owner, COLLISION_RULE), router=router.router)


def _after_outbound_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows that send a translated packet to the next hop, or back to an outside address."""
    # Omit the NAT rule's number from the cookie, so that the rule's statistics count each packet once.
    flow_cookie = cookie(router.owner)
    yield _OUT_FAILED(flow_cookie, router=router.router)
    for address, length in router.prefixes:
        match: Match = {NETWORK: router.tag, **IPV4, f.IPV4_DST: _address_and_mask(address, length)}
        other_host_mac = _translating_host_mac(router, address, length)
        if other_host_mac != _THIS_HOST:
            relay = [*_address_to_host(router, other_host_mac), clear_in_port()]
            yield flow(NAT_OUT_DONE, TO_OUTER, match, relay, CT_TO, cookie=flow_cookie)
        else:
            yield flow(NAT_OUT_DONE, TO_OUTER, match, [load(ROUTER, router.outer)], ROUTE, cookie=flow_cookie)
    for hop in router.hops:
        needs_mac_lookup = hop.asked
        next_table = NEXT_HOP if needs_mac_lookup else CT_TO
        yield _TO_NEXT_HOP[next_table](
            flow_cookie, network=router.tag, mac=hop.mac, onward=hop.onward, gateway=router.gateway
        )


def _address_to_host(router: SwitchNat, host_mac: int) -> list[Action]:
    """Return the actions that address a frame from the gateway to another host."""
    return [set_field(f.ETH_SRC, router.gateway), set_field(f.ETH_DST, host_mac)]


def _outer_route_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows that route the packets for a router's outside addresses to NAT."""
    flow_cookie = cookie(router.owner, SOURCE_RULE)
    for address, length in router.prefixes:
        match: Match = {ROUTER: router.outer, **IPV4, f.IPV4_DST: _address_and_mask(address, length)}
        # `single` lists every outside address except the addresses of the gateway.
        is_gateway_address = length == 32 and address not in router.single
        priority = SHARED_WITH_GATEWAY if is_gateway_address else OUTER
        other_host_mac = _translating_host_mac(router, address, length)
        if other_host_mac != _THIS_HOST and router.hops:
            uplink = router.hops[0].ofport
            # Two hosts that disagree on who translates would otherwise pass a packet back and forth for ever.
            relay = [dec_ttl(), *_address_to_host(router, other_host_mac)]
            relay += [load(OUT_PORT, uplink), clear_in_port()]
            yield flow(ROUTE, priority, match, relay, CT_TO, cookie=flow_cookie)
        else:
            yield flow(ROUTE, priority, match, [load(ROUTER, router.router)], NAT_IN, cookie=flow_cookie)


def _inbound_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows that translate the destination of a router's inbound packets."""
    # Drop packets that arrive from the outside network but claim an inside source address.
    # Hairpin NAT packets are not dropped, because they already have an outside source address here.
    for address, length in router.inside:
        match: Match = {ROUTER: router.router, **IPV4, f.IPV4_SRC: _address_and_mask(address, length)}
        yield flow(NAT_IN, INSIDE_SOURCE, match, cookie=cookie(router.owner, INSIDE_SOURCE_RULE))
    templates = _address_templates(INBOUND, SINGLE, _ONE_ADDRESS, available_helpers(router))
    for floating_ip in router.floating:
        rule_cookie = cookie(router.owner, FLOATING_RULE + floating_ip.number)
        yield from _fill_templates(
            templates, rule_cookie, router, before=floating_ip.address, after=floating_ip.inner
        )
    # Drop packets to an unassigned floating IP, so that they cannot reach the VM that last had the IP.
    for address, number in router.unassigned:
        match = {ROUTER: router.router, **IPV4, f.IPV4_DST: address}
        yield flow(NAT_IN, SINGLE, match, cookie=cookie(router.owner, FLOATING_RULE + number))
    for forward in router.forwards:
        yield from port_forward_flows(router, forward)
    flow_cookie = cookie(router.owner, SOURCE_RULE)
    yield _IN_EXISTING(flow_cookie, router=router.router, zone=router.zone)
    yield _IN_FAILED(flow_cookie, router=router.router)


def _forward_reply_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows that keep a port-forwarded TCP connection alive if conntrack loses it.

    The flows give the server's packets the outside address and port that the client expects. If several rules
    forward to the same target, the first rule is used.
    """
    seen_servers = set[tuple[int, tuple[int, int]]]()  # A server is an IP address and a masked port.
    for forward in router.forwards:
        source_port_field, _ = PORT_FIELDS[forward.protocol]
        if forward.protocol != f.PROTO_TCP:
            continue
        for outer_ports, target in product(forward.ports, forward.targets):
            outer_port, outer_mask = outer_ports
            server_ip, server_port = target
            # A target with port 0 listens on the same ports as the outside address.
            server_ports = (server_port, _ONE_PORT) if server_port else (outer_port, outer_mask)
            if (server_ip, server_ports) in seen_servers:
                continue
            seen_servers.add((server_ip, server_ports))
            match: Match = {
                ROUTER: router.router,
                **IPV4,
                f.IPV4_SRC: server_ip,
                f.IP_PROTO: forward.protocol,
                source_port_field: server_ports,
                f.TCP_FLAGS: WITHOUT_SYN,
            }
            maps_one_port = server_port != 0 and outer_mask == _ONE_PORT
            translation = nat("src", 4, forward.address, outer_port if maps_one_port else None)
            template = Template(NAT_OUT, REPLIES, match, translate(translation, NAT_OUT_DONE))
            yield template(cookie(router.owner, FORWARD_RULE + forward.number), zone=router.zone)


def _translating_host_mac(router: SwitchNat, address: int, length: int = 32) -> int:
    """Return the MAC address of the host that performs NAT for an outside prefix.

    Return `_THIS_HOST` if the local host performs the NAT.
    """
    for floating_ip in router.floating:
        if floating_ip.address == address and length == 32 and not floating_ip.pooled:
            return floating_ip.elsewhere
    return _THIS_HOST if router.answers else router.host


def _address_and_mask(address: int, length: int) -> tuple[int, int]:
    host_bits = 32 - length
    return address, (1 << 32) - (1 << host_bits)


def _outer_address_flows(router: SwitchNat, next_hops: Sequence[NextHop]) -> Iterator[Flow]:
    """Yield the flows that reply to ARP requests and pings for a router's outside addresses.

    The flows also learn a next hop's MAC address from its ARP requests.
    """
    flow_cookie = cookie(router.owner, SOURCE_RULE)
    floating = {floating_ip.address: floating_ip for floating_ip in router.floating}
    # Do not reply to a ping for a floating IP that has no VM. A reply would suggest that the VM exists.
    unassigned = dict(router.unassigned)
    for address in router.single:
        if _translating_host_mac(router, address) != _THIS_HOST:
            continue
        if address not in floating and address not in unassigned:
            yield ANSWER_PING[4](flow_cookie, router=router.outer, address=address)
        yield ANSWER_ARP(flow_cookie, network=router.tag, gateway=address, gateway_mac=router.gateway)
        for hop in next_hops:
            if hop.tag == router.tag and hop.version == 4:
                yield nat_address_learning_flow(hop, ANSWER_NEXT_HOP_ARP, address, flow_cookie)


def _inside_ping_flows(router: int, owner: Owner, addresses: Iterable[int]) -> Iterator[Flow]:
    """Yield the flows with which the first bridge replies to the inside's pings for the router's addresses.

    After source NAT, a reply would need conntrack, which the kernel datapath loses when it rewrites ICMP.
    """
    for address in addresses:
        yield ANSWER_PING[4](cookie(owner), router=router, address=address)


def _router_flows(switch: Switch) -> Iterator[Flow]:
    """Yield the flows of all NAT routers of a bridge that has some."""
    shared_cookie = cookie(switch.nats[0].owner)
    yield _IN_DONE(shared_cookie)
    yield from related_flows(shared_cookie)
    yield from combining_flows(switch.nats, shared_cookie)
    routers_by_id = {router.number: router for router in switch.routers}
    for router in switch.nats:
        for hop in router.hops:
            yield from _lookup_flows(router, hop)
        yield from _outer_address_flows(router, switch.next_hops)
        yield from _outbound_flows(router)
        yield from _after_outbound_flows(router)
        yield from _outer_route_flows(router)
        yield from _inbound_flows(router)
        yield from fragment_flows(router)
        inside_router = routers_by_id[router.router]
        yield from oversized_flows(router, inside_router)
        yield from routed_ipv6_flows(router, inside_router, routers_by_id[router.outer])
    # On the active gateway host, route the packets that standby hosts have forwarded for NAT.
    # Each outside network needs this flow only once, so the dictionary keeps one router for each.
    active_routers = {router.tag: router for router in switch.nats if router.host and router.answers}
    for router in active_routers.values():
        yield SEND_TO_ROUTER[4](
            cookie(router.owner), network=router.tag, mac=router.host, router=router.outer
        )
    yield from outer_neighbour_flows(switch)


@dataclass(frozen=True)
class Nat(BuiltFromParts):
    """The app that compiles the flows for source NAT, floating IPs and port forwards."""

    name: str = "nat"
    tables: tuple[Table, ...] = (
        NAT_OUT,
        NAT_OUT_DONE,
        NAT_IN,
        NAT_FRAGMENTS,
        NAT_TARGET,
        NAT_IN_DONE,
        OUTER_LEARNED,
        OUTER_KNOWN,
        HAIRPIN_RULES,
        HAIRPIN,
        HAIRPIN_REPLY_RULES,
        HAIRPIN_REPLY,
    )
    reads: tuple[str, ...] = ("owner", "ports", "routers", "next_hops", "nats", "features")
    answers: Mapping[int, Answer] = field(
        default_factory=lambda: {
            Opcode.OUTER_NEIGHBOUR: request_neighbour,
            Opcode.TOO_LARGE_AFTER_NAT: report_mtu,
        }
    )

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield separately cached sets of flows, so that adding a VM does not recompile the routers."""
        for router, owner, addresses in switch.features.get("nat_addresses", ()):
            yield Part(router, (router, owner, addresses), _inside_ping_flows)
        yield from hairpin_parts(switch)
        if switch.nats:
            # The inputs of a part decide when it is compiled again, so leave out all that it does not read.
            reduced = Switch(
                switch.name,
                switch.owner,
                ports=(),
                macs=(),
                networks=(),
                routers=tuple(replace(router, neighbours=()) for router in switch.routers),
                next_hops=switch.next_hops,
                nats=switch.nats,
            )
            yield Part(name="", inputs=(reduced,), make=_router_flows)
            yield from declared_neighbour_parts(switch)


APP = Nat()
