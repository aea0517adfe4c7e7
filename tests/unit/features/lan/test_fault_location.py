"""The hosts of a LAN blame an uplink only if the evidence leaves no other place for the fault."""

from collections.abc import Callable, Mapping
from pathlib import Path

import pytest

from vswitchctl.features.lan.fault_location import find_missed_uplinks, find_own_faults
from vswitchctl.features.lan.peer_reach import Survey, survey_paths
from vswitchctl.features.lan.saved_findings import FILE_NAME, FindingFile
from vswitchctl.model.state.uplink_findings import ALL_NETWORKS, MissedUplink, UplinkFinding
from vswitchctl.reconcile.snapshot import UPLINK_FINDINGS

NETWORKS = frozenset({"wan", "db"})
"""Only `wan` has a router."""

IsLost = Callable[[str, set[str]], bool]
"""Says whether the LAN loses the probes of a network between two stations."""

TWO = ("a", "b")
THREE = ("a", "b", "c")


def survey(own: str, uplinks: tuple[str, ...], is_lost: IsLost) -> Survey:
    paths = [(network, peer) for network in NETWORKS for peer in uplinks if peer != own]
    return survey_paths(
        lambda: {(network, peer): not is_lost(network, {own, peer}) for network, peer in paths},
        lambda networks: {network: not is_lost(network, {own, "router"}) for network in networks & {"wan"}},
    )


def blame(
    uplinks: tuple[str, ...],
    is_lost: IsLost,
    former: Mapping[str, set[str]] | None = None,
    detours: frozenset[str] = NETWORKS,
) -> dict[str, frozenset[str]]:
    """Let each host probe, exchange the reports, and return the networks in which each blames itself."""
    surveys = {own: survey(own, uplinks, is_lost) for own in uplinks}
    reports = list[MissedUplink]()
    for own in uplinks:
        reports += find_missed_uplinks(surveys[own], own, dict.fromkeys(uplinks, NETWORKS))
    faults = {}
    for own in uplinks:
        accused = {report.network for report in reports if report.uplink == own}
        faults[own] = find_own_faults(surveys[own], accused, frozenset((former or {}).get(own, ())), detours)
    return {own: networks for own, networks in faults.items() if networks}


@pytest.mark.parametrize(
    ("uplinks", "is_lost", "expected"),
    [
        pytest.param(THREE, lambda _, ends: "a" in ends, {"a": NETWORKS}, id="dead port"),
        pytest.param(TWO, lambda _, ends: "a" in ends, {"a": NETWORKS}, id="dead port of two hosts"),
        pytest.param(THREE, lambda _, ends: ends != {"b", "c"}, {"a": NETWORKS}, id="dead port and router"),
        pytest.param(THREE, lambda vlan, ends: vlan == "db" and "a" in ends, {"a": {"db"}}, id="one VLAN"),
        pytest.param(TWO, lambda vlan, ends: vlan == "wan" and "a" in ends, {"a": {"wan"}}, id="routed VLAN"),
        pytest.param(TWO, lambda vlan, _: vlan == "db", {}, id="no witness"),
        pytest.param(THREE, lambda vlan, _: vlan == "db", {}, id="a VLAN is missing everywhere"),
        pytest.param(THREE, lambda *_: True, {}, id="dead switch"),
        pytest.param(THREE, lambda _, ends: "router" in ends, {}, id="dead router"),
        pytest.param(TWO, lambda _, ends: "router" not in ends, {}, id="isolated ports"),
        pytest.param(THREE, lambda _, ends: ends == {"a", "b"}, {}, id="one pair"),
        pytest.param(THREE, lambda _, ends: ends not in ({"a", "router"}, {"b", "c"}), {}, id="split LAN"),
    ],
)
def test_only_the_faulty_uplink_is_blamed(
    uplinks: tuple[str, ...], is_lost: IsLost, expected: dict[str, set[str]]
) -> None:
    assert blame(uplinks, is_lost) == expected


def test_a_detour_stays_without_its_witness_until_the_uplink_gets_a_reply() -> None:
    former = {"a": set(NETWORKS)}
    assert blame(TWO, lambda *_: True, former) == former
    assert blame(TWO, lambda *_: False, former) == {}
    assert blame(TWO, lambda _, ends: "b" in ends, former) == {"b": NETWORKS}
    assert blame(TWO, lambda *_: True, former, detours=frozenset()) == {}


def test_a_host_that_could_not_see_its_recovery_does_not_blame_itself() -> None:
    no_detour = frozenset[str]()
    assert blame(THREE, lambda vlan, ends: vlan == "db" and "a" in ends, detours=no_detour) == {}
    assert blame(THREE, lambda _, ends: "a" in ends, detours=no_detour) == {"a": NETWORKS}


def test_the_outdated_report_of_a_witness_does_not_outweigh_a_reply() -> None:
    only_the_router = survey("a", TWO, lambda _, ends: "b" in ends)
    assert find_own_faults(only_the_router, {ALL_NETWORKS, "wan"}, frozenset(), NETWORKS) == frozenset()


def test_the_findings_survive_a_restart_and_a_damaged_file_is_ignored(tmp_path: Path) -> None:
    findings = {"site": {"a": UplinkFinding(NETWORKS, frozenset({MissedUplink("a", "b", "db")}))}}
    file = FindingFile(tmp_path)
    file.save(findings)
    assert FindingFile(tmp_path).restore() == {UPLINK_FINDINGS: findings}
    (tmp_path / FILE_NAME).write_text('{"findings": 1}')
    assert FindingFile(tmp_path).restore() == {}
    file.save({})
    assert not list(tmp_path.iterdir())
