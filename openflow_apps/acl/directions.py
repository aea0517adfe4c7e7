"""The flow templates that the ACL app and the conntrack app share, for outbound and for inbound packets."""

from collections.abc import Iterator
from typing import NamedTuple

from openflow_apps.acl.gateway_ping import allow_echo_replies, record_commit_action
from openflow_apps.acl.rules import (
    COMMITTED_MARK,
    DEFAULT_DENY,
    DEFERRED_DROP,
    ENDED,
    EST,
    ICMP_TYPES,
    INV,
    INVALID,
    IPS,
    NEW,
    OPEN,
    REL,
    REPLY,
    RPL,
    RuleTables,
    flows_of_rule,
)
from openflow_apps.acl.unfiltered import ETHERNET, UNFILTERED, exempt_matches, unicast_dhcp_flows
from openflow_apps.conntrack import recovered_connections
from vswitchctl.model.document.acl import UNFOLLOWED
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.switch import AclRule, LocalLink
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, ct, load
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DENIED,
    FLOODED,
    OUT_PORT,
    REJECTED,
    STATELESS_DENIED,
    ZONE,
    Bits,
)
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_SET_FROM,
    ACL_SET_TO,
    ACL_TO,
    COMMIT_FROM,
    COMMIT_TO,
    CT_FROM,
    CT_TO,
    GATEWAY,
    NEXT,
    QOS_TO,
    Table,
)

# The flow priorities in tables ct_from and ct_to, which send packets to conntrack.
# From highest to lowest, the flows match:
# - flooded frames that would return to their sender,
# - packets that are exempt from ACLs, at the priorities in `unfiltered.py`,
# - ICMP messages that belong to no connection,
# - IP packets of an interface with ACLs,
# - non-IP frames of an interface with ACLs,
# - all remaining frames.
FLOOD_TO_SENDER = 130
UNTRACKED_ICMP = 110
TRACKED = 100
UNTRACKABLE = 90
DEFAULT = 0


# The priorities of the flows that enforce ACL decisions (tables commit_from and commit_to).
# `_WITH_REPLY` means that the sender of a dropped packet gets a TCP reset or an ICMP error.
REVOKED_WITH_REPLY = 120
STATELESS_WITH_REPLY = 111
STATELESS_REJECT = 110
REVOKED = 100
REFUSED_WITH_REPLY = 95
REFUSED = 90
RELATED = 84
WITH_HELPER = 81
ALLOWED = 80

# The priorities in tables acl_from and acl_to that are relative to those in `rules.py`.
_INVALID_BUT_ALLOWED = INVALID + 1
_RELATED_PACKET = REPLY - 1
_ALLOWED_FRAGMENT = REPLY - 2


HELPERS = {f.PROTO_TCP: (f.TCP_DST, 21), f.PROTO_UDP: (f.UDP_DST, 69)}
"""The server ports that need a conntrack helper: TCP port 21 for FTP, and UDP port 69 for TFTP.

A helper reads the control connection, and classifies the negotiated data connection as related. See 'alg' in
ovs-actions(7).
"""

LATER_FRAGMENT = (2, 2)
"""The ip_frag value and mask that match every fragment except the first. See ovs-fields(7)."""

ENDED_MARK = Bits(f.CT_MARK, 0, 1, "ct_mark")
"""The ct_mark bit that marks a connection as blocked, which the flow priorities call `ENDED`.

The bit is set when an ACL denies a packet from the connection's client.
"""

# The values and masks of ct_mark that test `ENDED_MARK`.
_IS_BLOCKED = (1, 1)
_NOT_BLOCKED = (0, 1)

OPENER_MARK = Bits(f.CT_MARK, 1, 1, "ct_mark")
"""The ct_mark bit that marks a connection as outbound.

The bit is needed because the direction in ct_state is unreliable after a live migration. See
`openflow_apps/conntrack/transferred_connections.py`.
"""


def _match_flags(*flags: int) -> tuple[int, int]:
    """Return the value and mask of a ct_state match that requires all of the given flags."""
    return sum(flags), sum(flags)


class _CommitFlow(NamedTuple):
    """The parts of a flow that commits a new connection to conntrack."""

    priority: int
    match: Match
    actions: list[Action]


