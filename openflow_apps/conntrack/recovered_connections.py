"""Recover the TCP connections that userspace conntrack loses when ovs-vswitchd restarts.

If the client sends the next segment, the connection recovers by itself. If the server sends first, conntrack
mistakes the server for the initiator, and the ACLs may deny the segment.

The daemon then checks whether the ACLs allow the client to open the connection. If they do, the daemon probes
the client with an old sequence number (RFC 9293 section 3.10.7). No data passes in the meantime. The probe
has three possible results:
- The client sends an ACK, so the connection exists. Traffic resumes when the server retransmits.
- The client sends a reset, so the connection does not exist. To defeat port scans, the switch forwards the
  reset only if the ACL action is `reject`.
- The client is silent, for example because it is paused for a live migration. The server's next segment
  triggers a new probe.

When an interface gets its first ACL, conntrack does not know its open connections either. A forbidden
connection must not survive because its server is mistaken for the client. The TCP port numbers therefore
decide which side is the client.

The register `ASKING` marks the simulated client packet with which the daemon checks the ACLs. In ct_mark,
`ASKED` marks a connection that awaits the reply to a probe, and `TOLD` means that the ACL action is `reject`.

    server --- segment ---------> denied, because conntrack does not know it; the daemon gets a copy
    daemon --- empty segment ---> conntrack and the ACLs, as the client; commits it as blocked
    daemon --- old segment -----> client, as the server, if the ACLs have allowed it
    client --- ACK -------------> clears the marks, and the server's retransmission passes

The recovery stops if conntrack knows the connection by the second step, as after a live migration. Its
packet-ins are limited like all others. A lost UDP connection resumes when its client sends again.
"""

from collections.abc import Iterator
from typing import NamedTuple

from openflow_apps.acl.gateway_ping import record_commit_action
from openflow_apps.acl.rules import ENDED as ENDED_PRIORITY
from openflow_apps.acl.rules import IPS, NEW, RPL
from openflow_apps.icmp_arp_tcp_replies import build_reverse_segment, reject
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

# The priorities of the flows that detect TCP connections that are missing from conntrack.
# The flows are in tables commit_from and commit_to. They override the flows that drop denied packets.
DROP_SILENTLY = 132
RULES_CHECKED = 131
FORGOTTEN = 130


# Linux chooses client ports from 32768 (ip_local_port_range), and RFC 6335 section 6 from 49152.
# These values and masks match the ports from 32768 upwards, and the ports below 32768.
CLIENT_PORTS = (0x8000, 0x8000)
SERVER_PORTS = (0, 0x8000)


FROM_SERVER = 88
"""The priority of the flows that pass an allowed segment of a server without making it the client."""

# The flow priorities for a TCP client's reply to a probe: RST (closed) or ACK (still open).
# These flows override the normal flows for allowed packets.
RESET = 83
CONFIRMED = 82


# The priorities of the flows that add a lost TCP connection to conntrack again.
# In tables acl_set_from and acl_set_to, these flows override the per-port flows.
LOST = 111
ALREADY_TRACKED = 110


MARKS = Bits(f.CT_MARK, 0, 7, "ct_mark")
"""The bits of ct_mark that the ACL and conntrack flows use."""

UNCONFIRMED_MARK = ENDED | ASKED
"""The ct_mark value of a TCP connection that was restored in conntrack but is still blocked.

The connection is unblocked when its client replies to a probe.
"""

PROBE_SEQUENCE_OFFSET = 1 << 28
"""The offset that moves a probe's sequence number outside the client's TCP window.

An out-of-window segment makes the client reply with an ACK. Real windows are a few MiB, although RFC 7323
section 2.3 allows 1 GiB.

Keep the offset below 2^30, so that it can be subtracted twice without wraparound.
"""

# The flag bits of the TCP header (RFC 9293 section 3.1).
_SYN = 2
_RST = 4
_ACK = 16


