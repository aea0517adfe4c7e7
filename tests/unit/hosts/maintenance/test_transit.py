"""The traffic of other hosts that needs a host, and whether its absence is therefore a problem."""

from dataclasses import replace
from itertools import combinations
from pathlib import Path

import pytest

from vswitchctl.hosts.maintenance.absence import excuse_absences
from vswitchctl.hosts.maintenance.transit import choose_tunnels_to_leave, find_transit
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.status import ProblemView, StatusView
from vswitchctl.topology import load

HOSTS = ("hv1", "hv2", "hv3")

MESH = """
name: t
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}, hv3: {address: 192.0.2.3}}
networks:
  web: {subnets: 10.1.0.0/24}
nodes:
  mesh: {kind: overlay, hosts: all, encryption: none}
  a: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web}}}
  b: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web}}}
  c: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web}}}
"""
EXIT = "routers: {edge: {networks: [web], through_host: hv3}}"
UPLINK = "  out: {kind: uplink, bridge: br-hv3, interface: eno2, network: web}"


def stored_of(text: str, directory: Path) -> Stored:
    file = directory / "t.yaml"
    file.write_text(text)
    return Stored(load(file).topology, 1, {})


def kinds(stored: Stored, *failed: tuple[str, str]) -> dict[str, list[str]]:
    found = {host: [one.kind for one in find_transit(stored, host, frozenset(failed))] for host in HOSTS}
    return {host: names for host, names in found.items() if names}


def test_a_host_is_a_relay_only_while_a_tunnel_between_the_others_is_down(tmp_path: Path) -> None:
    stored = stored_of(MESH, tmp_path)
    assert kinds(stored) == {}
    assert kinds(stored, ("br-hv1", "br-hv2")) == {"hv3": ["relay"]}


@pytest.mark.parametrize(
    ("addition", "expected"), [("", {}), (EXIT, {"hv3": ["exit"]}), (UPLINK, {"hv3": ["relay"]})]
)
def test_an_absence_stays_a_problem_if_others_need_the_host(
    tmp_path: Path, addition: str, expected: dict[str, list[str]]
) -> None:
    mesh = MESH.replace("/24", "/24, gateway: 10.1.0.1") if addition == EXIT else MESH
    stored = stored_of(mesh + addition, tmp_path)
    assert kinds(stored) == expected
    absent = ProblemView(cause="host:hv3", kind="host", severity="down", reason="", remedy="")
    status = excuse_absences(StatusView(healthy=False, problems=(absent,)), {"hv3"}, {"t": stored})
    assert status.healthy == (not expected)
    assert status.maintenance[0].reason == "host hv3 does not reply, and has these VMs and namespaces: c"
    unsafe = excuse_absences(StatusView(healthy=False, problems=(absent,)), {"hv3"}, {"t": stored}, {"hv3"})
    assert "Changes wait for it" in unsafe.maintenance[0].reason


def with_lan(*hosts: str) -> str:
    return MESH + f"  rack: {{kind: lan, hosts: [{', '.join(hosts)}], interface: eno2, network: web}}"


@pytest.mark.parametrize("uplinks", list(combinations(HOSTS, 2)), ids="+".join)
def test_the_relay_moves_to_the_other_host_with_an_uplink(tmp_path: Path, uplinks: tuple[str, str]) -> None:
    stored = stored_of(with_lan(*uplinks), tmp_path)
    (relay,) = kinds(stored)
    (other,) = set(uplinks) - {relay}
    leaving = choose_tunnels_to_leave(stored.topology, {relay}, frozenset())
    assert kinds(stored, *leaving) == {other: ["relay"]}
    assert [one.is_ending for one in find_transit(stored, relay, frozenset(), leaving)] == [True]
    assert not choose_tunnels_to_leave(stored.topology, {other}, frozenset())
    # A host in maintenance may be switched off at any time, so it never takes a relay over.
    assert not choose_tunnels_to_leave(stored.topology, uplinks, frozenset())
    assert not choose_tunnels_to_leave(stored.topology, uplinks, leaving)


def test_no_tunnel_is_left_if_no_other_host_can_relay(tmp_path: Path) -> None:
    assert not choose_tunnels_to_leave(stored_of(with_lan("hv1"), tmp_path).topology, {"hv1"}, frozenset())
    topology = stored_of(with_lan("hv1", "hv2"), tmp_path).topology
    assert not choose_tunnels_to_leave(topology, {"hv1"}, frozenset({("br-hv2", "rack-br-hv2")}))


@pytest.mark.parametrize("other_uplink_works", [True, False])
def test_the_absence_of_a_relay_is_excused_if_another_host_relays(
    tmp_path: Path, other_uplink_works: bool
) -> None:
    failed = {("br-hv1", "br-hv2"), ("br-hv1", "br-hv3")}
    if not other_uplink_works:
        failed.add(("br-hv2", "rack-br-hv2"))
    stored = replace(stored_of(with_lan("hv1", "hv2"), tmp_path), failed=frozenset(failed))
    absent = ProblemView(cause="host:hv1", kind="host", severity="down", reason="", remedy="")
    status = excuse_absences(StatusView(healthy=False, problems=(absent,)), {"hv1"}, {"t": stored})
    assert status.healthy == other_uplink_works
