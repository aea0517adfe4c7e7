"""`verify` follows replies through NAT if the topology declares an endpoint in the outside network."""

from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.traffic.pings import pings

pytestmark = pytest.mark.both_datapaths

TOPOLOGY = """\
name: peer
tenants: [shop, site]
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: public}
nodes:
  br-peer: {kind: bridge}
  outer:
    kind: namespace
    tenant: site
    bridge: br-peer
    interfaces: {eth0: {network: wan, ip: 198.51.100.1/24, allowed: {ip: 0.0.0.0/0}}}
  public:
    kind: namespace
    tenant: shop
    bridge: br-peer
    interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}
  hidden:
    kind: namespace
    tenant: shop
    bridge: br-peer
    interfaces: {eth0: {network: web, ip: 10.1.0.3/24}}
"""


def test_verify_agrees_with_real_packets(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "peer.yaml"
    file.write_text(TOPOLOGY)
    stack.apply(file)
    assert "the flows match the topology" in stack.cli("verify", "peer")
    assert pings("public", "198.51.100.1") and pings("hidden", "198.51.100.1")
    assert "the flows match the topology" in stack.cli("verify", "peer")

    replies = "table=0,priority=65535,icmp,nw_src=198.51.100.1,nw_dst=198.51.100.10"
    stack.ofctl("add-flow", "br-peer", f"{replies},actions=drop")
    result = stack.call("verify", "peer")
    assert result.returncode == 1
    assert "hidden:eth0 → outer:eth0, icmp" in result.stderr
    assert "public:eth0 → outer:eth0" not in result.stderr
    stack.ofctl("--strict", "del-flows", "br-peer", replies)


ON_TRUNK = """\
name: trunk
networks:
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
  office: {subnets: 192.168.7.0/24, gateway: 192.168.7.1}
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
routers:
  edge:
    networks: [web, office]
    outside: wan
    nat: 198.51.100.16
    routes: [{to: default, via: 198.51.100.1, mac: "02:00:00:00:99:01"}]
    floating: {198.51.100.17: web1}
    forwards: [{protocol: tcp, port: 80, to: "web1:80"}]
nodes:
  br-trunk: {kind: bridge}
  up: {kind: uplink, bridge: br-trunk, interface: trunk0, trunk: {wan: 100, office: 107}}
  web1: {kind: namespace, bridge: br-trunk, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
"""


def test_verify_follows_a_forward_from_an_uplink_with_vlans(stack: Stack, tmp_path: Path) -> None:
    file = tmp_path / "trunk.yaml"
    file.write_text(ON_TRUNK)
    run("ip", "link", "add", "trunk0", "up", "type", "veth", "peer", "trunk1")
    try:
        run("ip", "link", "set", "trunk1", "up")
        stack.apply(file)
        view = stack.get("/topologies/trunk:verify")
        assert (view["differences"], view["proof"]["unproven"]) == ([], [])
        stack.ofctl("add-flow", "br-trunk", "priority=65535,dl_vlan=100,tcp,actions=drop")
        assert stack.get("/topologies/trunk:verify")["differences"]
    finally:
        run("ip", "link", "delete", "trunk0")
