"""A tc ingress filter that protects dnsmasq from malicious DHCP requests.

A client could forge its MAC address in a request, or send a DHCPDECLINE to disable a reservation for ten
minutes (see dnsmasq's src/rfc2131.c and src/rfc3315.c). OpenFlow cannot stop these attacks, because it cannot
read DHCP payloads.

The filter also drops all DHCPv6 requests, which `dhcp6_proxy.py` handles instead.
"""

import contextlib
import socket
from collections.abc import Iterator
from typing import Final

from vswitchctl.drivers.dnsmasq.instance import DEVICE
from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.channel import Channel
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line
from vswitchctl.drivers.netlink.ingress_filter import (
    TC_ACT_OK,
    TC_ACT_SHOT,
    add_qdisc,
    has_program,
    set_filter,
)

# The following constants are byte offsets of header fields in an Ethernet frame.
# The offsets are fixed, because the filter drops packets with IP options or extension headers.
SOURCE_MAC = 6
ETHERTYPE = 12
IPV4_VERSION = 14
IPV4_FRAGMENT = 20
IPV4_PROTOCOL = 23
IPV4_SOURCE = 26
IPV4_PAYLOAD = 34
IPV6_NEXT_HEADER = 20
IPV6_SOURCE = 22
IPV6_PAYLOAD = 54
DESTINATION_PORT = 2
UDP_HEADER = 8
# RFC 2131 section 2 defines the offsets of these DHCP fields.
_DHCP_MESSAGE = IPV4_PAYLOAD + UDP_HEADER
HTYPE = _DHCP_MESSAGE + 1
CIADDR = _DHCP_MESSAGE + 12
GIADDR = _DHCP_MESSAGE + 24
CHADDR = _DHCP_MESSAGE + 28
COOKIE = _DHCP_MESSAGE + 236
OPTIONS = _DHCP_MESSAGE + 240

# These masks select parts of the field at IPV4_FRAGMENT (RFC 791 section 3.1).
_MORE_FRAGMENTS = 0x2000
_FRAGMENT_OFFSET = 0x1FFF

ARP = 0x0806
IPV4 = 0x0800
IPV6 = 0x86DD
DNS_PORT = 53
DHCP_PORT = 67

# RFC 2132 defines the magic cookie, the option codes and the message types of DHCP.
MAGIC_COOKIE: Final = 0x63825363
PAD = 0
OVERLOAD = 52
MESSAGE_TYPE = 53
END = 255
DISCOVER = 1
REQUEST = 3
RELEASE = 7
INFORM = 8

ICMP_ECHO_REQUEST: Final = 8
ICMPV6_REQUESTS: Final = (128, 133, 135, 136)
"""The filter accepts these ICMPv6 types.

The types are echo request (RFC 4443), and router solicitation, neighbour solicitation and neighbour
advertisement (RFC 4861).
"""

MAX_OPTIONS_SEARCHED: Final = 20
"""The filter searches at most this many DHCP options for the message type, as classic BPF has no loops."""


def _accept_only(load: int, offset: int, *values: int) -> Iterator[Line]:
    """Yield BPF instructions that accept a frame only if the field at `offset` has one of `values`."""
    yield Instruction(load, offset)
    yield from (Instruction(bpf.IF_EQUAL, value, then="accept") for value in values)
    yield Instruction(bpf.RETURN, TC_ACT_SHOT)


def require(load: int, offset: int, value: int) -> Iterator[Line]:
    """Yield BPF instructions that drop a frame unless the field at `offset` equals `value`."""
    yield Instruction(load, offset)
    yield Instruction(bpf.IF_EQUAL, value, otherwise="drop")


def _compare(load: int, offset: int, other_offset: int, then: str = "", otherwise: str = "") -> list[Line]:
    """Return BPF instructions that jump to `then` if two fields are equal, and to `otherwise` if not."""
    return [
        Instruction(load, offset),
        Instruction(bpf.COPY_A_TO_X),
        Instruction(load, other_offset),
        Instruction(bpf.IF_EQUAL_X, 0, then, otherwise),
    ]


