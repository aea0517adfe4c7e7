"""Describe the headers of a traced packet in plain words."""

from vswitchctl.diagnostics.tracing.conntrack_entries import PORT_PROTOCOLS
from vswitchctl.diagnostics.tracing.packet import Packet

_ICMP_MESSAGES = {
    ("1", "0"): "an ICMP echo reply",
    ("1", "8"): "an ICMP echo request",
    ("58", "128"): "an ICMPv6 echo request",
    ("58", "129"): "an ICMPv6 echo reply",
    ("58", "133"): "a router solicitation",
    ("58", "134"): "a router advertisement",
    ("58", "135"): "a neighbour solicitation",
    ("58", "136"): "a neighbour advertisement",
}
"""This table names ICMP messages by protocol number and type (RFC 792, RFC 4443, RFC 4861)."""


def describe_packet(packet: Packet) -> str:
    """Return a phrase such as 'TCP from 10.1.0.21:50000 to 10.1.0.11:80'."""
    size = f", {packet.size} bytes" if packet.size else ""
    return _describe_headers(packet) + size


def _describe_headers(packet: Packet) -> str:
    fields = packet.fields
    if packet.connection is not None:
        protocol, source, destination, first, second = packet.connection
        if protocol in PORT_PROTOCOLS:
            ends = f"from {_with_port(source, first)} to {_with_port(destination, second)}"
            return f"{PORT_PROTOCOLS[protocol].upper()} {ends}"
        generic_name = f"{'ICMP' if protocol == '1' else 'ICMPv6'} type {first}"
        message = _ICMP_MESSAGES.get((protocol, first), generic_name)
        if "nd_target" in fields:
            message += f" for {fields['nd_target']}"
        return f"{message} with source address {source} and destination address {destination}"
    if "arp" in fields:
        kind = {"1": "an ARP request", "2": "an ARP reply"}.get(fields.get("arp_op", ""), "an ARP packet")
        parts = (("from", "arp_spa"), ("for", "arp_tpa"))
        return kind + "".join(f" {word} {fields[name]}" for word, name in parts if name in fields)
    if packet.ip_version:
        return _describe_ip(packet)
    if "dl_type" in fields:
        return (
            f"a frame of EtherType {fields['dl_type']} from {fields.get('dl_src')} to {fields.get('dl_dst')}"
        )
    return f"a frame from {fields.get('dl_src')} to {fields.get('dl_dst')}"


def _describe_ip(packet: Packet) -> str:
    fields = packet.fields
    sender, receiver = packet.addresses
    if "nw_proto" in fields:
        return f"a packet of IP protocol {fields['nw_proto']} from address {sender} to address {receiver}"
    return f"an IP packet from address {sender} to address {receiver}"


def _with_port(address: str, port: str) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"
