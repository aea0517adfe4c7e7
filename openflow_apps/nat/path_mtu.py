"""Report the MTU to the sender of a packet that is too large for the inside network of a NAT router.

Only the translation shows which network a packet is for, so the router measures the translated packet. The
daemon builds the ICMP error in the name of the inside receiver, and the router forwards it like any packet
of that receiver. Conntrack thereby restores the outside address and port in the quoted packet, which the
sender needs to find its socket (RFC 5508 section 4.2).
"""

from collections.abc import Iterator

from openflow_apps.icmp_arp_tcp_replies import PACKET_TOO_BIG, icmp_error
from openflow_apps.nat.conntrack_actions import IPV4
from openflow_apps.routing.app import OVERSIZED
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import SwitchNat, SwitchRouter
from vswitchctl.pipeline.actions import OFPP_LOCAL
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.ip import ETHERNET, read_ip
from vswitchctl.pipeline.punt import Opcode, PacketIn, PacketOut, continue_in, tenant_punt
from vswitchctl.pipeline.registers import NETWORK, NEXT_MTU, ROUTER, TOO_LARGE
from vswitchctl.pipeline.tables import MTU, ROUTE

# The positions of two IPv4 header fields in a frame, and the flag MF (RFC 791 section 3.1).
_FLAGS = ETHERNET + 6
_CHECKSUM = ETHERNET + 10
_MORE_FRAGMENTS = 0x20


def oversized_flows(router: SwitchNat, routing: SwitchRouter) -> Iterator[Flow]:
    """Yield the flow for oversized packets from outside, if the router measures packets for the inside."""
    if any(network.mtu for network in routing.networks):
        match: Match = {ROUTER: router.router, NETWORK: router.tag, **IPV4, TOO_LARGE: 1}
        actions = tenant_punt(Opcode.TOO_LARGE_AFTER_NAT, MTU)
        yield flow(MTU, OVERSIZED + 1, match, actions, cookie=cookie(router.owner))


def report_mtu(packet: PacketIn) -> Iterator[PacketOut]:
    """Route an ICMP "fragmentation needed" error from the packet's inside receiver to its sender."""
    ip = read_ip(packet.data)
    if ip is None or ip.version != 4:
        return
    quoted = _without_more_fragments(packet.data)
    kind, code = PACKET_TOO_BIG[4]
    error = icmp_error(quoted, kind, code, ip.dst_mac, ip.dst, packet.register(NEXT_MTU))
    if error is not None:
        # The error enters conntrack, so it needs a real ingress port. A hairpin packet no longer has one.
        yield continue_in(ROUTE, error, {ROUTER: packet.register(ROUTER)}, in_port=OFPP_LOCAL)


def _without_more_fragments(frame: bytes) -> bytes:
    """Clear the flag MF, and update the header checksum (RFC 1624).

    The userspace datapath does not translate an error that quotes a fragment (extract_l3_ipv4 in
    lib/conntrack.c).
    """
    if not frame[_FLAGS] & _MORE_FRAGMENTS:
        return frame
    changed = bytearray(frame)
    changed[_FLAGS] ^= _MORE_FRAGMENTS
    old_checksum = int.from_bytes(frame[_CHECKSUM : _CHECKSUM + 2])
    # The checksum is the complement of a sum of 16-bit words, so it grows by the value of the cleared bit.
    checksum = (old_checksum + (_MORE_FRAGMENTS << 8)) % 0xFFFF
    changed[_CHECKSUM : _CHECKSUM + 2] = checksum.to_bytes(2)
    return bytes(changed)
