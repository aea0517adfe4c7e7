"""What a host has learned about its peers while it was cut off never makes it take a gateway."""

from collections.abc import Callable
from itertools import permutations

import pytest

from vswitchctl.features.lan.election import Candidate, Contest, heartbeat_id, rank_candidates
from vswitchctl.features.lan.elector import find_unreached
from vswitchctl.features.lan.failover_order import mark
from vswitchctl.features.lan.peer_reach import MAX_COMPARISONS, Path, Reach, Survey, survey_paths
from vswitchctl.features.lan.uplink_timers import PROBATION_TIME, UplinkTimers
from vswitchctl.model.state.gateways import Standing, UplinkElection

ORDER = tuple(Candidate(f"hv{number}", f"up{number}", mark("site", f"up{number}")) for number in (1, 2, 3))
CONTEST = Contest("wan", ORDER, own=ORDER[2], translates=True)
PEERS = ("up1", "up2")
READY = frozenset(peer.mark for peer in ORDER[:2])
WAN = frozenset({"wan"})
BOTH_MISSING = frozenset(("wan", peer) for peer in PEERS)


class Timeline:
    """Numbers the probes in network wan. `replies` decides from the number and the target which ones work."""

    def __init__(self, replies: Callable[[int, str], bool], peers: tuple[str, ...] = PEERS) -> None:
        self._replies = replies
        self._peers = peers
        self._sent = 0
        self.rounds = 0

    def survey(self) -> Reach:
        paths = [(network, peer) for network in ("db", "wan") for peer in self._peers]
        return survey_paths(self._ask_peers, self._ask_next_hops).reach(paths, WAN, silent_peers=set())

    def _send(self, target: str) -> bool:
        self._sent += 1
        return self._replies(self._sent, target)

    def _ask_peers(self) -> dict[Path, bool]:
        self.rounds += 1
        replies = {}
        for peer in self._peers:
            replies["db", peer] = True
            replies["wan", peer] = self._send(peer)
        return replies

    def _ask_next_hops(self, networks: set[str]) -> dict[str, bool]:
        return {network: self._send("router") for network in networks}


def elected(reach: Reach, regained: frozenset[str] = frozenset(), heard: frozenset[int] = READY) -> str:
    state = UplinkElection(unreached=find_unreached({"wan": CONTEST}, reach, regained, heard))
    return rank_candidates(CONTEST, state, heard)[0].host


@pytest.mark.parametrize("peers", [*permutations(PEERS), PEERS[:1]], ids="-".join)
@pytest.mark.parametrize("is_repair", [True, False], ids=["repair", "loss"])
def test_a_vlan_that_comes_or_goes_between_any_two_probes_moves_nothing(
    peers: tuple[str, ...], is_repair: bool
) -> None:
    for moment in range(10):
        timeline = Timeline(lambda number, _, moment=moment: (number > moment) == is_repair, peers)
        assert elected(timeline.survey()) == "hv1", moment


@pytest.mark.parametrize(
    ("silent", "rounds", "host", "isolated"),
    [
        ((), 1, "hv1", False),
        (("router",), 1, "hv1", False),
        (("up1",), 2, "hv2", False),
        (PEERS, 2, "hv3", False),
        ((*PEERS, "router"), 2, "hv1", True),
    ],
)
def test_a_lasting_fault_is_found_in_two_rounds(
    silent: tuple[str, ...], rounds: int, host: str, isolated: bool
) -> None:
    timeline = Timeline(lambda _, target: target not in silent)
    reach = timeline.survey()
    assert elected(reach) == host
    assert bool(reach.isolated) == isolated
    assert timeline.rounds == rounds


def test_a_peer_that_stays_silent_after_the_repair_is_left_out() -> None:
    for moment in range(5):
        timeline = Timeline(lambda number, target, moment=moment: number > moment and target != "up1")
        assert elected(timeline.survey()) == "hv2", moment


def test_the_probes_of_a_flapping_network_end_and_blame_no_peer() -> None:
    timeline = Timeline(lambda _, target: target == "up2" and timeline.rounds % 2 == 0)
    assert not timeline.survey().missing
    assert timeline.rounds == MAX_COMPARISONS + 1


@pytest.mark.parametrize(
    ("replies", "is_gone"),
    [
        ({"db": True, "wan": True}, True),
        ({"db": False, "wan": False}, True),
        ({"db": True, "wan": False}, False),
        ({"db": True}, False),
    ],
    ids=["stopped heartbeats", "dead", "missing VLAN", "probe without a result"],
)
def test_a_peer_without_heartbeats_is_gone_unless_it_may_lack_their_vlan(
    replies: dict[str, bool], is_gone: bool
) -> None:
    by_path = {(network, "up1"): has_replied for network, has_replied in replies.items()}
    reach = Survey(by_path, {}, by_path).reach([("db", "up1"), ("wan", "up1")], WAN, {"up1"})
    assert ("up1" in reach.gone) == is_gone


def test_after_a_repair_a_silent_peer_keeps_its_place_until_the_probation_ends() -> None:
    timers = UplinkTimers(UplinkElection())
    only_the_router = Reach(missing=BOTH_MISSING)
    timers.regained(0.0, WAN)
    assert elected(only_the_router, timers.regained(1.0, frozenset())) == "hv1"
    assert 1.0 + PROBATION_TIME in timers.deadlines()
    assert elected(only_the_router, timers.regained(1.0 + PROBATION_TIME, frozenset())) == "hv3"


def test_after_a_repair_a_peer_that_reports_the_fault_is_left_out_at_once() -> None:
    heard = frozenset(heartbeat_id(peer.mark, Standing.CUT_OFF, WAN) for peer in ORDER[:2])
    assert find_unreached({"wan": CONTEST}, Reach(missing=BOTH_MISSING), WAN, heard) == BOTH_MISSING
