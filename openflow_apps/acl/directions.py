"""The flow templates that the ACL app and the conntrack app share, for outbound and for inbound packets."""

from __future__ import annotations

from collections.abc import Iterator

from openflow_apps.acl.gateway_ping import open_to_all, remembering
from openflow_apps.acl.rules import (
    ENDED,
    EST,
    ICMP_TYPES,
    INV,
    INVALID,
    IPS,
    KNOWN,
    NEW,
    OPEN,
    REL,
    REPLY,
    RPL,
    Side,
    flows_of_rule,
)
from openflow_apps.acl.unfiltered import unfiltered
from openflow_apps.conntrack import recovered_connections
from vswitchctl.model.document.acl import UNFOLLOWED
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.switch import AclRule
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import ct, load
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DENIED,
    FLOODED,
    OUT_PORT,
    REJECTED,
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

BACK, UNFILTERED, ALONE, TRACKED, UNTRACKABLE, DEFAULT = 130, 120, 110, 100, 90, 0
"""Priorities of table ct: a flood's copy back to its sender; packets exempt from ACLs; ICMP outside
connections; IP of a port with ACLs; its other frames; the default. Of acl_set: TRACKED for a port with ACLs;
DEFAULT."""

REVOKED_TOLD, STATELESS_TOLD, STATELESS_REJECT = 120, 111, 110
REVOKED, REFUSED_TOLD, REFUSED, HELPED, ALLOWED = 100, 95, 90, 81, 80
"""Priorities of table commit. TOLD: with a TCP reset or ICMP error to the sender."""

HELPERS = {f.PROTO_TCP: (f.TCP_DST, 21), f.PROTO_UDP: (f.UDP_DST, 69)}
"""Conntrack helpers (ALG): IP protocol -> port of FTP and TFTP servers. Conntrack reads there which second
connection is negotiated, and calls it related: ovs-actions(7), 'alg'."""

LATER = (2, 2)
"""ip_frag: any fragment but the first, ovs-fields(7)."""

MARK = Bits(f.CT_MARK, 0, 1, "ct_mark")
"""Connection mark: 1 once a packet of its original direction was denied."""

OPENER = Bits(f.CT_MARK, 1, 1, "ct_mark")
"""Connection mark: 1 where the interface that the zone belongs to opened the connection. Tells a packet's
direction where ct_state does not (`openflow_apps/conntrack/transferred_connections.py`)."""


def _is(*flags: int) -> tuple[int, int]:
    """A match on ct_state: all of the flags."""
    return sum(flags), sum(flags)


