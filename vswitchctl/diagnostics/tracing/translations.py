"""Address translation (NAT) of a traced packet: as conntrack has it, else as the flow says. Pure.

Open vSwitch's own trace ends where conntrack translates, and shows the packet behind it as it was before.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from vswitchctl.pipeline.tables import NAT_IN_DONE, NAT_OUT_DONE

TRANSLATED_TABLES = frozenset({NAT_IN_DONE.id, NAT_OUT_DONE.id})
"""Where packets go on after a translation."""

_NAT = re.compile(r"nat\((src|dst)=([\d.]+)(?:-[\d.]+)?(?::(\d+))?")
_SIDE = re.compile(r"(orig|reply)=\(src=([^,)]+),dst=([^,)]+)(?:,sport=(\d+),dport=(\d+))?")
_PORTED = ("tcp", "udp", "sctp")
TRANSLATED_FIELDS = frozenset(f"{kind}_{side}" for kind in ("nw", *_PORTED) for side in ("src", "dst"))
"""The fields that a translation may change."""


class Translation(NamedTuple):
    """An address translation that was applied to a packet.

    `side` is 'src' or 'dst'. `before` and `after` each contain an address and a port. The port is '' if the
    packet has none. `step` is the step whose flow requested the translation from conntrack. `is_new` is true
    if the packet opens a connection.
    """

    zone: int
    side: str
    before: tuple[str, str]
    after: tuple[str, str]
    step: int = -1
    is_new: bool = False

    @property
    def addresses(self) -> tuple[str, str]:
        """Return the addresses before and after the translation, with the ports if the port changes."""
        if self.before[1] == self.after[1]:
            return self.before[0], self.after[0]
        return _joined(*self.before), _joined(*self.after)

    @property
    def text(self) -> str:
        """Return a phrase such as 'source 10.1.0.11 becomes 198.51.100.11'."""
        before, after = self.addresses
        return f"{'source' if self.side == 'src' else 'destination'} {before} becomes {after}"


def _joined(address: str, port: str) -> str:
    return f"{address}:{port}" if port else address


def _end(fields: dict[str, str], side: str) -> tuple[str, str]:
    port = next((fields[name] for kind in _PORTED if (name := f"{kind}_{side}") in fields), "")
    return fields.get(f"nw_{side}", ""), port


def flow_translation(actions: Iterable[str], fields: dict[str, str], zone: int) -> Translation | None:
    """The translation that a flow gives to a new connection: of a pool its first address."""
    found = _NAT.search(" ".join(actions))
    if found is None:
        return None
    side, address, port = found.groups()
    before = _end(fields, side)
    return Translation(zone, side, before, (address, port or before[1]), is_new=True)


def reply_translation(done: Sequence[Translation], fields: dict[str, str], zone: int) -> Translation | None:
    """The translation of a reply: the reverse of one that the first packet was given, the last one first."""
    for one in reversed(done):
        side = "dst" if one.side == "src" else "src"
        now = _end(fields, side)
        if one.zone == zone and now == one.after:
            return Translation(zone, side, now, one.before)
    return None


def entry_translation(line: str, fields: dict[str, str], zone: int) -> Translation | None:
    """That of a connection in conntrack, by a line of dpctl/dump-conntrack; None of another one's."""
    sides = {side: ends for side, *ends in _SIDE.findall(line)}
    source, destination = _end(fields, "src"), _end(fields, "dst")
    for own, other in (("orig", "reply"), ("reply", "orig")):
        if own in sides and other in sides:
            mine, theirs = sides[own], sides[other]
            if ((mine[0], mine[2]), (mine[1], mine[3])) == (source, destination):
                for side, before, after in (
                    ("src", source, (theirs[1], theirs[3])),
                    ("dst", destination, (theirs[0], theirs[2])),
                ):
                    if before != after:
                        return Translation(zone, side, before, after)
    return None


def translated(fields: dict[str, str], by: Translation) -> dict[str, str]:
    """The packet's fields afterwards."""
    address, port = by.after
    ports = {f"{kind}_{by.side}": port for kind in _PORTED if port and f"{kind}_{by.side}" in fields}
    return {**fields, f"nw_{by.side}": address, **ports}
