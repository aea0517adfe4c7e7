"""Keep transferred TCP connections open after a live migration, until real packets renew them.

The userspace conntrack of Open vSwitch can learn a connection only from packets
(`drivers/conntrack/packets.py`), and the daemon does not know the real sequence numbers. The daemon therefore
commits the connection in the reverse direction and marks it. These flows read a packet's direction from
ct_mark, because ct_state is usually invalid.

The first packet from the connection's initiator looks like a reply, so the flag 'force' creates the
connection again with the real sequence numbers. The ACL rules then check that packet. Until this renewal,
replies are allowed.

Conntrack keeps a connection for only 30 s if it has seen packets from only one side. The daemon therefore
receives a copy of the renewing packet, and sends an empty segment from each side through conntrack. The
connection then has the normal timeout.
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
"""The bits of ct_mark that change when a transferred connection is committed again."""

ALLOW_TRANSFERRED, DROP_TRANSFERRED = 32995, 32994
"""The priorities of transferred connections in the acl tables.

They are below the stateless rules, and above the flows that match the connection state.
"""

CONFIRM = 70
"""The priority in the commit tables for allowed packets of a connection that was just renewed."""

NOT_RELATED = (0, 4)
"""The ct_state match -rel, which excludes ICMP errors.

An ICMP error has the ct_mark of the connection that it refers to, and would otherwise end that connection.
"""


class Stage(NamedTuple):
    """The ACL tables of one direction. `opener` is the ct_mark of connections opened in that direction."""

    set: Table
    acl: Table
    commit: Table
    next: Table
    opener: int

    def renewing(self) -> Iterator[Template]:
        """Yield the templates that handle transferred connections in the acl table.

        A packet from the initiator commits the connection again. Replies are allowed, and all other packets
        are dropped.
        """
        zone: Match = {ZONE: Var("zone"), f.CT_STATE: NOT_RELATED}
        mask = CARRIED | FROM_PORT
        # A packet keeps its conntrack entry until ct_clear (set_cached_conn in lib/conntrack.c), and ct_clear
        # takes effect only before another ct action. A clone of the packet therefore commits the connection,
        # and the original packet then passes conntrack.
        force_commit = ct(ZONE, commit=True, force=True, execute=[load(MARKS, self.opener | RENEWED)])
        renew = [ct_clear(), clone(force_commit), ct(ZONE, table=self.set)]
        for ip in (f.ETH_TYPE_IPV4, f.ETH_TYPE_IPV6):
            opening: Match = {**zone, f.ETH_TYPE: ip, f.IP_FRAG: 0, f.CT_MARK: (CARRIED | self.opener, mask)}
            yield Template(self.acl, ALLOW_TRANSFERRED, opening, renew)
        reply: Match = {**zone, f.CT_MARK: (CARRIED | self.opener ^ FROM_PORT, mask | ENDED)}
        # Clear the state of outbound replies. An invalid packet would otherwise stay invalid in the next
        # conntrack zone, which belongs to a NAT router or to the receiver.
        yield Template(
            self.acl, ALLOW_TRANSFERRED, reply, [ct_clear()] if self.next is GATEWAY else [], goto=self.next
        )
        yield Template(self.acl, DROP_TRANSFERRED, {**zone, f.CT_MARK: (CARRIED, CARRIED)})

    def confirming(self) -> Iterator[Template]:
        """Yield the template that sends the daemon a copy of the packet that renewed a connection."""
        match: Match = {ZONE: Var("zone"), f.CT_MARK: (RENEWED, RENEWED)}
        yield Template(self.commit, CONFIRM, match, tenant_punt(Opcode.RENEWED, self.commit), goto=self.next)


STAGES = (
    Stage(ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY, FROM_PORT),
    Stage(ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO, 0),
)
_RENEWING = [template for stage in STAGES for template in stage.renewing()]
_CONFIRMING = [template for stage in STAGES for template in stage.confirming()]


def renewing(port: PortAcl) -> Iterator[Flow]:
    """Yield the flows in the acl tables for a port that has transferred connections."""
    return (template(cookie(port.owner), zone=port.zone) for template in _RENEWING)


def confirming(port: PortAcl) -> Iterator[Flow]:
    """Yield the flows in the commit tables for a port that has transferred connections."""
    return (template(cookie(port.owner), zone=port.zone) for template in _CONFIRMING)


def confirm_connection(packet: PacketIn) -> Iterator[PacketOut]:
    """Send a TCP acknowledgement from each side through conntrack, so that the connection is established.

    The second segment clears the RENEWED bit of ct_mark. Neither segment leaves the switch.
    """
    segments = acknowledgements(packet.data)
    if segments is not None:
        zone = packet.register(ZONE)
        clear_mark = [load(Bits(f.CT_MARK, RENEWED.bit_length() - 1, 1, "ct_mark"), 0)]
        yield PacketOut(segments[0], encoded(ct(zone)))
        yield PacketOut(segments[1], encoded(ct(zone, commit=True, execute=clear_mark)))
