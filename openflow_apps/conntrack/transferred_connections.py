"""Keep a VM's TCP connections open on the destination host of a live migration.

Userspace conntrack can learn a connection only from packets (`drivers/conntrack/packets.py`), but the daemon
does not know the TCP sequence numbers. The transfer therefore has three steps:
- The daemon creates a placeholder conntrack entry with client and server swapped. The server's packets can
  now pass. The flows recognise them by ct_mark, because their ct_state is usually invalid.
- The client's next packet supplies the sequence numbers, and `ct(force)` replaces the placeholder with a real
  entry. The ACL rules check this packet.
- The daemon simulates one ACK from each side. Without traffic in both directions, the entry would expire
  after 30 s.

In ct_mark, `CARRIED` marks a placeholder, `RENEWED` marks a real entry that still needs the two ACKs, and
`FROM_PORT` marks a connection that the VM opened.

A port has these flows only while its zone contains transferred connections.  UDP and ICMP have no sequence
numbers, so their transferred connections work at once. The kernel datapath imports all connections through
netlink, and needs no such flows.
"""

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
"""The ct_mark bits that are overwritten when a migrated VM's connection is recreated in conntrack."""

# The priorities of the ACL flows that handle the existing connections of a migrated VM.
# The switch checks these flows after the stateless rules, and before the normal flows for the conntrack
# state.
ALLOW_TRANSFERRED = 32995
DROP_TRANSFERRED = 32994


CONFIRM = 70
"""The priority of the flow that notifies the daemon when a migrated VM's connection is recreated."""

NOT_RELATED = (0, 4)
"""The ct_state match that excludes related packets, such as ICMP errors (-rel).

An ICMP error shares the ct_mark of its TCP connection. Treating the error as a TCP segment would break the
connection.
"""


class Stage(NamedTuple):
    """The ACL tables for either inbound or outbound packets.

    `opener` is the ct_mark value of the connections that were opened in this direction.
    """

    set: Table
    acl: Table
    commit: Table
    next: Table
    opener: int

    def renewing(self) -> Iterator[Template]:
        """Yield the flow templates that keep a VM's TCP connections open after a live migration.

        The client's next packet recreates the conntrack entry. Until then, the server may still send.
        """
        zone: Match = {ZONE: Var("zone"), f.CT_STATE: NOT_RELATED}
        mask = CARRIED | FROM_PORT
        # Create the new conntrack entry with a copy of the packet, and then look the entry up.
        # Run ct_clear first, or Open vSwitch reuses the old entry (set_cached_conn in lib/conntrack.c).
        # The ct_clear action works only if a ct action follows it.
        force_commit = ct(ZONE, commit=True, force=True, execute=[load(MARKS, self.opener | RENEWED)])
        renew = [ct_clear(), clone(force_commit), ct(ZONE, table=self.set)]
        for ip in (f.ETH_TYPE_IPV4, f.ETH_TYPE_IPV6):
            from_client: Match = {
                **zone,
                f.ETH_TYPE: ip,
                f.IP_FRAG: 0,
                f.CT_MARK: (CARRIED | self.opener, mask),
            }
            yield Template(self.acl, ALLOW_TRANSFERRED, from_client, renew)
        opposite_opener = self.opener ^ FROM_PORT
        from_server: Match = {**zone, f.CT_MARK: (CARRIED | opposite_opener, mask | ENDED)}
        # Just after a VM has migrated, conntrack usually marks the VM's replies as invalid.
        # Clear the conntrack state, so that later conntrack lookups do not inherit the "invalid" flag.
        clear_state = [ct_clear()] if self.next is GATEWAY else []
        yield Template(self.acl, ALLOW_TRANSFERRED, from_server, clear_state, goto=self.next)
        yield Template(self.acl, DROP_TRANSFERRED, {**zone, f.CT_MARK: (CARRIED, CARRIED)})

    def confirming(self) -> Iterator[Template]:
        """Yield the flow template that notifies the daemon when a conntrack entry has been recreated."""
        match: Match = {ZONE: Var("zone"), f.CT_MARK: (RENEWED, RENEWED)}
        yield Template(self.commit, CONFIRM, match, tenant_punt(Opcode.RENEWED, self.commit), goto=self.next)


STAGES = (
    Stage(ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY, opener=FROM_PORT),
    Stage(ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO, opener=0),
)
_RENEWING = [template for stage in STAGES for template in stage.renewing()]
_CONFIRMING = [template for stage in STAGES for template in stage.confirming()]


def renewing(port: PortAcl) -> Iterator[Flow]:
    """Yield the ACL flows that keep a port's connections open after its VM has migrated to this host."""
    return (template(cookie(port.owner), zone=port.zone) for template in _RENEWING)


def confirming(port: PortAcl) -> Iterator[Flow]:
    """Yield the flows that notify the daemon when a migrated VM's connection is recreated in conntrack."""
    return (template(cookie(port.owner), zone=port.zone) for template in _CONFIRMING)


def confirm_connection(packet: PacketIn) -> Iterator[PacketOut]:
    """Make conntrack treat a TCP connection of a migrated VM as established.

    This function sends conntrack one simulated ACK from the client and one from the server. Neither ACK
    leaves the switch.
    """
    segments = acknowledgements(packet.data)
    if segments is None:
        return
    from_receiver, from_sender = segments
    zone = packet.register(ZONE)
    renewed_bit = Bits(f.CT_MARK, RENEWED.bit_length() - 1, 1, "ct_mark")
    yield PacketOut(from_receiver, encoded(ct(zone)))
    yield PacketOut(from_sender, encoded(ct(zone, commit=True, execute=[load(renewed_bit, 0)])))
