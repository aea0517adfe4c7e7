"""Rank the hosts that can run a gateway on a physical LAN. The first one is the active gateway host.

Every host ranks by itself, from the heartbeats that it receives. A host that is not ready changes the ID of
its heartbeats. Release 0.9.0 takes such a host for dead, and so reaches the same result.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from vswitchctl.model.state.gateways import Standing, UplinkElection


class Candidate(NamedTuple):
    """An uplink to which a gateway can fail over. `mark` is the ID of its heartbeats while it is ready."""

    host: str
    uplink: str
    mark: int


class Contest(NamedTuple):
    """The election of one network's gateway, as the local uplink `own` takes part in it.

    `order` is the fixed failover order. `translates` is true for the outside network of a NAT router.
    """

    network: str
    order: tuple[Candidate, ...]
    own: Candidate
    translates: bool

    @property
    def earlier(self) -> tuple[Candidate, ...]:
        return self.order[: self.order.index(self.own)]


def heartbeat_id(mark: int, standing: Standing) -> int:
    return mark ^ standing


def heard_standing(mark: int, heard: Collection[int]) -> Standing | None:
    """Return the standing that an uplink reports, or None if it is silent.

    After a change, Open vSwitch lists both IDs for a moment (cfm_run in lib/cfm.c).
    """
    return next((standing for standing in Standing if heartbeat_id(mark, standing) in heard), None)


def penalty(standing: Standing, translates: bool) -> int:
    """Return how far a standing moves a host back. A lost outside network concerns only NAT."""
    if standing is Standing.MAINTENANCE:
        return 2
    if standing is Standing.CUT_OFF:
        return int(translates)
    return int(standing is Standing.RETURNING)


def rank_candidates(contest: Contest, state: UplinkElection, heard: Collection[int]) -> list[Candidate]:
    """Return the local uplink and the peers that can run the gateway, with the best one first."""
    penalties = {}
    for candidate in contest.order:
        key = contest.network, candidate.uplink
        if key in state.unreached or key in state.stopped:
            continue
        standing = state.standing if candidate == contest.own else heard_standing(candidate.mark, heard)
        if standing is not None:
            penalties[candidate] = penalty(standing, contest.translates)
        elif candidate.uplink in state.deaf:
            penalties[candidate] = -1
    return sorted(penalties, key=penalties.__getitem__)


_STANDINGS = {
    Standing.CUT_OFF: "has lost an outside network",
    Standing.RETURNING: "has only just returned",
    Standing.MAINTENANCE: "is in maintenance or shutting down",
}


def describe_handicap(
    contest: Contest, candidate: Candidate, state: UplinkElection, heard: Collection[int]
) -> str:
    """Say why a candidate has lost its place in the order, or return '' if it has not."""
    host = f"host {candidate.host}"
    key = contest.network, candidate.uplink
    standing = state.standing if candidate == contest.own else heard_standing(candidate.mark, heard)
    if key in state.unreached:
        return f"{host} cannot be reached in network {contest.network}"
    if standing is None:
        return f"{host} sends no heartbeats"
    if key in state.stopped:
        return f"the daemon of {host} does not reply"
    return f"{host} {_STANDINGS[standing]}" if penalty(standing, contest.translates) else ""
