"""Stateful ACL rules on conntrack: one zone per interface; rules cost flows per set of ACLs, not per port.

Tables ct, acl_set, acl and commit, once for what interfaces send (from: 40, 45, 50, 55) and once for what
they receive (to: 90, 95, 100, 105). Registers go through conntrack unchanged, but behind it a packet may meet
newer flows: so an interface's ACLs are looked up there, and are never outdated.

Every packet of a connection's original direction is matched against the rules, so that revoking a rule ends
what it had allowed: the connection is marked, and its replies are dropped from then on.

Open vSwitch matches no ports in fragments, but conntrack reassembles packets. For the first fragment it knows
the ports, so stateful rules match the connection's (of ICMP the type), which are the packet's own in its
original direction. For later fragments Open vSwitch 3.1 knows the connection state alone. They pass: without
the first, which the rules decide about, no receiver can reassemble the packet.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

from openflow_apps.acl.directions import FROM, TO
from openflow_apps.acl.gateway_ping import judged
from openflow_apps.conntrack.transferred_connections import renewing
from vswitchctl.memo import Latest
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import AclRule, AclSet, Switch
from vswitchctl.pipeline.app import Part, Parts, single
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_TO,
    Table,
)


def _of_rule(rule: AclRule, number: int) -> tuple[Entry, ...]:
    """The flows of a rule, compiled once for all bridges."""
    return _latest(rule.owner, rule.position, number)(rule, number)


@lru_cache(maxsize=16384)
def _latest(_owner: Owner, _position: int, _number: int) -> Latest[tuple[Entry, ...]]:
    """What was compiled for a place in an ACL. A changed rule replaces the former one's flows."""
    return Latest(lambda rule, number: tuple((TO if rule.inbound else FROM).rule(rule, number)))


def _open(number: int, owner: Owner, covers_in: bool, covers_out: bool) -> Iterator[Flow]:
    """Flows for the directions in which the set has no rules."""
    for direction, covers in ((FROM, covers_out), (TO, covers_in)):
        if not covers:
            yield from direction.open(number, cookie(owner))


def _parts(acl_set: AclSet) -> Iterator[Part]:
    """One part for directions without rules, and one for each rule."""
    number = acl_set.number
    yield Part((number, "open"), (number, acl_set.owner, *acl_set.coverage[:2]), _open)
    for rule in acl_set.rules:
        yield Part((number, rule.position), (rule, number), _of_rule)


def _states(owner: Owner) -> Iterator[Flow]:
    for direction in (FROM, TO):
        yield from direction.states(cookie(owner))
    yield from judged(cookie(owner))


@dataclass(frozen=True)
class Acl:
    """App: the rules of ACLs. A bridge without any costs no flow."""

    name: str = "acl"
    tables: tuple[Table, ...] = (ACL_FROM, ACL_TO)
    reads: tuple[str, ...] = ("owner", "acl_sets", "carried")

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Every rule of one bridge."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """One part for each rule, so that a changed rule recompiles its own flows alone."""
        if switch.acl_sets:
            yield Part("states", (switch.owner,), _states)
        for acl_set in switch.acl_sets:
            yield from _parts(acl_set)
        for port in switch.carried:
            yield Part(("carried", port.zone), (port,), renewing)


APP = Acl()
