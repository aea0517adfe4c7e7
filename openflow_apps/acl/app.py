"""The ACL app, which implements stateful firewall rules with conntrack.

Each interface has its own conntrack zone. Interfaces with the same ACLs share their rule flows. A packet
passes four tables, whose names end in `_from` (outbound) or `_to` (inbound):
- ct (40, 90) sends the packet through conntrack.
- acl_set (45, 95) selects the interface's ACLs. This step comes second, because the ACLs may change while the
  packet is in conntrack.
- acl (50, 100) checks the rules.
- commit (55, 105) commits the connection or drops the packet.

The rules check every packet from a connection's initiator. Revoking a rule therefore also blocks its open
connections, including their replies.

Open vSwitch cannot match the TCP or UDP ports of an IP fragment. Stateful rules therefore match the ports or
the ICMP type that conntrack reports. Open vSwitch 3.1 reports them only for the first fragment. Later
fragments are allowed, because they are useless without the first.

Registers pass through conntrack unchanged, so selecting the ACLs before it could leave an outdated `acl_set`.
With this order of the tables, the ACLs of an interface can change without the loss of a packet. A packet
skips the rules if its interface's last ACL was removed while the packet was in conntrack.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from openflow_apps.acl.directions import FROM, TO
from openflow_apps.acl.gateway_ping import echo_reply_flows
from openflow_apps.conntrack.transferred_connections import renewing
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import AclRule, AclSet, Switch
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import DEFAULT_DENY_RULES, cookie
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_TO,
    Table,
)
from vswitchctl.runtime.memo import Latest, function_cache


def _cached_rule_flows(rule: AclRule, number: int, audited: bool) -> tuple[Entry, ...]:
    """Return the flows of an ACL rule from a cache that all bridges share."""
    cached_flows = _rule_cache(rule.owner, rule.position, number)
    return cached_flows(rule, number, audited)


@function_cache(maxsize=16384)
def _rule_cache(_owner: Owner, _position: int, _number: int) -> Latest[tuple[Entry, ...]]:
    """Return the cache for one ACL rule, which keeps the compiled flows until the rule changes.

    The arguments serve only as the key under which `function_cache` finds this cache.
    """
    return Latest(_rule_flows)


def _rule_flows(rule: AclRule, number: int, audited: bool) -> tuple[Entry, ...]:
    direction = TO if rule.inbound else FROM
    return tuple(direction.rule_flows(rule, number, audited))


def _default_flows(
    number: int, owner: Owner, last_in: Owner | None, last_out: Owner | None
) -> Iterator[Flow]:
    """Yield the flows for the packets that no rule matches, which pass only in a direction without rules.

    `last_in` and `last_out` are the last ACLs with a rule for each direction. They count the denied packets.
    """
    for direction, name, last in ((FROM, "out", last_out), (TO, "in", last_in)):
        if last is None:
            yield from direction.allow_all(number, cookie(owner))
        else:
            yield direction.default_deny(number, cookie(last, DEFAULT_DENY_RULES[name]))


def _acl_set_parts(acl_set: AclSet) -> Iterator[Part]:
    """Yield the flows of a port's ACLs, with one group of flows for each rule.

    A group is compiled again only if its rule changes.
    """
    number = acl_set.number
    last_owners = {"in" if rule.inbound else "out": rule.owner for rule in acl_set.rules}
    last_in = last_owners.get("in")
    last_out = last_owners.get("out")
    yield Part((number, "default"), (number, acl_set.owner, last_in, last_out), _default_flows)
    for rule in acl_set.rules:
        yield Part((number, rule.position), (rule, number, acl_set.audited), _cached_rule_flows)


def _connection_state_flows(owner: Owner) -> Iterator[Flow]:
    for direction in (FROM, TO):
        yield from direction.state_flows(cookie(owner))
    yield from echo_reply_flows(cookie(owner))


def _deferred_drop_flows(owner: Owner) -> Iterator[Flow]:
    return (direction.drop_deferred(cookie(owner)) for direction in (FROM, TO))


@dataclass(frozen=True)
class Acl(BuiltFromParts):
    """The app that compiles ACL rules. It adds no flows to a bridge without ACLs."""

    name: str = "acl"
    tables: tuple[Table, ...] = (ACL_FROM, ACL_TO)
    reads: tuple[str, ...] = ("owner", "acl_sets", "carried")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield a group of flows for each rule, so that only changed rules are compiled again."""
        if switch.acl_sets:
            yield Part("states", (switch.owner,), _connection_state_flows)
        if any(acl_set.audited for acl_set in switch.acl_sets):
            yield Part("deferred drops", (switch.owner,), _deferred_drop_flows)
        for acl_set in switch.acl_sets:
            yield from _acl_set_parts(acl_set)
        # The connections of these ports are transferred to this host in a live migration.
        for port in switch.carried:
            yield Part(("carried", port.zone), (port,), renewing)


APP = Acl()
