"""The flows that apply a receiver's denials to a sender that NAT would hide. See docs/design/acls.md.

They run where the sender is last known: just after source NAT, whose connection still has the real address,
or on the link from an adopted network to its host. Table hairpin selects the ACLs of each receiver in turn,
and table hairpin_rules applies them. A packet that none of them denies returns to where it came from.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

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
    OUT_PORT,
    ROUTER,
    SCRATCH,
    ZONE,
    Bits,
)
from vswitchctl.pipeline.tables import CT_TO, HAIRPIN, HAIRPIN_RULES, NAT_OUT_DONE

AFTER_NAT = 105
"""The priority in table nat_out_done, below the flows for packets that conntrack has not translated."""

TO_HOST = 1000
"""The priority in table ct_to, above all exemptions from ACLs."""

# The priorities in table hairpin.
DROP = 120
HOST_ADDRESS = 110
ENTRANCE = 100
DEFAULT = 0

# The values of `HAIRPIN_FROM`.
_FROM_NAT = 1
_FROM_LINK = 2

_CHECKS_DONE = Bits(f.METADATA, 16, 15, SCRATCH.name)
_IS_TO_HOST = Bits(f.METADATA, 31, 1, SCRATCH.name)
_TENANTS = Bits(f.METADATA, 32, 16, SCRATCH.name)
"""The position of the sender's set of tenants among those of the bridge."""

_TRACKED = 0x20
_REQUEST: Match = {**IPV4, f.CT_STATE: (_TRACKED, _TRACKED | INV | REL | RPL)}
_NOT_LATER_FRAGMENT = (0, 2)
_ANY_FRAGMENT = (1, 1)

_RULE_TABLES = RuleTables(
    HAIRPIN_RULES, HAIRPIN, HAIRPIN, {4: f.CT_NW_SRC, 6: f.IPV6_SRC, ETHERNET: f.ETH_SRC}, HAIRPIN_PORT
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


def _begin(origin: int, tenants: int) -> list[Action]:
    return [load(HAIRPIN_FROM, origin), load(DENIED, 0), load(SCRATCH, tenants << _TENANTS.offset)]


def _router_flows(senders: Senders, tenants: int) -> Iterator[Flow]:
    match: Match = {ROUTER: senders.router, HAIRPIN_FROM: 0, **_REQUEST}
    actions = _begin(_FROM_NAT, tenants)
    yield flow(NAT_OUT_DONE, AFTER_NAT, match, actions, HAIRPIN, cookie=cookie(senders.owner))


def _link_flows(
    senders: Senders, tenants: int, link: int, entrances: Sequence[Entrance], host_addresses: Sequence[int]
) -> Iterator[Flow]:
    """Look up the packets that the host may pass to an entrance, which gives fragments their ports.

    The flows ignore the destination MAC address, because br_netfilter does so too.
    """
    zones: dict[int, int] = {}
    for entrance in entrances:
        if not entrance.tenants.isdisjoint(senders.tenants):
            addresses = host_addresses if entrance.address == OF_HOST else [entrance.address]
            zones |= dict.fromkeys(addresses, entrance.zone)
    for address, zone in zones.items():
        match: Match = {OUT_PORT: link, HAIRPIN_FROM: 0, **IPV4, f.IPV4_DST: address}
        actions = [*_begin(_FROM_LINK, tenants), ct_clear(), ct(zone, table=HAIRPIN)]
        yield flow(CT_TO, TO_HOST, match, actions, cookie=cookie(senders.owner))


def _shared_flows(owner: Owner, host_addresses: Sequence[int]) -> Iterator[Flow]:
    mark = cookie(owner)
    yield flow(HAIRPIN, DROP, {DENIED: 1}, cookie=mark)
    yield flow(HAIRPIN, DROP - 1, {**IPV4, f.IP_FRAG: _ANY_FRAGMENT, f.CT_STATE: (INV, INV)}, cookie=mark)
    for address in host_addresses:
        match: Match = {**IPV4, f.IPV4_DST: address, _IS_TO_HOST: 0}
        yield flow(HAIRPIN, HOST_ADDRESS, match, [load(_IS_TO_HOST, 1), resubmit(HAIRPIN)], cookie=mark)
    clear = load(SCRATCH, 0)
    yield flow(HAIRPIN, DEFAULT, {HAIRPIN_FROM: _FROM_NAT}, [clear, resubmit(NAT_OUT_DONE)], cookie=mark)
    to_host = [clear, ct_clear(), resubmit(CT_TO)]
    yield flow(HAIRPIN, DEFAULT, {HAIRPIN_FROM: _FROM_LINK}, to_host, cookie=mark)
    yield flow(HAIRPIN_RULES, DEFAULT, {}, (), HAIRPIN, cookie=mark)


def _entrance_flows(entrances: Sequence[Entrance], tenant_sets: Sequence[frozenset[str]]) -> Iterator[Flow]:
    for position, tenants in enumerate(tenant_sets):
        for entrance in entrances:
            if not entrance.tenants.isdisjoint(tenants):
                yield from _check_flows(entrance, position)


def _check_flows(entrance: Entrance, tenants: int) -> Iterator[Flow]:
    for done, check in enumerate(entrance.checks):
        port = load(HAIRPIN_PORT, check.port) if check.port else move(f.CT_TP_DST, HAIRPIN_PORT)
        # The log finds the receiver by its zone.
        select = [load(ACL_SET, check.acl_set), load(ZONE, check.zone), port]
        actions = [*select, load(_CHECKS_DONE, done + 1), resubmit(HAIRPIN_RULES)]
        for packets in _match_entrance(entrance):
            match: Match = {**packets, _TENANTS: tenants, _CHECKS_DONE: done}
            yield flow(HAIRPIN, ENTRANCE, match, actions, cookie=cookie(entrance.owner))


def _match_entrance(entrance: Entrance) -> Iterator[Match]:
    """Leave out later fragments, which have no ports and are useless without the first."""
    address: Match = {_IS_TO_HOST: 1} if entrance.address == OF_HOST else {f.IPV4_DST: entrance.address}
    match: Match = {**_REQUEST, f.IP_FRAG: _NOT_LATER_FRAGMENT, **address}
    if not entrance.ports:
        yield match
    for ports in entrance.ports:
        yield {**match, f.CT_NW_PROTO: entrance.protocol, f.CT_TP_DST: ports}


def _rule_flows(rule: AclRule, number: int) -> Iterator[Entry]:
    """Let every rule but a denial by name pass the packet, without counting or logging it."""
    rule = replace(rule, families=(4,), stateful=True, reject=False, excludes_fragments=False)
    if not denies_by_name(rule):
        rule = replace(rule, allow=True, log=False, place=0)
    return flows_of_rule(_RULE_TABLES, rule, number)
