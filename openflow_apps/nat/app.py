"""The NAT app, which translates addresses with conntrack.

Outbound packets use tables nat_out and nat_out_done, and inbound packets use nat_in and nat_in_done. Hairpin
packets use all four. Only the bridge that performs NAT needs these flows.

Each router has its own conntrack zone, because tenants' addresses may overlap. Existing connections keep
their translation when the rules change.

If several hosts share the outside LAN, the active gateway host performs source NAT and port forwarding. A
floating IP is translated on its VM's host.
"""

from __future__ import annotations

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
from openflow_apps.nat.outer_neighbours import outer_neighbour_flows, request_neighbour
from openflow_apps.nat.path_mtu import oversized_flows, report_mtu
from openflow_apps.nat.port_forwards import combining_flows, port_forward_flows
from openflow_apps.nat.routed_ipv6 import routed_ipv6_flows
from openflow_apps.routing.app import ANSWER_ARP, ANSWER_NEXT_HOP_ARP, ANSWER_PING, SEND_TO_ROUTER
from openflow_apps.routing.next_hop import nat_address_learning_flow
from vswitchctl.model.document.nat import (
    EXHAUSTED_RULE,
    FLOATING_RULE,
    FORWARD_RULE,
    INSIDE_SOURCE_RULE,
    SOURCE_RULE,
    Helper,
    Range,
)
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import NatHop, NextHop, Switch, SwitchNat
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import (
    clear_in_port,
    load,
    nat,
    set_field,
    translate_as_before,
)
from vswitchctl.pipeline.app import Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.punt import Answer, Opcode
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT, ROUTER
from vswitchctl.pipeline.tables import (
    CT_TO,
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
# - `UNTRANSLATED` is for packets that conntrack did not translate.
# - `REPLIES` is for replies from the servers behind port forwards.
# - `TO_OUTER` is for packets to a router's outside address.
# - `SINGLE` is for NAT rules that match one address or port.
# - `ANY` is for a router's remaining packets.
EXHAUSTED = 120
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
_OUT_KNOWN = Template(NAT_OUT, ANY, _OF_ROUTER, translate(translate_as_before(), NAT_OUT_DONE, commit=False))
_OUT_FAILED = Template(NAT_OUT_DONE, UNTRANSLATED, {ROUTER: Var("router"), f.CT_STATE: NO_TRANSLATION})
# Count the new connections that fail because source NAT has no free port.
# Match only new connections, so that invalid packets are not counted.
# Counting NAT failures needs the userspace datapath (conn_not_found in lib/conntrack.c).
# The kernel drops a packet as soon as NAT fails (ovs_ct_commit in net/openvswitch/conntrack.c).
_OUT_EXHAUSTED = Template(
    NAT_OUT_DONE, EXHAUSTED, {ROUTER: Var("router"), f.CT_STATE: _NEW_WITHOUT_TRANSLATION}
)
_OUT_TO_ACTIVE_HOST = Template(NAT_OUT, ANY, _OF_ROUTER, goto=NEXT)
# Clear in_port, so that Open vSwitch lets a packet leave through the uplink on which it arrived.
_TO_NEXT_HOP = {
    after: Template(
        NAT_OUT_DONE,
        ANY,
        {NETWORK: Var("network"), f.ETH_DST: Var("mac")},
        [set_field(f.ETH_SRC, Var("gateway")), set_field(f.ETH_DST, Var("onward")), clear_in_port()],
        goto=after,
    )
    for after in (NEXT_HOP, CT_TO)
}
_IN_KNOWN = Template(NAT_IN, ANY, _OF_ROUTER, translate(translate_as_before(), NAT_IN_DONE, commit=False))
_IN_FAILED = Template(NAT_IN_DONE, UNTRANSLATED, {ROUTER: Var("router"), f.CT_STATE: NO_TRANSLATION})
_IN_DONE = Template(NAT_IN_DONE, DEFAULT, {}, goto=ROUTE)


def _lookup_flows(router: SwitchNat, hop: NatHop) -> Iterator[Flow]:
    """Yield the flows that send a router's outbound packets to source NAT.

    If several hosts share the outside LAN, the flows accept any source MAC address, because each host uses
    its own.
    """
    mark = cookie(router.owner)
    variables = {"network": router.tag, "mac": hop.mac, "port": hop.ofport}
    if router.lan:
        yield _LOOKUP_FROM_LAN(mark, **variables, router=router.router)
        return
    yield _LOOKUP(mark, **variables, router=router.router, gateway=router.gateway)
    yield _FROM_OUTSIDE(mark, **variables)


@cache
def _address_templates(
    direction: Direction, priority: int, mask: int, helpers: tuple[Helper, ...]
) -> tuple[Template, ...]:
    """Return the flow templates for a NAT rule that replaces an IP address.

    The template variable `before` is the original address, and `after` is the new address.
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
    templates: Iterable[Template], mark: int, router: SwitchNat, **values: int
) -> Iterator[Flow]:
    """Yield a router's NAT flows by filling in the variables of the given flow templates."""
    values |= {"router": router.router, "zone": router.zone}
    for template in templates:
        yield template(mark, **{name: values[name] for name in template.vars})


def _source_nat(router: SwitchNat, pool: Range) -> Iterator[Flow]:
    """Yield source NAT flows that always give a client the same pool address (RFC 4787 REQ-2).

    The lowest bits of the client's address select the pool address. Conntrack's 'persistent' flag is not
    used, because userspace conntrack ignores it (nat_range_hash in lib/conntrack.c, Open vSwitch 3.1).
    """
    templates = _address_templates(OUTBOUND, ANY, pool.shares - 1, available_helpers(router))
    mark = cookie(router.owner, SOURCE_RULE)
    for share in range(pool.shares):
        yield from _fill_templates(templates, mark, router, before=share, after=pool.paired_address(share))


def _outbound_flows(router: SwitchNat) -> Iterator[Flow]:
    mark = cookie(router.owner, SOURCE_RULE)
    number = router.router
    zone = router.zone
    floating = _address_templates(OUTBOUND, SINGLE, _ONE_ADDRESS, available_helpers(router))
    for floating_ip in router.floating:
        rule = cookie(router.owner, FLOATING_RULE + floating_ip.number)
        if router.answers or not floating_ip.pooled:
            yield from _fill_templates(
                floating, rule, router, before=floating_ip.inner, after=floating_ip.address
            )
    if router.answers:
        yield from _forward_reply_flows(router)
    if not router.answers:
        # Only the active gateway host counts packets in the statistics of a NAT rule.
        yield _OUT_TO_ACTIVE_HOST(cookie(router.owner), router=number)
    elif router.pool is None:
        yield _OUT_KNOWN(mark, router=number, zone=zone)
    else:
        yield from _source_nat(router, router.pool)
        yield _OUT_EXHAUSTED(cookie(router.owner, EXHAUSTED_RULE), router=number)
    # Omit the NAT rule's number from the cookie, so that the rule's statistics count each packet once.
    mark = cookie(router.owner)
    yield _OUT_FAILED(mark, router=number)
    for address, length in router.prefixes:
        match: Match = {NETWORK: router.tag, **IPV4, f.IPV4_DST: _address_and_mask(address, length)}
        mac = _translating_host_mac(router, address, length)
        if mac:
            onward = [set_field(f.ETH_SRC, router.gateway), set_field(f.ETH_DST, mac), clear_in_port()]
            yield flow(NAT_OUT_DONE, TO_OUTER, match, onward, CT_TO, cookie=mark)
        else:
            yield flow(NAT_OUT_DONE, TO_OUTER, match, [load(ROUTER, router.outer)], ROUTE, cookie=mark)
    for hop in router.hops:
        next_table = NEXT_HOP if hop.asked else CT_TO
        yield _TO_NEXT_HOP[next_table](
            mark, network=router.tag, mac=hop.mac, onward=hop.onward, gateway=router.gateway
        )


def _inbound_flows(router: SwitchNat) -> Iterator[Flow]:
    mark = cookie(router.owner, SOURCE_RULE)
    for address, length in router.prefixes:
        match: Match = {ROUTER: router.outer, **IPV4, f.IPV4_DST: _address_and_mask(address, length)}
        is_gateway_address = length == 32 and address not in router.single
        priority = SHARED_WITH_GATEWAY if is_gateway_address else OUTER
        mac = _translating_host_mac(router, address, length)
        # If a different host performs NAT for the destination address, relay the packet to that host.
        if mac and router.hops:
            to_uplink = load(OUT_PORT, router.hops[0].ofport), clear_in_port()
            onward = [set_field(f.ETH_SRC, router.gateway), set_field(f.ETH_DST, mac), *to_uplink]
            yield flow(ROUTE, priority, match, onward, CT_TO, cookie=mark)
        else:
            yield flow(ROUTE, priority, match, [load(ROUTER, router.router)], NAT_IN, cookie=mark)
    # Drop packets that arrive from the outside network but claim an inside source address.
    # Hairpin NAT packets are not dropped, because they already have an outside source address here.
    for address, length in router.inside:
        match = {ROUTER: router.router, **IPV4, f.IPV4_SRC: _address_and_mask(address, length)}
        yield flow(NAT_IN, INSIDE_SOURCE, match, cookie=cookie(router.owner, INSIDE_SOURCE_RULE))
    floating = _address_templates(INBOUND, SINGLE, _ONE_ADDRESS, available_helpers(router))
    for floating_ip in router.floating:
        rule = cookie(router.owner, FLOATING_RULE + floating_ip.number)
        yield from _fill_templates(
            floating, rule, router, before=floating_ip.address, after=floating_ip.inner
        )
    # Drop packets to an unassigned floating IP, so that they cannot reach the VM that last had the IP.
    for address, number in router.unassigned:
        match = {ROUTER: router.router, **IPV4, f.IPV4_DST: address}
        yield flow(NAT_IN, SINGLE, match, cookie=cookie(router.owner, FLOATING_RULE + number))
    for forward in router.forwards:
        yield from port_forward_flows(router, forward)
    yield _IN_KNOWN(mark, router=router.router, zone=router.zone)
    yield _IN_FAILED(mark, router=router.router)


def _forward_reply_flows(router: SwitchNat) -> Iterator[Flow]:
    """Yield the flows that keep a port-forwarded TCP connection alive if conntrack loses it.

    The flows give the server's packets the outside address and port that the client expects. If several rules
    forward to the same target, the first rule is used.
    """
    seen = set[tuple[int, int, int, int]]()
    for forward in router.forwards:
        source, _ = PORT_FIELDS[forward.protocol]
        for (value, mask), (address, port) in product(forward.ports, forward.targets):
            # A target with port 0 listens on the same ports as the outside address.
            inner = (port, 0xFFFF) if port else (value, mask)
            key = forward.protocol, address, *inner
            if forward.protocol != f.PROTO_TCP or key in seen:
                continue
            seen.add(key)
            match: Match = {
                ROUTER: router.router,
                **IPV4,
                f.IPV4_SRC: address,
                f.IP_PROTO: forward.protocol,
                source: inner,
                f.TCP_FLAGS: WITHOUT_SYN,
            }
            outside_port = value if port and mask == 0xFFFF else None
            translation = nat("src", 4, forward.address, outside_port)
            template = Template(NAT_OUT, REPLIES, match, translate(translation, NAT_OUT_DONE))
            yield template(cookie(router.owner, FORWARD_RULE + forward.number), zone=router.zone)


def _translating_host_mac(router: SwitchNat, address: int, length: int = 32) -> int:
    """Return the MAC address of the host that performs NAT for an outside prefix.

    Return 0 if the local host performs the NAT.
    """
    for floating_ip in router.floating:
        if floating_ip.address == address and length == 32 and not floating_ip.pooled:
            return floating_ip.elsewhere
    return 0 if router.answers else router.host


def _address_and_mask(address: int, length: int) -> tuple[int, int]:
    host_bits = 32 - length
    return address, (1 << 32) - (1 << host_bits)


def _outer_address_flows(router: SwitchNat, next_hops: Sequence[NextHop]) -> Iterator[Flow]:
    """Yield the flows that reply to ARP requests and pings for a router's outside addresses.

    The flows also learn a next hop's MAC address from its ARP requests.
    """
    mark = cookie(router.owner, SOURCE_RULE)
    floating = {floating_ip.address: floating_ip for floating_ip in router.floating}
    # Do not reply to a ping for a floating IP that has no VM. A reply would suggest that the VM exists.
    unassigned = dict(router.unassigned)
    for address in router.single:
        if _translating_host_mac(router, address):
            continue
        if address not in floating and address not in unassigned:
            yield ANSWER_PING[4](mark, router=router.outer, address=address)
        yield ANSWER_ARP(mark, network=router.tag, gateway=address, gateway_mac=router.gateway)
        for hop in next_hops:
            if hop.tag == router.tag and hop.version == 4:
                yield nat_address_learning_flow(hop, ANSWER_NEXT_HOP_ARP, address, mark)


@dataclass(frozen=True)
class Nat:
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
    )
    reads: tuple[str, ...] = ("owner", "routers", "next_hops", "nats")
    answers: Mapping[int, Answer] = field(
        default_factory=lambda: {
            Opcode.OUTER_NEIGHBOUR: request_neighbour,
            Opcode.TOO_LARGE_AFTER_NAT: report_mtu,
        }
    )

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield all NAT flows as one cached unit, which ignores the endpoints on inside networks."""
        if switch.nats:
            outer = {nat.outer for nat in switch.nats}
            routers = tuple(
                router if router.number in outer else replace(router, neighbours=())
                for router in switch.routers
            )
            reduced = Switch(
                switch.name,
                switch.owner,
                ports=(),
                macs=(),
                networks=(),
                routers=routers,
                next_hops=switch.next_hops,
                nats=switch.nats,
            )
            yield Part("", (reduced,), self.compile)

    def compile(self, switch: Switch) -> Iterator[Flow]:
        """Yield the flows of all NAT routers of one bridge."""
        if not switch.nats:
            return
        shared_cookie = cookie(switch.nats[0].owner)
        yield _IN_DONE(shared_cookie)
        yield from related_flows(shared_cookie)
        yield from combining_flows(switch.nats, shared_cookie)
        routing = {router.number: router for router in switch.routers}
        for router in switch.nats:
            for hop in router.hops:
                yield from _lookup_flows(router, hop)
            yield from _outer_address_flows(router, switch.next_hops)
            yield from _outbound_flows(router)
            yield from _inbound_flows(router)
            yield from fragment_flows(router)
            yield from oversized_flows(router, routing[router.router])
            yield from routed_ipv6_flows(router, routing[router.router], routing[router.outer])
        # On the active gateway host, route the packets that standby hosts have forwarded for NAT.
        active_routers = {router.tag: router for router in switch.nats if router.host and router.answers}
        for router in active_routers.values():
            yield SEND_TO_ROUTER[4](
                cookie(router.owner), network=router.tag, mac=router.host, router=router.outer
            )
        yield from outer_neighbour_flows(switch)


APP = Nat()
