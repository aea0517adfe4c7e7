"""Translate a flow from ovs-ofctl syntax into plain words.

Registers, networks, ports and tables are shown by name instead of by number. Unknown fields and actions are
left unchanged.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from vswitchctl.model.state.conntrack import ASKED, CARRIED, ENDED, FROM_PORT, RENEWED
from vswitchctl.pipeline.app import find_table
from vswitchctl.pipeline.fields import ETH_TYPE_ARP, ETH_TYPE_IPV4, ETH_TYPE_IPV6
from vswitchctl.pipeline.ip import ETHERNET
from vswitchctl.pipeline.punt import Opcode
from vswitchctl.pipeline.registers import (
    ACL_SET,
    DNS_NAME,
    NETWORK,
    OUT_PORT,
    PUNT_REASON,
    PUNT_RULE,
    REGISTERS,
    ROUTED_FROM,
    ROUTER,
    TOO_LARGE,
    Bits,
)
from vswitchctl.pipeline.tables import PUNT


@dataclass(frozen=True, slots=True)
class Names:
    """Lookup tables that replace numeric IDs with readable names when flows are shown to users.

    - `networks` maps VLAN tags to network names.
    - `ports` maps OpenFlow port numbers to port names.
    - `sets` maps the ID of each combination of ACLs to the ACL names.
    - `routers` maps router IDs to router names.
    """

    networks: Mapping[int, str] = field(default_factory=dict)
    ports: Mapping[int, str] = field(default_factory=dict)
    sets: Mapping[int, str] = field(default_factory=dict)
    routers: Mapping[int, str] = field(default_factory=dict)


_VLAN_ID_MASK = 0xFFF
_ETHERTYPE_NAMES = {
    hex(ETH_TYPE_IPV4): "IPv4",
    f"{ETH_TYPE_ARP:#x}": "ARP",
    hex(ETH_TYPE_IPV6): "IPv6",
    "0x8847": "MPLS",
    "0x88cc": "LLDP",
}
_PROTOCOLS = {"1": "ICMP", "6": "TCP", "17": "UDP", "58": "ICMPv6", "132": "SCTP"}
_PROTOCOL_KEYWORDS = {
    "ip": "IPv4", "ipv6": "IPv6", "arp": "ARP", "icmp": "ICMP", "icmp6": "ICMPv6", "tcp": "TCP over IPv4",
    "tcp6": "TCP over IPv6", "udp": "UDP over IPv4", "udp6": "UDP over IPv6", "sctp": "SCTP over IPv4",
    "sctp6": "SCTP over IPv6",
}  # fmt: skip
"""The display names for the protocol keywords of ovs-ofctl."""
_ADDRESSES = {
    "dl_src": "from MAC",
    "dl_dst": "to MAC",
    "nw_src": "from",
    "nw_dst": "to",
    "ipv6_src": "from",
    "ipv6_dst": "to",
    "nd_target": "ND target",
    "arp_spa": "ARP sender",
    "arp_tpa": "ARP target",
}
_REGISTER = re.compile(r"(reg\d+|metadata|ct_mark|in_port_oxm)(?:\[(?:(\d+)(?:\.\.(\d+))?)?\])?")
"""Matches 'reg2', 'reg2[]', 'reg2[4]' or 'reg2[8..15]'. The groups are the name, the first and last bit."""


def table_word(number: int) -> str:
    table = find_table(number)
    return str(number) if table is None else table.name


def match_words(text: str, names: Names) -> str:
    """Translate a match from ovs-ofctl syntax into words, such as 'network red-web, to MAC 02:...'."""
    words = []
    for part in split_actions(text):
        name, _, value = part.partition("=")
        words.append(field_words(name, value, names))
    distinct_words = dict.fromkeys(word for word in words if word)
    return ", ".join(distinct_words) or "anything"


def field_words(name: str, value: str, names: Names) -> str:
    if name.startswith("reg") or name == "metadata":
        return _register_words(name, value, names)
    if name == "in_port":
        return f"in by {_port_name(value, names)}"
    describe = _FIELD_FORMATTERS.get(name)
    return f"{name} {value}".strip() if describe is None else describe(value)


def _register_words(name: str, text: str, names: Names) -> str:
    value, _, mask = text.partition("/")
    number = _parse_number(value)
    matched_bits = _parse_number(mask) if mask else -1  # Without a mask, all bits are matched.
    in_register = (bits for bits in REGISTERS.values() if bits.field.name == name)
    ranges = [bits for bits in in_register if bits.mask & matched_bits]
    # `DNS_NAME` shares its register with the next hop, and only its mask tells them apart.
    if name == DNS_NAME.field.name and matched_bits == DNS_NAME.mask:
        ranges = [DNS_NAME]
    if not ranges:
        return f"{name} {text}"
    return ", ".join(_value_words(bits, (number & bits.mask) >> bits.offset, names) for bits in ranges)


def _value_words(bits: Bits, value: int, names: Names) -> str:
    if bits in (NETWORK, ROUTED_FROM):
        return f"{bits.name.replace('_', ' ')} {names.networks.get(value, value)}"
    if bits is OUT_PORT:
        return f"out by {_port_name(str(value), names)}" if value else "no port chosen"
    if bits is ACL_SET:
        return f"ACLs {names.sets.get(value, hex(value))}"
    if bits is ROUTER:
        return f"router {names.routers.get(value, value)}"
    if bits is PUNT_REASON:
        return _punt_words(value & 0xFF)  # The low byte is the opcode.
    return _plain_value_words(bits, value)


def _plain_value_words(bits: Bits, value: int) -> str:
    """Describe a flag as 'NAME' or 'not NAME', and a wider value as 'NAME 5'."""
    if bits.width == 1:
        return bits.name if value else f"not {bits.name}"
    return f"{bits.name} {value}"


_CT_STATE_WORDS = {
    "new": "new",
    "est": "established",
    "rel": "related",
    "rpl": "reply",
    "inv": "invalid",
    "trk": "tracked",
    "snat": "source-translated",
    "dnat": "destination-translated",
}
"""The word for each flag of ct_state, in the order of the flags' bits, starting at bit 0."""


