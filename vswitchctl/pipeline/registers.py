"""Define names for the OpenFlow register bits that the pipeline uses.

All registers are 0 when a packet enters the pipeline, so 0 always means "not set yet".
"""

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
    "STATELESS_DENIED",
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


NETWORK = Bits(REG[0], offset=0, width=16, name="network")
"""The ID of the packet's virtual network. It is also the VLAN ID on links between bridges."""

OUT_PORT = Bits(REG[1], offset=0, width=32, name="out_port")
"""The OpenFlow port through which the packet will leave the bridge."""

LEARN = Bits(REG[2], offset=0, width=1, name="learn")
"""This bit is set if the switch may learn the packet's source MAC address on the ingress port."""

NO_FLOOD = Bits(REG[2], offset=1, width=1, name="no_flood")
"""This bit prevents the packet from being flooded, to avoid a loop.

The bit is set if the packet arrived on a link outside the network's spanning tree.
"""

FLOOD_PART = Bits(REG[2], offset=8, width=8, name="flood_part")
"""The index of the next batch of ports to flood the packet to.

Flooding is split into batches if a network has too many ports for one OpenFlow flow.
"""

MESH = Bits(REG[2], offset=16, width=8, name="mesh")
"""The ID of the tunnel mesh that the packet arrived from, or 0 if it did not come from a tunnel.

The special value 0xFF means that the packet comes from or goes to the built-in DHCP and DNS service.
"""

ZONE = Bits(REG[3], offset=0, width=16, name="zone")
"""The conntrack zone of the packet's ingress port, output port or NAT router."""

DENIED = Bits(REG[3], offset=16, width=1, name="denied")
"""This bit is set if an ACL rule denies the packet, or if no rule allows the packet."""

STATELESS_DENIED = Bits(REG[3], offset=17, width=1, name="stateless_denied")
"""This bit is set if a stateless rule denies the packet, and an interface in audit mode uses that rule."""

ACL_SET = Bits(REG[4], offset=0, width=32, name="acl_set")
"""The ID of the set of ACLs that is attached to the packet's ingress or output port."""

ROUTER = Bits(REG[7], offset=0, width=32, name="router")
"""The number of the router that handles the packet."""

GATEWAY_WORDS = tuple(
    Bits(REG[12 + number], offset=0, width=32, name=f"gateway{number}") for number in range(4)
)
"""The four registers that hold the IP address of the packet's gateway, most significant word first.

An IPv4 address uses only the first register.
"""

NEXT_HOP_WORDS = tuple(
    Bits(REG[8 + number], offset=0, width=32, name=f"next_hop{number}") for number in range(4)
)
"""These four registers hold the IP address whose MAC address is being looked up.

The most significant 32 bits come first. An IPv4 address uses only the first register.
"""

NEXT_HOP_MAC = Bits(REG[2], offset=2, width=2, name="next_hop_mac")
"""Whether the next hop's MAC address is unknown (0), stale (1) or recently learned (2)."""

ARP_LEARNED = Bits(REG[2], offset=4, width=1, name="arp_learned")
"""This bit is set after the switch has learned the sender's address from ARP or neighbour discovery.

Such a packet passes through the learning table twice. The bit makes the second pass skip the learning.
"""

FIRST_PATH = Bits(REG[2], offset=5, width=1, name="first_path")
"""This bit is set if the packet must take the first of several equal paths."""

ORIGIN = Bits(REG[2], offset=6, width=2, name="origin")
"""Where a routed packet comes from, as an `Origin` of `model/open_networks.py`."""

TO_UNDECLARED = Bits(REG[2], offset=24, width=1, name="to_undeclared")
"""This bit is set if the topology does not declare the destination address of a routed packet."""

MADE_BROADCAST = Bits(REG[2], offset=25, width=1, name="made_broadcast")
"""This bit is set if table gateway has turned a reply into a broadcast, which storm control has not seen."""

SCRATCH = Bits(METADATA, offset=0, width=48, name="scratch")
"""Temporary storage, for example to swap two MAC addresses."""

REJECTED = Bits(REG[5], offset=0, width=1, name="rejected")
"""This bit is set if an ACL rule rejects the packet. The sender then gets a TCP reset or an ICMP error."""

FLOODED = Bits(REG[5], offset=1, width=1, name="flooded")
"""This bit is set if the packet is being flooded, so the output port may not be its destination."""

TOO_LARGE = Bits(REG[5], offset=2, width=1, name="too_large")
"""This bit is set if the packet exceeds the MTU of the network that it is routed to."""

