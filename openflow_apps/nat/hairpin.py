"""The flows that apply a receiver's denials to a sender that NAT would hide.

They run where the sender is last known: just after source NAT, whose connection still has the real address,
or on the link from an adopted network to its host. Table hairpin selects the ACLs of each receiver in turn,
and table hairpin_rules applies them. A packet that none of them denies returns to where it came from.

A reply takes the same steps at the same place, in the tables hairpin_reply and hairpin_reply_rules, so that
a new denial blocks an open connection in both directions.

    sender --> source NAT --> [the receiver's denials] --> floating IP or forward --> receiver's ACLs
               real address still known                    only the NAT address is left

A receiver sees only a NAT address if an endpoint connects to its floating IP or port forward, and no header
could carry the real one to another host. The receiver's own check stays the same, so a rule for `outside`
still admits all other senders.

Only a denial with a peer counts in these tables, because a final `deny` for all would hit every sender that
the rule for `outside` is meant to admit. The check is limited to routers that share a tenant, since other
tenants may have the same addresses. It precedes the choice of a target, and so asks all targets of a forward.

No conntrack entry is marked for a denial. A plan counts a connection as cut if the host of the floating IP or
port forward can tell its client. If another host or the masquerade of an adopted network has hidden the
client, the plan says that the connection may be cut.

The flows do not know on which of the host's addresses a forward listens, and cover all but libvirt's. On the
link of an adopted network, they also cannot recognize the replies to the host's own connections. A denied VM
therefore cannot send to the forwarded port of any such address, nor receive from it. On that link, the switch
judges only TCP and UDP replies.

Table hairpin_rules has a copy of the inbound IPv4 rules of each ACL set that table hairpin selects, up to the
last rule that denies a named peer. The flows match the sender in `ct_nw_src` or by its MAC address, and the
port in `scratch`. Such a denial sets `denied`, and counts and logs the packet. The rules for replies match
the client in the packet's destination instead, and neither log nor count it.

Fragments that conntrack considers invalid are dropped, because their ports are unknown. Conntrack has no
entries for the link of an adopted network, so invalid ICMP fragments for the host's addresses pass there, and
the port of a reply comes from the packet instead of its connection.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from openflow_apps.acl.rules import INV, REL, RPL, RuleTables, flows_of_rule
from openflow_apps.acl.unfiltered import ETHERNET
from openflow_apps.nat.conntrack_actions import IPV4
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.hairpin import FEATURE, OF_HOST, Entrance, Hairpin, Senders, denies_by_name
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.switch import AclRule, Switch
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, ct_clear, load, move, resubmit
from vswitchctl.pipeline.app import Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DENIED,
    HAIRPIN_FROM,
    HAIRPIN_PORT,
    HAIRPIN_REPLY_FROM,
    OUT_PORT,
    ROUTER,
    SCRATCH,
    ZONE,
    Bits,
)
from vswitchctl.pipeline.tables import (
    CT_TO,
    HAIRPIN,
    HAIRPIN_REPLY,
    HAIRPIN_REPLY_RULES,
    HAIRPIN_RULES,
    NAT_IN_DONE,
    NAT_OUT_DONE,
    Table,
)

AFTER_NAT = 105
"""The priority in the tables after NAT, below the flows for packets that conntrack has not translated."""

TO_HOST = 1000
"""The priority in table ct_to, above all exemptions from ACLs."""

FROM_HOST = 1002
"""The priority in table ct_to, also above the flows that lead to the guard of an exit host."""

# The priorities in the tables hairpin and hairpin_reply.
DROP = 120
HOST_ADDRESS = 110
INVALID_ICMP = 106
INVALID_FRAGMENT = 105
ENTRANCE = 100
DEFAULT = 0

# The values of `HAIRPIN_FROM` and `HAIRPIN_REPLY_FROM`.
_FROM_NAT = 1
_FROM_LINK = 2

_CHECKS_DONE = Bits(f.METADATA, 16, 15, SCRATCH.name)
_IS_OF_HOST = Bits(f.METADATA, 31, 1, SCRATCH.name)
_TENANTS = Bits(f.METADATA, 32, 16, SCRATCH.name)
"""The position of the sender's set of tenants among those of the bridge."""

_TRACKED = 0x20
_REQUEST: Match = {**IPV4, f.CT_STATE: (_TRACKED, _TRACKED | INV | REL | RPL)}
_REPLY: Match = {**IPV4, f.CT_STATE: (_TRACKED | RPL, _TRACKED | INV | REL | RPL)}
_NOT_LATER_FRAGMENT = (0, 2)
_ANY_FRAGMENT = (1, 1)


