"""A trace that begins or ends at an undeclared machine agrees with real packets."""

from pathlib import Path

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.acl import SILENCE, ask, server
from tests.support.scenarios.nat import FAR, outside
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.virtual_ips import announce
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

    def apply(text: str, *options: str) -> None:
        file.write_text(text)
        stack.cli("apply", str(file), "--yes", *options)

    def trace(source: str, to: str, code: int = 0) -> str:
        return stack.json("trace", source, to, "--tcp", "80", code=code)["sentence"]

    with outside(), outsider("nas", "to-nas", f"{NAS}/24"):
        run("ip", "-n", "nas", "route", "add", "default", "via", "10.2.0.1")
        apply(TOPOLOGY)
        until_pinged("nas", FAR, "the LAN reaches the outside")
        with server("web1", 80), server("far", 80):
            for address in (FAR, "198.51.100.99"):
                assert ask("nas", address, 80) == "question"
                assert "would carry a reply" in trace(NAS, address)
            rows = stack.json("show", "addresses", "office")
            assert [row["holder"] for row in rows if row["address"] == NAS] == ["rack"]
            assert "which is not connected now" in trace("web1", "10.2.0.41", code=2)

            filtered = TOPOLOGY.replace("acls: []", "acls: mail")
            file.write_text(filtered)
            plan = stack.call("plan", str(file))
            assert plan.returncode == 2
            assert "network 'office' lose NAT" in " ".join((plan.stdout + plan.stderr).split())
            losses = [line for line in plan.stdout.splitlines() if " lost " in line]
            assert "the LAN of network office" in losses[0] and "tcp 25" not in losses[0], losses
            apply(filtered, "--accept", "lan-cut-off")
            assert ask("nas", FAR, 80, patience=SILENCE) == "silence"
            assert "the reply does not come back" in trace(NAS, FAR, code=2)


TRUNK = """
name: trunk
tenants: [red, blue]
networks:
  back: {tenant: blue, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  office: {tenant: red, subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  web: {tenant: red, subnets: [10.1.0.0/24, "2001:db8:1::/64"], gateway: [10.1.0.1, "2001:db8:1::1"]}
  wan: {tenant: red, subnets: [198.51.100.0/24, "2001:db8:f::/64"], gateway: [198.51.100.2, "2001:db8:f::2"]}
routers:
  blue: {tenant: blue, networks: [back]}
  edge:
    tenant: red
    networks: [web, office]
    outside: wan
    routes:
      - {to: default, via: 198.51.100.1, mac: "02:00:00:00:99:01"}
      - {to: "::/0", via: "2001:db8:f::1", mac: "02:00:00:00:99:01"}
    nat: 198.51.100.10
    floating: {198.51.100.99: web1, 198.51.100.98: 10.1.0.100}
nodes:
  br0: {kind: bridge}
  rack: {kind: uplink, bridge: br0, interface: to-nas, trunk: {back: 11, office: 12, web: 13, wan: 14}}
  web1:
    kind: namespace
    tenant: red
    bridge: br0
    interfaces:
      eth0:
        network: web
        mac: "02:00:00:00:01:11"
        ip: [10.1.0.11/24, "2001:db8:1::11/64"]
        allowed: {ip: 10.1.0.100}
"""


def test_a_trace_enters_a_trunk_in_the_vlan_of_its_sender_or_asks(stack: Stack, tmp_path: Path) -> None:
    def trace(*arguments: str) -> str:
        done = stack.call("trace", *arguments, "--tcp", "80")
        return " ".join((done.stdout + done.stderr).split())

    file = tmp_path / "trunk.yaml"
    file.write_text(TRUNK)
    with outsider("nas", "to-nas", f"{NAS}/24"):
        stack.apply(file)
        announce("web1", "10.1.0.100", "02:00:00:00:01:11")
        assert "source 10.1.0.50 becomes 198.51.100.10" in trace("10.1.0.50", FAR)
        assert "to the port of web1:eth0" in trace(NAS, "198.51.100.99")
        assert "network wan" in trace("198.51.100.50", "web1")
        assert "from network wan to network web" in trace("outside", "2001:db8:1::11")
        assert "to the port of web1:eth0" in trace(NAS, "198.51.100.98")
        assert f"each contain {NAS}" in trace(NAS, FAR)
        assert "11 (back), 12 (office)" in trace("rack", FAR, "--packet", f"ip_src={NAS}")
        assert f"source {NAS} becomes" in trace("rack", FAR, "--packet", f"ip_src={NAS},dl_vlan=12")