def _state_bits(text: str, sign: str) -> int:
    """Return the bits of the ct_state flags that have this sign in a text such as '+trk-inv'."""
    return sum(1 << bit for bit, flag in enumerate(_CT_STATE_WORDS) if f"{sign}{flag}" in text)


def _state_words(text: str) -> str:
    """Describe a ct_state match in words. The input is either 'value/mask' or flags such as '+trk-inv'."""
    value, _, mask = text.partition("/")
    if not value or value.startswith(("+", "-")):
        flags = _state_bits(text, "+")
        mask_bits = flags | _state_bits(text, "-")
    else:
        flags = _parse_number(value)
        mask_bits = _parse_number(mask)
    words = []
    for bit, word in enumerate(_CT_STATE_WORDS.values()):
        if mask_bits & (1 << bit):
            words.append(word if flags & (1 << bit) else f"not {word}")
    return " and ".join(words) or f"ct_state {text}"


def action_words(text: str, names: Names) -> str:
    """Translate actions from ovs-ofctl syntax into words, such as 'remove VLAN tag, decrement TTL'."""
    words = [_single_action_words(part, names) for part in split_actions(text)]
    return ", ".join(filter(None, words)) or "drop"


def split_actions(text: str) -> list[str]:
    """Split actions at the commas outside of parentheses."""
    parts = []
    depth = 0
    start = 0
    for index, letter in enumerate(text):
        if letter == "(":
            depth += 1
        elif letter == ")":
            depth -= 1
        elif letter == "," and depth == 0:
            parts.append(text[start:index])
            start = index + 1
    return [part for part in (*parts, text[start:]) if part]


_GO_TO_PUNT = rf"resubmit\(,{PUNT.id}\)"
_SAVE_RULE_COOKIE = r"\w+:0x\w{16}->" + PUNT_RULE.field.name + r"(\[\])?"  # As in 'load:0x76...->metadata[]'.
_PUNT_DETAIL = re.compile(f"{_GO_TO_PUNT}|{_SAVE_RULE_COOKIE}")
"""A pattern for the low-level actions that help to send a packet to the daemon.

The readable description of a flow omits these actions, and just says "send to the daemon".
"""


def _single_action_words(action: str, names: Names) -> str:
    if _PUNT_DETAIL.fullmatch(action):
        return ""
    kind, _, rest = action.partition(":")
    if kind == "goto_table":
        return f"then {table_word(_parse_number(rest))}"
    if kind == "output":
        is_register = rest.startswith("reg")
        return "send the packet to the selected port" if is_register else f"out by {_port_name(rest, names)}"
    loaded = _load_words(rest, names) if kind == "load" else ""
    if loaded:
        return loaded
    for pattern, words in _ACTION_FORMATTERS:
        match = pattern.match(action)
        if match:
            return words(match, names)
    return action


