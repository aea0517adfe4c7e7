"""Parse the output of the ovsdb-server command cluster/status (see ovsdb-server(1)).

These are the lines that matter, as a leader prints them:

    Cluster ID: 5f2c (5f2c7d1e-8a34-4b6f-9c01-2d3e4f5a6b7c)
    Status: cluster member
    Role: leader
    Term: 3
    Leader: self
    Election timer: 1000
    Log: [2, 10]
    Connections: ->b2c3 <-b2c3
    Servers:
        a1b2 (a1b2 at ssl:192.0.2.1:6643) (self) next_index=2 match_index=9
        b2c3 (b2c3 at ssl:192.0.2.2:6643) next_index=10 match_index=9 last msg 120 ms ago
"""

import re
from typing import Literal, NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.model.views.database import MemberView

MAX_SILENT_ELECTION_TIMERS = 2
"""A Raft member counts as unreachable if it sends nothing for this many election timeouts.

For comparison, a healthy leader sends three messages within one election timeout.
"""

_FIELD = re.compile(r"^([A-Z][\w ]+): *(.*)$", re.MULTILINE)
_SERVER = re.compile(r"(?P<id>[0-9a-f]{4}) \([0-9a-f]{4} at (?P<address>\S+)\)(?P<details>.*)")
_SILENCE = re.compile(r"last msg ([0-9]+) ms ago")
_MATCH_INDEX = re.compile(r"match_index=([0-9]+)")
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
    fields = dict(_FIELD.findall(text))
    servers = [server for line in text.splitlines() if (server := _SERVER.fullmatch(line.strip()))]
    try:
        first_index, next_index = re.findall(r"[0-9]+", fields["Log"])
        leader = _find_leader_address(fields["Leader"], servers)
        members = (_parse_member(server, fields, leader) for server in servers)
        return RaftStatus(
            state=fields["Status"],
            cluster=_parse_uuid(fields["Cluster ID"]),
            role=fields["Role"],
            term=int(fields["Term"]),
            leader=leader,
            entries=int(next_index) - int(first_index),
            members=tuple(sorted(members, key=_address_sort_key)),
            election_timer_ms=_election_timer_ms(fields),
        )
    except (KeyError, ValueError) as error:
        raise InternalError(
            "cannot parse the output of the ovsdb-server command cluster/status (missing or invalid "
            f"item: {error}): {text}"
        ) from error


def _parse_uuid(text: str) -> str:
    """Return the UUID from a text of the form '<short ID> (<UUID>)'."""
    _, _, uuid = text.partition("(")
    return uuid.rstrip(")")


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
        if server["id"] == leader or (leader == "self" and "(self)" in server["details"]):
            return server["address"]
    return ""


def _parse_member(server: re.Match[str], fields: dict[str, str], leader: str) -> MemberView:
    is_local = "(self)" in server["details"]
    return MemberView(
        address=server["address"],
        id=server["id"],
        role=_member_role(server["address"], leader),
        reachable=is_local or _is_reachable(server, fields, leader),
        here=is_local,
        behind=0 if is_local else _count_missing_entries(server["details"], fields["Log"]),
    )


def _member_role(address: str, leader: str) -> Literal["leader", "follower", "unknown"]:
    if address == leader:
        return "leader"
    return "follower" if leader else "unknown"


def _count_missing_entries(details: str, log: str) -> int:
    """Return how many Raft log entries a cluster member is behind the leader.

    Only the leader has this information, so other servers return 0. `log` is a text such as '[2, 10]', where
    10 is the next unused log index.
    """
    match = _MATCH_INDEX.search(details)
    if match is None:
        return 0
    next_index = int(re.findall(r"[0-9]+", log)[1])
    last_index = next_index - 1
    member_index = int(match[1])
    return max(0, last_index - member_index)


def _is_reachable(server: re.Match[str], fields: dict[str, str], leader: str) -> bool:
    """Check whether the local database server can reach another member of the Raft cluster.

    A member is reachable if it has sent a message recently. Followers send no heartbeats to each other, so
    for two followers an open connection is enough.
    """
    silence = _SILENCE.search(server["details"])
    expects_messages = fields["Role"] in ("leader", "candidate") or server["address"] == leader
    if expects_messages and silence is not None:
        return int(silence[1]) < MAX_SILENT_ELECTION_TIMERS * _election_timer_ms(fields)
    return server["id"] in _CONNECTION.findall(fields["Connections"])
