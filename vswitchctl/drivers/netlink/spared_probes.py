"""Build the tc filter that selects the frames with which vswitchctl detects failures.

These are BFD between bridges, the ARP and neighbour discovery that probe next hops, and the health checks of
port forwards. An emulated link sends them at once, so that its declared values do not count as a failure.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import IPv4Address
from itertools import pairwise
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

_VLAN: Final = 0x8100
_VLAN_HEADER: Final = 4

# These offsets count from the start of an untagged frame. Neither a probe nor its reply has IP options.
_IPV4_PROTOCOL: Final = 23
_IPV4_SOURCE: Final = 26
_SOURCE_PORT: Final = 34
_DESTINATION_PORT: Final = 36

_PROBE_PORT_BIT: Final = 0x8000
"""Health checks use the source ports from 32768 upwards (openflow_apps/health_checks.py)."""

_MATCH: Final = Instruction(bpf.RETURN, 0xFFFFFFFF)
_NO_MATCH: Final = Instruction(bpf.RETURN, 0)


def spared_probes_program(gateways: Sequence[str]) -> bytes:
    """Return the BPF program that matches the probes. `gateways` are the sources of health checks."""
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
            Instruction(bpf.IF_EQUAL, NEIGHBOUR_ADVERTISEMENT, then="match"),
            "no match",
            _NO_MATCH,
            "match",
            _MATCH,
            "tcp",
            *_match_health_checks(gateways, _IPV4_SOURCE, _SOURCE_PORT),
            *_match_health_checks(gateways, IPV4_DESTINATION, _DESTINATION_PORT),
            _NO_MATCH,
        ]
    )


def _match_health_checks(gateways: Sequence[str], address_offset: int, port_offset: int) -> Iterator[Line]:
    """Match a segment that has a gateway's address and a port of a probe on one of its two sides."""
    for gateway in gateways:
        following = f"after {gateway} at {address_offset}"
        yield Instruction(bpf.LOAD_WORD_AFTER_X, address_offset)
        yield Instruction(bpf.IF_EQUAL, int(IPv4Address(gateway)), otherwise=following)
        yield Instruction(bpf.LOAD_HALF_AFTER_X, port_offset)
        yield Instruction(bpf.IF_ANY_BIT, _PROBE_PORT_BIT, otherwise=following)
        yield _MATCH
        yield following


def gateways_of_program(program: bytes) -> tuple[str, ...] | None:
    """Return the argument from which `spared_probes_program` has built a program, or None if it has not."""
    instructions = bpf.disassemble(program)
    gateways = []
    for loaded, (_, operand) in pairwise(instructions):
        if loaded == (bpf.LOAD_WORD_AFTER_X, _IPV4_SOURCE):
            gateways.append(str(IPv4Address(operand)))
    is_ours = len(set(gateways)) == len(gateways) and spared_probes_program(gateways) == program
    return tuple(gateways) if is_ours else None
