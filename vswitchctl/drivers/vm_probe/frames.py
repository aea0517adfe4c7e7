"""Build ARP and ICMPv6 probes for VMs, and read the VMs' addresses from the replies.

Probes must not trigger address conflict detection or overwrite a VM's neighbour cache entries.
"""

from collections.abc import Iterator
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_interface
from typing import Any, Final

from os_ken.lib.packet import arp, ethernet, icmpv6, in_proto, ipv6, packet, vlan
from os_ken.lib.packet.ether_types import ETH_TYPE_8021Q, ETH_TYPE_ARP, ETH_TYPE_IPV6

from vswitchctl.runtime.memo import function_cache

PROBE_MAC: Final = "02:76:73:68:6c:74"
"""The source MAC address of all probes, a locally administered address that spells 'vshlt' in ASCII."""

_PROBE_IDENTIFIER: Final = 0x0076_73FF_FE68_6C74
"""The low 64 bits of a probe's IPv6 source address, derived from PROBE_MAC (RFC 4291 appendix A)."""

_PROBE_LINK_LOCAL: Final = str(IPv6Address((0xFE80 << 112) | _PROBE_IDENTIFIER))
_BROADCAST = "ff:ff:ff:ff:ff:ff"
_ALL_NODES_MAC = "33:33:00:00:00:01"
_ALL_NODES = "ff02::1"
_SOLICITED_NODE: Final = int(IPv6Address("ff02::1:ff00:0"))
_NO_ADDRESS: Final = str(IPv4Address(0))

MAX_SEARCH_PREFIX: Final = 24
"""The prefix length of the largest IPv4 range that is scanned to find a VM's address."""

# The target address is the last field of an unpadded ARP frame.
_ARP_TARGET: Final = slice(-4, None)

# These positions count from the start of an untagged Ethernet frame (RFC 826, RFC 4861 section 4.4).
_SOURCE_MAC: Final = slice(6, 12)
_ETHERTYPE: Final = slice(12, 14)
_ARP_SENDER: Final = slice(28, 32)
_IPV6_SOURCE: Final = slice(22, 38)
_ICMPV6_TYPE: Final = 54
_ADVERTISED_TARGET: Final = slice(62, 78)

_ARP_FRAME_BYTES: Final = 42
_MIN_ICMPV6_FRAME_BYTES: Final = 62
_VLAN_TAG_BYTES: Final = 4


@function_cache(maxsize=8192)
def unicast_probe(mac: str, tag: int, address: str) -> bytes:
    """Return an ARP probe or neighbour solicitation that tests whether a VM's NIC has an address.

    `address` has the form '10.1.0.5/24'. The probe directs the reply to the NIC's own MAC address, so the
    reply goes no further than the switch port.

    The probe does not disturb the VM:
    - An ARP probe with the receiver's own MAC address is not a conflict (RFC 5227 section 2.1.1).
    - The VM does not cache the ARP sender address, which is 0.0.0.0.
    - The VM ignores a solicitation for a tentative address if the source is unicast (RFC 4862 section 5.4.3).
    """
    target = ip_interface(address).ip
    if target.version == 4:
        return _arp_request(mac, tag, sender_mac=mac, sender=_NO_ADDRESS, target=str(target))
    return _solicitation(mac, tag, reply_mac=mac, destination=str(target), target=str(target))


@function_cache(maxsize=1024)
def broadcast_probes(mac: str, tag: int, address: str) -> tuple[bytes, ...]:
    """Return broadcast or multicast probes, which reach a NIC even if its MAC address has changed.

    Some systems ignore ARP probes, so IPv4 also uses a normal ARP request. That request comes from the
    network address (such as 10.1.0.0) to avoid address conflicts.
    """
    interface = ip_interface(address)
    target = str(interface.ip)
    if interface.version == 6:
        # The solicited-node group and its MAC address end with the last 24 bits of the address.
        suffix = int(interface.ip) & 0xFFFFFF
        group_mac = f"33:33:ff:{suffix.to_bytes(3, 'big').hex(':')}"
        group = str(IPv6Address(_SOLICITED_NODE | suffix))
        return (_solicitation(group_mac, tag, reply_mac=PROBE_MAC, destination=group, target=target),)
    probe = _arp_request(_BROADCAST, tag, sender_mac=mac, sender=_NO_ADDRESS, target=target)
    if interface.network.prefixlen > 30:  # A /31 or /32 has no unused network address.
        return (probe,)
    network_address = str(interface.network.network_address)
    return probe, _arp_request(_BROADCAST, tag, sender_mac=PROBE_MAC, sender=network_address, target=target)


