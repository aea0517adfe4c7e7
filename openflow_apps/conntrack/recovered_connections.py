"""Recover TCP connections that conntrack lost with a restart of ovs-vswitchd, where the server sends first.

The userspace datapath loses all of them when ovs-vswitchd ends. The client's next segment opens the
connection anew. One from the server looks as if the server opened it, which rules may deny. Only the client
knows whether there is a connection: TCP acknowledges a segment that is older than what it has, and resets one
of no connection (RFC 9293 section 3.10.7). So nothing passes but that answer, and only where the rules allow
it:

    segment denied  -> `begin`: an empty segment of the client goes through conntrack. Only if conntrack still
                       knows no connection, it is committed, marked as ended, and the segment is matched
                       against the rules for that direction
    allowed there   -> `ask`: an old and empty copy of the segment goes to the client
    it acknowledges -> the connection goes on, as opened by the client; TCP repeats the segment
    it resets       -> dropped, unless the rule rejects: a port scan learns no more than before
    no answer       -> the next segment is denied, too, and begins again: the client may be a VM in its
                       switch-over
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from openflow_apps.acl.gateway_ping import remembering
from openflow_apps.acl.rules import ENDED as ENDED_REPLY
from openflow_apps.acl.rules import IPS, NEW, RPL
from openflow_apps.icmp_arp_tcp_replies import answered, reject
from vswitchctl.model.state.conntrack import ASKED, ENDED, FROM_PORT, KNOWN, TOLD
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import ct, encoded, load, move
from vswitchctl.pipeline.encode import Match, Template
from vswitchctl.pipeline.punt import OFPP_CONTROLLER, Opcode, PacketIn, PacketOut, continue_in, tenant_punt
from vswitchctl.pipeline.registers import ASKING, DENIED, FLOODED, NETWORK, OUT_PORT, REJECTED, ZONE, Bits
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

UNTOLD, JUDGED, FORGOTTEN = 132, 131, 130
"""Priorities of table commit, above those of other denied packets."""

RESET, GOES_ON = 83, 82
"""And above those of other allowed packets."""

LOST, KNOWN_BY_NOW = 111, 110
"""Of table acl_set: above those of ports."""

MARKS = Bits(f.CT_MARK, 0, 7, "ct_mark")
"""The bits of a connection's mark that our flows use."""

WAITS = ENDED | ASKED
"""The mark of a connection that the client has yet to confirm."""

OLDER = 1 << 28
"""How many bytes the probe to the client lies behind the segment, twice at most: beyond any window (RFC 7323
section 2.3 has 1 GiB at most, and hosts some MiB), and less than half of the sequence space, where old
numbers become new."""

_FIN_SYN_RST_ACK, _SYN, _RST, _ACK = 0x17, 2, 4, 16
"""RFC 9293 section 3.1."""


class Stage(NamedTuple):
    """The tables of one direction. inbound: towards an interface."""

    set: Table
    acl: Table
    commit: Table
    next: Table
    inbound: bool

    def templates(self) -> Iterator[Template]:
        """Flows that a bridge with rules needs once in tables acl_set and commit."""
        yield from self._committing()
        yield Template(self.commit, UNTOLD, {ASKING: 1, DENIED: 1, f.CT_MARK: (0, TOLD)})
        yield Template(self.commit, JUDGED, {ASKING: 1}, tenant_punt(Opcode.ASKED, self.commit))
        settled = [load(Bits(f.CT_MARK, bit.bit_length() - 1, 1, "ct_mark"), 0) for bit in (ENDED, ASKED)]
        go_on = [ct(ZONE, commit=True, execute=settled), *(() if self.inbound else (remembering(),))]
        for ip in IPS:
            tcp: Match = {f.ETH_TYPE: ip, f.IP_PROTO: f.PROTO_TCP}
            denied: Match = {**tcp, DENIED: 1, f.ETH_DST: (0, f.GROUP_BIT)}
            if self.inbound:
                denied = {**denied, FLOODED: 0}
            middle = (_ACK, _SYN | _RST | _ACK)
            for field, bits in ((f.CT_STATE, NEW), (f.CT_MARK, WAITS)):
                match: Match = {**denied, field: (bits, bits), f.TCP_FLAGS: middle}
                yield Template(self.commit, FORGOTTEN, match, tenant_punt(Opcode.FORGOTTEN, self.commit))
            reset: Match = {**tcp, f.TCP_FLAGS: (_RST, _RST), f.CT_MARK: (WAITS, WAITS | TOLD)}
            yield Template(self.commit, RESET, reset)
            yield Template(self.commit, GOES_ON, {**tcp, f.CT_MARK: (WAITS, WAITS)}, go_on, self.next)

    def _committing(self) -> Iterator[Template]:
        """Commit the connection of `begin`, unless it was transferred or opened anew meanwhile."""
        mark = WAITS | KNOWN | (0 if self.inbound else FROM_PORT)
        rejected = move(REJECTED, Bits(f.CT_MARK, TOLD.bit_length() - 1, 1, "ct_mark"))
        waits = ct(ZONE, commit=True, execute=[load(MARKS, mark), rejected])
        unknown: Match = {ASKING: 1, f.CT_MARK: (0, ASKED)}
        again = ct(ZONE, table=self.set)
        for ip in IPS:
            lost: Match = {**unknown, f.ETH_TYPE: ip, f.CT_STATE: (NEW, NEW)}
            yield Template(self.set, LOST, lost, [waits, again])
        yield Template(self.set, KNOWN_BY_NOW, unknown)

    def unanswered(self) -> Iterator[Template]:
        """Flow in table acl: segments of a connection that its client has yet to confirm are denied."""
        waits: Match = {f.CT_STATE: (RPL, RPL), f.CT_MARK: (WAITS, WAITS)}
        yield Template(self.acl, ENDED_REPLY + 1, waits, [load(DENIED, 1)], self.commit)


FROM = Stage(ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY, inbound=False)
TO = Stage(ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO, inbound=True)


def begin(packet: PacketIn) -> Iterator[PacketOut]:
    """Send an empty segment of the client through conntrack and the rules, in the other direction."""
    opening = answered(packet.data, OLDER)
    if opening is None:
        return
    # Denied in commit_from, the client is the peer; in commit_to, the interface that the segment goes to.
    from_peer = packet.table == COMMIT_FROM.id
    port = packet.in_port if from_peer else packet.register(OUT_PORT)
    registers = {bits: packet.register(bits) for bits in (NETWORK, ZONE, REJECTED)} | {ASKING: 1}
    if from_peer:
        registers[OUT_PORT] = port
    actions = [
        *(load(bits, value) for bits, value in registers.items()),
        ct(ZONE, table=ACL_SET_TO if from_peer else ACL_SET_FROM),
    ]
    yield PacketOut(opening, encoded(*actions), OFPP_CONTROLLER if from_peer else port)


def ask(packet: PacketIn) -> Iterator[PacketOut]:
    """Probe the client where the rules allow its direction; where they deny it, too, reject the segment."""
    segment = answered(packet.data)
    denied, to_peer = packet.register(DENIED), packet.table == COMMIT_TO.id
    port = packet.register(OUT_PORT) if to_peer else packet.in_port
    sent = reject(segment) if denied and segment is not None else segment
    if sent is None:
        return
    network = {NETWORK: packet.register(NETWORK)}
    if to_peer != bool(denied):
        yield continue_in(GATEWAY, sent, network, in_port=port)
    else:
        yield continue_in(QOS_TO, sent, {**network, OUT_PORT: port})
