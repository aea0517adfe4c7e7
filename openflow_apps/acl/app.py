"""The ACL app, which implements stateful firewall rules with conntrack.

Each interface has its own conntrack zone. Ports with the same set of ACLs share the flows of the rules.

A packet passes four tables in each direction: ct, acl_set, acl and commit. The outbound tables have the
suffix `_from` (40, 45, 50, 55), and the inbound tables have the suffix `_to` (90, 95, 100, 105). Conntrack
preserves the registers, but the flows may change while a packet is in conntrack. The ACLs of an interface are
therefore looked up after conntrack, so that the result is never outdated.

The rules check every packet in the original direction of a connection. Revoking a rule therefore ends the
connections that the rule allowed. The switch marks such a connection, and drops its replies from then on.

Open vSwitch cannot match the ports of a fragment, but conntrack reassembles the packet and reports the ports
for the first fragment. Stateful rules therefore match the ports or the ICMP type of the connection. In the
original direction, these values equal the packet's own values. For later fragments, Open vSwitch 3.1 reports
only the connection state. Later fragments are allowed, because the rules check the first fragment and the
receiver cannot reassemble the packet without that fragment.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from functools import lru_cache

from openflow_apps.acl.directions import FROM, TO
from openflow_apps.acl.gateway_ping import echo_reply_flows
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


def _cached_rule_flows(rule: AclRule, number: int) -> tuple[Entry, ...]:
    """Return the flows of an ACL rule from a cache that all bridges share."""
    return _rule_cache(rule.owner, rule.position, number)(rule, number)


@lru_cache(maxsize=16384)
def _rule_cache(_owner: Owner, _position: int, _number: int) -> Latest[tuple[Entry, ...]]:
    """Return the cache that holds the compiled flows of one ACL rule.

    The arguments only identify the rule. If the rule changes, its new flows replace the cached flows.
    """
    return Latest(lambda rule, number: tuple((TO if rule.inbound else FROM).rule(rule, number)))


def _allow_all_flows(number: int, owner: Owner, covers_in: bool, covers_out: bool) -> Iterator[Flow]:
    """Yield the flows that allow all inbound or outbound traffic if no ACL rule covers that direction."""
    for direction, covers in ((FROM, covers_out), (TO, covers_in)):
        if not covers:
            yield from direction.open(number, cookie(owner))


def _acl_set_parts(acl_set: AclSet) -> Iterator[Part]:
    """Split the flows of a port's ACLs into groups that can be recompiled separately.

    Each rule has its own group. One more group allows the traffic of any direction that has no rules.
    """
    number = acl_set.number
    yield Part((number, "open"), (number, acl_set.owner, *acl_set.coverage[:2]), _allow_all_flows)
    for rule in acl_set.rules:
        yield Part((number, rule.position), (rule, number), _cached_rule_flows)


def _connection_state_flows(owner: Owner) -> Iterator[Flow]:
    for direction in (FROM, TO):
        yield from direction.states(cookie(owner))
    yield from echo_reply_flows(cookie(owner))


@dataclass(frozen=True)
class Acl:
    """The app that compiles ACL rules. It adds no flows to a bridge without ACLs."""

    name: str = "acl"
    tables: tuple[Table, ...] = (ACL_FROM, ACL_TO)
    reads: tuple[str, ...] = ("owner", "acl_sets", "carried")

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Yield the flows of all ACL rules of one bridge."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield a group of flows for each rule, so that only changed rules are compiled again."""
        if switch.acl_sets:
            yield Part("states", (switch.owner,), _connection_state_flows)
        for acl_set in switch.acl_sets:
            yield from _acl_set_parts(acl_set)
        for port in switch.carried:
            yield Part(("carried", port.zone), (port,), renewing)


APP = Acl()
