"""Build the tc filters that select the frames with which vswitchctl detects failures.

These are BFD between bridges, the ARP and neighbour discovery that probe next hops, and the health checks of
port forwards. An emulated link sends them at once, so that its declared values do not count as a failure.
"""

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address
from socket import IPPROTO_TCP
from typing import Final

from vswitchctl.drivers.netlink import classic_bpf as bpf
from vswitchctl.drivers.netlink.classic_bpf import Instruction, Line
from vswitchctl.drivers.netlink.message import mac_bytes
from vswitchctl.drivers.netlink.own_addresses import (
    ARP,
    ETHER_TYPE,
    ICMPV6,
    ICMPV6_TYPE,
    IPV4,
    IPV4_DESTINATION,
    IPV6,
    IPV6_NEXT_HEADER,
    NEIGHBOUR_ADVERTISEMENT,
    NEIGHBOUR_SOLICITATION,
)
from vswitchctl.model.state.link_failover import BFD_MAC
from vswitchctl.model.state.shaping import CheckingGateway

_VLAN: Final = 0x8100
_VLAN_HEADER: Final = 4

# These offsets count from the start of an untagged frame.
_DESTINATION_MAC: Final = 0
_SOURCE_MAC: Final = 6
_IPV4_PROTOCOL: Final = 23

_LONGEST_PROBE: Final = 128
"""The bound for BFD, ARP and neighbour discovery. Health checks have none, as HTTP replies fill frames."""

_WHOLE_MAC: Final = 0xFFFF
_WITHOUT_BRIDGE_NUMBER: Final = 0xFF00
"""Masks for the last two bytes of a MAC address. Each probing bridge puts its number into the last byte."""

_MATCH: Final = Instruction(bpf.RETURN, 0xFFFFFFFF)
_NO_MATCH: Final = Instruction(bpf.RETURN, 0)

_GATEWAYS_PER_PROGRAM: Final = 16
"""A program may have 4,096 instructions (BPF_MAXINSNS), and a gateway needs 20.

However, the kernel reports a changed filter only if it fits a page (tfilter_notify in net/sched/cls_api.c).
"""


def spared_probes_programs(gateways: Sequence[CheckingGateway]) -> list[bytes]:
    """Return BPF programs that together match the probes. `gateways` are the sources of health checks."""
    starts = range(0, max(1, len(gateways)), _GATEWAYS_PER_PROGRAM)
    return [_program(gateways[start : start + _GATEWAYS_PER_PROGRAM]) for start in starts]


def _program(gateways: Sequence[CheckingGateway]) -> bytes:
    bfd_mac = mac_bytes(BFD_MAC)
    return bpf.assemble(
        [
            Instruction(bpf.LOAD_WORD, 0),
            Instruction(bpf.IF_EQUAL, int.from_bytes(bfd_mac[:4]), otherwise="tag"),
            Instruction(bpf.LOAD_HALF, 4),
            Instruction(bpf.IF_EQUAL, int.from_bytes(bfd_mac[4:]), then="match"),
            "tag",  # X is the length of the VLAN tag, which only the userspace datapath puts into the frame.
            Instruction(bpf.SET_X, 0),
            Instruction(bpf.LOAD_HALF, ETHER_TYPE),
            Instruction(bpf.IF_EQUAL, _VLAN, otherwise="type"),
            Instruction(bpf.SET_X, _VLAN_HEADER),
            "type",
            Instruction(bpf.LOAD_HALF_AFTER_X, ETHER_TYPE),
            Instruction(bpf.IF_EQUAL, ARP, then="match"),
            Instruction(bpf.IF_EQUAL, IPV6, then="ipv6"),
            Instruction(bpf.IF_EQUAL, IPV4, otherwise="no match"),
            Instruction(bpf.LOAD_BYTE_AFTER_X, _IPV4_PROTOCOL),
            Instruction(bpf.IF_EQUAL, IPPROTO_TCP, then="tcp", otherwise="no match"),
            "ipv6",
            Instruction(bpf.LOAD_BYTE_AFTER_X, IPV6_NEXT_HEADER),
            Instruction(bpf.IF_EQUAL, ICMPV6, otherwise="no match"),
            Instruction(bpf.LOAD_BYTE_AFTER_X, ICMPV6_TYPE),
            Instruction(bpf.IF_EQUAL, NEIGHBOUR_SOLICITATION, then="match"),
            Instruction(bpf.IF_EQUAL, NEIGHBOUR_ADVERTISEMENT, otherwise="no match"),
            "match",
            Instruction(bpf.LOAD_LENGTH),
            Instruction(bpf.IF_GREATER, _LONGEST_PROBE, then="no match"),
            _MATCH,
            "no match",
            _NO_MATCH,
            "tcp",
            *(line for gateway in gateways for line in _match_health_checks(gateway)),
            _NO_MATCH,
        ]
    )


