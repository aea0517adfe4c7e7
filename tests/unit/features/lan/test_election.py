"""All hosts agree on a gateway's host whatever their standings are, and a restart forgets no standing."""

import json
from itertools import product
from pathlib import Path

import pytest

from vswitchctl.features.lan.compile_active_gateway import is_undisputed
from vswitchctl.features.lan.election import Candidate, Contest, heartbeat_id, rank_candidates
from vswitchctl.features.lan.failover_order import mark
from vswitchctl.features.lan.saved_elections import FILE_NAME, ElectionFile
from vswitchctl.model.state.gateways import Election, Standing, UplinkElection
from vswitchctl.reconcile.snapshot import ELECTIONS

ORDER = tuple(Candidate(f"hv{number}", f"up{number}", mark("site", f"up{number}")) for number in (1, 2, 3))


def sender(host: Candidate, state: UplinkElection) -> int:
    return heartbeat_id(host.mark, state.standing, state.unfit)


def test_exactly_one_host_translates_with_any_mix_of_standings() -> None:
    states = [
        UplinkElection(standing, unfit=unfit)
        for standing, unfit in product(Standing, (frozenset(), frozenset({"wan"})))
    ]
    # Only an active host that compares itself with its peers is cut off without being unfit.
    states.remove(UplinkElection(Standing.CUT_OFF))
    for mix in product(states, repeat=len(ORDER)):
        hosts = dict(zip(ORDER, mix, strict=True))
        heard = {sender(host, state) for host, state in hosts.items()}
        active = []
        for host, state in hosts.items():
            contest = Contest("wan", ORDER, host, translates=True)
            if rank_candidates(contest, state, heard)[0] == host:
                active.append(state)
        (winner,) = active
        fit = [state for state in mix if not state.unfit]
        if fit:
            assert winner == min(fit, key=lambda state: state.standing), mix


def test_a_host_steps_back_only_in_the_outside_network_that_it_cannot_serve() -> None:
    heard = {sender(ORDER[0], UplinkElection(Standing.CUT_OFF, unfit=frozenset({"wan"})))}
    for network, expected in (("wan", "hv2"), ("provider", "hv1")):
        contest = Contest(network, ORDER, ORDER[1], translates=True)
        assert rank_candidates(contest, UplinkElection(), heard)[0].host == expected


def test_a_host_in_maintenance_keeps_only_what_no_other_host_can_run() -> None:
    state = UplinkElection(Standing.MAINTENANCE, unreached=frozenset({("wan", "up2")}))
    for network, expected in (("wan", "hv1"), ("db", "hv2")):
        contest = Contest(network, ORDER, ORDER[0], translates=network == "wan")
        assert rank_candidates(contest, state, {ORDER[1].mark})[0].host == expected


def test_a_new_uplink_takes_a_gateway_at_once_unless_a_silent_host_may_come_first() -> None:
    contest = Contest("wan", ORDER, ORDER[1], translates=True)
    state = UplinkElection(is_pinned=True)
    assert is_undisputed(contest, state, frozenset({heartbeat_id(ORDER[0].mark, Standing.MAINTENANCE)}))
    assert not is_undisputed(contest, state, frozenset({ORDER[2].mark}))
    first = contest._replace(own=ORDER[0])
    assert is_undisputed(first, state, frozenset({ORDER[2].mark}))
    assert not is_undisputed(first, state, frozenset())


def test_a_restart_keeps_the_state_and_a_boot_begins_a_probation(tmp_path: Path) -> None:
    state = UplinkElection(
        Standing.CUT_OFF, frozenset({"db"}), frozenset({("wan", "up2")}), active=frozenset({"db"})
    )
    elections = {"site": Election({"up1": state})}
    ElectionFile(tmp_path).save(elections)
    assert ElectionFile(tmp_path).restore() == {ELECTIONS: elections}
    file = tmp_path / FILE_NAME
    file.write_text(json.dumps({**json.loads(file.read_text()), "boot": "an earlier one"}))
    booted = ELECTIONS.value_in(ElectionFile(tmp_path).restore())["site"]
    assert booted.of("up1") == UplinkElection(Standing.RETURNING, frozenset({"db"}), is_pinned=True)
    ElectionFile(tmp_path).save({})
    assert not file.exists()


SAVED = b'{"boot": "", "elections": {"site": {"uplinks": {"up1": {"standing": 3}}}}}'


@pytest.mark.parametrize(
    "content",
    [
        b"",
        b"[]",
        b"\xff\xfe",
        b'{"boot": "", "elections": 1}',
        SAVED[:-9],
        bytes(len(SAVED)),
        SAVED.replace(b"3", b"9"),
        SAVED.decode().encode("utf-16"),
    ],
)
def test_a_damaged_file_is_reported_and_replaced(
    tmp_path: Path, content: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    (tmp_path / FILE_NAME).write_bytes(content)
    assert ElectionFile(tmp_path).restore() == {}
    assert f"cannot read {tmp_path / FILE_NAME}" in caplog.text
    ElectionFile(tmp_path).save({"site": Election()})
    assert ElectionFile(tmp_path).restore() == {ELECTIONS: {"site": Election()}}


@pytest.mark.parametrize(
    "content",
    [
        SAVED,
        SAVED.replace(b" ", b"\r\n\t") + b"\r\n",
        SAVED.replace(b"3", b'3, "key_of_a_later_release": 1'),
        SAVED.replace(b"3}}", b'3, "deaf": [], "working": ["wan"]}}, "has_older_peers": false'),  # 0.10.0
    ],
)
def test_a_file_with_other_keys_or_spacing_keeps_the_standing(tmp_path: Path, content: bytes) -> None:
    (tmp_path / FILE_NAME).write_bytes(content)
    restored = ELECTIONS.value_in(ElectionFile(tmp_path).restore())["site"]
    assert restored.of("up1") == UplinkElection(Standing.MAINTENANCE, is_pinned=True)


def test_a_pinned_host_without_a_vlan_waits_for_a_silent_peer() -> None:
    contest = Contest("wan", ORDER, ORDER[0], translates=True)
    unfit = UplinkElection(Standing.CUT_OFF, unfit=frozenset({"wan"}))
    heard = frozenset({sender(ORDER[1], unfit)})
    assert is_undisputed(contest, UplinkElection(), heard)
    assert not is_undisputed(contest, unfit, heard)