def _mark_bit(flag: int) -> Bits:
    """Return the bit of ct_mark that holds a flag, such as `ENDED`."""
    return Bits(f.CT_MARK, flag.bit_length() - 1, 1, "ct_mark")


def unknown_server_segment(ethertype: int) -> Match:
    """Return the match for a server's segment of a TCP connection that conntrack does not know."""
    return {
        f.CT_STATE: (NEW, NEW),
        f.ETH_TYPE: ethertype,
        f.IP_PROTO: f.PROTO_TCP,
        f.TCP_FLAGS: (0, _SYN),
        f.TCP_SRC: SERVER_PORTS,
        f.TCP_DST: CLIENT_PORTS,
    }


class Stage(NamedTuple):
    """The ACL tables of one direction. `inbound` is true for packets that an interface receives."""

    set: Table
    acl: Table
    commit: Table
    next: Table
    inbound: bool

    def templates(self) -> Iterator[Template]:
        """Yield the templates of the flows that recover TCP connections after conntrack has lost them."""
        yield from self._recreation_templates()
        # The daemon gets the verdict on its simulated packet, unless the ACLs deny it without `reject`.
        yield Template(self.commit, DROP_SILENTLY, {ASKING: 1, DENIED: 1, f.CT_MARK: (0, TOLD)})
        yield Template(self.commit, RULES_CHECKED, {ASKING: 1}, tenant_punt(Opcode.ASKED, self.commit))
        for ip in IPS:
            tcp: Match = {f.ETH_TYPE: ip, f.IP_PROTO: f.PROTO_TCP}
            yield from self._detection_templates(tcp)
            yield Template(self.commit, FROM_SERVER, {**unknown_server_segment(ip), MARKS: 0}, goto=self.next)
            yield from self._probe_reply_templates(tcp)

    def _detection_templates(self, tcp: Match) -> Iterator[Template]:
        """Yield the templates that send the daemon a denied ACK, which may belong to a lost connection."""
        denied: Match = {**tcp, DENIED: 1, f.ETH_DST: (0, f.GROUP_BIT)}
        if self.inbound:
            denied = {**denied, FLOODED: 0}
        ack_only = (_ACK, _SYN | _RST | _ACK)
        new: Match = {f.CT_STATE: (NEW, NEW)}
        # A denied segment from a client port to a server port starts no recovery.
        recoverable: tuple[Match, ...] = (
            {**new, f.TCP_SRC: SERVER_PORTS},
            {**new, f.TCP_SRC: CLIENT_PORTS, f.TCP_DST: CLIENT_PORTS},
            {f.CT_MARK: (UNCONFIRMED_MARK, UNCONFIRMED_MARK)},
        )
        for state in recoverable:
            match: Match = {**denied, **state, f.TCP_FLAGS: ack_only}
            yield Template(self.commit, FORGOTTEN, match, tenant_punt(Opcode.FORGOTTEN, self.commit))

    def _probe_reply_templates(self, tcp: Match) -> Iterator[Template]:
        """Yield the templates for a client's reply to a probe.

        A reset is dropped unless the ACL action is `reject`. Every other reply unblocks the connection.
        """
        reset: Match = {
            **tcp,
            f.TCP_FLAGS: (_RST, _RST),
            f.CT_MARK: (UNCONFIRMED_MARK, UNCONFIRMED_MARK | TOLD),
        }
        yield Template(self.commit, RESET, reset)
        clear_marks = [load(_mark_bit(ENDED), 0), load(_mark_bit(ASKED), 0)]
        resume = [ct(ZONE, commit=True, execute=clear_marks)]
        if not self.inbound:
            resume.append(record_commit_action())
        unconfirmed: Match = {**tcp, f.CT_MARK: (UNCONFIRMED_MARK, UNCONFIRMED_MARK)}
        yield Template(self.commit, CONFIRMED, unconfirmed, resume, goto=self.next)

    def _recreation_templates(self) -> Iterator[Template]:
        """Yield the flow templates that recreate a TCP connection's conntrack entry if it is missing.

        The new entry blocks traffic until the client confirms that the connection still exists.
        """
        outbound_flag = 0 if self.inbound else FROM_PORT
        mark = UNCONFIRMED_MARK | KNOWN | outbound_flag
        save_reject_flag = move(REJECTED, _mark_bit(TOLD))
        commit_unconfirmed = ct(ZONE, commit=True, execute=[load(MARKS, mark), save_reject_flag])
        not_yet_probed: Match = {ASKING: 1, f.CT_MARK: (0, ASKED)}
        recirculate = ct(ZONE, table=self.set)
        for ip in IPS:
            lost: Match = {**not_yet_probed, f.ETH_TYPE: ip, f.CT_STATE: (NEW, NEW)}
            yield Template(self.set, LOST, lost, [commit_unconfirmed, recirculate])
        # Drop the simulated packet if its connection is not new, because there is nothing to recreate.
        yield Template(self.set, ALREADY_TRACKED, not_yet_probed)

    def unanswered(self) -> Iterator[Template]:
        """Yield the flow template that blocks a TCP server's packets until its client replies to a probe."""
        unconfirmed_reply: Match = {f.CT_STATE: (RPL, RPL), f.CT_MARK: (UNCONFIRMED_MARK, UNCONFIRMED_MARK)}
        yield Template(self.acl, ENDED_PRIORITY + 1, unconfirmed_reply, [load(DENIED, 1)], self.commit)


