"""Parse `dpctl/dump-conntrack`: ovs-vswitchd(8) and lib/ct-dpif.c of Open vSwitch. Pure.

The text is untrusted: known keys are checked to the last character. Unknown ones are skipped, so that other
versions may print more. In a live migration, ten thousand lines of a port are parsed while its VM is paused:
so the usual form is matched at once, and what many lines have in common is parsed once.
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
"""With ports, without counters."""

_PAIRS = re.compile(_REST)
_PAIR = re.compile(r",(\w+)=(\([^()]*\)|[^,()]*)")
_STATE = re.compile(r"[A-Z][A-Z0-9_]{0,31}")

_PORT, _OCTET, _ZONE, _WORD, _COUNT, _LABELS = 0xFFFF, 0xFF, 0xFFFF, 2**32 - 1, 2**64 - 1, 2**128 - 1

_Rest = tuple[int, int | None, int, int, str]
"""The fields of a Connection from `zone` on."""


def parse_connections(text: str, protocol: str = "") -> Iterator[Connection]:
    """Parse every entry of a dump, or of one protocol, one by one. Raises ValueError at an invalid line."""
    start = f"{protocol}," if protocol else ""
    return (parse_connection(line) for line in text.splitlines() if line and line.startswith(start))


def parse_connection(line: str) -> Connection:
    """Parse one conntrack entry. Raises ValueError where the line is none."""
    usual = _USUAL.fullmatch(line)
    if usual is not None:
        protocol, source, destination, port, to, *reply, rest = usual.groups()
        a, b, p, q = canonical(source), canonical(destination), int(port), int(to)
        c, d, r, s = b, a, q, p
        if reply != [destination, source, to, port]:  # translated
            c, d, r, s = canonical(reply[0]), canonical(reply[1]), int(reply[2]), int(reply[3])
        if p > _PORT or q > _PORT or r > _PORT or s > _PORT:
            raise ValueError(f"port {max(p, q, r, s)} is above the maximum of {_PORT}")
        return Connection(protocol, Ends(a, b, p, q), Ends(c, d, r, s), *_rest(rest))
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
    """A decimal or 0x number; 0 where it is not there. Raises ValueError."""
    text = values.get(name, "0")
    if not re.fullmatch(r"0x[0-9a-f]{1,32}|[0-9]{1,20}", text):
        raise ValueError(f"the value {text[:60]!r} of conntrack field '{name}' is not a number")
    number = int(text, 16 if text.startswith("0x") else 10)
    if number > maximum:
        raise ValueError(f"the value {number} of conntrack field '{name}' is above the maximum of {maximum}")
    return number


def _state(protoinfo: str) -> str:
    """'ESTABLISHED'; of two that differ, as a userspace datapath keeps them, both with a slash."""
    if not protoinfo:
        return ""
    values = dict(pair.partition("=")[::2] for pair in protoinfo[1:-1].split(","))
    names = ("state", "state_orig", "state_reply")
    states = list(dict.fromkeys(values[name] for name in names if name in values))
    for state in states:
        if not _STATE.fullmatch(state):
            raise ValueError(f"{state[:60]!r} is not a valid connection state")
    return "/".join(states)
