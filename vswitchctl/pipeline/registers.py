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
"""This bit is set if flooding the packet could cause a loop.

That is the case if the packet arrived on a link that is not part of the broadcast tree.
"""

FLOOD_PART = Bits(REG[2], 8, 8, "flood_part")
"""The index of the next batch of ports to flood the packet to.

Flooding is split into batches if a network has too many ports for one OpenFlow flow.
"""

MESH = Bits(REG[2], 16, 8, "mesh")
"""The ID of the overlay (tunnel mesh) that the packet arrived from, or 0 if it was not tunnelled.

The reserved value 0xFF marks traffic to and from a network's DHCP and DNS service.
"""

ZONE = Bits(REG[3], 0, 16, "zone")
"""The conntrack zone of the packet's ingress port, output port or NAT router."""

DENIED = Bits(REG[3], 16, 1, "denied")
"""This bit is set if an ACL rule denies the packet, or if no rule allows the packet."""

ACL_SET = Bits(REG[4], 0, 32, "acl_set")
"""The ID of the set of ACLs to check the packet against. The ingress or output port selects the set."""

ROUTER = Bits(REG[7], 0, 32, "router")
"""The number of the router that handles the packet."""

GATEWAY_WORDS = tuple(Bits(REG[12 + number], 0, 32, f"gateway{number}") for number in range(4))
"""The four registers that hold the IP address of the packet's gateway, most significant word first.

An IPv4 address uses only the first register.
"""

NEXT_HOP_WORDS = tuple(Bits(REG[8 + number], 0, 32, f"next_hop{number}") for number in range(4))
"""The four registers that hold the IP address of the next hop or virtual IP during a MAC lookup.

The most significant word comes first. An IPv4 address uses only the first register.
"""

NEXT_HOP_MAC = Bits(REG[2], 2, 2, "next_hop_mac")
"""The state of the next hop's MAC address: 0 is unknown, 1 is stale, and 2 is recently learned."""

ARP_LEARNED = Bits(REG[2], 4, 1, "arp_learned")
"""This bit is set once the `gateway` table has learned the sender's address from an ARP packet.

The packet then passes through the table again, and the bit prevents learning the address twice.
"""

SCRATCH = Bits(METADATA, 0, 48, "scratch")
"""Temporary storage, for example to swap two MAC addresses."""

REJECTED = Bits(REG[5], 0, 1, "rejected")
"""This bit is set if an ACL rule rejects the packet. The sender then gets a TCP reset or an ICMP error."""

FLOODED = Bits(REG[5], 1, 1, "flooded")
"""This bit marks a flooded copy of a packet. The copy may go to a port that it is not addressed to."""

TOO_LARGE = Bits(REG[5], 2, 1, "too_large")
"""This bit is set if the packet exceeds the MTU of the network that it is routed to."""

REMEMBERED = Bits(REG[5], 3, 2, "remembered")
"""These bits show whether conntrack knows the packet's connection in the sending port's zone.

0 means that there is no conntrack entry. 1 means that this packet created the entry. 2 means that an earlier
packet created it.
"""

ASKING = Bits(REG[5], 5, 1, "asking")
"""This bit marks a TCP probe that the daemon sent.

If conntrack loses a connection, the daemon sends a probe to check whether the ACLs allow that connection.
"""

NAT_OUT_REPEATED = Bits(REG[5], 6, 1, "nat_out_repeated")
NAT_IN_REPEATED = Bits(REG[5], 7, 1, "nat_in_repeated")
"""These bits record that the packet has made a second conntrack pass after outbound or inbound NAT."""

NEXT_MTU = Bits(REG[5], 16, 16, "next_mtu")
"""The MTU of the network that the packet is routed to."""

PUNT_REASON = Bits(REG[6], 0, 16, "punt_reason")
"""The register bits that tell the daemon where a packet-in came from and why.

The high byte is the OpenFlow table number, and the low byte is the reason code.
"""

ROUTED_FROM = Bits(REG[6], 16, 16, "routed_from")
"""The ID of the network that the packet was in before routing, or 0 if this bridge did not route it."""

PUNT_RULE = Bits(METADATA, 0, 64, SCRATCH.name)
"""The field that holds an ACL rule's flow cookie when a packet is sent to the daemon for logging.

This field overlaps `SCRATCH`, because both are stored in the OpenFlow metadata field.
"""

REGISTERS: dict[str, Bits] = {
    bits.name: bits
    for bits in (
        *(NETWORK, OUT_PORT, LEARN, NO_FLOOD, FLOOD_PART, MESH, ZONE, DENIED, ACL_SET),
        *(ROUTER, *GATEWAY_WORDS, *NEXT_HOP_WORDS, NEXT_HOP_MAC, SCRATCH, REJECTED, FLOODED),
        *(TOO_LARGE, REMEMBERED, ASKING, NEXT_MTU, PUNT_REASON, ROUTED_FROM, ARP_LEARNED),
        *(NAT_OUT_REPEATED, NAT_IN_REPEATED),
    )
}