def _load_words(text: str, names: Names) -> str:
    """Describe a load such as '0x1->reg2[0]'. Return '' if its target is not a named register."""
    value, _, target = text.partition("->")
    match = _REGISTER.fullmatch(target)
    if match is None:
        return ""
    register, first_bit, _ = match.groups()
    offset = int(first_bit or 0)
    for bits in REGISTERS.values():
        if bits.field.name == register and bits.offset == offset:
            return _value_words(bits, _parse_number(value), names)
    return ""


_NAT = re.compile(r"\bnat\b(?:\((src|dst)=([^,)]+))?")
"""Matches 'nat' or 'nat(src=198.51.100.10'. The groups are the side and the address, or both are None."""


def _ct_words(match: re.Match[str], _: Names) -> str:
    """Describe an action such as 'ct(commit,table=20,zone=5,nat(src=198.51.100.10))'."""
    arguments = match["arguments"]
    table = re.search(r"table=(?P<id>\d+)", arguments)
    nat = _NAT.search(arguments)
    if table and nat:
        return f"{_nat_words(nat)}, then {table_word(int(table['id']))}"
    if "commit" in split_actions(arguments):
        marks_as_ended = "0x1->ct_mark[0]" in arguments  # Bit 0 of the mark is `ENDED`.
        return "commit the connection as ended" if marks_as_ended else "commit the connection"
    if table:
        return f"send through conntrack, then {table_word(int(table['id']))}"
    return "send through conntrack"


def _nat_words(nat: re.Match[str]) -> str:
    side, address = nat.groups()
    if side is None:
        return "conntrack translates the addresses if the connection uses NAT"
    subject = "source" if side == "src" else "destination"
    return f"{subject} becomes {address}".rstrip()


def _controller_words(match: re.Match[str], _: Names) -> str:
    userdata, meter = match.groups()
    opcode = userdata[3:5]  # The second byte of a text such as '76.20'.
    words = _punt_words(_parse_number(f"0x{opcode}"))
    return f"{words}, limited by meter {meter}" if meter else words


def _length_check_words(match: re.Match[str], _: Names) -> str:
    packet_length = int(match["length"]) - ETHERNET  # The action counts the Ethernet header too.
    return f"set flag {TOO_LARGE.name} if the packet exceeds {packet_length} bytes"


def _punt_words(number: int) -> str:
    try:
        opcode = Opcode(number)
    except ValueError:
        return "send to the daemon"
    return f"send to the daemon (reason: {opcode.name.lower().replace('_', ' ')})"


def _vlan_words(value: str) -> str:
    mask = _parse_number(value.partition("/")[2] or "0xffff")
    if _parse_number(value) and not mask & _VLAN_ID_MASK:
        return "any VLAN"
    if mask & _VLAN_ID_MASK not in (0, _VLAN_ID_MASK):
        return f"VLAN bits {value}"
    return f"VLAN {_parse_number(value) & _VLAN_ID_MASK}" if _parse_number(value) else "untagged"


# Each flag of ct_mark has one description for when it is set, and one for when it is clear.
_MARKS = (
    (CARRIED, "transferred from another switch", "not transferred"),
    (RENEWED, "renewed", "not renewed"),
    (FROM_PORT, "opened by the interface", "opened by the peer"),
    (ENDED, "ended", "not ended"),
    (ASKED, "lost by conntrack earlier", "not lost by conntrack"),
)


def _mark_words(value: str) -> str:
    """Describe a ct_mark match in words, such as 'connection ended'."""
    value_text, _, mask = value.partition("/")
    bits = _parse_number(value_text)
    mask_bits = _parse_number(mask or "0xffffffff")
    words = []
    for bit, if_set, if_clear in _MARKS:
        if mask_bits & bit:
            words.append(if_set if bits & bit else if_clear)
    return "connection " + ", ".join(words)


def _constant_formatter(words: str) -> Callable[[str], str]:
    return lambda _: words


def _prefix_formatter(words: str) -> Callable[[str], str]:
    return lambda value: f"{words} {value}"


def _port_formatter(words: str) -> Callable[[str], str]:
    return lambda value: f"{words} {_to_decimal(value)}"


_PORT_FIELD_PREFIXES = ("tcp", "udp", "sctp", "ct_tp", "tp")

