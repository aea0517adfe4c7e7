"""Check targets across a physical LAN and across tunnels, while hosts lose power."""

import json
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.lab.labs import Lab
from tests.support.lab.site import Site
from tests.support.scenarios.health_checks import (
    WebServer,
    assert_targets_within_five_seconds,
    lasting_connections,
    wait_for_targets,
)
from tests.support.waiting import until
from vswitchctl.features.lan.shared_routers import shared_routers
from vswitchctl.topology.load import load

TOPOLOGY = """
name: checked
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks:
  web: {subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  app: {subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, app]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    forwards: [{port: 80, to: [web1, web2, web3, app], check: /healthz}]
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101, wan: 104}}
  fabric: {kind: overlay, hosts: all, encryption: none}
  web1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web2: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  web3: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
  app: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: app, ip: 10.2.0.13/24}}}
"""
"""Only tunnels carry the network `app`."""

HOSTS = {"web1": "hv1", "web2": "hv2", "web3": "hv3", "app": "hv2"}


@pytest.fixture
def lab(tmp_path: Path) -> Iterator[Lab]:
    lab = Lab(tmp_path / "checked.yaml")
    lab.file.write_text(TOPOLOGY)
    with lab.running():
        Site(lab).start()
        Site(lab).machine("router", 104, "198.51.100.1/24")
        yield lab


def working_targets(lab: Lab) -> set[str]:
    return {row["target"] for row in lab.api("hv2", "/nat") if row["health"] == "ok"}


def check_power_cut(lab: Lab, host: str, remaining: set[str]) -> None:
    lab.machine(host).cut_power()
    assert_targets_within_five_seconds(Site(lab).namespace("router"), 80, remaining)


@pytest.mark.alone
def test_the_targets_of_a_dead_host_are_unused_within_five_seconds(lab: Lab) -> None:
    (router,) = shared_routers(load(lab.file).require())
    assert [candidate.host for candidate in router.order] == ["hv3", "hv1", "hv2"]
    client = Site(lab).namespace("router")
    with ExitStack() as servers:
        for name, host in HOSTS.items():
            servers.enter_context(closing(WebServer(lab.machine(host).path(f"/run/netns/{name}"))))
        until(lambda: working_targets(lab) == set(HOSTS), "a standby host lists all targets as working")
        wait_for_targets(client, 80, set(HOSTS))

        check_power_cut(lab, "hv3", {"web1", "web2", "app"})  # hv1 takes over NAT and the health checks.
        problems = json.loads(lab.on("hv2", "vswitchctl", "status", "--json").stdout)["problems"]
        (dead_host,) = (problem for problem in problems if problem["cause"] == "host:hv3")
        assert any(text.startswith("target web3 of port forward") for text in dead_host["consequences"])

        with lasting_connections(client, 80, buckets=slice(0, None, len(HOSTS))):
            check_power_cut(lab, "hv2", {"web1"})  # The intent database now has no quorum.
