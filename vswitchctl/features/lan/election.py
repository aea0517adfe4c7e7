"""Rank the hosts that can run a gateway on a physical LAN. The first one is the active gateway host.

Every host ranks by itself, from the heartbeats that it receives. A host that is not ready changes the ID of
its heartbeats.

A heartbeat ID is the uplink's fixed `mark`, XORed with its handicaps. The lowest bits of the handicaps hold
the `Standing`. Each of the following bits stands for outside networks in which the uplink cannot perform NAT.
"""

import zlib
from collections.abc import Collection, Iterable
from typing import Final, NamedTuple

from vswitchctl.model.state.gateways import Standing, UplinkElection
from vswitchctl.runtime.memo import function_cache

_STANDING_BITS: Final = 2
_NETWORK_BITS: Final = 24
"""Outside networks that share one of these bits are handed over together."""

_UNFIT: Final = 3
"""The penalty for lacking a network that NAT needs. It is higher than the penalty for maintenance."""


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


def heartbeat_id(mark: int, standing: Standing, unfit: Iterable[str] = ()) -> int:
    """Return the ID of an uplink's heartbeats. It differs from `mark` in the bits of its handicaps."""
    handicaps = int(standing)
    for network in unfit:
        handicaps |= _network_bit(network)
    return mark ^ handicaps


def _network_bit(network: str) -> int:
    return 1 << (_STANDING_BITS + zlib.crc32(network.encode()) % _NETWORK_BITS)


def _standing(handicaps: int) -> Standing:
    return Standing(handicaps % (1 << _STANDING_BITS))


def ids_of(mark: int, heard: Iterable[int]) -> list[int]:
    """Select the heartbeat IDs that come from one uplink, which differ from `mark` only in the handicaps.

    Just after an uplink has changed its ID, Open vSwitch lists both IDs (cfm_run in lib/cfm.c).
    """
    return [sender for sender in heard if (sender ^ mark) < (1 << (_STANDING_BITS + _NETWORK_BITS))]


def heard_standing(mark: int, heard: Collection[int]) -> Standing | None:
    """Return the standing that an uplink reports, or None if it is silent."""
    return min((_standing(sender ^ mark) for sender in ids_of(mark, heard)), default=None)


def is_established(mark: int, heard: Collection[int]) -> bool:
    """Return whether an uplink is heard, and none of its IDs says that it has only just started."""
    standings = [_standing(sender ^ mark) for sender in ids_of(mark, heard)]
    return bool(standings) and Standing.RETURNING not in standings


def reports_unfit(mark: int, network: str, heard: Collection[int]) -> bool:
    """Return whether an uplink says in its heartbeats that it cannot perform NAT in an outside network."""
    return any((sender ^ mark) & _network_bit(network) for sender in ids_of(mark, heard))


def penalty(
    contest: Contest, candidate: Candidate, state: UplinkElection, heard: Collection[int]
) -> int | None:
    """Return a candidate's penalty in the ranking, or None if it is silent. A ready candidate has 0."""
    if candidate == contest.own:
        senders = [heartbeat_id(candidate.mark, state.standing, state.unfit)]
    else:
        remembered = (sender for network, sender in state.remembered if network == contest.network)
        senders = ids_of(candidate.mark, heard) or ids_of(candidate.mark, remembered)
    return min((_weigh(contest, sender ^ candidate.mark) for sender in senders), default=None)


_PENALTIES = {Standing.READY: 0, Standing.CUT_OFF: 0, Standing.RETURNING: 1, Standing.MAINTENANCE: 2}


def _weigh(contest: Contest, handicaps: int) -> int:
    weight = _PENALTIES[_standing(handicaps)]
    if contest.translates and handicaps & _network_bit(contest.network):
        weight += _UNFIT
    return weight


def rank_candidates(contest: Contest, state: UplinkElection, heard: Collection[int]) -> list[Candidate]:
    """Return the local uplink and the peers that can run the gateway, with the best one first."""
    return list(_rank_candidates(contest, state, frozenset(heard)))


@function_cache(maxsize=1024)
def _rank_candidates(contest: Contest, state: UplinkElection, heard: frozenset[int]) -> list[Candidate]:
    """Rank the candidates, which takes quadratic time. Several workers ask again after every pass."""
    penalties = {}
    for candidate in contest.order:
        key = contest.network, candidate.uplink
        if key in state.unreached or key in state.stopped:
            continue
        weight = penalty(contest, candidate, state, heard)
        if weight is not None:
            penalties[candidate] = weight
    # The sort is stable, so the failover order decides between equal penalties.
    return sorted(penalties, key=penalties.__getitem__)


def describe_handicap(
    contest: Contest, candidate: Candidate, state: UplinkElection, heard: Collection[int]
) -> str:
    """Say why a candidate has lost its place in the order, or return '' if it has not."""
    host = f"host {candidate.host}"
    key = contest.network, candidate.uplink
    weight = penalty(contest, candidate, state, heard)
    if key in state.unreached:
        return f"{host} cannot be reached in network {contest.network}"
    if weight is None:
        return f"{host} sends no heartbeats"
    if key in state.stopped:
        return f"the daemon of {host} does not reply"
    if weight >= _UNFIT:
        return f"{host} has lost a VLAN or the tunnels that the NAT router needs"
    if weight == _PENALTIES[Standing.MAINTENANCE]:
        return f"{host} is in maintenance or shutting down"
    return f"{host} has only just returned, or cannot serve a router" if weight else ""
