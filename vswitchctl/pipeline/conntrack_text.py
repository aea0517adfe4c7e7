"""Parse the output of `dpctl/dump-conntrack`. See ovs-vswitchd(8) and lib/ct-dpif.c of Open vSwitch.

The text is untrusted, so the values of known keys are validated completely. Unknown keys are skipped, because
other versions may print more keys.

A live migration may parse ten thousand lines for one port while the VM is paused. For speed, one regular
expression matches the most common format, and text that many lines share is parsed only once.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import lru_cache

from vswitchctl.model.state.conntrack import Connection, Ends, canonical

_REST = r"((?:,\w+=(?:\([^()]*\)|[^,()]*))*)"
_LINE = re.compile(rf"([a-z0-9]{{1,16}}),orig=\(([^()]*)\),reply=\(([^()]*)\){_REST}")
_SIDE = r"\(src=([0-9a-f.:]+),dst=([0-9a-f.:]+),sport=([0-9]{1,5}),dport=([0-9]{1,5})\)"
_USUAL = re.compile(rf"(tcp|udp),orig={_SIDE},reply={_SIDE}(.*)")
"""The most common format of a conntrack entry, which has TCP or UDP ports and no counters."""

_PAIRS = re.compile(_REST)
_PAIR = re.compile(r",(\w+)=(\([^()]*\)|[^,()]*)")
_STATE = re.compile(r"[A-Z][A-Z0-9_]{0,31}")

_PORT, _OCTET, _ZONE, _WORD, _COUNT, _LABELS = 0xFFFF, 0xFF, 0xFFFF, 2**32 - 1, 2**64 - 1, 2**128 - 1

_Rest = tuple[int, int | None, int, int, str]
"""The zone, timeout, mark, labels and state of a connection."""


def parse_connections(text: str, protocol: str = "") -> Iterator[Connection]:
    """Parse the entries of a conntrack dump lazily, optionally for only one protocol.

    The iterator raises ValueError when it reaches an invalid line.
    """
    start = f"{protocol}," if protocol else ""
    return (parse_connection(line) for line in text.splitlines() if line and line.startswith(start))


def parse_connection(line: str) -> Connection:
    """Parse one conntrack entry. Raises ValueError if the line is invalid."""
    usual = _USUAL.fullmatch(line)
    if usual is not None:
        protocol, source, destination, sport_text, dport_text, *reply, rest = usual.groups()
        src, dst, sport, dport = canonical(source), canonical(destination), int(sport_text), int(dport_text)
        reply_src, reply_dst, reply_sport, reply_dport = dst, src, dport, sport
        if reply != [destination, source, dport_text, sport_text]:  # The connection uses NAT.
            reply_src, reply_dst, reply_sport, reply_dport = (
                canonical(reply[0]),
                canonical(reply[1]),
                int(reply[2]),
                int(reply[3]),
            )
        if sport > _PORT or dport > _PORT or reply_sport > _PORT or reply_dport > _PORT:
            raise ValueError(
                f"port {max(sport, dport, reply_sport, reply_dport)} is above the maximum of {_PORT}"
            )
        return Connection(
            protocol,
            Ends(src, dst, sport, dport),
            Ends(reply_src, reply_dst, reply_sport, reply_dport),
            *_rest(rest),
        )
    match = _LINE.fullmatch(line)
    if match is None:
        raise ValueError(f"cannot parse this line as a conntrack entry: {line[:200]!r}")
    return Connection(match[1], _ends(match[2]), _ends(match[3]), *_rest(match[4]))


@lru_cache(maxsize=1024)
def _rest(text: str) -> _Rest:
    if not _PAIRS.fullmatch(text):
        raise ValueError(f"cannot parse the end of a conntrack entry: {text[:200]!r}")
    rest = dict(_PAIR.findall(text))
    return (
        _number(rest, "zone", _ZONE),
        _number(rest, "timeout", _WORD) if "timeout" in rest else None,
        _number(rest, "mark", _WORD),
        _number(rest, "labels", _LABELS),
        _state(rest.get("protoinfo", "")),
    )


def _ends(text: str) -> Ends:
    values = dict(pair.partition("=")[::2] for pair in text.split(","))
    icmp = None
    if "type" in values:
        icmp = _number(values, "id", _PORT), _number(values, "type", _OCTET), _number(values, "code", _OCTET)
    return Ends(
        canonical(values.get("src", "")),
        canonical(values.get("dst", "")),
        _number(values, "sport", _PORT),
        _number(values, "dport", _PORT),
        icmp,
        _number(values, "packets", _COUNT),
        _number(values, "bytes", _COUNT),
    )


def _number(values: Mapping[str, str], name: str, maximum: int) -> int:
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


def _state(protoinfo: str) -> str:
    """Return the state of a connection, such as 'ESTABLISHED'.

    The userspace datapath keeps a state for each direction. If the two states differ, they are joined with a
    slash.
    """
    if not protoinfo:
        return ""
    values = dict(pair.partition("=")[::2] for pair in protoinfo[1:-1].split(","))
    names = ("state", "state_orig", "state_reply")
    states = list(dict.fromkeys(values[name] for name in names if name in values))
    for state in states:
        if not _STATE.fullmatch(state):
            raise ValueError(f"{state[:60]!r} is not a valid connection state")
    return "/".join(states)
