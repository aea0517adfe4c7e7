"""Resolve the names that OpenFlow, Ryu and ovs-ofctl have for protocols and match fields."""

from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.field_catalog import (
    ALIASES,
    ALL_FIELDS,
    ETH_TYPE_MPLS,
    ETH_TYPE_MPLS_MULTICAST,
    ETH_TYPE_RARP,
    OVERLAYS,
    canonical_name,
)
from vswitchctl.topology.similar_names import suggest_name

PROTOCOLS: dict[str, tuple[int, int | None]] = {
    "ip": (f.ETH_TYPE_IPV4, None),
    "ipv4": (f.ETH_TYPE_IPV4, None),
    "ipv6": (f.ETH_TYPE_IPV6, None),
    "arp": (f.ETH_TYPE_ARP, None),
    "icmp": (f.ETH_TYPE_IPV4, f.PROTO_ICMP),
    "icmp6": (f.ETH_TYPE_IPV6, f.PROTO_ICMPV6),
    "tcp": (f.ETH_TYPE_IPV4, f.PROTO_TCP),
    "tcp6": (f.ETH_TYPE_IPV6, f.PROTO_TCP),
    "udp": (f.ETH_TYPE_IPV4, f.PROTO_UDP),
    "udp6": (f.ETH_TYPE_IPV6, f.PROTO_UDP),
    "sctp": (f.ETH_TYPE_IPV4, f.PROTO_SCTP),
    "sctp6": (f.ETH_TYPE_IPV6, f.PROTO_SCTP),
}
"""Each protocol keyword of ovs-fields(7) stands for an EtherType and, optionally, an IP protocol."""

ALL_PROTOCOLS = PROTOCOLS | {
    "rarp": (ETH_TYPE_RARP, None),
    "mpls": (ETH_TYPE_MPLS, None),
    "mplsm": (ETH_TYPE_MPLS_MULTICAST, None),
}
"""A flow query also knows the protocols that a trace cannot follow."""

_TRANSPORTS = {f.PROTO_TCP: "tcp", f.PROTO_UDP: "udp", f.PROTO_SCTP: "sctp"}

# OpenFlow 1.0 has no fields for ARP and ICMP, and uses the IP and TCP fields instead (ovs-fields(7)).
_ARP_NAMES = {"nw_src": "arp_spa", "nw_dst": "arp_tpa", "nw_proto": "arp_op"}
_ICMP_NAMES = {"tp_src": "icmp_type", "tp_dst": "icmp_code"}

_SEVERAL_FIELDS = {
    "tp_src": (f.TCP_SRC, f.UDP_SRC, f.SCTP_SRC),
    "tp_dst": (f.TCP_DST, f.UDP_DST, f.SCTP_DST),
    "dl_vlan": (f.VLAN_VID,),
    "vlan": (f.VLAN_VID,),
    **{name: tuple(overlay.field for overlay in overlays) for name, overlays in OVERLAYS.items()},
}
"""A flow tests one of these names if it matches on any of the listed fields."""

FIELD_NAMES = sorted({*ALL_FIELDS, *ALIASES, *_SEVERAL_FIELDS})


class Protocol(NamedTuple):
    """The protocol that a description of packets states. It decides what names such as tp_dst mean."""

    ether_type: int | None
    ip_protocol: int | None


def find_protocol(words: Iterable[str]) -> Protocol:
    """Return the protocol that the keywords or the fields of a description state."""
    numbers: dict[str, int] = {}
    for word in words:
        name, _, value = word.partition("=")
        if word in ALL_PROTOCOLS:
            numbers["dl_type"], ip_protocol = ALL_PROTOCOLS[word]
            if ip_protocol is not None:
                numbers["nw_proto"] = ip_protocol
        else:
            with suppress(ValueError):  # The parser of the values reports an invalid one.
                numbers[canonical_name(name)] = int(value, 0)
    return Protocol(numbers.get("dl_type"), numbers.get("nw_proto"))


def resolve_name(name: str, value: str, protocol: Protocol) -> str:
    """Return vswitchctl's name of a field in a description. Raise UserError if it needs a protocol."""
    if protocol.ether_type in (f.ETH_TYPE_ARP, ETH_TYPE_RARP) and name in _ARP_NAMES:
        return _ARP_NAMES[name]
    name = canonical_name(name)
    if name == "vlan":
        return "dl_vlan"
    if name in ("nw_src", "nw_dst") and ":" in value:
        return name.replace("nw", "ipv6")
    if protocol.ip_protocol in (f.PROTO_ICMP, f.PROTO_ICMPV6):
        name = _ICMP_NAMES.get(name, name)
    if protocol.ip_protocol == f.PROTO_ICMPV6 and name in ("icmp_type", "icmp_code"):
        return name.replace("icmp", "icmpv6")
    if name not in ("tp_src", "tp_dst"):
        return name
    direction = name.removeprefix("tp_")
    if protocol.ip_protocol not in _TRANSPORTS:
        raise UserError(
            f"field {name} requires a protocol (TCP, UDP or SCTP)",
            f"use the field tcp_{direction} or udp_{direction} instead",
        )
    return f"{_TRANSPORTS[protocol.ip_protocol]}_{direction}"


def fields_named(text: str) -> tuple[f.Field, ...]:
    """Return the fields that a name can stand for in a flow. Raise UserError if it is unknown."""
    name = canonical_name(text)
    if name in _SEVERAL_FIELDS:
        return _SEVERAL_FIELDS[name]
    if name not in ALL_FIELDS:
        raise UserError(f"'{text}' is not a match field", suggest_name(text, FIELD_NAMES, "the fields are:"))
    return (ALL_FIELDS[name],)
