"""Compile one ACL rule to flows.

The rule's peers and ports become matches. Its verdict (allow, deny or reject) and logging become actions.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import NamedTuple, cast

from openflow_apps.acl.unfiltered import ETHERNET, LINK_LOCAL
from vswitchctl.model.flow import Entry
from vswitchctl.model.switch import (
    IPV6_OF_NETWORK,
    LINK_LOCAL_OF_MAC,
    LINK_LOCAL_OF_NETWORK,
    OF_DNS_NAME,
    AclRule,
)
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, conjunction, load
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, MatchValue, Template, Var
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DENIED,
    DNS_NAME,
    HAIRPIN_PORT,
    NETWORK,
    PUNT_RULE,
    REJECTED,
    STATELESS_DENIED,
    Bits,
)
from vswitchctl.pipeline.tables import Table
from vswitchctl.runtime.memo import function_cache

# The flow priorities in the ACL tables acl_from and acl_to.
# Stateless rules come first, then checks of the connection state, and then stateful rules. Each rule has its
# own priority, with room for 32 ACLs of 1000 rules each.
STATELESS = 65000
INVALID = 32990
ENDED = 32980
REPLY = 32970
STATEFUL = 32500
OPEN = 100


DEFAULT_DENY = 1
"""The priority at which the ACL tables deny and count the packets that no rule of a rule set matches."""

DEFERRED_DROP = 135
"""The priority at which tables commit_from and commit_to drop a packet with the bit `stateless_denied`."""

# The flag bits of the field ct_state. See ovs-fields(7).
NEW = 1
EST = 2
REL = 4
RPL = 8
INV = 16


COMMITTED_MARK = Bits(f.CT_MARK, 4, 1, "ct_mark")
"""The ct_mark bit that prevents a connection from being logged twice.

The connection's first packet sets the bit. Matching on +new would not work, because a UDP connection stays
"new" until a reply arrives.
"""

FAMILIES = {4: f.ETH_TYPE_IPV4, 6: f.ETH_TYPE_IPV6}
PORTS = {f.PROTO_TCP: f.TCP_DST, f.PROTO_UDP: f.UDP_DST, f.PROTO_SCTP: f.SCTP_DST}
ICMP_TYPES = {f.PROTO_ICMP: f.ICMP_TYPE, f.PROTO_ICMPV6: f.ICMPV6_TYPE}
IPS = tuple(FAMILIES.values())

VARIABLE_FIELDS: frozenset[Field | Bits] = frozenset(
    (
        f.IPV4_SRC,
        f.IPV4_DST,
        f.IPV6_SRC,
        f.IPV6_DST,
        f.ETH_SRC,
        f.ETH_DST,
        f.CONJ_ID,
        f.CT_NW_SRC,
        f.CT_TP_DST,
        HAIRPIN_PORT,
        *PORTS.values(),
    )
)
"""The match fields that are variables in an ACL flow template, such as addresses and TCP ports.

The flows of one rule can share a template if they differ only in these fields.
"""


MAX_CACHED_TEMPLATES = 4096
"""The maximum number of cached flow templates for ACL rules.

