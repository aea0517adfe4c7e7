"""Two bridges with an uplink each to one physical LAN, and a gateway that survives the loss of one."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import until_addressed, until_pinged
from tests.support.waiting import until
from vswitchctl.topology.load import load

TOPOLOGY = """
name: racked
tenants: {red: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: [10.1.0.1, "fd00:1::1"]}
  db: {tenant: red, subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
routers: {r: {tenant: red, networks: [web, db], routes: [{to: default, via: 10.1.0.254}]}}
nodes:
  br-l: {kind: bridge}
  br-r: {kind: bridge}
  rack: {kind: lan, trunk: {web: 101, db: 102}}
  up-l: {kind: uplink, interface: rack-l, lan: rack}
  up-r: {kind: uplink, interface: rack-r, lan: rack}
  shop:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}
  store:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: db, ip: [10.2.0.12/24, "fd00:2::12/64"]}}
links:
  - {ends: [up-l, br-l]}
  - {ends: [up-r, br-r]}
  - {ends: ["shop:eth0", br-l]}
  - {ends: ["store:eth0", br-r]}
"""
ROUTER, GATEWAY = "10.1.0.254", "10.1.0.1"


@pytest.fixture
def switch() -> Iterator[None]:
    """A physical switch, and the site's router behind it."""
    run("ip", "link", "add", "rack", "type", "bridge")
    run("ip", "link", "set", "rack", "up")
    for side in ("l", "r"):
        run("ip", "link", "add", f"rack-{side}", "type", "veth", "peer", "name", f"port-{side}")
        run("ip", "link", "set", f"port-{side}", "master", "rack", "up")
        run("ip", "link", "set", f"rack-{side}", "up")
    run("ip", "netns", "add", "outside")
    run("ip", "link", "add", "link", "rack", "name", "vlan101", "type", "vlan", "id", "101")
    run("ip", "link", "set", "vlan101", "netns", "outside", "up")
    run("ip", "-n", "outside", "address", "add", f"{ROUTER}/24", "dev", "vlan101")
    run("ip", "-n", "outside", "route", "add", "10.2.0.0/24", "via", GATEWAY)
    yield
    run("ip", "netns", "del", "outside")
    for device in ("rack-l", "rack-r", "rack"):
        run("ip", "link", "del", device)


@pytest.mark.usefixtures("switch")
def test_the_gateway_is_at_another_uplink_when_its_own_is_pulled(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "racked.yaml"
    file.write_text(TOPOLOGY)
    topology = load(file).require()
    stack.apply(file)
    until_addressed("shop", "store")
    for address in ("10.2.0.12", "fd00:2::12", ROUTER):
        until_pinged("shop", address, f"{address} answers")
    until_pinged("outside", "10.2.0.12", "the router gets there by the gateway")

    def answering() -> str:
        found = run("ip", "-n", "outside", "neigh", "show", GATEWAY)
        return next((side for side in "lr" if topology.lan_gateway_mac("web", f"up-{side}") in found), "")

    def health() -> set[tuple[str, str]]:
        return {(view["kind"], view["health"]) for view in stack.get("/health?kind=gateway&kind=next-hop")}

    first = answering()
    assert first
    assert health() == {("gateway", "ok"), ("next-hop", "ok")}
    run("ip", "link", "set", f"port-{first}", "down")
    until(lambda: answering() == "lr".replace(first, ""), "the other one announces itself")
    until(lambda: health() == {("gateway", "degraded"), ("next-hop", "ok")}, "the redundancy is lost")
    run("ip", "link", "set", f"port-{first}", "up")
    until(lambda: answering() == first, "it is back")
    until_pinged("outside", "10.2.0.12", "by the first one again")
