"""The app that finds the DNS name through which an outbound rule allows a packet.

The DNS relay stores the addresses of each name in table dns_learned, and knows nothing about rules. These
flows read that table, and leave the name in a register that the flows of the ACL app match. A connection
keeps its name in ct_label, so that it outlives the address. See `features/dns_rules/__init__.py`.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import ip_network

from openflow_apps.acl.directions import ALLOWED, ENDED_MARK, FROM, RELATED, TRACKED
from openflow_apps.acl.rules import EST, FAMILIES, IPS, NEW, REL, RPL, service_matches
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import AclRule, PortAcl, Switch, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, clone, ct, load, move, resubmit
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DENIED,
    DNS_CANDIDATE,
    DNS_LABELLED,
    DNS_NAME,
    DNS_RULE,
    DNS_UNLABELLED,
    SCRATCH,
    ZONE,
    Bits,
)
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_SET_FROM,
    COMMIT_FROM,
    DNS_CONNECTION,
    DNS_LEARNED,
    DNS_RULES,
    NEXT,
    Table,
)

# The priorities in table dns_connection.
# - `CLOSED` is for destinations that no DNS name may open. They skip the lookup.
# - `LABELLED` is for connections whose ct_label already holds a name.
# - `RENEWED` is for connections that lost their label in a live migration.
# - `REPLY` is for replies, which need no name.
# - `LOOK_UP` is for all other packets, whose destination is looked up in table dns_learned.
CLOSED = 400
LABELLED = 300
RENEWED = 250
REPLY = 200
LOOK_UP = 100


# The lowest priorities of the flows that store the name in a new and in an established connection.
LABEL_NEW = RELATED + 1
LABEL_OLD = RELATED + 3


NAME_LABEL = Bits(f.CT_LABEL, 0, DNS_NAME.width, "ct_label")

_ALL_SCRATCH = Bits(f.METADATA, 0, 64, SCRATCH.name)
_READ_DESTINATION = {
    4: [move(f.IPV4_DST, _ALL_SCRATCH)],
    6: [move(Bits(f.IPV6_DST, offset, 64, "ipv6_dst"), _ALL_SCRATCH) for offset in (0, 64)],
}
"""Reading the whole destination keeps the datapath's cache from wildcarding it.