class _Direction(NamedTuple):
    """The tables and fields for requests or for replies. `entrance` has the server's outer address."""

    table: Table
    rules: RuleTables
    after_nat: Table
    origin: Bits
    entrance: f.Field


_REQUESTS = _Direction(
    table=HAIRPIN,
    rules=RuleTables(
        HAIRPIN_RULES, HAIRPIN, HAIRPIN, {4: f.CT_NW_SRC, 6: f.IPV6_SRC, ETHERNET: f.ETH_SRC}, HAIRPIN_PORT
    ),
    after_nat=NAT_OUT_DONE,
    origin=HAIRPIN_FROM,
    entrance=f.IPV4_DST,
)
_REPLIES = _Direction(
    table=HAIRPIN_REPLY,
    rules=RuleTables(
        HAIRPIN_REPLY_RULES,
        HAIRPIN_REPLY,
        HAIRPIN_REPLY,
        {4: f.IPV4_DST, 6: f.IPV6_DST, ETHERNET: f.ETH_DST},
        HAIRPIN_PORT,
    ),
    after_nat=NAT_IN_DONE,
    origin=HAIRPIN_REPLY_FROM,
    entrance=f.IPV4_SRC,
)


def hairpin_parts(switch: Switch) -> Iterator[Part]:
    hairpin: Hairpin | None = switch.features.get(FEATURE)
    if not hairpin:
        return
    tenant_sets = tuple(dict.fromkeys(senders.tenants for senders in hairpin.senders))
    yield Part("hairpin", (switch.owner, hairpin.host_addresses), _shared_flows)
    yield Part("hairpin entrances", (hairpin.entrances, tenant_sets), _entrance_flows)
    for number, rule in hairpin.rules:
        yield Part(("hairpin rule", number, rule.position), (rule, number), _rule_flows)
    for senders in hairpin.senders:
        name = "hairpin senders", senders.owner, senders.link
        position = tenant_sets.index(senders.tenants)
        if senders.link is None:
            yield Part(name, (senders, position), _router_flows)
            continue
        for port in switch.ports:
            if port.owner == senders.link:
                inputs = senders, position, port.ofport, hairpin.entrances, hairpin.host_addresses
                yield Part(name, inputs, _link_flows)


def _begin(direction: _Direction, origin: int, tenants: int) -> list[Action]:
    return [load(direction.origin, origin), load(DENIED, 0), load(SCRATCH, tenants << _TENANTS.offset)]


def _router_flows(senders: Senders, tenants: int) -> Iterator[Flow]:
    mark = cookie(senders.owner)
    for direction, packets in ((_REQUESTS, _REQUEST), (_REPLIES, _REPLY)):
        match: Match = {ROUTER: senders.router, direction.origin: 0, **packets}
        actions = _begin(direction, _FROM_NAT, tenants)
        yield flow(direction.after_nat, AFTER_NAT, match, actions, direction.table, cookie=mark)


def _link_flows(
    senders: Senders, tenants: int, link: int, entrances: Sequence[Entrance], host_addresses: Sequence[int]
) -> Iterator[Flow]:
    """Look up the packets to and from an entrance behind the host, which gives fragments their ports.

    The flows ignore the destination MAC address, because br_netfilter does so too.
    """
    zones: dict[int, int] = {}
    for entrance in entrances:
        if not entrance.tenants.isdisjoint(senders.tenants):
            addresses = host_addresses if entrance.address == OF_HOST else [entrance.address]
            zones |= dict.fromkeys(addresses, entrance.zone)
    sides = (_REQUESTS, TO_HOST, OUT_PORT), (_REPLIES, FROM_HOST, f.IN_PORT)
    for direction, priority, port in sides:
        begin = _begin(direction, _FROM_LINK, tenants)
        for address, zone in zones.items():
            match: Match = {port: link, direction.origin: 0, **IPV4, direction.entrance: address}
            actions = [*begin, ct_clear(), ct(zone, table=direction.table)]
            yield flow(CT_TO, priority, match, actions, cookie=cookie(senders.owner))


def _shared_flows(owner: Owner, host_addresses: Sequence[int]) -> Iterator[Flow]:
    for direction in (_REQUESTS, _REPLIES):
        yield from _direction_flows(direction, host_addresses, cookie(owner))


