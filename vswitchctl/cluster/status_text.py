"""Parse the output of the ovsdb-server command cluster/status (see ovsdb-server(1))."""

from __future__ import annotations

import re
from typing import Literal, NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.model.views.database import MemberView

MAX_SILENT_ELECTION_TIMERS = 2
"""A Raft member counts as unreachable if it sends nothing for this many election timeouts.

For comparison, a healthy leader sends three messages within one election timeout.
"""

_SERVER = re.compile(r"(?P<id>[0-9a-f]{4}) \([0-9a-f]{4} at (?P<address>\S+)\)(?P<rest>.*)")
_SILENCE = re.compile(r"last msg ([0-9]+) ms ago")
_MATCH = re.compile(r"match_index=([0-9]+)")
_CONNECTION = re.compile(r"(?<!\()(?:<-|->)([0-9a-f]{4})\b")
"""This pattern matches a working Raft connection in the output of cluster/status.

The command prints broken connections in parentheses.
"""


class RaftStatus(NamedTuple):
    """The Raft state of a database server.

    `role` is 'leader', 'follower' or 'candidate'. `leader` is the leader's address, or an empty string if the
    cluster has no leader.
    """

    state: str
    cluster: str
    role: str
    term: int
    leader: str
    entries: int
    members: tuple[MemberView, ...]
    election_timer_ms: int


def parse_status(text: str) -> RaftStatus:
    """Parse the output of cluster/status. Raises InternalError if the format is unknown."""
    fields = dict(re.findall(r"^([A-Z][\w ]+): *(.*)$", text, re.MULTILINE))
    servers = [match for match in map(_SERVER.fullmatch, map(str.strip, text.splitlines())) if match]
    try:
        # The lines look like "Log: [2, 10]" and "Cluster ID: <short ID> (<UUID>)".
        first, last = re.findall(r"[0-9]+", fields["Log"])
        leader = _find_leader_address(fields["Leader"], servers)
        return RaftStatus(
            state=fields["Status"],
            cluster=fields["Cluster ID"].partition("(")[2].rstrip(")"),
            role=fields["Role"],
            term=int(fields["Term"]),
            leader=leader,
            entries=int(last) - int(first),
            members=tuple(
                sorted((_parse_member(server, fields, leader) for server in servers), key=_address_sort_key)
            ),
            election_timer_ms=_election_timer_ms(fields),
        )
    except (KeyError, ValueError) as error:
        raise InternalError(
            "cannot parse the output of the ovsdb-server command cluster/status (missing or invalid "
            f"item: {error}): {text}"
        ) from error


def _election_timer_ms(fields: dict[str, str]) -> int:
    """Return the timer that is in effect. A leader may print a text such as '1000 (changing to 2000)'."""
    return int(fields["Election timer"].partition(" ")[0])


def _address_sort_key(member: MemberView) -> tuple[int, str]:
    """Return a key that sorts members by address, with 192.0.2.9 before 192.0.2.10."""
    return len(member.address), member.address


def _find_leader_address(leader: str, servers: list[re.Match[str]]) -> str:
    """Return the address of the Raft leader, or an empty string if the leader is unknown.

    The argument `leader` comes from the 'Leader' line of cluster/status. It is 'self', 'unknown' or a short
    server ID.
    """
    for server in servers:
        if server["id"] == leader or (leader == "self" and "(self)" in server["rest"]):
            return server["address"]
    return ""


def _parse_member(server: re.Match[str], fields: dict[str, str], leader: str) -> MemberView:
    is_local = "(self)" in server["rest"]
    role: Literal["leader", "follower", "unknown"] = "follower" if leader else "unknown"
    return MemberView(
        address=server["address"],
        id=server["id"],
        role="leader" if server["address"] == leader else role,
        reachable=is_local or _is_reachable(server, fields, leader),
        here=is_local,
        behind=0 if is_local else _count_missing_entries(server["rest"], fields["Log"]),
    )


def _count_missing_entries(rest: str, log: str) -> int:
    """Return how many Raft log entries a cluster member is behind the leader.

    Only the leader has this information, so other servers return 0. `log` is a text such as '[2, 10]', where
    10 is the next unused log index.
    """
    match = _MATCH.search(rest)
    if match is None:
        return 0
    last_index = int(re.findall(r"[0-9]+", log)[1]) - 1
    member_index = int(match[1])
    return max(0, last_index - member_index)


def _is_reachable(server: re.Match[str], fields: dict[str, str], leader: str) -> bool:
    """Check whether the local database server can reach another member of the Raft cluster.

    A member is reachable if it has sent a message recently. Followers send no heartbeats to each other, so
    for two followers an open connection is enough.
    """
    silence = _SILENCE.search(server["rest"])
    expects_messages = fields["Role"] in ("leader", "candidate") or server["address"] == leader
    if expects_messages and silence is not None:
        return int(silence[1]) < MAX_SILENT_ELECTION_TIMERS * _election_timer_ms(fields)
    return server["id"] in _CONNECTION.findall(fields["Connections"])
