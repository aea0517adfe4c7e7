"""Build Ethernet frames and ICMP messages with os-ken. All addresses are passed as bytes.

Import this module only when sending packets, because os-ken is slow to import.
"""

from ipaddress import IPv4Address, IPv6Address
from socket import AF_INET, AF_INET6, inet_ntop
from typing import Any, NamedTuple

from os_ken.lib.packet import arp, dhcp, ethernet, icmp, icmpv6, ipv4, ipv6, packet, tcp, udp, vlan
from os_ken.lib.packet.ether_types import ETH_TYPE_8021Q, ETH_TYPE_ARP, ETH_TYPE_IP, ETH_TYPE_IPV6
from os_ken.lib.packet.in_proto import IPPROTO_ICMP, IPPROTO_ICMPV6, IPPROTO_TCP, IPPROTO_UDP

MIN_FRAME_BYTES = 60
"""The minimum length of an Ethernet frame without its check sequence."""

_BROADCAST = b"\xff" * 6
_ETH_TYPE_RARP = 0x8035

_HOP_LIMIT = 64
"""The default hop limit (RFC 1700)."""
_ND_HOP_LIMIT = 255
"""The hop limit that neighbour discovery requires (RFC 4861)."""

_DONT_FRAGMENT = 2

_USUAL_MSS = 1440
"""The largest TCP segment that fits an MTU of 1500 with both IP versions (RFC 9293 section 3.7.1)."""

_INTERNETWORK_CONTROL = 0xC0
"""The IPv4 type of service (ToS) value for ICMP error messages (RFC 1812 section 4.3.2.5)."""

_ALL_NODES = bytes.fromhex("ff020000000000000000000000000001")
"""The IPv6 all-nodes multicast address (RFC 4291 section 2.7.1)."""
_SOLICITED_NODE_PREFIX = bytes.fromhex("ff0200000000000000000001ff")
"""The prefix of the IPv6 solicited-node multicast addresses (RFC 4291 section 2.7.1)."""

# The flags of an IPv6 neighbour advertisement (RFC 4861 section 4.4).
_ROUTER_FLAG = 4
_OVERRIDE_FLAG = 1


class Station(NamedTuple):
    """The MAC address and IP address of a frame's sender or receiver."""

    mac: bytes
    ip: bytes


def ethernet_frame(
    source: bytes, destination: bytes, ethertype: int, payload: bytes, vid: int | None = None
) -> bytes:
    """Return a frame without padding. The frame has a VLAN tag if `vid` is given."""
    if vid is not None:
        payload = _serialize(vlan.vlan(vid=vid, ethertype=ethertype), payload)
        ethertype = ETH_TYPE_8021Q
    header = ethernet.ethernet(destination.hex(":"), source.hex(":"), ethertype)
    return bytes(header.serialize(bytearray(), None)) + payload


def arp_request(sender: Station, target_ip: bytes) -> bytes:
    """Return a broadcast ARP request (RFC 826)."""
    request = _arp_packet(arp.ARP_REQUEST, sender, Station(bytes(6), target_ip))
    return ethernet_frame(sender.mac, _BROADCAST, ETH_TYPE_ARP, request)


def rarp_request(mac: bytes) -> bytes:
    """Return a broadcast RARP request for the sender's own address (RFC 903)."""
    sender = Station(mac, bytes(4))
    request = _arp_packet(arp.ARP_REV_REQUEST, sender, sender)
    return ethernet_frame(mac, _BROADCAST, _ETH_TYPE_RARP, request).ljust(MIN_FRAME_BYTES, b"\0")


def neighbour_solicitation(sender: Station, target_ip: bytes) -> bytes:
    """Return a multicast neighbour solicitation (RFC 4861 section 4.3)."""
    option = icmpv6.nd_option_sla(hw_src=sender.mac.hex(":"))
    body = icmpv6.nd_neighbor(dst=_format_ip(target_ip), option=option)
    return _discovery_frame(sender, _SOLICITED_NODE_PREFIX + target_ip[-3:], icmpv6.ND_NEIGHBOR_SOLICIT, body)


def neighbour_advertisement(sender: Station, *, router: bool) -> bytes:
    """Return an unsolicited neighbour advertisement to all nodes (RFC 4861 section 7.2.6)."""
    flags = _OVERRIDE_FLAG | (_ROUTER_FLAG if router else 0)
    body = icmpv6.nd_neighbor(flags, _format_ip(sender.ip), icmpv6.nd_option_tla(hw_src=sender.mac.hex(":")))
    return _discovery_frame(sender, _ALL_NODES, icmpv6.ND_NEIGHBOR_ADVERT, body)


def router_solicitation(sender: Station) -> bytes:
    """Return a solicitation to all routers (RFC 4861 section 4.1)."""
    body = icmpv6.nd_router_solicit(option=icmpv6.nd_option_sla(hw_src=sender.mac.hex(":")))
    return _discovery_frame(sender, IPv6Address("ff02::2").packed, icmpv6.ND_ROUTER_SOLICIT, body)


def last_router_advertisement(sender: Station) -> bytes:
    """Return an advertisement which says that the sender is not a default router (RFC 4861 section 6.2.5)."""
    return _discovery_frame(sender, _ALL_NODES, icmpv6.ND_ROUTER_ADVERT, icmpv6.nd_router_advert(rou_l=0))


