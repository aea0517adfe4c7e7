"""Every register bit of the pipeline, named once.

Registers are 0 when a packet enters, so 0 always means "not decided yet".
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
    """`width` bits of a field from bit `offset` (0 is the least significant)."""

    field: Field
    offset: int
    width: int
    name: str

    @property
    def mask(self) -> int:
        """The bits' mask in the whole field."""
        return ((1 << self.width) - 1) << self.offset


NETWORK = Bits(REG[0], 0, 16, "network")
"""The tag of the network that the packet belongs to; on links between bridges it is the VLAN id."""

OUT_PORT = Bits(REG[1], 0, 32, "out_port")
"""The OpenFlow port that the lookup chose."""

LEARN = Bits(REG[2], 0, 1, "learn")
"""1: the source behind this port may be learned."""

NO_FLOOD = Bits(REG[2], 1, 1, "no_flood")
"""1: came over a link outside the network's broadcast tree, so it must never be flooded."""

FLOOD_PART = Bits(REG[2], 8, 8, "flood_part")
"""How many parts of a flood are done, where its ports do not fit one flow."""

MESH = Bits(REG[2], 16, 8, "mesh")
"""The overlay of the tunnel that the packet came by; 0 for none."""

ZONE = Bits(REG[3], 0, 16, "zone")
"""The conntrack zone of the port that the packet came from, or is about to leave by."""

DENIED = Bits(REG[3], 16, 1, "denied")
"""1: a rule, or the lack of one, denies the packet."""

ACL_SET = Bits(REG[4], 0, 32, "acl_set")
"""The ACLs of that port, as a number."""

ROUTER = Bits(REG[7], 0, 32, "router")
"""The router that a packet was sent to, as a number."""

GATEWAY_WORDS = tuple(Bits(REG[12 + number], 0, 32, f"gateway{number}") for number in range(4))
"""Address of the gateway that a packet was sent to, first word first; one of IPv4 is the first word."""

NEXT_HOP_WORDS = tuple(Bits(REG[8 + number], 0, 32, f"next_hop{number}") for number in range(4))
"""Address of the router behind an uplink, or the floating one, that a packet goes to, likewise."""

NEXT_HOP_MAC = Bits(REG[2], 2, 2, "next_hop_mac")
"""Whether the MAC of that address is known: 0 not, 1 learned long ago, 2 learned lately."""

ARP_LEARNED = Bits(REG[2], 4, 1, "arp_learned")
"""1: table gateway has learned the sender of this ARP packet, and now looks up the packet again."""

SCRATCH = Bits(METADATA, 0, 48, "scratch")
"""Temporary storage, as for a MAC address while two are swapped."""

REJECTED = Bits(REG[5], 0, 1, "rejected")
"""1: a rule rejects the packet, so its sender gets a TCP reset or ICMP error."""

FLOODED = Bits(REG[5], 1, 1, "flooded")
"""1: a copy of a flood, so the packet may not be for the port that it goes to."""

TOO_LARGE = Bits(REG[5], 2, 1, "too_large")
"""1: the packet is over the MTU of the network that it is routed to."""

REMEMBERED = Bits(REG[5], 3, 2, "remembered")
"""Not 0: conntrack knows the connection that the sender opened with this packet (1), or before it (2)."""

ASKING = Bits(REG[5], 5, 1, "asking")
"""1: the daemon made the packet, to match a connection that conntrack has lost against the rules."""

NAT_OUT_REPEATED = Bits(REG[5], 6, 1, "nat_out_repeated")
NAT_IN_REPEATED = Bits(REG[5], 7, 1, "nat_in_repeated")
"""1: nat_out_done or nat_in_done has sent the packet through conntrack a second time."""

NEXT_MTU = Bits(REG[5], 16, 16, "next_mtu")
"""The MTU of the network that the packet is routed to."""

PUNT_REASON = Bits(REG[6], 0, 16, "punt_reason")
"""The table that sends a copy of the packet to the daemon (high byte), and the opcode (low byte)."""

ROUTED_FROM = Bits(REG[6], 16, 16, "routed_from")
"""The network in which the packet was sent to a gateway. It is 0 if this bridge has not routed the packet."""

PUNT_RULE = Bits(METADATA, 0, 64, SCRATCH.name)
"""The whole field of `SCRATCH`. It holds the cookie of an ACL rule while the rule punts a logged packet."""

REGISTERS: dict[str, Bits] = {
    bits.name: bits
    for bits in (
        *(NETWORK, OUT_PORT, LEARN, NO_FLOOD, FLOOD_PART, MESH, ZONE, DENIED, ACL_SET),
        *(ROUTER, *GATEWAY_WORDS, *NEXT_HOP_WORDS, NEXT_HOP_MAC, SCRATCH, REJECTED, FLOODED),
        *(TOO_LARGE, REMEMBERED, ASKING, NEXT_MTU, PUNT_REASON, ROUTED_FROM, ARP_LEARNED),
        *(NAT_OUT_REPEATED, NAT_IN_REPEATED),
    )
}