class Direction:
    """The tables for one direction. peer: family (0: MAC) -> the field with the other side's address."""

    def __init__(
        self, tables: tuple[Table, Table, Table, Table, Table], port: Field | Bits, peer: dict[int, Field]
    ) -> None:
        self.ct, self.set, self.acl, self.commit, self.next = tables
        self.side = Side(self.acl, self.commit, self.next, peer)
        self.port = port
        self.inbound = port is OUT_PORT
        entering = [load(ZONE, Var("zone")), ct(ZONE, table=self.set)]
        tracked = [Template(self.ct, TRACKED, {port: Var("port"), f.ETH_TYPE: ip}, entering) for ip in IPS]
        held = Template(self.set, TRACKED, {port: Var("port")}, [load(ACL_SET, Var("set"))], self.acl)
        untrackable = Template(self.ct, UNTRACKABLE, {port: Var("port")})
        # A flood has a copy for its ingress port, too, which conntrack would take for an incoming packet.
        back = (
            [Template(CT_TO, BACK, {f.IN_PORT: Var("port"), OUT_PORT: Var("port")})] if self.inbound else []
        )
        self.of_port = {False: (*tracked, held, *back), True: (*tracked, held, *back, untrackable)}
        """By whether its rules cover the direction: what leads a port's packets through its zone to them."""
        recovered = recovered_connections.TO if self.inbound else recovered_connections.FROM
        self._around = [*self._unfiltered(), *self._alone(), *self._commits(), *recovered.templates()]
        self._states = [
            *self._decided(),
            *recovered.unanswered(),
            Template(self.acl, DEFAULT, {}, [load(DENIED, 1)], goto=self.commit),
        ]
        self._rejecting = list(self._rejects())
        self._without = [Template(table, DEFAULT, {}, goto=NEXT) for table in (self.ct, self.set)]

    def _unfiltered(self) -> Iterator[Template]:
        return (Template(self.ct, UNFILTERED, match, goto=NEXT) for match in unfiltered(self.inbound))

    def _alone(self) -> Iterator[Template]:
        """Match ICMP types that conntrack calls invalid against the rules without it.

        A copy of a flood that goes to conntrack starts with empty registers, but here with those of the copy
        before.
        """
        anew = [load(DENIED, 0), load(REJECTED, 0)] if self.inbound else []
        for protocol, kinds in UNFOLLOWED.items():
            ip = f.ETH_TYPE_IPV4 if protocol == f.PROTO_ICMP else f.ETH_TYPE_IPV6
            for kind in kinds:
                match: Match = {f.ETH_TYPE: ip, f.IP_PROTO: protocol, ICMP_TYPES[protocol]: kind}
                yield Template(self.ct, ALONE, match, anew, self.set)

    def _decided(self) -> Iterator[Template]:
        """Verdicts by connection state: for all but packets of a connection's original direction."""
        yield Template(self.acl, INVALID, {f.CT_STATE: _is(INV)})
        for answer in (RPL, REL):
            yield Template(self.acl, ENDED, {f.CT_STATE: _is(answer), f.CT_MARK: (1, 1)})
        yield Template(self.acl, REPLY, {f.CT_STATE: _is(EST, RPL)}, goto=NEXT)
        yield Template(self.acl, REPLY, {f.CT_STATE: _is(NEW, REL)}, goto=self.commit)
        yield Template(self.acl, REPLY - 1, {f.CT_STATE: _is(REL)}, goto=NEXT)
        for ip in IPS:
            later: Match = {f.ETH_TYPE: ip, f.IP_FRAG: LATER}
            ended: Match = {**later, f.CT_STATE: _is(EST), f.CT_MARK: (1, 1)}
            yield Template(self.acl, ENDED, ended)
            yield Template(self.acl, REPLY - 2, later, goto=self.commit)

    def _commits(self) -> Iterator[Template]:
        """Commit new connections; set or clear their mark where the rules' verdict has changed."""
        established: Match = {f.CT_STATE: _is(EST), f.CT_MARK: (0, 1)}
        ended: Match = {f.CT_STATE: _is(EST), f.CT_MARK: (1, 1)}
        end, resume = ([load(MARK, value)] for value in (1, 0))
        opened = [load(KNOWN, 1)] if self.inbound else [load(OPENER, 1), load(KNOWN, 1)]
        noted = [] if self.inbound else [remembering()]
        for ip in IPS:
            family: Match = {f.ETH_TYPE: ip}
            denied: Match = {**family, DENIED: 1, **established}
            yield Template(self.commit, REVOKED, denied, [ct(ZONE, commit=True, execute=end)])
            fresh: Match = {**family, f.CT_STATE: _is(NEW)}
            begin = [ct(ZONE, commit=True, execute=opened), *noted]
            yield Template(self.commit, ALLOWED, fresh, begin, goto=NEXT)
            for protocol, (port, server) in HELPERS.items():
                helped = [ct(ZONE, commit=True, execute=opened, helper=server)]
                match: Match = {**fresh, f.IP_PROTO: protocol, port: server}
                yield Template(self.commit, HELPED, match, helped, goto=NEXT)
            again: Match = {**family, **ended}
            reply_actions = [ct(ZONE, commit=True, execute=resume), *noted]
            yield Template(self.commit, ALLOWED, again, reply_actions, goto=NEXT)
        yield Template(self.commit, REFUSED, {DENIED: 1})
        yield Template(self.commit, DEFAULT, {}, goto=NEXT)

    def _rejects(self) -> Iterator[Template]:
        """Action `reject`: drop, and answer unicast packets with a TCP reset or ICMP error.

        Only the port that a packet is for may answer it, and among a flood's copies that port is unknown.
        """
        punted = tenant_punt(Opcode.REJECT_RECEIVER if self.inbound else Opcode.REJECT_SENDER, self.commit)
        match: Match = {REJECTED: 1, f.ETH_DST: (0, f.GROUP_BIT)}
        if self.inbound:
            match = {**match, FLOODED: 0}
        for ip in IPS:
            revoked: Match = {**match, DENIED: 1, f.ETH_TYPE: ip, f.CT_STATE: _is(EST), f.CT_MARK: (0, 1)}
            end = ct(ZONE, commit=True, execute=[load(MARK, 1)])
            yield Template(self.commit, REVOKED_TOLD, revoked, [end, *punted])
        yield Template(self.commit, STATELESS_TOLD, {**match, DENIED: 0}, punted)
        yield Template(self.commit, STATELESS_REJECT, {REJECTED: 1, DENIED: 0})
        yield Template(self.commit, REFUSED_TOLD, {**match, DENIED: 1}, punted)

    def around(self, mark: int, *, tracked: bool, rejecting: bool) -> Iterator[Flow]:
        """Flows that a bridge needs once beside its rules: two as long as no port has ACLs."""
        for template in (
            *self._without,
            *(self._around if tracked else ()),
            *(self._rejecting if rejecting else ()),
        ):
            yield template(mark)

    def states(self, mark: int) -> Iterator[Flow]:
        """Verdicts by connection state, and the default deny."""
        return (template(mark) for template in self._states)

    def open(self, number: int, mark: int) -> Iterator[Flow]:
        """Allow everything in a direction without rules, packets that conntrack calls invalid included."""
        match: Match = {ACL_SET: number}
        yield flow(self.acl, OPEN, match, goto=self.commit, cookie=mark)
        untracked: Match = {ACL_SET: number, f.CT_STATE: _is(INV)}
        yield flow(self.acl, INVALID + 1, untracked, goto=NEXT, cookie=mark)
        if self.inbound:
            yield open_to_all(number, mark)

    def rule(self, rule: AclRule, number: int) -> Iterator[Entry]:
        """The flows of a rule of the set with this number."""
        return flows_of_rule(self.side, rule, number)


FROM = Direction(
    (CT_FROM, ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY),
    f.IN_PORT,
    {4: f.IPV4_DST, 6: f.IPV6_DST, 0: f.ETH_DST},
)
TO = Direction(
    (CT_TO, ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO),
    OUT_PORT,
    {4: f.IPV4_SRC, 6: f.IPV6_SRC, 0: f.ETH_SRC},
)