def tcp_segment(
    sender: Station, receiver: Station, ports: tuple[int, int], *, seq: int, ack: int, flags: int, window: int
) -> bytes:
    """Return a frame with an empty TCP segment. `ports` has the source port and the destination port.

    A SYN has an MSS option like an ordinary client's, because many firewalls drop one without it.
    """
    options = [tcp.TCPOptionMaximumSegmentSize(_USUAL_MSS)] if flags & tcp.TCP_SYN else None
    segment = tcp.tcp(*ports, seq=seq, ack=ack, bits=flags, window_size=window, option=options)
    return _ip_frame(sender, receiver, IPPROTO_TCP, segment)


def udp_datagram(sender: Station, receiver: Station, ports: tuple[int, int]) -> bytes:
    """Return a frame with an empty UDP datagram. `ports` has the source port and the destination port."""
    return _ip_frame(sender, receiver, IPPROTO_UDP, udp.udp(*ports))


def icmp_error(sender: Station, receiver: Station, kind: int, code: int, quoted: bytes, mtu: int) -> bytes:
    """Return a frame with the error "destination unreachable", "time exceeded" or "packet too big"."""
    if len(sender.ip) == 16:
        return _ip_frame(
            sender, receiver, IPPROTO_ICMPV6, icmpv6.icmpv6(kind, code, data=mtu.to_bytes(4) + quoted)
        )
    if kind == icmp.ICMP_TIME_EXCEEDED:
        body = icmp.TimeExceeded(data=quoted)
    else:
        body = icmp.dest_unreach(mtu=mtu, data=quoted)
    return _ip_frame(
        sender, receiver, IPPROTO_ICMP, icmp.icmp(kind, code, data=body), tos=_INTERNETWORK_CONTROL
    )


def echo_request(version: int, identifier: int, sequence: int, payload: bytes) -> bytes:
    """Return an echo request for an ICMP socket. The kernel adds the IP header and the ICMPv6 checksum."""
    if version == 4:
        return _serialize(icmp.icmp(icmp.ICMP_ECHO_REQUEST, data=icmp.echo(identifier, sequence, payload)))
    header = bytes([icmpv6.ICMPV6_ECHO_REQUEST, 0, 0, 0])
    return header + bytes(icmpv6.echo(identifier, sequence, payload).serialize())


def echo_frame(sender: Station, receiver: Station, token: int, size: int) -> bytes:
    """Return an echo request whose header and data have the token, in an IP packet of `size` bytes."""
    identifier, sequence = divmod(token, 0x10000)
    if len(sender.ip) == 4:
        echo = icmp.echo(identifier, sequence, token.to_bytes(4).ljust(size - 28, b"\0"))
        return _ip_frame(sender, receiver, IPPROTO_ICMP, icmp.icmp(icmp.ICMP_ECHO_REQUEST, data=echo))
    echo = icmpv6.echo(identifier, sequence, token.to_bytes(4).ljust(size - 48, b"\0"))
    return _ip_frame(sender, receiver, IPPROTO_ICMPV6, icmpv6.icmpv6(icmpv6.ICMPV6_ECHO_REQUEST, data=echo))


def _arp_packet(opcode: int, sender: Station, target: Station) -> bytes:
    addresses = sender.mac.hex(":"), _format_ip(sender.ip), target.mac.hex(":"), _format_ip(target.ip)
    return _serialize(arp.arp_ip(opcode, *addresses))


def _discovery_frame(sender: Station, group_ip: bytes, kind: int, body: Any) -> bytes:
    # An IPv6 multicast MAC address is 33:33 plus the last 4 bytes of the IP address (RFC 2464 section 7).
    group = Station(b"\x33\x33" + group_ip[-4:], group_ip)
    return _ip_frame(sender, group, IPPROTO_ICMPV6, icmpv6.icmpv6(kind, data=body), hop_limit=_ND_HOP_LIMIT)


def _ip_frame(
    sender: Station,
    receiver: Station,
    protocol: int,
    message: Any,
    *,
    hop_limit: int = _HOP_LIMIT,
    tos: int = 0,
) -> bytes:
    addresses = {"src": _format_ip(sender.ip), "dst": _format_ip(receiver.ip)}
    if len(sender.ip) == 4:
        ethertype = ETH_TYPE_IP
        header = ipv4.ipv4(tos=tos, flags=_DONT_FRAGMENT, ttl=hop_limit, proto=protocol, **addresses)
    else:
        ethertype = ETH_TYPE_IPV6
        header = ipv6.ipv6(nxt=protocol, hop_limit=hop_limit, **addresses)
    return ethernet_frame(sender.mac, receiver.mac, ethertype, _serialize(header, message))


def _format_ip(address: bytes) -> str:
    return inet_ntop(AF_INET if len(address) == 4 else AF_INET6, address)


def _serialize(*protocols: Any) -> bytes:
    layers = packet.Packet(protocols=list(protocols))
    layers.serialize()
    return bytes(layers.data)


def dhcp_request(mac: str, address: str, name: str, server: str) -> bytes:
    """Return the UDP payload with which a DHCP client selects a server's offer (RFC 2131 section 4.3.2)."""
    options = [
        dhcp.option(dhcp.DHCP_MESSAGE_TYPE_OPT, bytes([dhcp.DHCP_REQUEST])),
        dhcp.option(dhcp.DHCP_REQUESTED_IP_ADDR_OPT, IPv4Address(address).packed),
        dhcp.option(dhcp.DHCP_SERVER_IDENTIFIER_OPT, IPv4Address(server).packed),
        dhcp.option(dhcp.DHCP_HOST_NAME_OPT, name.encode()),
    ]
    message = dhcp.dhcp(dhcp.DHCP_BOOT_REQUEST, mac, dhcp.options(option_list=options))
    return bytes(message.serialize())
