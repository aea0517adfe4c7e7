"""The IP protocols that topology files and Open vSwitch know by name, with their IANA numbers."""

ICMP = 1
TCP = 6
UDP = 17
ICMPV6 = 58
SCTP = 132

PROTOCOLS_WITH_PORTS = {"tcp": TCP, "udp": UDP, "sctp": SCTP}
PROTOCOL_NUMBERS = {**PROTOCOLS_WITH_PORTS, "icmp": ICMP, "icmpv6": ICMPV6}
PROTOCOL_NAMES = {number: name for name, number in PROTOCOL_NUMBERS.items()}
