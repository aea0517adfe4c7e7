"""Find out in which networks this host reaches the other hosts on a physical LAN.

Heartbeats only show that a host is alive. `peer_prober.py` decides when the probes run.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from vswitchctl.features.lan.seats import SeatKey
from vswitchctl.features.lan.vlan_probes import PathKey
from vswitchctl.reconcile.snapshot import Fact

MAX_COMPARISONS: Final = 3
"""A round of probes is compared with the next one at most this many times while a network comes and goes."""

Path = tuple[str, str]
"""A network and the uplink of a peer."""


class Reach(NamedTuple):
    """The results of the probes through one uplink.

    - `reached` holds the paths that work.
    - `missing` holds the paths that do not, to peers that reply in another network.
    - `isolated` lists the outside networks in which neither a peer nor a next hop replies.
    - `unheard` lists the peers that reply, but whose heartbeats do not arrive.
    - `gone` lists the peers whose heartbeats do not arrive, although no missing VLAN can explain that.
    """

    reached: frozenset[Path] = frozenset()
    missing: frozenset[Path] = frozenset()
    isolated: frozenset[str] = frozenset()
    unheard: frozenset[str] = frozenset()
    gone: frozenset[str] = frozenset()

    @property
    def lost(self) -> set[str]:
        """Return the networks in which none of the live peers replies."""
        return _networks(self.missing) - _networks(self.reached)


REACH: Final = Fact[Mapping[SeatKey, Reach]]("networks in which the other gateway hosts reply", {})
"""An uplink is not listed while it has no carrier, or until its first probes have ended."""

SILENT_VLANS: Final = Fact("VLANs that the last health check found broken", frozenset[PathKey]())


class Survey:
    """The replies to two rounds of probes, and the replies of the next hops between the rounds.

    `next_hops` covers the networks that have a next hop, and in which no peer replied in the first round.
    """

    def __init__(
        self, first: Mapping[Path, bool], next_hops: Mapping[str, bool], second: Mapping[Path, bool]
    ) -> None:
        self._reached_first = _answered(first)
        self._reached_second = _answered(second)
        self.next_hops = next_hops
        self.networks = frozenset(_networks([*first, *second]))
        self.failed = (first.keys() & second.keys()) - self._reached_first - self._reached_second
        """The paths that failed in both rounds."""
        with_next_hop = {network for network, has_replied in next_hops.items() if has_replied}
        self.connected = _networks(self._reached_first) | with_next_hop
        """The networks in which something had replied before the second round."""
        self.replying = self.connected | _networks(self._reached_second)
        self.silent = frozenset(_networks(self.failed) - self.replying)
        self._changed = _networks(self._reached_first) ^ _networks(self._reached_second)

    def is_doubtful(self) -> bool:
        """Check whether a live peer is missing in a network that came or went during the rounds."""
        alive = self._alive(self._reached_first | self._reached_second)
        return any(peer in alive and network in self._changed for network, peer in self.failed)

    def _alive(self, paths: Collection[Path]) -> set[str]:
        """Return the peers that replied on any of `paths` in both rounds."""
        in_first = {peer for _, peer in self._reached_first.intersection(paths)}
        return in_first & {peer for _, peer in self._reached_second.intersection(paths)}

    def reach(self, paths: Collection[Path], outside: Collection[str], silent_peers: set[str]) -> Reach:
        """Return the results for the paths of an election. `silent_peers` send no heartbeats."""
        alive = self._alive(paths)
        reached = (self._reached_first | self._reached_second).intersection(paths)
        failed = self.failed.intersection(paths)
        missing = {(name, peer) for name, peer in failed if peer in alive and name not in self._changed}
        without_next_hop = {network for network, has_replied in self.next_hops.items() if not has_replied}
        # A probe can end without a result on a busy host, so its VLAN may be missing too.
        may_lack_vlan = alive & {peer for _, peer in set(paths) - reached}
        return Reach(
            reached=frozenset(reached),
            missing=frozenset(missing),
            isolated=frozenset(without_next_hop.intersection(outside) - self._changed),
            unheard=frozenset(alive & silent_peers),
            gone=frozenset(silent_peers - may_lack_vlan),
        )


def survey_paths(
    ask_peers: Callable[[], Mapping[Path, bool]], ask_next_hops: Callable[[set[str]], Mapping[str, bool]]
) -> Survey:
    """Probe the paths in rounds, and return the results of the last two.

    A path is missing only if it fails in two rounds in a row, because a peer that starts or fails during one
    round would seem to lack some networks.

    A peer is also silent while this host is cut off. The reply that shows this host's own connection to a
    network must therefore arrive before the second round begins. It comes from another peer, or else from a
    next hop. If a network comes or goes during the rounds, its silent peers are asked again.
    """
    first = ask_peers()
    for _ in range(MAX_COMPARISONS):
        next_hops = ask_next_hops(_networks(first) - _networks(_answered(first)))
        second = first if first and all(first.values()) else ask_peers()
        survey = Survey(first, next_hops, second)
        if not survey.is_doubtful():
            break
        first = second
    return survey


def _answered(replies: Mapping[Path, bool]) -> set[Path]:
    return {path for path, has_replied in replies.items() if has_replied}


def _networks(paths: Iterable[Path]) -> set[str]:
    return {network for network, _ in paths}
