"""Parse the output of `dpctl/dump-conntrack`. See ovs-vswitchd(8) and lib/ct-dpif.c of Open vSwitch.

Each line has the protocol, the two directions and further attributes, as in this wrapped example:

    tcp,orig=(src=10.1.0.21,dst=10.1.0.11,sport=4000,dport=80),
    reply=(src=10.1.0.11,dst=10.1.0.21,sport=80,dport=4000),zone=5,protoinfo=(state=ESTABLISHED)

The text is untrusted, so the values of known keys are validated completely. Unknown keys are skipped, because
other versions may print more keys.

A live migration may parse ten thousand lines for one port while the VM is paused. For speed, one regular
expression matches the most common format, and text that many lines share is parsed only once.
"""

import re
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from vswitchctl.model.state.conntrack import UNREPLIED, Connection, Ends, canonical_address
from vswitchctl.pipeline.field_text import parse_pairs
from vswitchctl.runtime.memo import function_cache

# The attributes at the end of a line look like ',zone=5,protoinfo=(state=ESTABLISHED)'.
_ATTRIBUTES = r"((?:,\w+=(?:\([^()]*\)|[^,()]*))*)"
_LINE = re.compile(rf"([a-z0-9]{{1,16}}),orig=\(([^()]*)\),reply=\(([^()]*)\){_ATTRIBUTES}")
_SIDE = r"\(src=([0-9a-f.:]+),dst=([0-9a-f.:]+),sport=([0-9]{1,5}),dport=([0-9]{1,5})\)"
_TCP_OR_UDP_LINE = re.compile(rf"(tcp|udp),orig={_SIDE},reply={_SIDE}(.*)")
"""The most common format of a conntrack entry, which has TCP or UDP ports and no counters."""

_ALL_ATTRIBUTES = re.compile(_ATTRIBUTES)
_ONE_ATTRIBUTE = re.compile(r",(\w+)=(\([^()]*\)|[^,()]*)")
_STATE = re.compile(r"[A-Z][A-Z0-9_]{0,31}")

_MAX_PORT = 0xFFFF
_MAX_BYTE = 0xFF
_MAX_ZONE = 0xFFFF
_MAX_WORD = 2**32 - 1
_MAX_COUNT = 2**64 - 1
_MAX_LABELS = 2**128 - 1


class _Attributes(NamedTuple):
    """The fields of a `Connection` that follow its two directions, in the same order."""

    zone: int
    timeout: int | None
    mark: int
    labels: int
    state: str
    helper: str
    parent: Ends | None


def parse_connections(text: str) -> Iterator[Connection]:
    """Parse the entries of a conntrack dump lazily.

    The iterator raises ValueError when it reaches an invalid line.
    """
    return (parse_connection(line) for line in text.splitlines() if line)


def parse_connection(line: str) -> Connection:
    """Parse one conntrack entry. Raises ValueError if the line is invalid."""
    common_format = _TCP_OR_UDP_LINE.fullmatch(line)
    if common_format is None:
        return _parse_any_format(line)
    protocol, src_text, dst_text, sport_text, dport_text, *reply_texts, attributes = common_format.groups()
    src = canonical_address(src_text)
    dst = canonical_address(dst_text)
    sport = int(sport_text)
    dport = int(dport_text)
    if reply_texts == [dst_text, src_text, dport_text, sport_text]:
        # Without NAT, the reply mirrors the original direction, so it need not be parsed.
        reply = Ends(dst, src, dport, sport)
    else:
        reply = _parse_translated_reply(*reply_texts)
    if (
        sport > _MAX_PORT
        or dport > _MAX_PORT
        or reply.source_port > _MAX_PORT
        or reply.destination_port > _MAX_PORT
    ):
        highest_port = max(sport, dport, reply.source_port, reply.destination_port)
        raise ValueError(f"port {highest_port} is above the maximum of {_MAX_PORT}")
    return Connection(protocol, Ends(src, dst, sport, dport), reply, *_parse_attributes(attributes))