def search_probes(mac: str, tag: int, address: str) -> Iterator[bytes]:
    """Yield probes to find out which IP address a NIC uses instead of the expected address."""
    interface = ip_interface(address)
    subnet = interface.network
    if isinstance(subnet, IPv6Network):
        # Ping the IPv6 all-nodes address, with a source address in the VM's expected subnet.
        # A VM prefers to reply from an address in the same subnet as the sender (RFC 6724).
        source = IPv6Address(int(subnet.network_address) | (_PROBE_IDENTIFIER & int(subnet.hostmask)))
        echo = icmpv6.icmpv6(icmpv6.ICMPV6_ECHO_REQUEST, data=icmpv6.echo())
        if source != interface.ip:
            yield _icmpv6_frame(_ALL_NODES_MAC, tag, str(source), _ALL_NODES, echo)
        return
    # Building frames with os-ken is slow, so build one ARP frame and vary only its target address.
    unpadded_length = _ARP_FRAME_BYTES + (_VLAN_TAG_BYTES if tag else 0)
    template = bytearray(unicast_probe(mac, tag, address)[:unpadded_length])
    neighbourhood = IPv4Network((int(interface.ip), max(subnet.prefixlen, MAX_SEARCH_PREFIX)), strict=False)
    for candidate in neighbourhood:
        template[_ARP_TARGET] = candidate.packed
        yield bytes(template)


def sender_of(frame: bytes) -> tuple[str, str] | None:
    """Return the MAC address and the IP address that a VM claims in an ARP or ICMPv6 frame.

    The frame is untrusted and has no VLAN tag.
    """
    mac = frame[_SOURCE_MAC].hex(":")
    ethertype = int.from_bytes(frame[_ETHERTYPE], "big")
    if ethertype == ETH_TYPE_ARP and len(frame) >= _ARP_FRAME_BYTES:
        return mac, str(IPv4Address(frame[_ARP_SENDER]))
    if ethertype == ETH_TYPE_IPV6 and len(frame) >= _MIN_ICMPV6_FRAME_BYTES:
        is_advertisement = (
            frame[_ICMPV6_TYPE] == icmpv6.ND_NEIGHBOR_ADVERT and len(frame) >= _ADVERTISED_TARGET.stop
        )
        return mac, str(IPv6Address(frame[_ADVERTISED_TARGET] if is_advertisement else frame[_IPV6_SOURCE]))
    return None


def is_router_advertisement(frame: bytes) -> bool:
    """Check the type of a frame that `sender_of` has accepted."""
    is_ipv6 = int.from_bytes(frame[_ETHERTYPE], "big") == ETH_TYPE_IPV6
    return is_ipv6 and bool(frame[_ICMPV6_TYPE] == icmpv6.ND_ROUTER_ADVERT)


def _arp_request(destination: str, tag: int, sender_mac: str, sender: str, target: str) -> bytes:
    request = arp.arp_ip(arp.ARP_REQUEST, sender_mac, sender, "00:00:00:00:00:00", target)
    return _frame(destination, tag, ETH_TYPE_ARP, request)


def _solicitation(destination_mac: str, tag: int, reply_mac: str, destination: str, target: str) -> bytes:
    body = icmpv6.nd_neighbor(dst=target, option=icmpv6.nd_option_sla(hw_src=reply_mac))
    message = icmpv6.icmpv6(icmpv6.ND_NEIGHBOR_SOLICIT, data=body)
    return _icmpv6_frame(destination_mac, tag, _PROBE_LINK_LOCAL, destination, message)


def _icmpv6_frame(destination_mac: str, tag: int, source: str, destination: str, message: Any) -> bytes:
    header = ipv6.ipv6(nxt=in_proto.IPPROTO_ICMPV6, hop_limit=255, src=source, dst=destination)
    return _frame(destination_mac, tag, ETH_TYPE_IPV6, header, message)


def _frame(destination: str, tag: int, ethertype: int, *protocols: Any) -> bytes:
    headers = [ethernet.ethernet(destination, PROBE_MAC, ETH_TYPE_8021Q if tag else ethertype)]
    if tag:
        headers.append(vlan.vlan(vid=tag, ethertype=ethertype))
    frame = packet.Packet(protocols=[*headers, *protocols])
    frame.serialize()
    return bytes(frame.data)
