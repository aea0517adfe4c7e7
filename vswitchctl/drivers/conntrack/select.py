"""Select the conntrack entries that a live migration copies to the destination host.

All entries are copied while the VM still runs. Once the VM is paused, only the changes are copied. A text
diff of two conntrack dumps is enough to find the changes, because the dumps omit counters and timeouts.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from typing import Literal, NamedTuple

from pydantic import BaseModel, ConfigDict

from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.model.state.conntrack import ASKED, CARRIED, RENEWED, Connection
from vswitchctl.pipeline.conntrack_text import parse_connection
from vswitchctl.runtime.memo import function_cache

_CLOSED_STATES = frozenset({"CLOSED", "LAST_ACK", "FIN_WAIT_2", "TIME_WAIT"})
"""The TCP states that count as closed. The names come from Open vSwitch's ct_dpif_tcp_state."""

REFRESH_INTERVAL = 10.0
"""UDP and ICMP conntrack entries from another host are refreshed after this many seconds.

The userspace datapath would delete the entries after 30 idle seconds (lib/conntrack.h).
"""

_OPENING_STATES = frozenset({"SYN_SENT", "SYN_RECV", "CLOSED"})

OPENING = "half-open (the client will retry the connection)"
UNCONFIRMED = (
    "because conntrack lost the connection earlier, and the client has not yet confirmed that it is open. "
    "The destination host sends a probe to find out"
)

_CLOSED = "closed"
"""The reason for skipping a closed connection. Unlike the other reasons, it is not counted for the user."""


class Leaving(BaseModel):
    """A conntrack dump that the source host of a migration sends for one VM interface.

    The field `reading` is the ID of the dump. If the field `since` names an earlier dump, the message is a
    diff: `lines` holds the added entries, and `gone` the removed entries.
    """

    model_config = ConfigDict(frozen=True, extra="forbid")

    version: Literal[1] = 1
    reading: str
    since: str = ""
    lines: tuple[str, ...] = ()
    gone: tuple[str, ...] = ()


class TransferredConnections(NamedTuple):
    """A batch of conntrack entries that is copied from one host to another.

    - `connections` lists the open connections.
    - `ended` lists the connections that have closed since the previous batch.
    - `left` counts the skipped connections by reason, relative to any previous batch.

    Timeouts, TCP windows, and the conntrack expectations of FTP and TFTP are never copied.
    """

    connections: tuple[Connection, ...] = ()
    ended: tuple[Connection, ...] = ()
    left: Mapping[str, int] = frozendict()


def select_transferable(lines: Iterable[str], gone: Iterable[str] = ()) -> TransferredConnections:
    """Parse a conntrack dump, and return the open connections to copy to another host.

    To process a diff of two dumps, pass the added lines as `lines` and the removed lines as `gone`. Raises
    ValueError if a line is invalid.
    """
    old, previously_skipped = _parse_open_connections(gone)
    new, skipped = _parse_open_connections(lines)
    previous = set(old)
    # A connection whose mark or state has changed appears in both lists, and has not ended.
    # Without removed lines, no connection can have ended, so the keys are not needed.
    open_keys = {_key(connection) for connection in new} if old else set()
    ended = tuple(connection for connection in old if _key(connection) not in open_keys)
    changed = tuple(connection for connection in new if connection not in previous)
    skipped.subtract(previously_skipped)
    return TransferredConnections(connections=changed, ended=ended, left=skipped)


def fading(known: Iterable[Connection], change: TransferredConnections) -> tuple[Connection, ...]:
    """Return the open non-TCP connections, whose entries must be refreshed before they expire."""
    opened = tuple(connection for connection in change.connections if connection.protocol != "tcp")
    return apply_change(known, change._replace(connections=opened))


def apply_change(known: Iterable[Connection], change: TransferredConnections) -> tuple[Connection, ...]:
    """Return an updated list of connections: add the new connections, and remove the closed ones."""
    ended = {_key(connection) for connection in change.ended}
    latest = {_key(connection): connection for connection in (*known, *change.connections)}
    return tuple(connection for key, connection in latest.items() if key not in ended)


@without_collecting
def _parse_open_connections(lines: Iterable[str]) -> tuple[list[Connection], Counter[str]]:
    """Parse the lines of a conntrack dump, and return the open connections that can be transferred.

    The second result counts the untransferable connections by reason.
    """
    connections = []
    skipped = Counter[str]()
    for line in lines:
        entry = parse_connection(line)
        protocol, original, reply, _zone, _timeout, mark, labels, state, _helper, _parent = entry
        reason = UNCONFIRMED if mark & ASKED else _skip_reason(protocol, state, bool(mark & RENEWED))
        if reason is None:
            # Restore the direction of a conntrack entry that an earlier migration stored in reverse.
            # Swapping the tuples here avoids the extra object that `Connection.opened` would create.
            if mark & CARRIED:
                original, reply = reply, original
            mark &= ~(CARRIED | RENEWED)
            # The zone is reset to 0 and the timeout to None. Positional arguments keep this loop fast.
            connections.append(Connection(protocol, original, reply, 0, None, mark, labels))
        elif reason != _CLOSED:
            skipped[reason] += 1
    return connections, skipped


def find_missing_connections(wanted: Iterable[Connection], lines: Iterable[str]) -> tuple[Connection, ...]:
    """Return the connections from `wanted` that have no exact match in a conntrack dump.

    Raises ValueError if a line of the dump is invalid.
    """
    open_connections, _ = _parse_open_connections(lines)
    present = set(open_connections)
    return tuple(connection for connection in wanted if connection not in present)


def count_unrenewed(lines: Iterable[str]) -> int:
    """Count the migrated connections that still depend on temporary OpenFlow flows.

    See `openflow_apps/conntrack/transferred_connections.py` for these flows.
    """
    return sum(bool(parse_connection(line).mark & (CARRIED | RENEWED)) for line in lines)


def is_open(connection: Connection) -> bool:
    """Check whether a connection is neither closed nor still in its handshake."""
    return _skip_reason(connection.protocol, connection.state, bool(connection.mark & RENEWED)) is None


def _key(connection: Connection) -> tuple[object, ...]:
    """Return the fields that identify a connection: its protocol, original tuple and reply tuple."""
    return connection[:3]


@function_cache(maxsize=1024)
def _skip_reason(protocol: str, state: str, renewed: bool) -> str | None:
    """Decide whether a migration should copy a connection to the destination host.

    Return None to copy the connection, or else the reason why it is skipped.
    """
    states = frozenset(state.split("/"))  # Each side can have its own state, as in 'SYN_SENT/CLOSED'.
    if protocol == "tcp":
        if states <= _CLOSED_STATES:
            return _CLOSED
        if states <= _OPENING_STATES and not renewed:
            return OPENING
    elif protocol == "sctp" and state != "ESTABLISHED":
        return OPENING
    return None
