"""Compile one ACL rule to flows: its peers and ports as matches; allow, deny, reject and log as actions."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from itertools import product
from typing import NamedTuple, cast

from vswitchctl.model.flow import Entry
from vswitchctl.model.switch import AclRule
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, conjunction, load
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, MatchValue, Template, Var
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import ACL_SET, DENIED, PUNT_RULE, REJECTED, Bits
from vswitchctl.pipeline.tables import Table

STATELESS, INVALID, ENDED, REPLY, STATEFUL, OPEN = 65000, 32990, 32980, 32970, 32500, 100
"""Priorities of table acl: stateless rules, connection state, stateful rules, directions without rules.

The rule at position n of its set has n less than its kind: 32 ACLs of 1000 places fit in each.
"""

NEW, EST, REL, RPL, INV = 1, 2, 4, 8, 16
"""Flags of ct_state, ovs-fields(7)."""

KNOWN = Bits(f.CT_MARK, 4, 1, "ct_mark")
"""Connection mark: 1 once it is committed. A UDP flow without a reply stays +new, but is logged only once."""

FAMILIES = {4: f.ETH_TYPE_IPV4, 6: f.ETH_TYPE_IPV6}
PORTS = {f.PROTO_TCP: f.TCP_DST, f.PROTO_UDP: f.UDP_DST, f.PROTO_SCTP: f.SCTP_DST}
ICMP_TYPES = {f.PROTO_ICMP: f.ICMP_TYPE, f.PROTO_ICMPV6: f.ICMPV6_TYPE}
IPS = tuple(FAMILIES.values())

VALUES: frozenset[Field | Bits] = frozenset(
    (
        *(f.IPV4_SRC, f.IPV4_DST, f.IPV6_SRC, f.IPV6_DST, f.ETH_SRC, f.ETH_DST),
        *(f.CONJ_ID, f.CT_TP_DST, *PORTS.values()),
    )
)
"""Fields that differ between the flows of a rule. Nothing else in a match depends on their values."""


SHAPES_KEPT = 4096
"""Maximum number of cached templates. Port ranges have up to 16 masks, which are part of a shape."""

_SET = Var("set")
_CLAUSES = {position: conjunction(Var("conjunction"), position, 2) for position in (1, 2)}
_DENY, _REJECT, _NAME_RULE = load(DENIED, 1), load(REJECTED, 1), load(PUNT_RULE, Var("rule"))


class Side(NamedTuple):
    """The tables of the rules for one direction: acl, and those where packets continue.

    peer: family (0: MAC) -> the field with the other side's address.
    """

    acl: Table
    commit: Table
    next: Table
    peer: dict[int, Field]


class _Terms(NamedTuple):
    """Addresses or ports of a rule with the same field and mask: their flows are made at once.

    match: has the field with the value 0. field: None where the rule names none, and so has one flow.
    """

    match: Match
    field: Field | None = None
    values: Sequence[int] = (0,)


def flows_of_rule(side: Side, rule: AclRule, number: int) -> Iterator[Entry]:
    """The flows of a rule: a conjunctive match for several peers and several ports, else one per pair."""
    write = _Writer(side, rule, number)
    for family in rule.families_apart:
        base = _base(rule, family)
        peers = _peers(rule, family, side.peer)
        ports = _ports(rule)
        if _count(peers) > 1 and _count(ports) > 1:
            for position, clauses in enumerate((peers, ports), 1):
                for terms in clauses:
                    yield from write.clause(base, terms, position)
            continue
        for few, many in product(ports, peers) if _count(peers) > 1 else product(peers, ports):
            yield from write.verdict({**base, **_first(few)}, many)
    if write.conjunctive:
        yield from write.verdict({f.CONJ_ID: (rule.conjunction, f.CONJ_ID.full)}, _Terms({}))


def _count(some: Iterable[_Terms]) -> int:
    return sum(len(terms.values) for terms in some)


def _first(terms: _Terms) -> Match:
    """The match of terms that have one value."""
    if terms.field is None:
        return terms.match
    _, mask = cast("tuple[int, int]", terms.match[terms.field])
    return {**terms.match, terms.field: (terms.values[0], mask)}


class _Writer:
    """Builds the flows of one rule. Flows that differ in an address or a port alone share a template."""

    def __init__(self, side: Side, rule: AclRule, number: int) -> None:
        self._side = side
        self._rule = rule
        self._number = number
        self._priority = (STATEFUL if rule.stateful else STATELESS) - rule.position
        self._cookie = cookie(rule.owner, rule.place)
        self.conjunctive = False

    def verdict(self, base: Match, terms: _Terms) -> Iterator[Entry]:
        """One flow for each term; three where only packets that open a connection are logged."""
        match = {**base, **terms.match}
        if self._rule.logs_opening:
            value, mask = f.CT_VALID if f.CT_STATE in match else (0, 0)
            new: Match = {**match, f.CT_STATE: (value | NEW, mask | NEW)}
            for tracked in (0, 1):
                marked: Match = {**new, f.CT_MARK: (tracked << KNOWN.offset, 1 << KNOWN.offset)}
                yield from self._flows(marked, terms, *self._outcome(log=not tracked))
            later: Match = {**match, f.CT_STATE: (value, mask | NEW)}
            yield from self._flows(later, terms, *self._outcome(log=False))
        else:
            yield from self._flows(match, terms, *self._outcome(log=self._rule.log))

    def _outcome(self, log: bool) -> tuple[list[Action], Table | None]:
        side, rule = self._side, self._rule
        actions: list[Action] = [_DENY] if rule.stateful and not rule.allow else []
        goto: Table | None = side.next if rule.allow else None
        if rule.reject:
            actions.append(_REJECT)
        if log:
            actions += [_NAME_RULE, *tenant_punt(Opcode.LOG, side.acl)]
        if rule.stateful or rule.reject:
            goto = side.commit
        return actions, goto

    def clause(self, base: Match, terms: _Terms, position: int) -> Iterable[Entry]:
        self.conjunctive = True
        match, number = {**base, **terms.match}, self._rule.conjunction
        return self._flows(match, terms, [_CLAUSES[position]], None, conjunction=number)

    def _flows(
        self, match: Match, terms: _Terms, actions: list[Action], goto: Table | None, **values: int
    ) -> Iterable[Entry]:
        """values: of the variables of the actions."""
        shape: dict[Field | Bits, MatchValue] = {ACL_SET: _SET, **match}
        for target, wanted in match.items():
            if target in VALUES and isinstance(wanted, tuple) and isinstance(wanted[0], int):
                shape[target] = Var(target.name), wanted[1]
                values[target.name] = wanted[0]
        template = _shape(self._side.acl, tuple(shape.items()), tuple(actions), goto)
        values |= {"set": self._number, "priority": self._priority}
        if "rule" in template.vars:
            values["rule"] = self._cookie
        if terms.field is None:
            return (template(self._cookie, **values),)
        return template.each(self._cookie, terms.field.name, terms.values, **values)


@lru_cache(maxsize=SHAPES_KEPT)
def _shape(
    table: Table,
    match: tuple[tuple[Field | Bits, MatchValue], ...],
    actions: tuple[Action, ...],
    goto: Table | None,
) -> Template:
    """The template of all rules that differ in their set, priority and values alone."""
    return Template(table, Var("priority"), dict(match), actions, goto)


def _base(rule: AclRule, family: int) -> dict[Field | Bits, MatchValue]:
    match: dict[Field | Bits, MatchValue] = {}
    if family:
        match[f.ETH_TYPE] = FAMILIES[family]
    if rule.protocol is not None:
        match[f.IP_PROTO] = rule.protocol
    return match | _icmp_type(rule)


def _of_connection(protocol: int) -> dict[Field | Bits, MatchValue]:
    return {f.CT_STATE: f.CT_VALID, f.CT_NW_PROTO: protocol}


def _icmp_type(rule: AclRule) -> dict[Field | Bits, MatchValue]:
    if rule.protocol is None or rule.icmp_type is None:
        return {}
    if rule.of_connections:
        return {**_of_connection(rule.protocol), f.CT_TP_SRC: rule.icmp_type}
    return {ICMP_TYPES[rule.protocol]: rule.icmp_type}


def _peers(rule: AclRule, family: int, fields: dict[int, Field]) -> list[_Terms]:
    if rule.peers is None:
        return [_Terms({})]
    alike = defaultdict[tuple[int, int], list[int]](list)
    for term in rule.peers:
        if term.family in (0, family):
            alike[term.family, term.mask].append(term.value)
    return [_Terms({fields[of]: (0, mask)}, fields[of], values) for (of, mask), values in alike.items()]


def _ports(rule: AclRule) -> list[_Terms]:
    if rule.ports is None or rule.protocol is None:
        return [_Terms({})]
    alike = defaultdict[int, list[int]](list)
    for value, mask in rule.ports:
        alike[mask].append(value)
    base, field = (
        (_of_connection(rule.protocol), f.CT_TP_DST) if rule.stateful else ({}, PORTS[rule.protocol])
    )
    return [_Terms({**base, field: (0, mask)}, field, values) for mask, values in alike.items()]