# Each entry has the name of a match field, and a function that describes the field's value.
_FIELD_FORMATTERS: dict[str, Callable[[str], str]] = {
    **{name: _prefix_formatter(words) for name, words in _ADDRESSES.items()},
    **{f"{prefix}_dst": _port_formatter("to port") for prefix in _PORT_FIELD_PREFIXES},
    **{f"{prefix}_src": _port_formatter("from port") for prefix in _PORT_FIELD_PREFIXES},
    **{name: _constant_formatter(word) for name, word in _PROTOCOL_KEYWORDS.items()},
    "dl_vlan": _prefix_formatter("VLAN"),
    "dl_type": lambda value: _ETHERTYPE_NAMES.get(value, f"dl_type {value}"),
    "nw_proto": lambda value: _PROTOCOLS.get(value, f"protocol {value}"),
    "ct_nw_proto": lambda value: _PROTOCOLS.get(_to_decimal(value), f"protocol {value}"),
    "vlan_vid": _vlan_words,
    "vlan_tci": _vlan_words,
    "ct_state": _state_words,
    "ct_mark": _mark_words,
    "ip_frag": lambda value: "non-first fragment" if value == "0x2/0x2" else f"fragment {value}",
    "icmp_type": _prefix_formatter("type"),
    "icmpv6_type": _prefix_formatter("type"),
    "icmp_code": _prefix_formatter("code"),
    "icmpv6_code": _prefix_formatter("code"),
    "arp_op": lambda value: {"1": "request", "2": "reply"}.get(value, f"arp_op {value}"),
}

# Each entry has the pattern of an action, and a function of the match and the `Names` that describes it.
# The first matching pattern wins.
_ACTION_FORMATTERS = (
    (
        re.compile(r"resubmit\(,(?P<table>\d+)\)$"),
        lambda match, _: f"look up the packet in table {table_word(int(match['table']))}",
    ),
    (re.compile(r"ct\((?P<arguments>.*)\)$"), _ct_words),
    # Hide a standalone `nat` line, because `ofproto/trace` already shows it inside `ct(nat)`.
    (re.compile(r"nat(\(.*)?$"), lambda match, _: ""),
    (
        re.compile(r"clone\((?P<actions>.*)\)$"),
        lambda match, names: f"a copy ({action_words(match['actions'], names)})",
    ),
    (re.compile(r"learn\(.*"), lambda match, _: "learn the sender's address"),
    (
        re.compile(r"conjunction\(\d+,(?P<clause>\d+)/(?P<clauses>\d+)\)$"),
        lambda match, _: f"condition {match['clause']} of {match['clauses']}",
    ),
    (re.compile(r"controller\(userdata=([\da-f.]+)(?:,meter_id=(\d+))?\)$"), _controller_words),
    (
        re.compile(rf"set_field:(?P<reason>\w+)/0xffff->{PUNT_REASON.field.name}$"),
        lambda match, names: _value_words(PUNT_REASON, _parse_number(match["reason"]), names),
    ),
    (re.compile(r"group:(?P<id>\d+)$"), lambda match, _: f"let group {match['id']} choose the output"),
    (re.compile(r"meter:(?P<id>\d+)$"), lambda match, _: f"apply meter {match['id']}"),
    (
        re.compile(r"set_queue:(?P<id>\d+)$"),
        lambda match, _: f"use queue {match['id']} if the output port has that queue",
    ),
    (re.compile(r"push_vlan:.*"), lambda match, _: ""),
    (
        re.compile(r"set_field:(?P<vid>\w+)->vlan_vid$"),
        lambda match, _: f"add VLAN tag {_parse_number(match['vid']) & _VLAN_ID_MASK}",
    ),
    (re.compile(r"pop_vlan$"), lambda match, _: "remove VLAN tag"),
    (
        re.compile(r"check_pkt_larger\((?P<length>\d+)\)->.*"),
        _length_check_words,
    ),
    (
        re.compile(r"multipath\(nw_src,\d+,modulo_n,(?P<count>\d+),.*"),
        lambda match, _: f"select one of {match['count']} shares by the source address",
    ),
    (re.compile(r"dec_ttl$"), lambda match, _: "decrement TTL"),
    (
        re.compile(r"set_field:(?P<value>.*)->(?P<field>\w+)$"),
        lambda match, _: f"set {match['field']} to {match['value']}",
    ),
)


def _port_name(text: str, names: Names) -> str:
    number = _parse_number(text)
    return names.ports.get(number, f"port {text}")


def _to_decimal(text: str) -> str:
    """Convert a number to decimal, because Open vSwitch prints the ports of connections in hexadecimal."""
    value, slash, mask = text.partition("/")
    return f"{_parse_number(value)}/{mask}" if slash else str(_parse_number(value))


def _parse_number(text: str) -> int:
    """Parse a decimal or hexadecimal number and ignore its mask. Return 0 if the text is not a number."""
    try:
        return int(text.partition("/")[0], 0)
    except ValueError:
        return 0
