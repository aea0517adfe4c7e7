"""The OpenFlow tables in order. Each declares what it may match and set, and where packets may go from it.

`matches` and `sets` hold names of fields and of register bits. `sets` also holds what a flow may do to the
packet: 'output', and 'learn:<table>' for flows that the switch adds by itself. The encoder refuses the rest.
"""

from __future__ import annotations

from dataclasses import dataclass, field

from vswitchctl.pipeline.registers import GATEWAY_WORDS, NEXT_HOP_WORDS


@dataclass(frozen=True, slots=True)
class Table:
    """One table. next: names of the tables it may go or resubmit to. learned: the switch fills it itself."""

    id: int
    name: str
    matches: frozenset[str] = frozenset()
    sets: frozenset[str] = frozenset()
    next: frozenset[str] = frozenset()
    purpose: str = field(default="", compare=False)
    learned: bool = False


CLASSIFY = Table(
    0,
    "classify",
    matches=frozenset({"in_port", "vlan_vid", "tun_id", "dl_src", "dl_dst", "dl_type"}),
    sets=frozenset({"network", "learn", "no_flood", "vlan_vid", "mesh", "output", "learn:bpdus"})
    | {"dl_src", "dl_dst", "controller"},
    next=frozenset({"underlay", "bond", "lan_from", "port_security", "arp_nd", "qos_from", "ct_from"})
    | {"source_address"},
    purpose="port and VLAN tag, or number in the tunnel, decide the network; the tag comes off",
)
_ICMPV6 = frozenset({"dl_type", "nw_proto", "icmpv6_type", "icmpv6_code"})
_UDP = frozenset({"dl_type", "nw_proto", "udp_src", "udp_dst"})
UNDERLAY = Table(
    5,
    "underlay",
    matches=_ICMPV6 | _UDP | {"in_port"},
    sets=frozenset({"output"}),
    purpose="tunnels begin and end on the bridge with the device towards other hosts; it has no other table",
)
BOND = Table(
    6,
    "bond",
    sets=frozenset({"output"}),
    purpose="Open vSwitch's own switching between an uplink's bond and its bridge; it has no other table",
)
LAN_FROM = Table(
    7,
    "lan_from",
    matches=_ICMPV6 | {"in_port", "network", "dl_dst", "arp_op", "arp_tpa", "nd_target"},
    sets=frozenset({"dl_src", "dl_dst", "out_port"}),
    next=frozenset({"qos_from", "ct_from", "output"}),
    purpose="what comes for a gateway from a physical LAN, where each host has a MAC of its own for it",
)
PORT_SECURITY = Table(
    10,
    "port_security",
    matches=_ICMPV6
    | _UDP
    | {"in_port", "dl_src", "dl_dst", "arp_sha", "arp_spa", "nd_target", "nd_sll", "nd_tll"},
    sets=frozenset({"learn:refused_macs", "learn:bpdus"}),
    next=frozenset({"source_address", "arp_nd"}),
    purpose="an endpoint's own MAC, in the frame and inside ARP and ND; only servers and routers act as such",
)
SOURCE_ADDRESS = Table(
    11,
    "source_address",
    matches=_ICMPV6 | _UDP | {"in_port", "dl_src", "nw_src", "ipv6_src", "nw_dst", "ipv6_dst"},
    next=frozenset({"arp_nd"}),
    purpose="an endpoint's own IPv4 and IPv6 addresses",
)
REFUSED_MACS = Table(
    12,
    "refused_macs",
    matches=frozenset({"network", "dl_src"}),
    sets=frozenset({"out_port"}),
    purpose="other MACs that checked endpoints sent from, and by which port; no frame comes here",
    learned=True,
)
BPDUS = Table(
    13,
    "bpdus",
    matches=frozenset({"out_port"}),
    purpose="ports by which BPDUs of spanning tree came in; no frame comes here",
    learned=True,
)
ARP_ND = Table(
    20,
    "arp_nd",
    matches=_ICMPV6
    | _UDP
    | {"in_port", "network", "dl_dst", "arp_op", "arp_spa", "arp_tpa", "nd_target", "nd_sll"}
    | {"nw_dst", "ipv6_dst", "tcp_dst"},
    sets=frozenset({"dl_src", "dl_dst", "arp_op", "arp_sha", "arp_spa", "arp_tha", "arp_tpa", "output"})
    | {"mesh"}
    | {"ipv6_src", "ipv6_dst", "icmpv6_type", "nd_reserved", "nd_options_type", "scratch"},
    next=frozenset({"nd_answer", "qos_from"}),
    purpose="answers ARP requests and neighbour solicitations for declared addresses",
)
ND_ANSWER = Table(
    21,
    "nd_answer",
    matches=_ICMPV6,
    sets=frozenset({"nd_tll", "output"}),
    purpose="the end of an answer of neighbour discovery",
)
QOS_FROM = Table(
    30,
    "qos_from",
    matches=frozenset({"in_port", "dl_type"}),
    sets=frozenset({"meter", "ip_dscp", "queue"}),
    next=frozenset({"qos_from_packets", "storm", "ct_from"}),
    purpose="how much an interface may send, its queue, and the DSCP of it",
)
QOS_FROM_PACKETS = Table(
    31,
    "qos_from_packets",
    matches=frozenset({"in_port"}),
    sets=frozenset({"meter"}),
    next=frozenset({"storm", "ct_from"}),
    purpose="how many packets it may send, where its bits are limited, too",
)
STORM = Table(
    32,
    "storm",
    matches=frozenset({"in_port", "dl_dst"}),
    sets=frozenset({"meter"}),
    next=frozenset({"ct_from"}),
    purpose="how many broadcasts and multicasts a port may send",
)
_PUNTS = frozenset({"controller", "punt_reason"})
_RULE_MATCHES = frozenset(
    {"acl_set", "ct_state", "ct_mark", "conj_id", "dl_type", "nw_proto", "icmp_type", "icmpv6_type"}
    | {"tcp_dst", "udp_dst", "sctp_dst", "ip_frag", "ct_nw_proto", "ct_tp_src", "ct_tp_dst", "zone"}
)
_RULE_SETS = frozenset({"denied", "rejected", "conjunction", "ct", "ct_mark", "ct_clear", "scratch"}) | _PUNTS
_CT_MATCHES = _UDP | {"nw_dst", "icmp_type", "icmpv6_type", "mesh"}
_COMMIT_MATCHES = frozenset(
    {"zone", "denied", "rejected", "flooded", "asking", "ct_state", "ct_mark", "dl_type", "dl_dst"}
    | {"nw_proto", "tcp_dst", "tcp_flags", "udp_dst"}
)

