"""Parse packet headers that are written in the match syntax of Open vSwitch (ovs-fields(7)).

The parsed headers are passed on to Open vSwitch, so the parser rejects every unknown field.
"""

from contextlib import suppress
from itertools import product

from vswitchctl.diagnostics.flows.field_names import PROTOCOLS, Protocol, find_protocol, resolve_name
from vswitchctl.diagnostics.flows.would_match import KnownFields, MaskedValue, known_fields
from vswitchctl.errors import UserError
from vswitchctl.pipeline.field_catalog import ALIASES
from vswitchctl.pipeline.fields import FIELDS
from vswitchctl.pipeline.registers import REGISTERS

Headers = dict[str, str]
"""`Headers` maps the canonical name of each field ('nw_src', never 'ip_src') to its value.

A protocol keyword such as 'tcp' has the empty string as its value.
"""

MAX_TEXT_LENGTH = 4096
"""The maximum length of a packet description. Listing every field needs about half this length."""

_IPV6_KEYWORDS = {"icmp": "icmp6", "tcp": "tcp6", "udp": "udp6", "sctp": "sctp6", "ip": "ipv6"}
_KEYWORD_BY_NUMBERS = {
    (ether_type, ip_protocol): keyword
    for keyword, (ether_type, ip_protocol) in PROTOCOLS.items()
    if ip_protocol
}
_PORT_FIELDS = {f"{protocol}_{side}" for protocol in ("tcp", "udp", "sctp") for side in ("src", "dst")}
_METADATA_PREFIXES = ("reg", "metadata", "ct_", "conj_id", "pkt_mark", "tun_")
"""Fields with these prefixes are switch metadata, not packet headers."""


def parse_headers(text: str) -> Headers:
    """Parse a text such as 'tcp,ip_src=10.1.0.22,tcp_dst=80'. Raise UserError if it is invalid."""
    without_in_port, _ = split_in_port(text)
    known_fields([without_in_port])  # This call only rejects invalid fields. The headers keep `in_port`.
    words = [word.strip() for word in text.split(",") if word.strip()]
    protocols = {word for word in words if word in PROTOCOLS}
    headers: Headers = {}
    for protocol in protocols:
        keyword = "ip" if protocol == "ipv4" else protocol
        headers[keyword] = ""
    for word in words:
        if word not in protocols:
            name, _, value = word.partition("=")
            name = _canonical_field_name(name, value, find_protocol(words))
            if name in _PORT_FIELDS:
                with suppress(ValueError):
                    value = str(int(value, 0))  # Write layer 4 port numbers in decimal, as conntrack does.
            headers[name] = value
    return _use_protocol_keyword(headers)


def split_in_port(text: str) -> tuple[str, str]:
    """Separate the input port from a match. For example, 'in_port=eth0,tcp' gives ('tcp', 'eth0').

    This step is needed because the match parser does not accept port names.
    """
    if len(text) > MAX_TEXT_LENGTH:
        raise UserError(
            f"the description of the packet headers is too long ({len(text)} characters)",
            f"use at most {MAX_TEXT_LENGTH} characters",
        )
    words = [word.strip() for word in text.split(",")]
    ports = [word.removeprefix("in_port=") for word in words if word.startswith("in_port=")]
    other_words = [word for word in words if not word.startswith("in_port=")]
    return ",".join(other_words), ports[0] if ports else ""


def _canonical_field_name(name: str, value: str, protocol: Protocol) -> str:
    name = resolve_name(name, value, protocol)
    if name in REGISTERS or name.startswith(_METADATA_PREFIXES):
        raise UserError(
            f"field '{name}' is not a packet header",
            "to set the conntrack state, use --ct-state, --established or --connection",
        )
    if name not in FIELDS and name != "dl_vlan":
        raise UserError(
            f"a trace cannot follow a packet with '{name}'",
            "describe it with the headers of Ethernet, ARP and IP, and write dl_vlan and ip_dscp for its "
            "VLAN and its DSCP",
        )
    if "/" in value:
        raise UserError(
            f"header '{name}={value}' has a mask, but a packet needs an exact value", "remove the mask"
        )
    return name


def _use_protocol_keyword(headers: Headers) -> Headers:
    """Replace dl_type and nw_proto with a protocol keyword such as 'tcp', if a keyword exists.

    Open vSwitch rejects `tcp_dst` without the keyword.
    """
    try:
        ether_type = int(headers["dl_type"], 0)
        ip_protocol = int(headers["nw_proto"], 0)
    except KeyError, ValueError:
        return headers
    keyword = _KEYWORD_BY_NUMBERS.get((ether_type, ip_protocol))
    if keyword is not None:
        headers = {keyword: "", **headers}
        del headers["dl_type"], headers["nw_proto"]
    return headers


def protocol_word(headers: Headers) -> str:
    """Return the packet's protocol keyword, such as 'tcp' or 'arp', or '' if the headers have none."""
    keywords = [word for word in headers if word in PROTOCOLS]
    # A keyword that names an IP protocol, such as 'tcp', is preferred to a general one, such as 'ip'.
    for word in keywords:
        _, ip_protocol = PROTOCOLS[word]
        if ip_protocol is not None:
            return word
    return keywords[0] if keywords else ""


def keyword_for_ip_version(protocol: str, version: int) -> str:
    """Return the protocol keyword for an IP version, for example 'tcp6' for TCP over IPv6."""
    return _IPV6_KEYWORDS[protocol] if version == 6 else protocol


def headers_to_known_fields(headers: Headers) -> KnownFields:
    """Convert headers that Open vSwitch printed to values and masks. Skip unsupported fields."""
    words = []
    for name, value in headers.items():
        if not value:
            if name in PROTOCOLS:
                words.append(name)
        elif name in FIELDS or name in ALIASES or name == "dl_vlan":
            words.append(f"{name}={value}")
    return known_fields(words)


def compatible(first: KnownFields, second: KnownFields) -> bool:
    """Check whether two header matches overlap, so that one packet could satisfy both."""
    for field, parts in first.items():
        if field in second and not any(_overlap(a, b) for a, b in product(parts, second[field])):
            return False
    return True


def _overlap(a: MaskedValue, b: MaskedValue) -> bool:
    conflicting_bits = (a.value ^ b.value) & a.mask & b.mask
    return not conflicting_bits