A TCP or UDP port range is matched with up to 16 bit masks, and each mask needs its own template.
"""

_SET = Var("set")
_CLAUSES = {position: conjunction(Var("conjunction"), position, 2) for position in (1, 2)}
_DENY = load(DENIED, 1)
_REJECT = load(REJECTED, 1)
_LOAD_RULE_COOKIE = load(PUNT_RULE, Var("rule"))


class RuleTables(NamedTuple):
    """The OpenFlow tables that inbound or outbound ACL rules use.

    `peer` holds the packet fields for the remote address. Its keys are 4, 6 and `ETHERNET`. `port` holds the
    destination port for stateful rules.
    """

    acl: Table
    commit: Table
    next: Table
    peer: dict[int, Field]
    port: Field | Bits = f.CT_TP_DST


class _Terms(NamedTuple):
    """The addresses or ports of an ACL rule that have the same mask, such as all /24 prefixes.

    `field` is the packet field to match, and `match` contains its mask with the placeholder value 0. Each of
    the `values` replaces the placeholder in one flow.

    If `field` is None, there is one flow with `match` as is, and the single default value only counts that
    flow. `_Terms({})` therefore matches every packet.
    """

    match: Match
    field: Field | Bits | None = None
    values: Sequence[int] = (0,)


def flows_of_rule(tables: RuleTables, rule: AclRule, number: int, audited: bool = False) -> Iterator[Entry]:
    """Yield the flows of an ACL rule.

    A rule with several addresses and several ports uses Open vSwitch's `conjunction` action. This avoids a
    flow for every pair of an address and a port.

    If `audited` is true, a stateless rule leaves the drop to the commit table, where audit mode can override
    the verdict for a single port.
    """
    builder = _RuleFlowBuilder(tables, rule, number, audited)
    uses_conjunction = False
    for family in rule.families_apart:
        base = _match_protocol(rule, family)
        peers = _group_peers(rule, family, tables.peer)
        ports = _group_ports(rule, tables.port)
        has_several_peers = _count_values(peers) > 1
        if has_several_peers and _count_values(ports) > 1:
            uses_conjunction = True
            for terms in peers:
                yield from builder.clause(base, terms, position=1)
            for terms in ports:
                yield from builder.clause(base, terms, position=2)
        else:
            # At most one of the two lists has several values. The other one becomes part of every match.
            fixed, varying = (ports, peers) if has_several_peers else (peers, ports)
            for fixed_term, varying_terms in product(fixed, varying):
                yield from builder.verdict({**base, **_match_first_value(fixed_term)}, varying_terms)
    if uses_conjunction:
        both_clauses_matched: Match = {f.CONJ_ID: (rule.conjunction, f.CONJ_ID.full)}
        yield from builder.verdict(both_clauses_matched, _Terms({}))


def service_matches(rule: AclRule, family: int) -> Iterator[Match]:
    """Yield the matches for the protocol and the ports of a rule, without its peers."""
    for terms in _group_ports(rule):
        for value in terms.values:
            one_port = terms._replace(values=(value,))
            yield {**_match_protocol(rule, family), **_match_first_value(one_port)}


def _count_values(groups: Iterable[_Terms]) -> int:
    return sum(len(terms.values) for terms in groups)


def _match_first_value(terms: _Terms) -> Match:
    """Return an OpenFlow match for the first address or port number in `terms`."""
    if terms.field is None:
        return terms.match
    _, mask = cast("tuple[int, int]", terms.match[terms.field])
    return {**terms.match, terms.field: (terms.values[0], mask)}


class _RuleFlowBuilder:
    """Builds the OpenFlow flows of one ACL rule."""

    def __init__(self, tables: RuleTables, rule: AclRule, number: int, audited: bool) -> None:
        self._audited = audited
        self._tables = tables
        self._rule = rule
        self._set_number = number
        self._priority = (STATEFUL if rule.stateful else STATELESS) - rule.position
        self._cookie = cookie(rule.owner, rule.place)

    def verdict(self, base: Match, terms: _Terms) -> Iterator[Entry]:
        """Yield the flows that allow, deny or reject traffic for the given addresses or port numbers.

        If the rule logs new connections, an extra flow logs the first packet of each connection.
        """
        match = {**base, **terms.match}
        if not self._rule.logs_opening:
            yield from self._verdict_flows(match, terms, log=self._rule.log)
            return
        # The flag +new or -new is added to the state that the rule already requires, if it requires one.
        state, state_mask = f.CT_VALID if f.CT_STATE in match else (0, 0)
        new: Match = {**match, f.CT_STATE: (state | NEW, state_mask | NEW)}
        not_new: Match = {**match, f.CT_STATE: (state, state_mask | NEW)}
        committed_bit = 1 << COMMITTED_MARK.offset
        first_packet: Match = {**new, f.CT_MARK: (0, committed_bit)}
        already_logged: Match = {**new, f.CT_MARK: (committed_bit, committed_bit)}
        yield from self._verdict_flows(first_packet, terms, log=True)
        yield from self._verdict_flows(already_logged, terms, log=False)
        yield from self._verdict_flows(not_new, terms, log=False)

    def _verdict_flows(self, match: Match, terms: _Terms, *, log: bool) -> Iterable[Entry]:
        """Return the flows that apply the rule's verdict, and that log the packet if `log` is true."""
        tables = self._tables
        rule = self._rule
        actions: list[Action] = [_DENY] if rule.stateful and not rule.allow else []
        if rule.reject:
            actions.append(_REJECT)
        if log:
            actions += [_LOAD_RULE_COOKIE, *tenant_punt(Opcode.LOG, tables.acl)]
        goto: Table | None
        if rule.stateful or rule.reject:
            goto = tables.commit
        elif rule.allow:
            goto = tables.next
        elif self._audited:
            actions.append(load(STATELESS_DENIED, 1))
            goto = tables.commit
        else:
            goto = None  # The packet is dropped.
        return self._flows(match, terms, actions, goto)

    def clause(self, base: Match, terms: _Terms, position: int) -> Iterable[Entry]:
        """Return the flows of the first (peers) or the second (ports) clause of the rule's conjunction."""
        match = {**base, **terms.match}
        return self._flows(match, terms, [_CLAUSES[position]], goto=None, conjunction=self._rule.conjunction)

    def _flows(
        self, match: Match, terms: _Terms, actions: list[Action], goto: Table | None, **values: int
    ) -> Iterable[Entry]:
        """Return one flow for each of the given addresses or port numbers."""
        # Addresses and ports become variables, so that flows with other values can share the template.
        # `shape` is the match with these variables, and `values` collects the value of each variable.
        shape: dict[Field | Bits, MatchValue] = {ACL_SET: _SET, **match}
        for target, match_value in match.items():
            if (
                target in VARIABLE_FIELDS
                and isinstance(match_value, tuple)
                and isinstance(match_value[0], int)
            ):
                value, mask = match_value
                shape[target] = Var(target.name), mask
                values[target.name] = cast("int", value)
        template = _cached_template(self._tables.acl, tuple(shape.items()), tuple(actions), goto)
        values |= {"set": self._set_number, "priority": self._priority}
        if "rule" in template.vars:
            values["rule"] = self._cookie
        if terms.field is None:
            return (template(self._cookie, **values),)
        return template.each(self._cookie, terms.field.name, terms.values, **values)