CT_FROM = Table(
    40,
    "ct_from",
    matches=_CT_MATCHES | {"in_port"},
    sets=frozenset({"zone", "ct"}),
    next=frozenset({"acl_set_from", "gateway"}),
    purpose="what an interface with ACLs sends goes through conntrack in its own zone",
)
ACL_SET_FROM = Table(
    45,
    "acl_set_from",
    matches=frozenset({"in_port", "asking", "dl_type", "ct_state", "ct_mark"}),
    sets=frozenset({"acl_set", "ct", "ct_mark"}),
    next=frozenset({"acl_set_from", "acl_from", "gateway"}),
    purpose="which ACLs the interface has, asked once the packet is back from conntrack",
)
ACL_FROM = Table(
    50,
    "acl_from",
    matches=_RULE_MATCHES | {"nw_dst", "ipv6_dst", "dl_dst"},
    sets=_RULE_SETS,
    next=frozenset({"acl_set_from", "commit_from", "gateway", "punt"}),
    purpose="the rules for what an interface sends",
)
COMMIT_FROM = Table(
    55,
    "commit_from",
    matches=_COMMIT_MATCHES,
    sets=frozenset({"ct", "ct_mark", "remembered"}) | _PUNTS,
    next=frozenset({"gateway", "punt"}),
    purpose="commits allowed connections to conntrack, ends those denied since, answers rejected packets",
)
NAT_OUT_DONE = Table(
    57,
    "nat_out_done",
    matches=frozenset({"router", "network", "dl_type", "dl_dst", "nw_dst", "ct_state"}),
    sets=frozenset({"dl_src", "dl_dst", "in_port", "router"}),
    next=frozenset({"route", "next_hop", "ct_to"}),
    purpose="translated packets go on to the next hop, or back in where their destination is here",
)
NAT_IN_DONE = Table(
    58,
    "nat_in_done",
    matches=frozenset({"router", "ct_state"}),
    next=frozenset({"route"}),
    purpose="translated packets go on to their router, and what nothing translates ends here",
)
GATEWAY = Table(
    60,
    "gateway",
    matches=_ICMPV6
    | {"in_port", "network", "dl_dst", "arp_op", "arp_sha", "arp_spa", "arp_tpa"}
    | {"nd_target", "nd_sll", "nd_tll"},
    sets=frozenset({"router", "in_port", "out_port", "learn:next_hop_learned", "learn:floating_learned"})
    | {"routed_from"}
    | {"dl_src", "dl_dst", "arp_op", "arp_sha", "arp_spa", "arp_tha", "arp_tpa"}
    | {"ipv6_src", "ipv6_dst", "icmpv6_type", "nd_reserved", "nd_options_type", "scratch"},
    next=frozenset({"gateway_nd", "route", "l2_learning", "output"}),
    purpose="what is for a gateway: questions for its MAC are answered, packets go on to its router",
)
GATEWAY_ND = Table(
    61,
    "gateway_nd",
    matches=_ICMPV6,
    sets=frozenset({"nd_tll", "in_port", "out_port"}),
    next=frozenset({"output"}),
    purpose="the end of a gateway's answer of neighbour discovery",
)
ROUTE = Table(
    62,
    "route",
    matches=_ICMPV6
    | {
        "router",
        "network",
        "ip_frag",
        "nw_ttl",
        "nw_src",
        "nw_dst",
        "ipv6_src",
        "ipv6_dst",
        "icmp_type",
        "icmp_code",
    },
    sets=frozenset({"network", "in_port", "out_port", "dl_src", "dl_dst", "nw_src", "nw_dst", "nw_ttl"})
    | {"ipv6_src", "ipv6_dst", "icmp_type", "icmpv6_type", "ct_clear", "scratch", *_PUNTS}
    | {"too_large", "next_mtu", "remembered", "router"}
    | {bits.name for bits in (*GATEWAY_WORDS, *NEXT_HOP_WORDS)},
    next=frozenset({"mtu", "neighbour", "floating", "nat_in", "l2_lookup", "ct_to", "acl_set_to", "punt"}),
    purpose="the longest prefix decides the next network; echo requests to a gateway are answered",
)
MTU = Table(
    63,
    "mtu",
    matches=frozenset({"router", "network", "dl_type", "nw_dst", "ipv6_dst", "too_large"}),
    sets=frozenset({"network", "in_port", "dl_src", "dl_dst", "nw_ttl", *_PUNTS})
    | {bits.name for bits in (*GATEWAY_WORDS, *NEXT_HOP_WORDS)},
    next=frozenset({"neighbour", "floating", "l2_lookup", "punt"}),
    purpose="what does not fit into the next network ends here, and its sender is told",
)
NEIGHBOUR = Table(
    64,
    "neighbour",
    matches=frozenset({"network", "dl_type", "nw_dst", "ipv6_dst"}),
    sets=frozenset({"dl_dst", *(bits.name for bits in NEXT_HOP_WORDS)}),
    next=frozenset({"floating", "l2_lookup"}),
    purpose="the MAC of an address in the next network",
)
FLOATING = Table(
    65,
    "floating",
    matches=frozenset({"network", "dl_type", *(bits.name for bits in NEXT_HOP_WORDS)}),
    sets=frozenset({"dl_dst", "next_hop_mac", *(bits.name for bits in GATEWAY_WORDS)}),
    next=frozenset({"floating_learned", "floating_known"}),
    purpose="addresses that move between interfaces",
)
FLOATING_LEARNED = Table(
    66,
    "floating_learned",
    matches=frozenset({"network", "dl_type", *(bits.name for bits in NEXT_HOP_WORDS)}),
    sets=frozenset({"dl_dst", "next_hop_mac"}),
    purpose="the MAC that announced such an address last",
    learned=True,
)
FLOATING_KNOWN = Table(
    67,
    "floating_known",
    matches=frozenset({"next_hop_mac"}),
    sets=_PUNTS,
    next=frozenset({"l2_lookup", "punt"}),
    purpose="has the daemon ask where none did, or none did lately",
)
NAT_IN = Table(
    68,
    "nat_in",
    matches=frozenset({"router", "dl_type", "nw_src", "nw_dst", "nw_proto"})
    | {f"{protocol}_{side}" for protocol in ("tcp", "udp", "sctp") for side in ("src", "dst")},
    sets=frozenset({"zone", "ct_clear", "ct"}),
    next=frozenset({"nat_in_done"}),
    purpose="what comes to an outer address of a router gets its destination inside",
)
L2_LEARNING = Table(
    70,
    "l2_learning",
    matches=frozenset({"learn", "network", "in_port", "dl_src"}),
    sets=frozenset({"learn:l2_learned"}),
    next=frozenset({"l2_lookup"}),
    purpose="the switch itself learns sources behind ports where not every endpoint is declared",
)
L2_LOOKUP = Table(
    80,
    "l2_lookup",
    matches=frozenset({"network", "dl_src", "dl_dst", "in_port"}),
    sets=frozenset({"out_port", "router"}),
    next=frozenset({"l2_learned", "flood", "unknown_storm", "next_hop", "nat_out", "ct_to"}),
    purpose="network and destination MAC choose the port",
)
L2_LEARNED = Table(
    81,
    "l2_learned",
    matches=frozenset({"network", "dl_dst"}),
    sets=frozenset({"out_port"}),
    purpose="what l2_learning learned; consulted by resubmit where no declared endpoint matched",
    learned=True,
)
FLOOD = Table(
    82,
    "flood",
    matches=frozenset({"network", "out_port", "no_flood", "flood_part", "mesh"}),
    sets=frozenset({"out_port", "flood_part", "flooded"}),
    next=frozenset({"flood", "ct_to", "qos_to", "output"}),
    purpose="with no port chosen, a copy for each port of the network's broadcast tree",
)
UNKNOWN_STORM = Table(
    83,
    "unknown_storm",
    matches=frozenset({"in_port", "out_port"}),
    sets=frozenset({"meter"}),
    next=frozenset({"flood", "ct_to"}),
    purpose="how many frames to unknown destinations a port may send",
)
NEXT_HOP = Table(
    84,
    "next_hop",
    matches=frozenset({"network", "dl_src", "dl_dst"}),
    sets=frozenset(bits.name for bits in (*GATEWAY_WORDS, *NEXT_HOP_WORDS)),
    next=frozenset({"next_hop_learned", "next_hop_known"}),
    purpose="what leaves to a router behind an uplink that was found by asking",
)
NEXT_HOP_LEARNED = Table(
    85,
    "next_hop_learned",
    matches=frozenset({"network", "dl_dst"}),
    sets=frozenset({"dl_dst", "next_hop_mac"}),
    purpose="the MAC that it said it has",
    learned=True,
)
NEXT_HOP_KNOWN = Table(
    86,
    "next_hop_known",
    matches=frozenset({"next_hop_mac"}),
    sets=_PUNTS,
    next=frozenset({"ct_to", "punt"}),
    purpose="has the daemon ask where that is not known, or was not heard lately",
)
NAT_OUT = Table(
    87,
    "nat_out",
    matches=frozenset(
        {"router", "dl_type", "nw_src", "nw_proto", "tcp_flags", "tcp_src", "udp_src", "sctp_src"}
    ),
    sets=frozenset({"zone", "ct_clear", "ct"}),
    next=frozenset({"nat_out_done", "ct_to"}),
    purpose="what leaves a router to an outer network gets its source there",
)
CT_TO = Table(
    90,
    "ct_to",
    matches=_CT_MATCHES | {"in_port", "out_port"},
    sets=frozenset({"zone", "ct", "denied", "rejected"}),
    next=frozenset({"acl_set_to", "qos_to"}),
    purpose="what goes to an interface with ACLs goes through conntrack in its own zone",
)
ACL_SET_TO = Table(
    95,
    "acl_set_to",
    matches=frozenset({"out_port", "asking", "dl_type", "ct_state", "ct_mark"}),
    sets=frozenset({"acl_set", "ct", "ct_mark"}),
    next=frozenset({"acl_set_to", "acl_to", "qos_to"}),
    purpose="which ACLs the interface has, asked once the packet is back from conntrack",
)
ACL_TO = Table(
    100,
    "acl_to",
    matches=_RULE_MATCHES | {"remembered", "nw_src", "ipv6_src", "dl_src"},
    sets=_RULE_SETS,
    next=frozenset({"acl_set_to", "commit_to", "qos_to", "punt"}),
    purpose="the rules for what goes to an interface",
)
COMMIT_TO = Table(
    105,
    "commit_to",
    matches=_COMMIT_MATCHES,
    sets=frozenset({"ct", "ct_mark"}) | _PUNTS,
    next=frozenset({"qos_to", "punt"}),
    purpose="commits allowed connections to conntrack, ends those denied since, answers rejected packets",
)
QOS_TO = Table(
    110,
    "qos_to",
    matches=frozenset({"in_port", "out_port"}),
    sets=frozenset({"meter"}),
    next=frozenset({"qos_to_packets", "output"}),
    purpose="how much goes to an interface",
)
QOS_TO_PACKETS = Table(
    111,
    "qos_to_packets",
    matches=frozenset({"out_port"}),
    sets=frozenset({"meter"}),
    next=frozenset({"output"}),
    purpose="how many packets go to it, where its bits are limited, too",
)
OUTPUT = Table(
    120,
    "output",
    matches=frozenset({"network", "out_port", "mesh", "dl_dst", "dl_type", "nw_proto", "udp_dst"}),
    sets=frozenset({"output", "vlan_vid", "tun_id"}),
    next=frozenset({"lan_to"}),
    purpose="the port's form of the network, tagged or not, or its number in a tunnel, and out",
)
LAN_TO = Table(
    121,
    "lan_to",
    matches=_ICMPV6 | {"network", "out_port", "dl_src", "dl_dst", "arp_op", "arp_tpa"},
    sets=frozenset({"output", "vlan_vid", "dl_src", "arp_sha", "arp_spa", "ipv6_src", "nd_sll", "nd_tll"}),
    purpose="out to a physical LAN, where a gateway's frames get the MAC that this host has for it",
)
PUNT = Table(
    125,
    "punt",
    matches=frozenset({"network", "routed_from"}),
    sets=frozenset({"controller"}),
    purpose="sends a copy of the packet to the daemon, limited by the meter of the packet's tenant",
)

