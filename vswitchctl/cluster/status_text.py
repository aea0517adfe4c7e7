"""Parse the output of ovsdb-server's command cluster/status, ovsdb-server(1). Pure."""

from __future__ import annotations

import re
from typing import Literal, NamedTuple

from vswitchctl.errors import InternalError
from vswitchctl.model.views.database import MemberView

SILENT_ELECTIONS = 2
"""Election timers of silence until a member counts as unreachable: a leader sends three messages in each."""

_SERVER = re.compile(r"(?P<id>[0-9a-f]{4}) \([0-9a-f]{4} at (?P<address>\S+)\)(?P<rest>.*)")
_SILENCE = re.compile(r"last msg ([0-9]+) ms ago")
_MATCH = re.compile(r"match_index=([0-9]+)")
_CONNECTION = re.compile(r"(?<!\()(?:<-|->)([0-9a-f]{4})\b")
"""A connection of a server. One in parentheses is down."""


class RaftStatus(NamedTuple):
    """Raft state of a server. role: leader, follower or candidate. leader: its address, '' without one."""

    state: str
    cluster: str
    role: str
    term: int
    leader: str
    entries: int
    members: tuple[MemberView, ...]


def parse_status(text: str) -> RaftStatus:
    """Raises InternalError for an unknown format."""
    said = dict(re.findall(r"^([A-Z][\w ]+): *(.*)$", text, re.MULTILINE))
    servers = [found for found in map(_SERVER.fullmatch, map(str.strip, text.splitlines())) if found]
    try:
        first, last = re.findall(r"[0-9]+", said["Log"])
        leader = _leader(said["Leader"], servers)
        return RaftStatus(
            state=said["Status"],
            cluster=said["Cluster ID"].partition("(")[2].rstrip(")"),
            role=said["Role"],
            term=int(said["Term"]),
            leader=leader,
            entries=int(last) - int(first),
            members=tuple(sorted((_member(one, said, leader) for one in servers), key=_in_order)),
        )
    except (KeyError, ValueError) as error:
        raise InternalError(
            "cannot parse the output of the ovsdb-server command cluster/status (missing or invalid "
            f"item: {error}): {text}"
        ) from error


def _in_order(member: MemberView) -> tuple[int, str]:
    """Sort key by which 192.0.2.9 comes before 192.0.2.10."""
    return len(member.address), member.address


def _leader(said: str, servers: list[re.Match[str]]) -> str:
    """The leader's address, '' if unknown. said: 'self', the first digits of a member's id, or 'unknown'."""
    for server in servers:
        if server["id"] == said or (said == "self" and "(self)" in server["rest"]):
            return server["address"]
    return ""


def _member(server: re.Match[str], said: dict[str, str], leader: str) -> MemberView:
    here = "(self)" in server["rest"]
    role: Literal["leader", "follower", "unknown"] = "follower" if leader else "unknown"
    return MemberView(
        address=server["address"],
        id=server["id"],
        role="leader" if server["address"] == leader else role,
        reachable=here or _is_heard(server, said, leader),
        here=here,
        behind=0 if here else _behind(server["rest"], said["Log"]),
    )


def _behind(rest: str, log: str) -> int:
    """Log entries that a member lacks, up to the printed end less one. Only a leader prints match_index."""
    match = _MATCH.search(rest)
    return 0 if match is None else max(0, int(re.findall(r"[0-9]+", log)[1]) - 1 - int(match[1]))


def _is_heard(server: re.Match[str], said: dict[str, str], leader: str) -> bool:
    """Reachable, by the last message to a leader or candidate, or from the leader; else by a connection."""
    silence = _SILENCE.search(server["rest"])
    asked = said["Role"] in ("leader", "candidate") or server["address"] == leader
    if asked and silence is not None:
        return int(silence[1]) < SILENT_ELECTIONS * int(said["Election timer"])
    return server["id"] in _CONNECTION.findall(said["Connections"])