def _parse_translated_reply(src: str, dst: str, sport: str, dport: str) -> Ends:
    return Ends(canonical_address(src), canonical_address(dst), int(sport), int(dport))


def _parse_any_format(line: str) -> Connection:
    """Parse an entry that may have any protocol and counters. This is slower than the common format."""
    match = _LINE.fullmatch(line)
    if match is None:
        raise ValueError(f"cannot parse this line as a conntrack entry: {line[:200]!r}")
    protocol, original, reply_text, attributes = match.groups()
    return Connection(
        protocol, _parse_tuple(original), _parse_tuple(reply_text), *_parse_attributes(attributes)
    )


@function_cache(maxsize=1024)
def _parse_attributes(text: str) -> _Attributes:
    if not _ALL_ATTRIBUTES.fullmatch(text):
        raise ValueError(f"cannot parse the end of a conntrack entry: {text[:200]!r}")
    attributes = dict(_ONE_ATTRIBUTE.findall(text))
    state = _parse_state(attributes.get("protoinfo", ""))
    flags = attributes.get("status", "").split("|")  # Only a verbose dump of the kernel datapath has them.
    if state == "ESTABLISHED" and "CONFIRMED" in flags and "SEEN_REPLY" not in flags:
        state += f"/{UNREPLIED}"
    return _Attributes(
        zone=_parse_number(attributes, "zone", _MAX_ZONE),
        timeout=_parse_number(attributes, "timeout", _MAX_WORD) if "timeout" in attributes else None,
        mark=_parse_number(attributes, "mark", _MAX_WORD),
        labels=_parse_number(attributes, "labels", _MAX_LABELS),
        state=state,
        helper=attributes.get("helper", ""),
        parent=_parse_tuple(_without_parentheses(attributes["parent"])) if "parent" in attributes else None,
    )


def _without_parentheses(text: str) -> str:
    return text[1:-1]


def _parse_tuple(text: str) -> Ends:
    values = parse_pairs(text)
    icmp = None
    if "type" in values:
        icmp = (
            _parse_number(values, "id", _MAX_PORT),
            _parse_number(values, "type", _MAX_BYTE),
            _parse_number(values, "code", _MAX_BYTE),
        )
    return Ends(
        source=canonical_address(values.get("src", "")),
        destination=canonical_address(values.get("dst", "")),
        source_port=_parse_number(values, "sport", _MAX_PORT),
        destination_port=_parse_number(values, "dport", _MAX_PORT),
        icmp=icmp,
        packets=_parse_number(values, "packets", _MAX_COUNT),
        octets=_parse_number(values, "bytes", _MAX_COUNT),
    )


def _parse_number(values: Mapping[str, str], name: str, maximum: int) -> int:
    """Parse the decimal or hexadecimal value of a field, or return 0 if the field is missing.

    Raises ValueError if the value is not a number or exceeds `maximum`.
    """
    text = values.get(name, "0")
    if not re.fullmatch(r"0x[0-9a-f]{1,32}|[0-9]{1,20}", text):
        raise ValueError(f"the value {text[:60]!r} of conntrack field '{name}' is not a number")
    number = int(text, 16 if text.startswith("0x") else 10)
    if number > maximum:
        raise ValueError(f"the value {number} of conntrack field '{name}' is above the maximum of {maximum}")
    return number


def _parse_state(protoinfo: str) -> str:
    """Return the state of a connection, such as 'ESTABLISHED'.

    The userspace datapath keeps a state for each direction. If the two states differ, they are joined with a
    slash.
    """
    if not protoinfo:
        return ""
    values = parse_pairs(_without_parentheses(protoinfo))
    names = ("state", "state_orig", "state_reply")
    states = list(dict.fromkeys(values[name] for name in names if name in values))
    for state in states:
        if not _STATE.fullmatch(state):
            raise ValueError(f"{state[:60]!r} is not a valid connection state")
    return "/".join(states)