TABLES: tuple[Table, ...] = (
    *(CLASSIFY, UNDERLAY, BOND, LAN_FROM, PORT_SECURITY, SOURCE_ADDRESS, REFUSED_MACS, BPDUS),
    *(ARP_ND, ND_ANSWER),
    *(QOS_FROM, QOS_FROM_PACKETS, STORM),
    *(CT_FROM, ACL_SET_FROM, ACL_FROM, COMMIT_FROM),
    *(NAT_OUT_DONE, NAT_IN_DONE),
    *(GATEWAY, GATEWAY_ND, ROUTE, MTU, NEIGHBOUR),
    *(FLOATING, FLOATING_LEARNED, FLOATING_KNOWN, NAT_IN),
    *(L2_LEARNING, L2_LOOKUP, L2_LEARNED, FLOOD, UNKNOWN_STORM),
    *(NEXT_HOP, NEXT_HOP_LEARNED, NEXT_HOP_KNOWN, NAT_OUT),
    *(CT_TO, ACL_SET_TO, ACL_TO, COMMIT_TO),
    *(QOS_TO, QOS_TO_PACKETS, OUTPUT, LAN_TO, PUNT),
)

BY_ID: dict[int, Table] = {table.id: table for table in TABLES}
LEARNED_IDS: frozenset[int] = frozenset(table.id for table in TABLES if table.learned)

RULE_TABLES = frozenset({ACL_FROM.id, ACL_TO.id})
"""The tables of ACL rules, and so of their hit counts: of a conjunction its verdict alone counts."""