def _match_health_checks(gateway: CheckingGateway) -> Iterator[Line]:
    """Match the checks of a gateway and their replies by MAC addresses, which no other network has.

    A target sends its reply to the gateway, and the target's bridge readdresses it to the probing bridge.
    """
    relayed_reply = f"relayed reply to {gateway}"
    reply = f"reply to {gateway}"
    following = f"after {gateway}"
    yield from _match_mac(_SOURCE_MAC, gateway.probe_mac, _WITHOUT_BRIDGE_NUMBER, otherwise=relayed_reply)
    yield relayed_reply
    yield from _match_mac(_DESTINATION_MAC, gateway.probe_mac, _WITHOUT_BRIDGE_NUMBER, otherwise=reply)
    yield reply
    yield Instruction(bpf.LOAD_WORD_AFTER_X, IPV4_DESTINATION)
    yield Instruction(bpf.IF_EQUAL, int(IPv4Address(gateway.address)), otherwise=following)
    yield from _match_mac(_DESTINATION_MAC, gateway.mac, _WHOLE_MAC, otherwise=following)
    yield following


def _match_mac(offset: int, mac: str, mask: int, otherwise: str) -> Iterator[Line]:
    octets = mac_bytes(mac)
    yield Instruction(bpf.LOAD_WORD, offset)
    yield Instruction(bpf.IF_EQUAL, int.from_bytes(octets[:4]), otherwise=otherwise)
    yield Instruction(bpf.LOAD_HALF, offset + 4)
    yield Instruction(bpf.AND, mask)
    yield Instruction(bpf.IF_EQUAL, int.from_bytes(octets[4:]), otherwise=otherwise)
    yield _MATCH


def gateways_of_programs(programs: list[bytes]) -> tuple[CheckingGateway, ...] | None:
    """Return the argument from which `spared_probes_programs` has built programs, or None if it has not."""
    gateways: list[CheckingGateway] = []
    for program in programs:
        gateways += _compared_gateways(program)
    is_ours = len(set(gateways)) == len(gateways) and spared_probes_programs(gateways) == programs
    return tuple(gateways) if is_ours else None


def _compared_gateways(program: bytes) -> Iterator[CheckingGateway]:
    compared = _compared_values(program)[len(_compared_values(_program(()))) :]
    # `_match_health_checks` compares the halves of the probes' MAC address twice, and then the gateway.
    while len(compared) >= 7:
        probe_high, probe_low, _, _, address, high, low, *compared = compared
        yield CheckingGateway(str(IPv4Address(address)), _mac(high, low), _mac(probe_high, probe_low))


def _compared_values(program: bytes) -> list[int]:
    return [operand for opcode, operand in bpf.disassemble(program) if opcode == bpf.IF_EQUAL]


def _mac(high: int, low: int) -> str:
    return (high << 16 | low & _WHOLE_MAC).to_bytes(6).hex(":")