def _direction_flows(direction: _Direction, host_addresses: Sequence[int], mark: int) -> Iterator[Flow]:
    table = direction.table
    yield flow(table, DROP, {DENIED: 1}, cookie=mark)
    invalid: Match = {**IPV4, f.IP_FRAG: _ANY_FRAGMENT, f.CT_STATE: (INV, INV)}
    yield flow(table, INVALID_FRAGMENT, invalid, cookie=mark)
    for address in host_addresses:
        match: Match = {**IPV4, direction.entrance: address, _IS_OF_HOST: 0}
        yield flow(table, HOST_ADDRESS, match, [load(_IS_OF_HOST, 1), resubmit(table)], cookie=mark)
    clear = load(SCRATCH, 0)
    to_nat = [clear, resubmit(direction.after_nat)]
    yield flow(table, DEFAULT, {direction.origin: _FROM_NAT}, to_nat, cookie=mark)
    to_link = [clear, ct_clear(), resubmit(CT_TO)]
    yield flow(table, DEFAULT, {direction.origin: _FROM_LINK}, to_link, cookie=mark)
    # Every echo reply is invalid on a link, which stores no connections. Only a floating IP forwards ICMP.
    echo: Match = {**invalid, f.IP_PROTO: f.PROTO_ICMP, direction.origin: _FROM_LINK}
    if direction is _REQUESTS:
        echo = {**echo, _IS_OF_HOST: 1}
    yield flow(table, INVALID_ICMP, echo, to_link, cookie=mark)
    yield flow(direction.rules.acl, DEFAULT, {}, (), table, cookie=mark)


def _entrance_flows(entrances: Sequence[Entrance], tenant_sets: Sequence[frozenset[str]]) -> Iterator[Flow]:
    for position, tenants in enumerate(tenant_sets):
        for entrance in entrances:
            if not entrance.tenants.isdisjoint(tenants):
                yield from _check_flows(entrance, position)


def _check_flows(entrance: Entrance, tenants: int) -> Iterator[Flow]:
    mark = cookie(entrance.owner)
    for direction, packets, outer_port in _match_entrance(entrance):
        for done, check in enumerate(entrance.checks):
            port = load(HAIRPIN_PORT, check.port) if check.port else move(outer_port, HAIRPIN_PORT)
            # The log finds the receiver by its zone.
            zone = [load(ZONE, check.zone)] if direction is _REQUESTS else []
            select = [load(ACL_SET, check.acl_set), *zone, port]
            actions = [*select, load(_CHECKS_DONE, done + 1), resubmit(direction.rules.acl)]
            match: Match = {**packets, _TENANTS: tenants, _CHECKS_DONE: done}
            yield flow(direction.table, ENTRANCE, match, actions, cookie=mark)


def _match_entrance(entrance: Entrance) -> Iterator[tuple[_Direction, Match, f.Field]]:
    """Yield each kind of packet of an entrance, with the field that has the entrance's port.

    Later fragments are left out, because they have no ports and are useless without the first.
    """
    kinds = [(_REQUESTS, _REQUEST, f.CT_TP_DST), (_REPLIES, _REPLY, f.CT_TP_DST)]
    # The switch stores no connections for a link, so conntrack takes a reply there for a request.
    for protocol in [entrance.protocol] if entrance.ports else [f.PROTO_TCP, f.PROTO_UDP]:
        kinds.append((_REPLIES, {**_REQUEST, f.CT_NW_PROTO: protocol}, f.CT_TP_SRC))
    for direction, packets, outer_port in kinds:
        address: Match = {direction.entrance: entrance.address}
        if entrance.address == OF_HOST:
            address = {_IS_OF_HOST: 1}
        match: Match = {**packets, f.IP_FRAG: _NOT_LATER_FRAGMENT, **address}
        if not entrance.ports:
            yield direction, match, outer_port
        for ports in entrance.ports:
            yield direction, {**match, f.CT_NW_PROTO: entrance.protocol, outer_port: ports}, outer_port


def _rule_flows(rule: AclRule, number: int) -> Iterator[Entry]:
    """Let every rule but a denial by name pass the packet, without counting or logging it."""
    rule = replace(rule, families=(4,), stateful=True, reject=False, excludes_fragments=False)
    if not denies_by_name(rule):
        rule = replace(rule, allow=True, log=False, place=0)
    yield from flows_of_rule(_REQUESTS.rules, rule, number)
    uncounted = replace(rule, log=False, place=0)
    yield from flows_of_rule(_REPLIES.rules, uncounted, number)
