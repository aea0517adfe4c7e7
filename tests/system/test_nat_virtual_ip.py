"""A floating IP and a port forward follow the holder of a virtual IP."""

from pathlib import Path

import pytest

from tests.support.daemon.stack import Stack
from tests.support.scenarios.nat import FAR, asks, outside, server
from tests.support.scenarios.virtual_ips import holding
from tests.support.traffic.pings import ping
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

VIRTUAL = "10.1.0.100"
TOPOLOGY = """
name: pair
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: web
    outside: wan
    routes: {to: default, via: 198.51.100.1}
    nat: 198.51.100.10
    floating: {198.51.100.99: 10.1.0.100}
    forwards: [{port: 8080, to: "10.1.0.100:80"}, {port: 8081, to: ["10.1.0.100:80", "spare:80"], check: tcp}]
nodes:
  br-a: {kind: bridge}
  br-b: {kind: bridge, bridge: br-a}
  wan-out: {kind: uplink, bridge: br-a, interface: wan-out, network: wan}
  spare: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
  lb1:
    kind: namespace
    bridge: br-a
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24, mac: "02:00:00:00:01:01", allowed: {ip: 10.1.0.100}}}
  lb2:
    kind: namespace
    bridge: br-b
    interfaces: {eth0: {network: web, ip: 10.1.0.12/24, mac: "02:00:00:00:01:02", allowed: {ip: 10.1.0.100}}}
"""


def test_the_outside_reaches_whoever_holds_the_address(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "pair.yaml"
    file.write_text(TOPOLOGY)
    with outside():
        stack.apply(file)
        assert "lb1:eth0 or lb2:eth0" in stack.cli("trace", FAR, "198.51.100.99", "--tcp", "80", code=1)
        with server("lb1"), server("lb2"), server("spare"):
            # The first holder does not announce the address, so the router has to ask for it.
            for holder, is_silent in (("lb1", True), ("lb2", False)):
                until(lambda: checked_health(stack) == "down", "the address fails its check without a holder")
                assert asks("far", *["198.51.100.10:8081"] * 6) == [f"spare saw {FAR}"] * 6
                with holding(holder, VIRTUAL, silent=is_silent):
                    until(lambda: checked_health(stack) == "ok", "the holder passes the check")
                    check_holder(stack, holder)
            # Without its server, the spare target would soon leave the forward.
            assert "nat-to-virtual-ip" in [one["kind"] for one in stack.json("verify")["assumptions"]]
        assert {entry["inside"] for entry in stack.json("show", "nat")} >= {VIRTUAL, f"{VIRTUAL}:80"}
        stack.cli("destroy", "pair", "--yes")


def checked_health(stack: Stack) -> str:
    (entry,) = [one for one in stack.get("/nat") if one["check"] and one["inside"].startswith(VIRTUAL)]
    return str(entry["health"])


def check_holder(stack: Stack, holder: str) -> None:
    expected = [f"{holder} saw {FAR}"] * 2
    until(lambda: asks("far", "198.51.100.99:80", "198.51.100.10:8080") == expected, f"{holder} replies")
    assert " 0 received" not in ping(holder, FAR, "-I", VIRTUAL)
    assert "198.51.100.99" in stack.cli("trace", holder, FAR, "--packet", f"ip_src={VIRTUAL}")
    for address, port in (("198.51.100.99", "80"), ("198.51.100.10", "8080")):
        view = stack.json("trace", FAR, address, "--tcp", port)
        assert (view["delivered"], view["to"], bool(view["back"])) == (True, f"{holder}:eth0", True)