class Direction:
    """The ACL tables and flow templates for either inbound or outbound packets.

    A packet passes four tables. `ct_table` sends it to conntrack, `set_table` selects the interface's rule
    set, `acl_table` decides about it, and `commit_table` enforces the decision. The attributes `ct`, `set`,
    `acl` and `commit` hold these tables. A template that has neither actions nor `goto` drops the packet.

    `port_field` holds the port of the filtered interface. `RuleTables` explains `peer`.
    """

    def __init__(
        self,
        *,
        ct_table: Table,
        set_table: Table,
        acl_table: Table,
        commit_table: Table,
        next_table: Table,
        port_field: Field | Bits,
        peer: dict[int, Field],
    ) -> None:
        self.ct = ct_table
        self.set = set_table
        self.acl = acl_table
        self.commit = commit_table
        self.next = next_table
        self.rule_tables = RuleTables(self.acl, self.commit, self.next, peer)
        self.port_field = port_field
        self.inbound = port_field is OUT_PORT
        port_templates = self._port_templates()
        drop_non_ip = Template(self.ct, UNTRACKABLE, {port_field: Var("port")})
        self.of_port = {False: port_templates, True: (*port_templates, drop_non_ip)}
        """The flow templates that send an interface's packets through conntrack and then to its ACLs.

        The key says whether the interface has ACL rules in this direction. If so, non-IP frames are dropped.
        """
        recovered = recovered_connections.TO if self.inbound else recovered_connections.FROM
        self._shared_templates = {
            has_helpers: [
                *self._exemption_templates(),
                *self._untracked_icmp_templates(),
                *self._commit_templates(has_helpers),
                *recovered.templates(),
            ]
            for has_helpers in (False, True)
        }
        self._acl_table_templates = [
            *self._state_templates(),
            *recovered.unanswered(),
            Template(self.acl, DEFAULT, {}, [load(DENIED, 1)], goto=self.commit),
        ]
        self._templates_for_rejects = list(self._reject_templates())
        self._default_templates = [Template(table, DEFAULT, {}, goto=NEXT) for table in (self.ct, self.set)]

    def _port_templates(self) -> tuple[Template, ...]:
        """Return the templates that send a port's IP packets to conntrack, and then select its rule set."""
        port_match: Match = {self.port_field: Var("port")}
        to_conntrack = [load(ZONE, Var("zone")), ct(ZONE, table=self.set)]
        templates = [Template(self.ct, TRACKED, {**port_match, f.ETH_TYPE: ip}, to_conntrack) for ip in IPS]
        templates.append(Template(self.set, TRACKED, port_match, [load(ACL_SET, Var("set"))], goto=self.acl))
        if self.inbound:
            # Do not flood a frame back to its sender, because conntrack would see it as inbound traffic.
            to_sender: Match = {f.IN_PORT: Var("port"), OUT_PORT: Var("port")}
            templates.append(Template(CT_TO, FLOOD_TO_SENDER, to_sender))
        return tuple(templates)

    def _exemption_templates(self) -> Iterator[Template]:
        return (Template(self.ct, UNFILTERED, match, goto=NEXT) for match in exempt_matches(self.inbound))

    def _untracked_icmp_templates(self) -> Iterator[Template]:
        """Yield the flow templates that let untrackable ICMP types skip conntrack.

        The inbound flows also clear the previous ACL decision, because each port must decide separately about
        a flooded packet.
        """
        reset_verdict = [load(DENIED, 0), load(REJECTED, 0)] if self.inbound else []
        for protocol, icmp_types in UNFOLLOWED.items():
            ip = f.ETH_TYPE_IPV4 if protocol == f.PROTO_ICMP else f.ETH_TYPE_IPV6
            for icmp_type in icmp_types:
                match: Match = {f.ETH_TYPE: ip, f.IP_PROTO: protocol, ICMP_TYPES[protocol]: icmp_type}
                yield Template(self.ct, UNTRACKED_ICMP, match, reset_verdict, goto=self.set)

    def _state_templates(self) -> Iterator[Template]:
        """Yield the templates that allow or drop a packet by its connection state.

        The templates cover invalid packets, replies, related packets and non-first fragments.
        """
        # Drop invalid packets, and the replies and related packets of a blocked connection.
        yield Template(self.acl, INVALID, {f.CT_STATE: _match_flags(INV)})
        for state_flag in (RPL, REL):
            yield Template(self.acl, ENDED, {f.CT_STATE: _match_flags(state_flag), f.CT_MARK: _IS_BLOCKED})
        # Allow the other replies and related packets. A new related connection must also be committed.
        yield Template(self.acl, REPLY, {f.CT_STATE: _match_flags(EST, RPL)}, goto=NEXT)
        yield Template(self.acl, REPLY, {f.CT_STATE: _match_flags(NEW, REL)}, goto=self.commit)
        yield Template(self.acl, _RELATED_PACKET, {f.CT_STATE: _match_flags(REL)}, goto=NEXT)
        # Later fragments have no ports for a rule to match, so they pass unless their connection is blocked.
        for ip in IPS:
            later_fragment: Match = {f.ETH_TYPE: ip, f.IP_FRAG: LATER_FRAGMENT}
            blocked: Match = {**later_fragment, f.CT_STATE: _match_flags(EST), f.CT_MARK: _IS_BLOCKED}
            yield Template(self.acl, ENDED, blocked)
            yield Template(self.acl, _ALLOWED_FRAGMENT, later_fragment, goto=self.commit)

    def _commit_templates(self, has_helpers: bool) -> Iterator[Template]:
        """Yield the flow templates that add allowed connections to conntrack.

        The flows also block or unblock an existing connection if the ACL rules have changed.
        """
        is_open: Match = {f.CT_STATE: _match_flags(EST), f.CT_MARK: _NOT_BLOCKED}
        is_blocked: Match = {f.CT_STATE: _match_flags(EST), f.CT_MARK: _IS_BLOCKED}
        block = ct(ZONE, commit=True, execute=[load(ENDED_MARK, 1)])
        unblock = ct(ZONE, commit=True, execute=[load(ENDED_MARK, 0)])
        record_commit = [] if self.inbound else [record_commit_action()]
        for ip in IPS:
            family: Match = {f.ETH_TYPE: ip}
            no_longer_allowed: Match = {**family, DENIED: 1, **is_open}
            yield Template(self.commit, REVOKED, no_longer_allowed, [block])
            for priority, match, actions in self.openings(ip, has_helpers=has_helpers):
                yield Template(self.commit, priority, match, actions, goto=NEXT)
            # A related connection, such as FTP data, keeps the marks of its control connection.
            data_connection: Match = {**family, f.CT_STATE: _match_flags(NEW, REL)}
            yield Template(self.commit, RELATED, data_connection, [ct(ZONE, commit=True)], goto=NEXT)
            # This match needs no test of DENIED, because the flow at REFUSED drops denied packets first.
            allowed_again: Match = {**family, **is_blocked}
            yield Template(self.commit, ALLOWED, allowed_again, [unblock, *record_commit], goto=NEXT)
        yield Template(self.commit, REFUSED, {DENIED: 1})
        yield Template(self.commit, DEFAULT, {}, goto=NEXT)

    def openings(self, ethertype: int, *more_marks: Action, has_helpers: bool) -> Iterator[_CommitFlow]:
        """Yield the parts of each flow that commits the opening (first) packet of a connection."""
        opener_mark = [] if self.inbound else [load(OPENER_MARK, 1)]
        marks = [*opener_mark, load(COMMITTED_MARK, 1), *more_marks]
        new: Match = {f.ETH_TYPE: ethertype, f.CT_STATE: _match_flags(NEW)}
        record_commit = [] if self.inbound else [record_commit_action()]
        yield _CommitFlow(ALLOWED, new, [ct(ZONE, commit=True, execute=marks), *record_commit])
        if not has_helpers:
            return
        for protocol, (server_field, server_port) in HELPERS.items():
            commit = ct(ZONE, commit=True, execute=marks, helper=server_port)
            to_server: Match = {**new, f.IP_PROTO: protocol, server_field: server_port}
            yield _CommitFlow(WITH_HELPER, to_server, [commit])

    def _reject_templates(self) -> Iterator[Template]:
        """Yield the flow templates that reject a packet with a TCP reset or an ICMP error.

        Multicast and flooded packets are dropped silently. They reach many ports, and the switch must reply
        only on behalf of the intended receiver.
        """
        opcode = Opcode.REJECT_RECEIVER if self.inbound else Opcode.REJECT_SENDER
        send_reply = tenant_punt(opcode, self.commit)
        needs_reply: Match = {REJECTED: 1, f.ETH_DST: (0, f.GROUP_BIT)}
        if self.inbound:
            needs_reply = {**needs_reply, FLOODED: 0}
        block = ct(ZONE, commit=True, execute=[load(ENDED_MARK, 1)])
        for ip in IPS:
            no_longer_allowed: Match = {
                **needs_reply,
                DENIED: 1,
                f.ETH_TYPE: ip,
                f.CT_STATE: _match_flags(EST),
                f.CT_MARK: _NOT_BLOCKED,
            }
            yield Template(self.commit, REVOKED_WITH_REPLY, no_longer_allowed, [block, *send_reply])
        # A stateless rule sets REJECTED without DENIED, so its packets never block a connection.
        yield Template(self.commit, STATELESS_WITH_REPLY, {**needs_reply, DENIED: 0}, send_reply)
        yield Template(self.commit, STATELESS_REJECT, {REJECTED: 1, DENIED: 0})
        yield Template(self.commit, REFUSED_WITH_REPLY, {**needs_reply, DENIED: 1}, send_reply)

    def shared_flows(
        self, flow_cookie: int, *, tracked: bool, rejecting: bool, has_helpers: bool
    ) -> Iterator[Flow]:
        """Yield the conntrack flows that all ports of a bridge share.

        A bridge without ACLs needs only two default flows.
        """
        templates = list(self._default_templates)
        if tracked:
            templates += self._shared_templates[has_helpers]
        if rejecting:
            templates += self._templates_for_rejects
        for template in templates:
            yield template(flow_cookie)

    def unicast_dhcp(self, link: LocalLink) -> Iterator[Flow]:
        """Yield the flows that exempt the unicast DHCP messages of a network."""
        return unicast_dhcp_flows(link, self.ct, self.rule_tables.peer, self.inbound)

    def state_flows(self, flow_cookie: int) -> Iterator[Flow]:
        """Yield the ACL flows that match on the conntrack state, and the default deny flow."""
        return (template(flow_cookie) for template in self._acl_table_templates)

    def allow_all(self, number: int, flow_cookie: int) -> Iterator[Flow]:
        """Yield the flows with which the rule set `number` allows all packets, even invalid ones."""
        match: Match = {ACL_SET: number}
        yield flow(self.acl, OPEN, match, goto=self.commit, cookie=flow_cookie)
        invalid: Match = {ACL_SET: number, f.CT_STATE: _match_flags(INV)}
        yield flow(self.acl, _INVALID_BUT_ALLOWED, invalid, goto=NEXT, cookie=flow_cookie)
        if self.inbound:
            yield allow_echo_replies(number, flow_cookie)

    def default_deny(self, number: int, flow_cookie: int) -> Flow:
        """Return a copy of the default deny flow, which gives the rule set `number` its own counters."""
        match: Match = {ACL_SET: number}
        return flow(self.acl, DEFAULT_DENY, match, [load(DENIED, 1)], goto=self.commit, cookie=flow_cookie)

    def rule_flows(self, rule: AclRule, number: int, audited: bool = False) -> Iterator[Entry]:
        """Return the flows of one ACL rule. `number` is the ID of the rule set that contains it."""
        return flows_of_rule(self.rule_tables, rule, number, audited)

    def drop_deferred(self, flow_cookie: int) -> Flow:
        """Return the flow that drops a packet which a stateless rule has marked as denied.

        A rule only marks the packet if a port in audit mode uses the rule too.

        The flow clears the bit, because the next copy of a flooded packet inherits the registers.
        """
        return flow(
            self.commit, DEFERRED_DROP, {STATELESS_DENIED: 1}, [load(STATELESS_DENIED, 0)], cookie=flow_cookie
        )


FROM = Direction(
    ct_table=CT_FROM,
    set_table=ACL_SET_FROM,
    acl_table=ACL_FROM,
    commit_table=COMMIT_FROM,
    next_table=GATEWAY,
    port_field=f.IN_PORT,
    peer={4: f.IPV4_DST, 6: f.IPV6_DST, ETHERNET: f.ETH_DST},
)
TO = Direction(
    ct_table=CT_TO,
    set_table=ACL_SET_TO,
    acl_table=ACL_TO,
    commit_table=COMMIT_TO,
    next_table=QOS_TO,
    port_field=OUT_PORT,
    peer={4: f.IPV4_SRC, 6: f.IPV6_SRC, ETHERNET: f.ETH_SRC},
)