REMEMBERED = Bits(REG[5], offset=3, width=2, name="remembered")
"""These bits show whether the packet has a conntrack entry in the zone of its ingress port.

The value is 0 for no entry, 1 for a newly created entry, and 2 for an existing entry.
"""

ASKING = Bits(REG[5], offset=5, width=1, name="asking")
"""This bit marks a TCP probe with which the daemon tests the ACLs.

Before the daemon restores a lost conntrack entry, it sends a probe to confirm that the connection is allowed.
"""

# These bits are set when a packet goes through conntrack a second time after NAT.
# One bit is for outbound NAT, and the other is for inbound NAT.
NAT_OUT_REPEATED = Bits(REG[5], offset=6, width=1, name="nat_out_repeated")
NAT_IN_REPEATED = Bits(REG[5], offset=7, width=1, name="nat_in_repeated")


ROUTED_DHCP = Bits(REG[5], offset=8, width=1, name="routed_dhcp")
"""This bit is set if a DHCP message comes from or goes to a gateway, so that the ACLs apply to it."""

DNS_NAME = Bits(REG[11], offset=1, width=31, name="dns_name")
"""The number of the DNS name that allows the packet's destination, or 0.

Only the outbound ACL stage uses it, so it shares its register with the last word of the next hop.
"""

DNS_UNLABELLED = Bits(REG[5], offset=9, width=1, name="dns_unlabelled")
"""This bit is set if `DNS_NAME` must still be stored in the label of the packet's connection."""

DNS_LABELLED = Bits(REG[5], offset=10, width=1, name="dns_labelled")
"""This bit is set if `DNS_NAME` comes from the label of the packet's connection."""

# While the switch checks whether the packet's destination belongs to a DNS name of an ACL rule, these bits
# identify that name and that rule. They overwrite `SCRATCH`, and therefore share its name.
DNS_CANDIDATE = Bits(METADATA, offset=0, width=31, name=SCRATCH.name)
DNS_RULE = Bits(METADATA, offset=32, width=16, name=SCRATCH.name)

HAIRPIN_FROM = Bits(REG[5], offset=11, width=2, name="hairpin_from")
"""The table that has sent the packet to table hairpin: 1 is nat_out_done, and 2 is ct_to."""

HAIRPIN_PORT = Bits(METADATA, offset=0, width=16, name=SCRATCH.name)
"""In the rules behind NAT, the destination port with which a request would reach its receiver."""

HAIRPIN_REPLY_FROM = Bits(REG[5], offset=14, width=2, name="hairpin_reply_from")
"""The table that has sent the packet to table hairpin_reply: 1 is nat_in_done, and 2 is ct_to."""

SERVED_BY_HOST = Bits(REG[5], offset=13, width=1, name="served_by_host")
"""This bit is set if the packet's destination has lately reached its source port through the host."""

NEXT_MTU = Bits(REG[5], offset=16, width=16, name="next_mtu")
"""The MTU of the network that the packet is routed to."""

PUNT_REASON = Bits(REG[6], offset=0, width=16, name="punt_reason")
"""The register bits that tell the daemon where a packet-in came from and why.

The high byte is the OpenFlow table number, and the low byte is the reason code.
"""

ROUTED_FROM = Bits(REG[6], offset=16, width=16, name="routed_from")
"""The ID of a routed packet's source network, or 0 if this bridge did not route the packet."""

PUNT_RULE = Bits(METADATA, offset=0, width=64, name=SCRATCH.name)
"""The cookie of the ACL rule that sent a packet to the daemon for logging.

The cookie is stored in the OpenFlow metadata field, so it overwrites `SCRATCH`.
"""

REGISTERS: dict[str, Bits] = {
    bits.name: bits
    for bits in (
        NETWORK,
        OUT_PORT,
        LEARN,
        NO_FLOOD,
        FLOOD_PART,
        MESH,
        ZONE,
        DENIED,
        ACL_SET,
        ROUTER,
        *GATEWAY_WORDS,
        *NEXT_HOP_WORDS,
        NEXT_HOP_MAC,
        SCRATCH,
        REJECTED,
        FLOODED,
        TOO_LARGE,
        REMEMBERED,
        ASKING,
        NEXT_MTU,
        PUNT_REASON,
        ROUTED_FROM,
        ARP_LEARNED,
        FIRST_PATH,
        ORIGIN,
        TO_UNDECLARED,
        MADE_BROADCAST,
        NAT_OUT_REPEATED,
        NAT_IN_REPEATED,
        STATELESS_DENIED,
        ROUTED_DHCP,
        DNS_UNLABELLED,
        DNS_LABELLED,
        HAIRPIN_FROM,
        HAIRPIN_REPLY_FROM,
        SERVED_BY_HOST,
    )
}
