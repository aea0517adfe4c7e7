"""Build the tc filter that lets the host receive only the packets for the addresses of a host port.

Linux accepts a packet for any of its addresses on any device, and routes the other packets if forwarding is
on. It also takes routes from router advertisements. Without this filter, an ACL that opens one port would
therefore open it on every address of the host, and on every machine that the host can reach.
"""

import struct
from collections.abc import Iterable, Iterator
from ipaddress import IPv4Address, IPv6Address, ip_interface

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line
from vswitchctl.drivers.netlink.ingress_filter import TC_ACT_SHOT, TC_ACT_UNSPEC

# These offsets count from the start of the Ethernet header (RFC 791 and RFC 8200).
ETHER_TYPE = 12
IPV4_VERSION_AND_LENGTH = 14
IPV4_FRAGMENT = 20
IPV4_PROTOCOL = 23
IPV4_DESTINATION = 30
IPV4_UDP_PORT = 36
IPV6_NEXT_HEADER = 20
IPV6_SOURCE = 22
IPV6_DESTINATION = 38
IPV6_PAYLOAD_LENGTH = 18
ICMPV6_TYPE = 54
IPV6_UDP_PORT = 56

ARP = 0x0806
IPV4 = 0x0800
IPV6 = 0x86DD
ICMPV6 = 58
NEIGHBOUR_SOLICITATION = 135
NEIGHBOUR_ADVERTISEMENT = 136
LINK_LOCAL_FIRST = 0xFE80
LINK_LOCAL_LAST = 0xFEBF
LINK_MULTICAST = 0xFF02
UDP = 17
IPV4_WITHOUT_OPTIONS = 0x45
FRAGMENT_BITS = 0x3FFF

# The port and the groups of multicast DNS (RFC 6762 section 3). No router forwards these groups.
MDNS_PORT = 5353
MDNS_IPV4 = IPv4Address("224.0.0.251")
MDNS_IPV6 = IPv6Address("ff02::fb")


def own_addresses_program(addresses: Iterable[str]) -> bytes:
    """Return the BPF program that accepts ARP, neighbour discovery, mDNS and packets for these addresses."""
    ips = [ip_interface(address).ip for address in sorted(addresses)]
    ipv4_addresses = [ip for ip in ips if ip.version == 4]
    ipv6_addresses = [ip for ip in ips if ip.version == 6]
    return bpf.assemble(
        [
            # A program that reads past the end of a frame returns 0, which means "accept" to tc. Such a
            # frame is shorter than its IP header says, so the kernel drops it later.
            *_accept_multicast_dns(),
            Instruction(bpf.LOAD_HALF, ETHER_TYPE),
            Instruction(bpf.IF_EQUAL, ARP, then="accept"),
            Instruction(bpf.IF_EQUAL, IPV6, then="ipv6"),
            Instruction(bpf.IF_EQUAL, IPV4, otherwise="drop"),
            *_accept(IPV4_DESTINATION, ipv4_addresses),
            Instruction(bpf.RETURN, TC_ACT_SHOT),
            "ipv6",
            # Router advertisements and redirects count only if their source is link-local (RFC 4861,
            # sections 6.1.2 and 8.1), so this test also stops those behind extension headers.
            Instruction(bpf.LOAD_HALF, IPV6_SOURCE),
            Instruction(bpf.IF_GREATER, LINK_LOCAL_LAST, then="global"),
            Instruction(bpf.IF_GREATER, LINK_LOCAL_FIRST - 1, then="neighbours"),
            "global",
            *_accept(IPV6_DESTINATION, ipv6_addresses),
            "neighbours",
            Instruction(bpf.LOAD_BYTE, IPV6_NEXT_HEADER),
            Instruction(bpf.IF_EQUAL, ICMPV6, otherwise="drop"),
            Instruction(bpf.LOAD_HALF, IPV6_PAYLOAD_LENGTH),
            Instruction(bpf.IF_EQUAL, 0, then="drop"),
            Instruction(bpf.LOAD_BYTE, ICMPV6_TYPE),
            Instruction(bpf.IF_EQUAL, NEIGHBOUR_SOLICITATION, then="on link"),
            Instruction(bpf.IF_EQUAL, NEIGHBOUR_ADVERTISEMENT, otherwise="drop"),
            # Linux would route such a message if it had another machine's address as its destination.
            "on link",
            Instruction(bpf.LOAD_HALF, IPV6_DESTINATION),
            Instruction(bpf.IF_EQUAL, LINK_LOCAL_FIRST, then="accept"),
            Instruction(bpf.IF_EQUAL, LINK_MULTICAST, then="accept"),
            *_accept(IPV6_DESTINATION, ipv6_addresses, label="again"),
            "drop",
            Instruction(bpf.RETURN, TC_ACT_SHOT),
            "accept",
            Instruction(bpf.RETURN, TC_ACT_UNSPEC),
        ]
    )


def _accept_multicast_dns() -> Iterator[Line]:
    """Yield the instructions that accept unfragmented multicast DNS, and continue with other frames."""
    yield Instruction(bpf.LOAD_HALF, ETHER_TYPE)
    yield Instruction(bpf.IF_EQUAL, IPV6, then="mdns in ipv6")
    yield Instruction(bpf.IF_EQUAL, IPV4, otherwise="not mdns")
    yield from _require(bpf.LOAD_WORD, IPV4_DESTINATION, int(MDNS_IPV4))
    yield from _require(bpf.LOAD_BYTE, IPV4_VERSION_AND_LENGTH, IPV4_WITHOUT_OPTIONS)
    yield from _require(bpf.LOAD_BYTE, IPV4_PROTOCOL, UDP)
    yield Instruction(bpf.LOAD_HALF, IPV4_FRAGMENT)
    yield Instruction(bpf.IF_ANY_BIT, FRAGMENT_BITS, then="not mdns")
    yield from _require(bpf.LOAD_HALF, IPV4_UDP_PORT, MDNS_PORT)
    yield Instruction(bpf.RETURN, TC_ACT_UNSPEC)
    yield "mdns in ipv6"
    for position, (word,) in enumerate(struct.iter_unpack("!I", MDNS_IPV6.packed)):
        yield from _require(bpf.LOAD_WORD, IPV6_DESTINATION + 4 * position, word)
    yield from _require(bpf.LOAD_BYTE, IPV6_NEXT_HEADER, UDP)
    yield from _require(bpf.LOAD_HALF, IPV6_UDP_PORT, MDNS_PORT)
    yield Instruction(bpf.RETURN, TC_ACT_UNSPEC)
    yield "not mdns"


def _require(load: int, offset: int, value: int) -> Iterator[Line]:
    yield Instruction(load, offset)
    yield Instruction(bpf.IF_EQUAL, value, otherwise="not mdns")


def _accept(offset: int, addresses: Iterable[IPv4Address | IPv6Address], label: str = "") -> Iterator[Line]:
    """Yield the instructions that accept a packet if it has one of the addresses at the offset.

    `label` keeps the jump labels unique if a program tests the same addresses twice.
    """
    for address in addresses:
        words = [word for (word,) in struct.iter_unpack("!I", address.packed)]
        next_address = f"not {address} {label}"
        for position, word in enumerate(words):
            on_match = "accept" if position == len(words) - 1 else ""
            yield Instruction(bpf.LOAD_WORD, offset + 4 * position)
            yield Instruction(bpf.IF_EQUAL, word, then=on_match, otherwise=next_address)
        yield next_address
