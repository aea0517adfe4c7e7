"""Determine the state that conntrack would give to a traced packet.

`ofproto/trace` does not look up the state, so its caller must supply it. The state comes from the conntrack
entry of the packet's connection, or from the user's description of the connection.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from vswitchctl.diagnostics.flows.would_match import CT_FLAGS
from vswitchctl.diagnostics.tracing.conntrack_entries import (
    ESTABLISHED,
    ICMP_PROTOCOLS,
    NEW,
    RELATED,
    RELATED_REPLY,
    REPLY,
    UNTRACKED,
    Connection,
    match_conntrack_entry,
)
from vswitchctl.diagnostics.tracing.walk import ConntrackLookup
from vswitchctl.errors import UserError
from vswitchctl.topology.similar_names import suggest_name


class GivenConnection(NamedTuple):
    """The user's assumptions about the connection to which a traced packet belongs.

    - `state` is the ct_state to assume. If it is empty, the state is looked up in conntrack.
    - `opened` is the 5-tuple of the packet that opened the connection (default: the traced packet).
    - `error` is true if the traced packet is an ICMP error about the connection.
    """

    state: str = ""
    opened: Connection | None = None
    error: bool = False


def normalise_ct_state(text: str) -> str:
    """Normalise a ct_state such as 'est+trk' or '+est-rpl+trk' to the form 'est|trk'.

    Raise UserError for an unknown flag.
    """
    words = text.replace("|", "+").replace("+", " +").replace("-", " -").split()
    flags = [word.lstrip("+") for word in words if not word.startswith("-")]
    for flag in [word.lstrip("+-") for word in words]:
        if flag not in CT_FLAGS:
            raise UserError(
                f"'{flag}' is not a conntrack state",
                suggest_name(flag, list(CT_FLAGS), "use one of these states:"),
            )
    return "|".join(flag for flag in CT_FLAGS if flag in flags or flag == "trk")


def look_up_connection(
    connection: Connection, given: GivenConnection | None, zone: int, entries: Callable[[], Iterable[str]]
) -> ConntrackLookup:
    """Return the conntrack state and the conntrack mark of a packet's connection.

    `entries` is a function that reads the conntrack entries of the zone.
    """
    protocol, source, destination, _, _ = connection
    if given is None:
        # Skip the conntrack lookup for ICMP, because every new ping starts a new connection.
        entry = None if protocol in ICMP_PROTOCOLS else _find_entry(entries(), connection)
        state, mark = entry or (NEW, 0)
        return ConntrackLookup(zone, state, mark, known=entry is not None)
    opener = given.opened or connection
    client = opener.source
    entry = _find_entry(entries(), opener)
    _, mark = entry or (NEW, 0)
    if given.state:
        return ConntrackLookup(zone, given.state, mark, known=False)
    if entry is None:
        return ConntrackLookup(zone, UNTRACKED if given.error else NEW, 0, known=False)
    # An ICMP error is sent to the sender of the packet that caused the error.
    if given.error:
        state = RELATED_REPLY if destination == client else RELATED
    else:
        state = ESTABLISHED if source == client else REPLY
    return ConntrackLookup(zone, state, mark, known=True)


def _find_entry(lines: Iterable[str], connection: Connection) -> tuple[str, int] | None:
    for line in lines:
        entry = match_conntrack_entry(line, connection)
        if entry is not None:
            return entry
    return None


def original_fields(connection: Connection, given: GivenConnection | None, state: str) -> dict[str, str]:
    """Return the ct_* fields, which describe the packet that opened the connection."""
    if given is not None and given.opened is not None:
        connection = given.opened
        state = ESTABLISHED
    protocol, source, destination, source_port, destination_port = connection
    kind = "ct_ipv6" if ":" in source else "ct_nw"
    if "rpl" in state:
        source, destination = destination, source
        if protocol in ICMP_PROTOCOLS:
            source_port = "8" if protocol == "1" else "128"  # The type of an echo request in ICMP or ICMPv6.
        else:
            source_port, destination_port = destination_port, source_port
    return {
        "ct_nw_proto": protocol,
        f"{kind}_src": source,
        f"{kind}_dst": destination,
        "ct_tp_src": source_port,
        "ct_tp_dst": destination_port,
    }
