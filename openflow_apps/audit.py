"""The app for audit mode, which forwards and records the packets that an interface's ACLs would deny.

Every flow that overrides a verdict matches the audited port: `in_port` in the outbound tables, and `out_port`
in the inbound tables. No register says that a packet is audited, so audit mode cannot affect another port.

The record is table audit_record. Each of its entries is a learned flow that counts one kind of denied packet.

For an audited interface, a flow above each drop in the ct, acl and commit tables loads the interface, the
direction and the reason into `scratch`, and resubmits the packet to table audit_key. Table audit_key adds the
server's port or the ICMP type to `scratch`. The resubmitting flow then forwards the packet. An interface can
have 1,024 entries.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from itertools import product
from typing import NamedTuple

from openflow_apps.acl.directions import FROM, LATER_FRAGMENT, TO, UNTRACKABLE, Direction
from openflow_apps.acl.gateway_ping import ECHO_REPLIES
from openflow_apps.acl.rules import (
    COMMITTED_MARK,
    DEFERRED_DROP,
    ENDED,
    EST,
    FAMILIES,
    ICMP_TYPES,
    INV,
    INVALID,
    IPS,
    PORTS,
    RPL,
)
from openflow_apps.conntrack.recovered_connections import unknown_server_segment
from vswitchctl.model.flow import Entry
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import PortAcl, Switch, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, copy_spec, learn, load, move, resubmit
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.audit_key import DENIAL, INBOUND, INTERFACE, KEY, MAX_ENTRIES, PORT, REPLY, Denial
from vswitchctl.pipeline.cookies import LEARNED_RULE, MAGIC, RULE_BITS, cookie
from vswitchctl.pipeline.encode import Match, Template, TemplateSet, Var
from vswitchctl.pipeline.registers import ASKING, DENIED, REJECTED, REMEMBERED, STATELESS_DENIED
from vswitchctl.pipeline.tables import AUDIT_KEY, AUDIT_LEARNING, AUDIT_RECORD, NEXT, Table

OVERRIDE = DEFERRED_DROP + 5
"""The lowest priority of this app in tables commit_from and commit_to. It is above all flows that drop."""

# Each of these priorities is just above the flows that it overrides.
_NON_IP_OVERRIDE = UNTRACKABLE + 1
_INVALID_OVERRIDE = INVALID + 2
_ECHO_REPLY_OVERRIDE = ENDED + 2
_OLDER_CONNECTION = OVERRIDE + 10

# The flow priorities in table audit_key, which finds the port or the ICMP type of a packet's entry.
_KEY_OF_LATER_FRAGMENT = 150
_KEY_OF_INVALID_SYN_ACK = 140
_KEY_OF_INVALID = 130
_KEY_OF_REPLY = 120
_KEY_OF_TRACKED = 110
_KEY_OF_PACKET = 100
_KEY_DEFAULT = 0

# The flow priorities in table audit_learning.
_LEARN_IP_PEER = 100
_LEARN_MAC_PEER = 90

# Two flags of the TCP header (RFC 9293 section 3.1).
SYN = 0x02
ACK = 0x10


_CLEAR_VERDICT = [load(bit, 0) for bit in (DENIED, REJECTED, STATELESS_DENIED)]


class _Verdict(NamedTuple):
    """A match for packets that the commit table would drop, and how to record them."""

    match: Match
    denial: Denial
    counted: bool


def _record_actions(direction: Direction, denial: Denial, *, count: bool = True) -> list[Action]:
    """Return the actions that create the packet's entry, and optionally increase the entry's counter."""
    key = (denial << DENIAL.offset) | (direction.inbound << INBOUND.offset)
    actions = [load(KEY, key), load(INTERFACE, Var("interface")), resubmit(AUDIT_KEY)]
    if count:
        actions.append(resubmit(AUDIT_RECORD))
    actions.append(load(KEY, 0))
    return actions


def _override_templates(direction: Direction) -> Iterator[Template]:
    """Yield one flow for each way in which the ACLs of a direction can drop a packet."""
    port: Match = {direction.port_field: Var("port")}
    yield Template(direction.ct, _NON_IP_OVERRIDE, port, _record_actions(direction, Denial.NON_IP), NEXT)
    record_invalid = _record_actions(direction, Denial.INVALID)
    yield Template(direction.acl, _INVALID_OVERRIDE, {**port, f.CT_STATE: (INV, INV)}, record_invalid, NEXT)
    if direction.inbound:
        for reply in ECHO_REPLIES:
            echo_reply: Match = {**port, **reply, REMEMBERED: 0}
            yield Template(direction.acl, _ECHO_REPLY_OVERRIDE, echo_reply, record_invalid, NEXT)
    # The priorities ascend, so each verdict overrides those before it.
    verdicts: tuple[_Verdict, ...] = (
        # A later packet is not counted, but it creates the entry if the connection is older than the record.
        _Verdict({DENIED: 1}, Denial.CONNECTION, counted=False),
        _Verdict({DENIED: 1, f.CT_STATE: (0, EST), COMMITTED_MARK: 0}, Denial.CONNECTION, counted=True),
        _Verdict({DENIED: 0, REJECTED: 1}, Denial.STATELESS, counted=True),
        _Verdict({STATELESS_DENIED: 1}, Denial.STATELESS, counted=True),
    )
    for priority, (verdict, denial, count) in enumerate(verdicts, OVERRIDE):
        record = _record_actions(direction, denial, count=count)
        actions = [*record, *_CLEAR_VERDICT, resubmit(direction.commit)]
        yield Template(direction.commit, priority, {**port, **verdict, ASKING: 0}, actions)


def _learning_templates(direction: Direction) -> Iterator[Template]:
    """Yield the flows that add entries. The entries outlive these flows, until the daemon has saved them."""
    match: Match = {INTERFACE: Var("interface"), INBOUND: int(direction.inbound)}
    for family, peer in direction.rule_tables.peer.items():
        if family in FAMILIES:
            ethertype = FAMILIES[family]
            priority = _LEARN_IP_PEER
            family_match: Match = {f.ETH_TYPE: ethertype}
            specs = [
                copy_spec(KEY, KEY),
                copy_spec(ethertype, f.ETH_TYPE),
                copy_spec(peer, peer),
                copy_spec(f.IP_PROTO, f.IP_PROTO),
            ]
        else:  # The peer is a MAC address.
            priority = _LEARN_MAC_PEER
            family_match = {}
            specs = [copy_spec(KEY, KEY), copy_spec(f.ETH_TYPE, f.ETH_TYPE), copy_spec(peer, peer)]
        action = learn(
            AUDIT_RECORD,
            priority=1,
            specs=specs,
            cookie=Var("learned"),
            limit=MAX_ENTRIES,
            delete_learned=False,
        )
        yield Template(AUDIT_LEARNING, priority, {**match, **family_match}, [action])


def _older_connection_templates(direction: Direction) -> Iterator[Template]:
    """Yield the flows that forward a server's segment of an unknown TCP connection without tracking it.

    Conntrack would take the server for the client. The client's next segment creates the correct entry.
    """
    for ethertype in IPS:
        match: Match = {direction.port_field: Var("port"), ASKING: 0, **unknown_server_segment(ethertype)}
        yield Template(direction.commit, _OLDER_CONNECTION, match, _CLEAR_VERDICT, NEXT)


@cache
def _port_templates(covers_in: bool, covers_out: bool) -> TemplateSet:
    templates: list[Template] = []
    for direction, has_rules in ((FROM, covers_out), (TO, covers_in)):
        templates += _older_connection_templates(direction)
        if has_rules:
            templates += _override_templates(direction)
            templates += _learning_templates(direction)
    return TemplateSet(*templates)


def _port_flows(ofport: int, acl: PortAcl) -> Iterator[Entry]:
    flow_cookie = cookie(acl.owner)
    templates = _port_templates(acl.coverage.covers_in, acl.coverage.covers_out)
    # A cookie consists of `MAGIC`, the hash of the owner and a rule number. Extract the hash.
    interface_hash = (flow_cookie ^ MAGIC) >> RULE_BITS
    return templates(
        flow_cookie, port=ofport, interface=interface_hash, learned=cookie(acl.owner, LEARNED_RULE)
    )


def _port_part(port: SwitchPort) -> Part:
    return Part(port.ofport, (port.ofport, port.acl), _port_flows)


def _key_template(priority: int, match: Match, *actions: Action) -> Template:
    return Template(AUDIT_KEY, priority, match, list(actions), AUDIT_LEARNING)


def _key_templates() -> Iterator[Template]:
    """Yield the templates that store a packet's port or ICMP type in the key of its entry.

    Conntrack is the preferred source, because Open vSwitch hides the ports of a fragment.
    """
    valid, mask = f.CT_VALID
    mark_as_reply = load(REPLY, 1)
    for ethertype, protocol in product(IPS, PORTS):
        packet: Match = {f.ETH_TYPE: ethertype, f.IP_PROTO: protocol}
        tracked: Match = {**packet, f.CT_NW_PROTO: protocol, f.CT_STATE: f.CT_VALID}
        reply: Match = {**tracked, f.CT_STATE: (valid | RPL, mask | RPL)}
        yield _key_template(_KEY_OF_PACKET, packet, move(PORTS[protocol], PORT))
        if protocol == f.PROTO_SCTP:  # The userspace datapath does not track SCTP ports.
            yield _key_template(_KEY_OF_REPLY, reply, mark_as_reply, move(f.SCTP_SRC, PORT))
            continue
        yield _key_template(_KEY_OF_TRACKED, tracked, move(f.CT_TP_DST, PORT))
        yield _key_template(_KEY_OF_REPLY, reply, mark_as_reply, move(f.CT_TP_DST, PORT))
        if protocol == f.PROTO_TCP:
            # Stray segments of a peer share one entry, because their client ports would fill the record.
            invalid: Match = {**packet, f.CT_STATE: (INV, INV)}
            yield _key_template(_KEY_OF_INVALID, invalid, load(DENIAL, Denial.INVALID))
            syn_ack: Match = {**invalid, f.TCP_FLAGS: (SYN | ACK, SYN | ACK)}
            yield _key_template(_KEY_OF_INVALID_SYN_ACK, syn_ack, mark_as_reply, move(f.TCP_SRC, PORT))
    for ethertype, protocol in zip(IPS, ICMP_TYPES, strict=True):
        packet = {f.ETH_TYPE: ethertype, f.IP_PROTO: protocol}
        request: Match = {**packet, f.CT_NW_PROTO: protocol, f.CT_STATE: (valid, mask | RPL)}
        yield _key_template(_KEY_OF_PACKET, packet, move(ICMP_TYPES[protocol], PORT))
        # Conntrack reports the ICMP type in the field of the source port.
        yield _key_template(_KEY_OF_TRACKED, request, move(f.CT_TP_SRC, PORT))
    yield _key_template(_KEY_DEFAULT, {})


def _shared_flows(owner: Owner) -> Iterator[Entry]:
    for template in _key_templates():
        yield template(cookie(owner))
    # A later fragment has no ports, so it is not recorded.
    for ethertype in IPS:
        later_fragment: Match = {f.ETH_TYPE: ethertype, f.IP_FRAG: LATER_FRAGMENT}
        yield Template(AUDIT_KEY, _KEY_OF_LATER_FRAGMENT, later_fragment, [load(KEY, 0)])(cookie(owner))


@dataclass(frozen=True)
class Audit(BuiltFromParts):
    """The app that compiles audit mode. It adds no flows to a bridge without audited interfaces."""

    name: str = "audit"
    tables: tuple[Table, ...] = (AUDIT_KEY, AUDIT_LEARNING, AUDIT_RECORD)
    reads: tuple[str, ...] = ("owner", "ports")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield a group of flows for each audited port, so that only changed ports are compiled again."""
        audited = [port for port in switch.ports if port.acl and port.interface and port.interface.audit]
        if audited:
            yield Part("shared", (switch.owner,), _shared_flows)
            yield Parts(audited, _port_part)


APP = Audit()
