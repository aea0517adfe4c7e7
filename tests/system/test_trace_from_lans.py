"""A trace that begins or ends at an undeclared machine agrees with real packets."""

from __future__ import annotations

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.scenarios.nat import FAR, outside
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.pings import until_pinged

NAS = "10.2.0.50"
TOPOLOGY = """
name: lans
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, office]
    outside: wan
    routes: {to: default, via: 198.51.100.1}
    nat: 198.51.100.10
    floating: {198.51.100.99: web1}
nodes:
  br0: {kind: bridge}
  br1: {kind: bridge, bridge: br0}
  rack: {kind: uplink, bridge: br1, interface: to-nas, network: office}
  wan-out: {kind: uplink, bridge: br0, interface: wan-out, network: wan}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  pc: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.2.0.14/24, acls: []}}}
  idle:
    kind: vm
    domain: idle
    bridge: br1
    interfaces: {"52:54:00:00:00:41": {network: office, ip: 10.2.0.41/24}}
acls:
  mail: [{direction: out, action: deny, protocol: tcp, ports: 25}, {direction: out, action: allow}]
"""


def test_traces_follow_the_packets_of_a_lan(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "lans.yaml"

    def apply(text: str) -> None:
        file.write_text(text)
        stack.cli("apply", str(file), "--yes")

    def trace(source: str, to: str, code: int = 0) -> str:
        return stack.json("trace", source, to, "--tcp", "80", code=code)["sentence"]

    with outside(), outsider("nas", "to-nas", f"{NAS}/24"):
        run("ip", "-n", "nas", "route", "add", "default", "via", "10.2.0.1")
        apply(TOPOLOGY)
        until_pinged("nas", FAR, "the LAN reaches the outside")
        with server("web1", 80), server("far", 80):
            for address in (FAR, "198.51.100.99"):
                assert ask("nas", address, 80) == "question"
                assert "the reply comes back" in trace(NAS, address)
            rows = stack.json("show", "addresses", "office")
            assert [row["holder"] for row in rows if row["address"] == NAS] == ["rack"]
            assert "which is not connected now" in trace("web1", "10.2.0.41", code=2)

            filtered = TOPOLOGY.replace("acls: []", "acls: mail")
            file.write_text(filtered)
            losses = [line for line in stack.cli("plan", str(file), code=2).splitlines() if " lost " in line]
            assert "the LAN of network office" in losses[0] and "tcp 25" not in losses[0], losses
            apply(filtered)
            assert ask("nas", FAR, 80, patience=SILENCE) == "silence"
            assert "the reply does not come back" in trace(NAS, FAR, code=2)