@function_cache(maxsize=MAX_CACHED_TEMPLATES)
def _cached_template(
    table: Table,
    match: tuple[tuple[Field | Bits, MatchValue], ...],
    actions: tuple[Action, ...],
    goto: Table | None,
) -> Template:
    """Return a cached flow template, so that ACL rules with the same structure can share it."""
    return Template(table, Var("priority"), dict(match), actions, goto)


def _match_protocol(rule: AclRule, family: int) -> dict[Field | Bits, MatchValue]:
    match: dict[Field | Bits, MatchValue] = {}
    if family != ETHERNET:
        match[f.ETH_TYPE] = FAMILIES[family]
    if rule.protocol is not None:
        match[f.IP_PROTO] = rule.protocol
    if rule.excludes_fragments:
        match[f.IP_FRAG] = 0
    return match | _match_icmp_type(rule)


def _match_connection(protocol: int) -> dict[Field | Bits, MatchValue]:
    return {f.CT_STATE: f.CT_VALID, f.CT_NW_PROTO: protocol}


def _match_icmp_type(rule: AclRule) -> dict[Field | Bits, MatchValue]:
    if rule.protocol is None or rule.icmp_type is None:
        return {}
    if rule.of_connections:
        # Conntrack reports the ICMP type in the field of the source port.
        return {**_match_connection(rule.protocol), f.CT_TP_SRC: rule.icmp_type}
    return {ICMP_TYPES[rule.protocol]: rule.icmp_type}


def _group_peers(rule: AclRule, family: int, fields: dict[int, Field]) -> list[_Terms]:
    """Group the rule's peers by their kind of address and their mask. A rule without peers matches all.

    `family` is the IP version of the packets, or `ETHERNET`. A peer's kind is its `AddressTerm.family`.
    """
    if rule.peers is None:
        return [_Terms({})]
    addresses_by_mask = defaultdict[tuple[int, int], list[int]](list)
    for term in rule.peers:
        if term.version in (0, family):  # A term with version 0 applies to both IP versions.
            addresses_by_mask[term.family, term.mask].append(term.value)
    link_local: Match = {fields[6]: LINK_LOCAL}
    groups = []
    for (kind, mask), values in addresses_by_mask.items():
        if kind == LINK_LOCAL_OF_NETWORK:
            groups += [_Terms({**link_local, NETWORK: tag}) for tag in values]
        elif kind == IPV6_OF_NETWORK:
            groups += [_Terms({NETWORK: tag}) for tag in values]
        elif kind == OF_DNS_NAME:
            groups += [_Terms({DNS_NAME: number}) for number in values]
        elif kind == LINK_LOCAL_OF_MAC:
            groups.append(_Terms({**link_local, fields[ETHERNET]: (0, mask)}, fields[ETHERNET], values))
        elif fields[kind] is f.CT_NW_SRC:
            groups.append(_Terms({f.CT_STATE: f.CT_VALID, f.CT_NW_SRC: (0, mask)}, f.CT_NW_SRC, values))
        else:
            groups.append(_Terms({fields[kind]: (0, mask)}, fields[kind], values))
    return groups


def _group_ports(rule: AclRule, connection_port: Field | Bits = f.CT_TP_DST) -> list[_Terms]:
    if rule.ports is None or rule.protocol is None:
        return [_Terms({})]
    ports_by_mask = defaultdict[int, list[int]](list)
    for value, mask in rule.ports:
        ports_by_mask[mask].append(value)
    if rule.stateful:
        base = _match_connection(rule.protocol)
        field = connection_port
    else:
        base = {}
        field = PORTS[rule.protocol]
    return [_Terms({**base, field: (0, mask)}, field, values) for mask, values in ports_by_mask.items()]
