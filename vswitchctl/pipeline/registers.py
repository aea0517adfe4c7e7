"""The names of all register bits that the pipeline uses.

All registers are 0 when a packet enters the pipeline, so 0 always means "not decided yet".
"""

from __future__ import annotations

from dataclasses import dataclass

from vswitchctl.pipeline.fields import METADATA, REG, Field

__all__ = [
    "ACL_SET",
    "ARP_LEARNED",
    "ASKING",
    "DENIED",
    "FLOODED",
    "FLOOD_PART",
    "GATEWAY_WORDS",
    "LEARN",
    "MESH",
    "METADATA",
    "NAT_IN_REPEATED",
    "NAT_OUT_REPEATED",
    "NETWORK",
    "NEXT_HOP_MAC",
    "NEXT_HOP_WORDS",
    "NEXT_MTU",
    "NO_FLOOD",
    "OUT_PORT",
    "PUNT_REASON",
    "PUNT_RULE",
    "REG",
    "REGISTERS",
    "REJECTED",
    "REMEMBERED",
    "ROUTED_FROM",
    "ROUTER",
    "SCRATCH",
    "TOO_LARGE",
    "ZONE",
    "Bits",
]


@dataclass(frozen=True, slots=True)
class Bits:
    """A range of `width` bits in a field, starting at `offset`. Bit 0 is the least significant bit."""

    field: Field
    offset: int
    width: int
    name: str

    @property
    def mask(self) -> int:
        """Return the mask that selects this bit range in its field."""
        return ((1 << self.width) - 1) << self.offset


NETWORK = Bits(REG[0], 0, 16, "network")
"""The number (tag) of the packet's network. Links between bridges use this number as the VLAN ID."""

OUT_PORT = Bits(REG[1], 0, 32, "out_port")
"""The OpenFlow port through which the packet will leave the bridge."""

LEARN = Bits(REG[2], 0, 1, "learn")
"""This bit is set if the switch may learn the packet's source MAC address on the ingress port."""

NO_FLOOD = Bits(REG[2], 1, 1, "no_flood")
"""This bit forbids flooding. It is set if the packet came from a link outside the broadcast tree."""

FLOOD_PART = Bits(REG[2], 8, 8, "flood_part")
"""The number of flooding flows that the packet has passed, if a network has too many ports for one flow."""

MESH = Bits(REG[2], 16, 8, "mesh")
"""The number of the overlay from which the packet arrived, or 0 if the packet came through no tunnel.

The special value SERVICE marks the traffic of a DHCP and DNS service.
"""

ZONE = Bits(REG[3], 0, 16, "zone")
"""The conntrack zone of the packet's ingress port, output port or NAT router."""

DENIED = Bits(REG[3], 16, 1, "denied")
"""This bit is set if an ACL rule denies the packet, or if no rule allows the packet."""

ACL_SET = Bits(REG[4], 0, 32, "acl_set")
"""The number of the ACL set that checks the packet at its ingress port or output port."""

ROUTER = Bits(REG[7], 0, 32, "router")
"""The number of the router that handles the packet."""

GATEWAY_WORDS = tuple(Bits(REG[12 + number], 0, 32, f"gateway{number}") for number in range(4))
"""The four registers that hold the IP address of the packet's gateway, most significant word first.

An IPv4 address uses only the first register.
"""

NEXT_HOP_WORDS = tuple(Bits(REG[8 + number], 0, 32, f"next_hop{number}") for number in range(4))
"""The four registers that hold the packet's next hop or virtual IP, most significant word first.

An IPv4 address uses only the first register.
"""

NEXT_HOP_MAC = Bits(REG[2], 2, 2, "next_hop_mac")
"""The state of the next hop's MAC address: 0 is unknown, 1 is stale, and 2 is recently learned."""

ARP_LEARNED = Bits(REG[2], 4, 1, "arp_learned")
"""This bit is set after table gateway has learned the sender of an ARP packet and resubmitted the packet."""

SCRATCH = Bits(METADATA, 0, 48, "scratch")
"""Temporary storage, for example to swap two MAC addresses."""

REJECTED = Bits(REG[5], 0, 1, "rejected")
"""This bit is set if an ACL rule rejects the packet. The sender then gets a TCP reset or an ICMP error."""

FLOODED = Bits(REG[5], 1, 1, "flooded")
"""This bit is set in the copies of a flooded packet, whose output port may not be the real destination."""

TOO_LARGE = Bits(REG[5], 2, 1, "too_large")
"""This bit is set if the packet exceeds the MTU of the network that it is routed to."""

REMEMBERED = Bits(REG[5], 3, 2, "remembered")
"""These bits record whether the packet's connection exists in the sender's conntrack zone.

The value is 1 if this packet committed the connection, 2 if an earlier packet did, and 0 if the connection is
unknown.
"""

ASKING = Bits(REG[5], 5, 1, "asking")
"""This bit marks a packet that the daemon created to check a lost TCP connection against the ACL rules."""

NAT_OUT_REPEATED = Bits(REG[5], 6, 1, "nat_out_repeated")
NAT_IN_REPEATED = Bits(REG[5], 7, 1, "nat_in_repeated")
"""These bits are set after nat_out_done or nat_in_done has sent the packet through conntrack again."""

NEXT_MTU = Bits(REG[5], 16, 16, "next_mtu")
"""The MTU of the network that the packet is routed to."""

PUNT_REASON = Bits(REG[6], 0, 16, "punt_reason")
"""The table that sends a copy of the packet to the daemon (high byte), and the opcode (low byte)."""

ROUTED_FROM = Bits(REG[6], 16, 16, "routed_from")
"""The network in which the packet was sent to a gateway. It is 0 if this bridge has not routed the packet."""

PUNT_RULE = Bits(METADATA, 0, 64, SCRATCH.name)
"""The cookie of the ACL rule that sends a packet to the daemon for logging. It overlaps `SCRATCH`."""

REGISTERS: dict[str, Bits] = {
    bits.name: bits
    for bits in (
        *(NETWORK, OUT_PORT, LEARN, NO_FLOOD, FLOOD_PART, MESH, ZONE, DENIED, ACL_SET),
        *(ROUTER, *GATEWAY_WORDS, *NEXT_HOP_WORDS, NEXT_HOP_MAC, SCRATCH, REJECTED, FLOODED),
        *(TOO_LARGE, REMEMBERED, ASKING, NEXT_MTU, PUNT_REASON, ROUTED_FROM, ARP_LEARNED),
        *(NAT_OUT_REPEATED, NAT_IN_REPEATED),
    )
}