def _check_ipv6() -> Iterator[Line]:
    yield Instruction(bpf.LOAD_BYTE, IPV6_NEXT_HEADER)
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_UDP, then="dns6")
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_TCP, then="dns6")
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_FRAGMENT, then="fragment6")
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_ICMPV6, otherwise="drop")
    yield from _accept_only(bpf.LOAD_BYTE, IPV6_PAYLOAD, *ICMPV6_REQUESTS)
    # ICMPv6 fragments are accepted so that large pings work.
    # Fragments cannot smuggle in neighbour discovery, as Linux ignores fragmented ND messages (RFC 6980).
    yield "fragment6"
    yield from _accept_only(bpf.LOAD_BYTE, IPV6_PAYLOAD, socket.IPPROTO_ICMPV6)
    yield "dns6"
    yield from _accept_only(bpf.LOAD_HALF, IPV6_PAYLOAD + DESTINATION_PORT, DNS_PORT)


def _check_ipv4() -> Iterator[Line]:
    # The filter drops packets with IPv4 options, because the options could contain a source route.
    yield from require(bpf.LOAD_BYTE, IPV4_VERSION, 0x45)
    yield Instruction(bpf.LOAD_BYTE, IPV4_PROTOCOL)
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_ICMP, then="icmp")
    yield Instruction(bpf.LOAD_HALF, IPV4_FRAGMENT)
    # The filter drops fragments, because a later fragment could hide the DHCP message type.
    yield Instruction(bpf.IF_ANY_BIT, _MORE_FRAGMENTS | _FRAGMENT_OFFSET, then="drop")
    yield Instruction(bpf.LOAD_BYTE, IPV4_PROTOCOL)
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_TCP, then="dns4")
    yield Instruction(bpf.IF_EQUAL, socket.IPPROTO_UDP, otherwise="drop")
    yield Instruction(bpf.LOAD_HALF, IPV4_PAYLOAD + DESTINATION_PORT)
    yield Instruction(bpf.IF_EQUAL, DHCP_PORT, then="dhcp")
    yield "dns4"  # UDP that is not DHCP also continues here.
    yield from _accept_only(bpf.LOAD_HALF, IPV4_PAYLOAD + DESTINATION_PORT, DNS_PORT)
    yield "icmp"
    yield Instruction(bpf.LOAD_HALF, IPV4_FRAGMENT)
    yield Instruction(bpf.IF_ANY_BIT, _FRAGMENT_OFFSET, then="accept")  # Accept non-initial IPv4 fragments.
    yield from _accept_only(bpf.LOAD_BYTE, IPV4_PAYLOAD, ICMP_ECHO_REQUEST)


def _check_dhcp_client() -> Iterator[Line]:
    """Yield BPF instructions that drop spoofed DHCPv4 messages.

    The client hardware address (chaddr) must equal the frame's source MAC address. The message must not
    redirect the server's reply to a different IP address.
    """
    yield from require(bpf.LOAD_HALF, HTYPE, 0x0106)  # Require hardware type 1 (Ethernet) and length 6.
    yield from _compare(bpf.LOAD_WORD, SOURCE_MAC, CHADDR, otherwise="drop")
    yield from _compare(bpf.LOAD_HALF, SOURCE_MAC + 4, CHADDR + 4, otherwise="drop")
    yield from require(bpf.LOAD_WORD, GIADDR, 0)
    yield from _compare(bpf.LOAD_WORD, IPV4_SOURCE, CIADDR, then="options")
    yield Instruction(bpf.IF_EQUAL, 0, then="options")  # This tests ciaddr, which `_compare` loaded last.
    # Accept a DHCPREQUEST from 0.0.0.0, because some clients rebind their lease from that address.
    # A DHCPREQUEST cannot steal another client's address, because dnsmasq checks the reservations.
    yield from require(bpf.LOAD_WORD, IPV4_SOURCE, 0)
    # The first option must then be the message type, with a length of 1.
    yield from require(bpf.LOAD_HALF, OPTIONS, (MESSAGE_TYPE << 8) | 1)
    yield from _accept_only(bpf.LOAD_BYTE, OPTIONS + 2, REQUEST)