A cached drop for another address would otherwise hit the first packet to a new one. See unwildcard_subfield
in lib/meta-flow.c of Open vSwitch.
"""


def _shared_flows(owner: Owner, closed_prefixes: Sequence[str], has_helpers: bool) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    for prefix in map(ip_network, closed_prefixes):
        destination = int(prefix.network_address), int(prefix.netmask)
        match: Match = {
            f.ETH_TYPE: FAMILIES[prefix.version],
            FROM.rule_tables.peer[prefix.version]: destination,
        }
        yield flow(DNS_CONNECTION, CLOSED, match, (), ACL_FROM, cookie=flow_cookie)
    # After a migration, the userspace datapath creates the entry anew and passes the packet here again.
    renewed: Match = {DNS_LABELLED: 1, NAME_LABEL: 0}
    yield flow(DNS_CONNECTION, RENEWED, renewed, [load(DNS_UNLABELLED, 1)], ACL_FROM, cookie=flow_cookie)
    yield flow(DNS_CONNECTION, REPLY, {f.CT_STATE: (RPL, RPL)}, (), ACL_FROM, cookie=flow_cookie)
    yield flow(DNS_CONNECTION, 0, {}, (), ACL_FROM, cookie=flow_cookie)
    yield from _labelling_flows(flow_cookie, has_helpers)


def _labelling_flows(flow_cookie: int, has_helpers: bool) -> Iterator[Flow]:
    """Yield the flows that store the DNS name in the ct_label of an allowed connection."""
    store_name = move(DNS_NAME, NAME_LABEL)
    allowed: Match = {DNS_UNLABELLED: 1, DENIED: 0}
    for ip in IPS:
        for priority, match, actions in FROM.openings(ip, store_name, has_helpers=has_helpers):
            opening: Match = {**match, **allowed, f.CT_STATE: (NEW, NEW | REL), ENDED_MARK: 0}
            # The labelling flows keep the order of the ordinary flows, whose lowest priority is `ALLOWED`.
            label_priority = LABEL_NEW + (priority - ALLOWED)
            yield flow(COMMIT_FROM, label_priority, opening, actions, NEXT, cookie=flow_cookie)
        established: Match = {**allowed, f.ETH_TYPE: ip, f.CT_STATE: (EST, EST | REL)}
        label = clone(ct(ZONE, commit=True, execute=[store_name]))
        actions = [label, load(DNS_UNLABELLED, 0), resubmit(COMMIT_FROM)]
        yield flow(COMMIT_FROM, LABEL_OLD, established, actions, cookie=flow_cookie)


def _set_flows(owner: Owner, number: int, rules: Sequence[AclRule]) -> Iterator[Flow]:
    """Yield the flows that find a packet's DNS name for the rules of the ACL set `number`."""
    flow_cookie = cookie(owner)
    for name in {name for rule in rules for name in rule.dns_names}:
        restore_name = [load(DNS_NAME, name), load(DNS_LABELLED, 1)]
        yield flow(
            DNS_CONNECTION,
            LABELLED,
            {ACL_SET: number, NAME_LABEL: name},
            restore_name,
            ACL_FROM,
            cookie=flow_cookie,
        )
    # Each hit overwrites the register, so the rule that comes first in the ACL is tried last.
    attempts: list[Action] = []
    for index, rule in reversed(list(enumerate(rules))):
        attempts += [load(DNS_RULE, index), resubmit(DNS_RULES)]
        lookups: list[Action] = []
        for name in rule.dns_names:
            lookups += [load(DNS_CANDIDATE, name), resubmit(DNS_LEARNED)]
        for family in rule.families:
            for service in service_matches(rule, family):
                match: Match = {ACL_SET: number, DNS_RULE: index, **service}
                yield flow(
                    DNS_RULES, LOOK_UP, match, [*_READ_DESTINATION[family], *lookups], cookie=flow_cookie
                )
    actions = [*attempts, load(_ALL_SCRATCH, 0)]
    yield flow(DNS_CONNECTION, LOOK_UP, {ACL_SET: number}, actions, ACL_FROM, cookie=flow_cookie)


def _port_flows(ofport: int, acl: PortAcl) -> Iterator[Flow]:
    select = [load(ACL_SET, acl.set)]
    yield flow(
        ACL_SET_FROM, TRACKED + 1, {f.IN_PORT: ofport}, select, DNS_CONNECTION, cookie=cookie(acl.owner)
    )


def _port_part(port: SwitchPort) -> Part:
    return Part(port.ofport, (port.ofport, port.acl), _port_flows)


@dataclass(frozen=True)
class DnsRules(BuiltFromParts):
    """The app for rules with the peer `dns`. It adds no flows to a bridge without such rules."""

    name: str = "dns_rules"
    tables: tuple[Table, ...] = (DNS_CONNECTION, DNS_RULES, DNS_LEARNED)
    reads: tuple[str, ...] = ("owner", "ports", "acl_sets", "features", "has_helpers")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        closed_prefixes = switch.features.get("dns_rules")
        if not closed_prefixes:
            return
        sets_with_names = set()
        for acl_set in switch.acl_sets:
            rules = tuple(rule for rule in acl_set.rules if rule.dns_names)
            if rules:
                sets_with_names.add(acl_set.number)
                yield Part(("set", acl_set.number), (acl_set.owner, acl_set.number, rules), _set_flows)
        if sets_with_names:
            yield Part("shared", (switch.owner, closed_prefixes, switch.has_helpers), _shared_flows)
            yield Parts(
                [port for port in switch.ports if port.acl and port.acl.set in sets_with_names], _port_part
            )


APP = DnsRules()
