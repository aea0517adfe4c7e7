"""Compares what an operation has announced with what has happened to each stream."""

from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

from tests.support.routine.layout import Path
from tests.support.routine.streams import Sockets, Stream
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

LONGEST_GAP = scaled(1.0)
RECOVERY_SECONDS = scaled(10.0)
"""TCP doubles its timeout after each loss, so a connection may be silent for longer than the gap."""

ENDING_KINDS = "connections", "unknown", "unplugged", "renumbered", "stale-settings"
PAUSING_KINDS = "recreated", "paused"


@dataclass(frozen=True)
class Announcement:
    """The interruptions of a plan, and the paths that the operation is about. All others are bystanders."""

    interruptions: list[dict] = field(default_factory=list)
    concerned: frozenset[Path] = frozenset()
    depends_on_switch: bool = False
    """The change gives a network another VLAN ID."""
    is_vlan_missing: bool = False
    """The physical switch lacks that VLAN, so whatever may be cut must be cut."""

    def kinds(self, ends: set[str], sockets: Sockets) -> set[str]:
        """Return the kinds of the interruptions that list a connection or name one of its interfaces."""
        kinds = set()
        for interruption in self.interruptions:
            listed = set(map(_sockets, interruption["connections"]))
            if sockets in listed or (not listed and ends.intersection(interruption["endpoints"])):
                kinds.add(interruption["kind"])
        return kinds

    def pauses_nat(self) -> bool:
        recreated = (one["entity"] for one in self.interruptions if one["kind"] == "recreated")
        return any(entity.startswith("routers/") for entity in recreated)

    def listed(self) -> set[Sockets]:
        return {_sockets(one) for interruption in self.interruptions for one in interruption["connections"]}


class Fate(NamedTuple):
    """The `name` is 'cut', 'paused' or 'undisturbed'. `doubts` says for each "may cut" whether it was cut."""

    name: str
    doubts: list[bool]


def _sockets(listed: dict) -> Sockets:
    addresses = (listed["source"], listed["source_port"]), (listed["destination"], listed["destination_port"])
    return listed["protocol"], frozenset(addresses)


def judge(path: Path, stream: Stream, announcement: Announcement, ends: set[str], ended_at: float) -> Fate:
    """Fail unless the stream has had its announced fate. `ends` names its two interfaces."""
    if announcement.is_vlan_missing and path.is_tracked:
        ends = set()  # The line about untracked connections does not cover this one.
    tcp_kinds = announcement.kinds(ends, stream.connection.sockets)
    udp_sockets = stream.packets.sockets
    packet_kinds = tcp_kinds if udp_sockets is None else announcement.kinds(ends, udp_sockets)
    may_pause = not (tcp_kinds | packet_kinds).isdisjoint((*ENDING_KINDS, *PAUSING_KINDS))
    may_pause |= path.uses_nat_address and announcement.pauses_nat()
    assert path in announcement.concerned or not may_pause, f"the plan interrupts the bystander {path}"
    is_ended = _has_connection_ended(path, stream, tcp_kinds, announcement)
    may_lose_packets = not packet_kinds.isdisjoint(ENDING_KINDS)
    is_silent = may_lose_packets and not stream.is_answered_within(LONGEST_GAP)
    doubts = [is_ended] if _is_doubtful(tcp_kinds) else []
    if udp_sockets is not None and _is_doubtful(packet_kinds):
        doubts.append(is_silent)
    if not is_silent:
        until(partial(stream.has_answer_since, ended_at), f"the packets {path} arrive", RECOVERY_SECONDS)
    if is_ended or is_silent:
        return Fate("cut", doubts)
    gap = stream.take_longest_gap()
    if gap <= LONGEST_GAP:
        return Fate("undisturbed", doubts)
    assert may_pause, f"the packets {path} were lost for {gap:.1f} s without an announcement"
    return Fate("paused", doubts)


def _is_doubtful(kinds: set[str]) -> bool:
    """Check whether the plan says "may cut" of a connection, and nothing more certain."""
    return kinds.intersection(ENDING_KINDS) == {"unknown"}


def _has_connection_ended(path: Path, stream: Stream, kinds: set[str], announcement: Announcement) -> bool:
    if "connections" in kinds or (announcement.is_vlan_missing and "unknown" in kinds):
        what = f"the connection {path} ends, as announced"
        until(lambda: not stream.connection.works(LONGEST_GAP), what, RECOVERY_SECONDS)
        return True
    if not kinds.isdisjoint(ENDING_KINDS):
        return not stream.connection.works(LONGEST_GAP)
    assert stream.connection.works(RECOVERY_SECONDS), f"the connection {path} was cut without an announcement"
    return False
