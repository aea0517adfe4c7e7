"""Build the tc filters of an uplink's NIC that the host does not use.

A NIC without an address may only be waiting for one, and the clients of systemd-networkd and NetworkManager
receive their frames behind the filter. It therefore passes what gives the host an address, after which the
NIC counts as used.
"""

from collections.abc import Iterator
from typing import Final

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line

# These special offsets are SKF_AD_VLAN_TAG and SKF_AD_VLAN_TAG_PRESENT of linux/filter.h.
_VLAN_TAG: Final = 0xFFFFF02C
_HAS_VLAN_TAG: Final = 0xFFFFF030
_VLAN_ID_BITS: Final = 0x0FFF

_ETHER_TYPE: Final = 12
_IPV4: Final = 0x0800
_IPV6: Final = 0x86DD
_LINK_PROTOCOLS: Final = (0x8863, 0x8864, 0x888E, 0x88CC)
"""PPPoE, 802.1X and LLDP need no address on the NIC, and only a program that has asked for them gets them."""

_Field = tuple[int, int, int]
"""The load instruction, the offset from the start of the frame, and the expected value."""

_DHCP_REPLY: Final[tuple[_Field, ...]] = (
    (bpf.LOAD_HALF, _ETHER_TYPE, _IPV4),
    (bpf.LOAD_BYTE, 14, 0x45),  # The header has no options.
    (bpf.LOAD_BYTE, 23, 17),  # UDP.
    (bpf.LOAD_WORD, 34, 67 << 16 | 68),  # The ports of the server and the client.
    (bpf.LOAD_WORD, 278, 0x63825363),  # The magic cookie (RFC 2131 section 3).
)
_DHCP_BYTES: Final = 282
_IPV4_FRAGMENT: Final = 20
_FRAGMENT_BITS: Final = 0x3FFF

_FROM_LINK_LOCAL: Final[tuple[_Field, ...]] = (
    (bpf.LOAD_HALF, _ETHER_TYPE, _IPV6),
    (bpf.LOAD_HALF, 22, 0xFE80),
)
_IPV6_CONFIGURATION: Final[tuple[tuple[_Field, ...], ...]] = (
    # Router advertisements, and the neighbour solicitations of a DHCPv6 server (RFC 4861).
    *((*_FROM_LINK_LOCAL, (bpf.LOAD_BYTE, 20, 58), (bpf.LOAD_BYTE, 54, kind)) for kind in (134, 135)),
    # The replies to a DHCPv6 client (RFC 8415 section 7.2).
    (*_FROM_LINK_LOCAL, (bpf.LOAD_BYTE, 20, 17), (bpf.LOAD_HALF, 56, 546)),
)
_IPV6_BYTES: Final = 58


def unused_uplink_program(accept: int, drop: int, *, with_ipv6: bool) -> bytes:
    """Return the BPF program, which returns one of the two verdicts. `with_ipv6` admits SLAAC and DHCPv6."""
    lines: list[Line] = [
        # A tagged frame goes to the host's VLAN device, or else nowhere. Linux takes the ID 0 for no tag.
        Instruction(bpf.LOAD_WORD, _HAS_VLAN_TAG),
        Instruction(bpf.IF_EQUAL, 0, then="untagged"),
        Instruction(bpf.LOAD_WORD, _VLAN_TAG),
        Instruction(bpf.IF_ANY_BIT, _VLAN_ID_BITS, then="accept"),
        "untagged",
        Instruction(bpf.LOAD_HALF, _ETHER_TYPE),
        *(Instruction(bpf.IF_EQUAL, protocol, then="accept") for protocol in _LINK_PROTOCOLS),
    ]
    for number, fields in enumerate(_IPV6_CONFIGURATION if with_ipv6 else ()):
        lines += _require(fields, _IPV6_BYTES, otherwise=f"not {number}")
        lines += [Instruction(bpf.RETURN, accept), f"not {number}"]
    lines += [
        *_require(_DHCP_REPLY, _DHCP_BYTES, otherwise="drop"),
        Instruction(bpf.LOAD_HALF, _IPV4_FRAGMENT),
        Instruction(bpf.IF_ANY_BIT, _FRAGMENT_BITS, then="drop"),
        "accept",
        Instruction(bpf.RETURN, accept),
        "drop",
        Instruction(bpf.RETURN, drop),
    ]
    return bpf.assemble(lines)


def _require(fields: tuple[_Field, ...], length: int, otherwise: str) -> Iterator[Line]:
    """Test the length first, because a program that reads past the end of a frame accepts it."""
    yield Instruction(bpf.LOAD_LENGTH)
    yield Instruction(bpf.IF_GREATER, length - 1, otherwise=otherwise)
    for load, offset, value in fields:
        yield Instruction(load, offset)
        yield Instruction(bpf.IF_EQUAL, value, otherwise=otherwise)
