"""TCP connections transferred in a live migration, until the guest's own packets have renewed them.

Open vSwitch's userspace conntrack learns a connection from packets alone (`drivers/conntrack/packets.py`),
and its real sequence numbers are unknown. So it is committed in the wrong direction, and marked: these flows
tell a packet's direction by the mark, not by ct_state, which is mostly invalid. The opener's first packet
begins the connection anew ('force' does that with what looks like a reply), with the real sequence numbers,
and is then matched against the rules. Replies pass meanwhile.

Conntrack keeps a connection seen from one side for 30 s only. So the daemon gets a copy of that packet, and
passes an empty segment from either side through conntrack: then the connection is kept like any other.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from openflow_apps.icmp_arp_tcp_replies import acknowledgements
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.conntrack import CARRIED, ENDED, FROM_PORT, RENEWED
from vswitchctl.model.switch import PortAcl
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import clone, ct, ct_clear, encoded, load
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.punt import Opcode, PacketIn, PacketOut, tenant_punt
from vswitchctl.pipeline.registers import ZONE, Bits
from vswitchctl.pipeline.tables import (
    ACL_FROM,
    ACL_SET_FROM,
    ACL_SET_TO,
    ACL_TO,
    COMMIT_FROM,
    COMMIT_TO,
    GATEWAY,
    QOS_TO,
    Table,
)

MARKS = Bits(f.CT_MARK, 0, 4, "ct_mark")
"""The bits of the mark that a renewal sets or clears."""

KNOWN, ENDS = 32995, 32994
"""Priorities of table acl: below stateless rules, above connection state."""

CONFIRM = 70
"""Priority of table commit: allowed packets of known connections."""

NOT_RELATED = (0, 4)
"""ct_state -rel: an ICMP error has the mark of the connection that it is about, and would end it here."""


class Stage(NamedTuple):
    """The tables of one direction. opener: the mark of connections that were opened in it."""

    set: Table
    acl: Table
    commit: Table
    next: Table
    opener: int

    def renewing(self) -> Iterator[Template]:
        """Flows in acl: the opener's packets renew the connection, replies pass, others are dropped."""
        zone: Match = {ZONE: Var("zone"), f.CT_STATE: NOT_RELATED}
        of = CARRIED | FROM_PORT
        # A packet keeps its conntrack entry (set_cached_conn, lib/conntrack.c) until ct_clear, which takes
        # effect only before another ct. So a copy begins the connection, and then the packet goes through
        # conntrack.
        begin = ct(ZONE, commit=True, force=True, execute=[load(MARKS, self.opener | RENEWED)])
        anew = [ct_clear(), clone(begin), ct(ZONE, table=self.set)]
        for ip in (f.ETH_TYPE_IPV4, f.ETH_TYPE_IPV6):
            opening: Match = {**zone, f.ETH_TYPE: ip, f.IP_FRAG: 0, f.CT_MARK: (CARRIED | self.opener, of)}
            yield Template(self.acl, KNOWN, opening, anew)
        answer: Match = {**zone, f.CT_MARK: (CARRIED | self.opener ^ FROM_PORT, of | ENDED)}
        # What is invalid here would stay so in the next zone, of NAT or of the receiver.
        yield Template(self.acl, KNOWN, answer, [ct_clear()] if self.next is GATEWAY else [], goto=self.next)
        yield Template(self.acl, ENDS, {**zone, f.CT_MARK: (CARRIED, CARRIED)})

    def confirming(self) -> Iterator[Template]:
        """Flows in commit: a copy of the packet that renewed a connection goes to the daemon."""
        match: Match = {ZONE: Var("zone"), f.CT_MARK: (RENEWED, RENEWED)}
        yield Template(self.commit, CONFIRM, match, tenant_punt(Opcode.RENEWED, self.commit), goto=self.next)


STAGES = (
    Stage(ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY, FROM_PORT),
    Stage(ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO, 0),
)
_RENEWING = [template for stage in STAGES for template in stage.renewing()]
_CONFIRMING = [template for stage in STAGES for template in stage.confirming()]


def renewing(port: PortAcl) -> Iterator[Flow]:
    """Flows in table acl for a port with transferred connections in its zone."""
    return (template(cookie(port.owner), zone=port.zone) for template in _RENEWING)


def confirming(port: PortAcl) -> Iterator[Flow]:
    """Flows in table commit for such a port."""
    return (template(cookie(port.owner), zone=port.zone) for template in _CONFIRMING)


def confirm(packet: PacketIn) -> Iterator[PacketOut]:
    """Have conntrack see both sides acknowledge, and clear the mark. Nothing leaves the switch."""
    segments = acknowledgements(packet.data)
    if segments is not None:
        zone = packet.register(ZONE)
        settled = [load(Bits(f.CT_MARK, RENEWED.bit_length() - 1, 1, "ct_mark"), 0)]
        yield PacketOut(segments[0], encoded(ct(zone)))
        yield PacketOut(segments[1], encoded(ct(zone, commit=True, execute=settled)))
