"""Select the conntrack entries to transfer in a live migration, and changes since the last transfer. Pure.

A zone is read as the lines of a dump without counters and timeouts (`drivers.conntrack`): two readings differ
only in what changed, so the second one, during the VM's downtime, costs next to nothing. Hosts exchange these
lines, too: the source parses none, the destination each one once.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping
from functools import lru_cache
from types import MappingProxyType
from typing import Literal, NamedTuple

from pydantic import BaseModel, ConfigDict

from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.model.state.conntrack import ASKED, CARRIED, RENEWED, Connection
from vswitchctl.pipeline.conntrack_text import parse_connection

_OVER = frozenset({"CLOSED", "LAST_ACK", "FIN_WAIT_2", "TIME_WAIT"})
"""TCP states of a side that neither sends nor expects anything more (ct_dpif_tcp_state)."""

REFRESH = 10.0
"""Interval in seconds: in a userspace datapath idle UDP and ICMP entries expire in 30 s (lib/conntrack.h)."""

_OPENING = frozenset({"SYN_SENT", "SYN_RECV", "CLOSED"})

OPENING = "half-open (the client will retry the connection)"
UNCONFIRMED = (
    "because conntrack lost the connection earlier, and the client has not yet confirmed that it is open. "
    "The destination host sends a probe to find out"
)


class Leaving(BaseModel):
    """The source host's answer with the conntrack entries of a migrating interface.

    reading: its id, for later differences. lines: all entries of the zone; with `since`, the id of an earlier
    reading, only those that are new. gone: entries of that reading that no longer exist.
    """

    model_config = ConfigDict(frozen=True, extra="forbid")

    version: Literal[1] = 1
    reading: str
    since: str = ""
    lines: tuple[str, ...] = ()
    gone: tuple[str, ...] = ()


class TransferredConnections(NamedTuple):
    """Transferred connections, as they were opened, without their zone.

    ended: transferred before, and closed since. left: reason -> number of those not transferred, or its
    change. Never transferred: remaining timeouts, TCP windows, expectations of FTP or TFTP.
    """

    connections: tuple[Connection, ...] = ()
    ended: tuple[Connection, ...] = ()
    left: Mapping[str, int] = MappingProxyType({})


def select_transferable(lines: Iterable[str], gone: Iterable[str] = ()) -> TransferredConnections:
    """The live connections of these lines, without those that differ from a `gone` one only in their state.

    Raises ValueError on an invalid line.
    """
    (old, former_left), (new, left) = _living(gone), _living(lines)
    known, alive = set(old), {_key(connection) for connection in new} if old else set()
    ended = tuple(connection for connection in old if _key(connection) not in alive)
    left.subtract(former_left)
    return TransferredConnections(
        tuple(connection for connection in new if connection not in known), ended, left
    )


def fading(known: Iterable[Connection], change: TransferredConnections) -> tuple[Connection, ...]:
    """The connections, except TCP, to create again before they expire: see REFRESH."""
    opened = tuple(connection for connection in change.connections if connection.protocol != "tcp")
    return updated(known, change._replace(connections=opened))


def updated(known: Iterable[Connection], change: TransferredConnections) -> tuple[Connection, ...]:
    """Return the connections that are open after the change."""
    ended = {_key(connection) for connection in change.ended}
    latest = {_key(connection): connection for connection in (*known, *change.connections)}
    return tuple(connection for key, connection in latest.items() if key not in ended)


@without_collecting
def _living(lines: Iterable[str]) -> tuple[list[Connection], Counter[str]]:
    """The connections to transfer; reason -> number of the others."""
    connections, left = [], Counter[str]()
    for line in lines:
        protocol, original, reply, _, _, mark, labels, state = parse_connection(line)
        reason = UNCONFIRMED if mark & ASKED else _stays(protocol, state, bool(mark & RENEWED))
        if reason is None:
            if mark & CARRIED:  # as in `Connection.opened`, without a copy for each change
                original, reply = reply, original
            mark &= ~(CARRIED | RENEWED)
            connections.append(Connection(protocol, original, reply, 0, None, mark, labels))
        elif reason:
            left[reason] += 1
    return connections, left


def missing(wanted: Iterable[Connection], lines: Iterable[str]) -> tuple[Connection, ...]:
    """Wanted connections that a zone lacks, or has with other data. Raises ValueError on an invalid line."""
    present = set(_living(lines)[0])
    return tuple(connection for connection in wanted if connection not in present)


def unrenewed(lines: Iterable[str]) -> int:
    """Number of connections that still need the flows of `openflow_apps/conntrack/`."""
    return sum(bool(parse_connection(line).mark & (CARRIED | RENEWED)) for line in lines)


def _key(connection: Connection) -> tuple[object, ...]:
    return connection[:3]


@lru_cache(maxsize=1024)
def _stays(protocol: str, state: str, renewed: bool) -> str | None:
    """Why a connection is not transferred, '' where it is closed; None for one to transfer."""
    states = frozenset(state.split("/"))
    if protocol == "tcp":
        if states <= _OVER:
            return ""
        return OPENING if states <= _OPENING and not renewed else None
    return OPENING if protocol == "sctp" and state != "ESTABLISHED" else None
