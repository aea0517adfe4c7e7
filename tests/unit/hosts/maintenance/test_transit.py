"""The traffic of other hosts that needs a host, and whether its absence is therefore a problem."""

from __future__ import annotations

from pathlib import Path

import pytest

from vswitchctl.hosts.maintenance.absence import excuse_absences
from vswitchctl.hosts.maintenance.transit import find_transit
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
  mesh: {kind: overlay, hosts: all}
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