FROM = Stage(ACL_SET_FROM, ACL_FROM, COMMIT_FROM, GATEWAY, inbound=False)
TO = Stage(ACL_SET_TO, ACL_TO, COMMIT_TO, QOS_TO, inbound=True)


def start_recovery(packet: PacketIn) -> Iterator[PacketOut]:
    """Start to restore a TCP connection that conntrack has lost.

    `packet` is a denied packet from the server. To find out whether the ACLs allow the connection, send a
    simulated client packet through them.
    """
    client_segment = build_reverse_segment(packet.data, PROBE_SEQUENCE_OFFSET)
    if client_segment is None:
        return
    # `packet` comes from the TCP server. If `packet` is outbound, the client is the remote side.
    client_is_remote = packet.table == COMMIT_FROM.id
    port = packet.in_port if client_is_remote else packet.register(OUT_PORT)
    registers = {bits: packet.register(bits) for bits in (NETWORK, ZONE, REJECTED)}
    registers[ASKING] = 1
    if client_is_remote:
        registers[OUT_PORT] = port
    actions = [load(bits, value) for bits, value in registers.items()]
    actions.append(ct(ZONE, table=ACL_SET_TO if client_is_remote else ACL_SET_FROM))
    yield PacketOut(client_segment, encoded(*actions), OFPP_CONTROLLER if client_is_remote else port)


def probe_client(packet: PacketIn) -> Iterator[PacketOut]:
    """Send a probe to a TCP client to check whether its connection is still open.

    If the ACL rules forbid the connection, send a TCP reset to the server instead.
    """
    probe = build_reverse_segment(packet.data)
    denied = packet.register(DENIED)
    client_is_remote = packet.table == COMMIT_TO.id
    port = packet.register(OUT_PORT) if client_is_remote else packet.in_port
    if probe is None:
        return
    if denied:
        frame = reject(probe)  # The reset replies to the probe, so it goes to the server.
        receiver_is_remote = not client_is_remote
    else:
        frame = probe
        receiver_is_remote = client_is_remote
    if frame is None:
        return
    network = {NETWORK: packet.register(NETWORK)}
    if receiver_is_remote:
        yield continue_in(GATEWAY, frame, network, in_port=port)
    else:
        yield continue_in(QOS_TO, frame, {**network, OUT_PORT: port})