def _check_dhcp_type() -> Iterator[Line]:
    """Yield BPF instructions that drop unwanted DHCP message types, such as DHCPDECLINE.

    Like dnsmasq, the filter reads only the first "message type" option. BOOTP requests have no such option,
    and are accepted even with truncated options.
    """
    yield Instruction(bpf.LOAD_WORD, COOKIE)
    yield Instruction(bpf.IF_EQUAL, MAGIC_COOKIE, otherwise="accept")
    yield Instruction(bpf.SET_X, OPTIONS)  # Register X holds the offset of the current option.
    for number in range(MAX_OPTIONS_SEARCHED):
        yield Instruction(bpf.LOAD_BYTE_AFTER_X, 0)
        yield Instruction(bpf.IF_EQUAL, MESSAGE_TYPE, then="message type")
        yield Instruction(bpf.IF_EQUAL, END, then="accept")
        # Drop messages with DHCP option 52 (overload), which could hide the message type in the 'file' field.
        yield Instruction(bpf.IF_EQUAL, OVERLOAD, then="drop")
        # Register A gets the number of bytes that follow the option's code: the length byte and the value.
        # A PAD option has neither, and A already holds its code, which is 0.
        yield Instruction(bpf.IF_EQUAL, PAD, then=f"skip {number}")
        yield Instruction(bpf.LOAD_BYTE_AFTER_X, 1)
        yield Instruction(bpf.ADD, 1)
        yield f"skip {number}"
        # Move to the next option: X = X + A + 1.
        yield from (Instruction(bpf.ADD, 1), Instruction(bpf.ADD_X), Instruction(bpf.COPY_A_TO_X))
    yield Instruction(bpf.RETURN, TC_ACT_SHOT)
    yield "message type"
    yield from require(bpf.LOAD_BYTE_AFTER_X, offset=1, value=1)  # The option's length must be 1.
    yield from _accept_only(bpf.LOAD_BYTE_AFTER_X, 2, DISCOVER, REQUEST, RELEASE, INFORM)


_VERDICTS: Final[tuple[Line, ...]] = (
    "accept",
    Instruction(bpf.RETURN, TC_ACT_OK),
    "drop",
    Instruction(bpf.RETURN, TC_ACT_SHOT),
)

# The BPF program is assembled in two sections, because a conditional jump can skip at most 255 instructions.
# Each section of the BPF program has its own "accept" and "drop" jump targets.
PROGRAM: Final = bpf.assemble(
    [
        Instruction(bpf.LOAD_WORD, bpf.PACKET_TYPE),
        # Accept looped-back multicast packets, so that vswitchctl's DHCPv6 proxy can reach dnsmasq.
        Instruction(bpf.IF_EQUAL, socket.PACKET_LOOPBACK, then="accept"),
        Instruction(bpf.LOAD_HALF, ETHERTYPE),
        Instruction(bpf.IF_EQUAL, ARP, then="accept"),
        Instruction(bpf.IF_EQUAL, IPV4, then="ipv4"),
        Instruction(bpf.IF_EQUAL, IPV6, otherwise="drop"),
        *_check_ipv6(),
        "ipv4",
        *_check_ipv4(),
        "dhcp",
        *_check_dhcp_client(),
        *_VERDICTS,
        "options",  # A jump to this label continues with the second section.
    ]
) + bpf.assemble([*_check_dhcp_type(), *_VERDICTS])


def has_request_filter(channel: Channel) -> bool:
    """Check whether dnsmasq's interface has the tc ingress filter. Raises OSError or ApplyError."""
    return has_program(channel, channel.index(DEVICE), PROGRAM)


def install_request_filter(channel: Channel, index: int) -> None:
    """Install the tc ingress filter on an interface, unless it is already installed.

    Raises OSError.
    """
    if has_program(channel, index, PROGRAM):
        return
    with contextlib.suppress(FileExistsError):
        channel.ask(add_qdisc(index))
    channel.ask(set_filter(index, PROGRAM))
