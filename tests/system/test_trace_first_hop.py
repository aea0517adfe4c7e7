"""A trace sends a packet and its reply where the routes of the namespaces send real ones."""

import json
from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.acl import SILENCE, pings
from tests.support.scenarios.outsiders import outsider
from tests.support.traffic.pings import until_addressed, until_pinged

TOPOLOGY = """
name: hops
networks:
  web:
    subnets: [10.1.0.0/24, 10.1.1.0/24, "fd00:1::/64", "fd00:11::/64"]
    gateway: [10.1.0.1, "fd00:1::1"]
  db: {subnets: [10.2.0.0/24, "fd00:2::/64"], gateway: [10.2.0.1, "fd00:2::1"]}
  told: {subnets: [10.3.0.0/24, "fd00:3::/64"], gateway: [10.3.0.1, "fd00:3::1"], dhcp: true}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, db, told]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}, {to: 10.9.0.0/24, via: 10.1.0.99}]
    floating: {198.51.100.11: "a:eth0"}
nodes:
  br-hops: {kind: bridge}
  up: {kind: uplink, bridge: br-hops, interface: hops-wan, network: wan}
  lan: {kind: uplink, bridge: br-hops, interface: hops-lan, network: web}
  a:
    kind: namespace
    bridge: br-hops
    interfaces: {eth0: {network: web, ip: [10.1.0.11/24, "fd00:1::11/64"]}}
  db1:
    kind: namespace
    bridge: br-hops
    interfaces: {eth0: {network: db, ip: [10.2.0.11/24, "fd00:2::11/64"]}}
  box:
    kind: namespace
    bridge: br-hops
    default_route: false
    interfaces: {eth0: {network: web, ip: [10.1.0.12/24, "fd00:1::12/64"]}}
  listener:
    kind: namespace
    bridge: br-hops
    default_route: false
    interfaces: {eth0: {network: told, ip: [10.3.0.12/24, "fd00:3::12/64"]}}
  static:
    kind: namespace
    bridge: br-hops
    default_route: false
    routes: [{to: 10.2.0.0/24, via: 10.1.0.1}, {to: 10.3.0.0/24, via: 10.1.0.11}]
    interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}
  both:
    kind: namespace
    bridge: br-hops
    interfaces: {eth0: {network: web, ip: 10.1.0.14/24}, eth1: {network: db, ip: 10.2.0.14/24}}
  second:
    kind: namespace
    bridge: br-hops
    interfaces: {eth0: {network: web, ip: [10.1.1.15/24, 10.1.0.15/24, "fd00:11::15/64", "fd00:1::15/64"]}}
  twin:
    kind: namespace
    bridge: br-hops
    interfaces: {eth0: {network: web, ip: [10.1.0.20/24, 10.1.0.120/24, "fd00:1::20/64", "fd00:1::21/64"]}}
  aside: {kind: namespace, bridge: br-hops, interfaces: {eth0: {network: web, ip: 10.1.1.16/24}}}
  narrow: {kind: namespace, bridge: br-hops, interfaces: {eth0: {network: web, ip: 10.1.0.17/32}}}
  bare: {kind: namespace, bridge: br-hops, interfaces: {eth0: {network: web}}}
"""


@pytest.fixture(scope="module")
def hops(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("hops") / "hops.yaml"
    file.write_text(TOPOLOGY)
    with outsider("site", "hops-wan", "198.51.100.1/24"), outsider("office", "hops-lan", "10.1.0.99/24"):
        shared.apply(file)
        until_addressed("a", "db1", "box", "listener", "second", "twin")
        yield shared
        shared.cli("destroy", "hops", "--yes")


@pytest.mark.parametrize(
    ("source", "address"),
    [
        ("box", "10.1.0.11"),
        ("static", "10.2.0.11"),
        ("both:eth0", "10.3.0.1"),
        ("both:eth1", "10.2.0.11"),
        ("a", "10.1.0.14"),
        ("second", "10.2.0.11"),
        ("second", "10.1.0.11"),
        ("second", "10.1.1.16"),
        ("second", "fd00:1::11"),
        ("twin", "10.2.0.11"),
        ("twin", "fd00:2::11"),
        ("narrow", "10.1.0.11"),
        ("narrow", "10.2.0.11"),
        ("listener", "fd00:2::11"),  # The default route comes from a router advertisement.
    ],
)
def test_a_trace_arrives_from_the_address_that_linux_chooses(hops: Stack, source: str, address: str) -> None:
    node, _, _ = source.partition(":")
    until_pinged(node, address, "the ping is answered")
    (route,) = json.loads(run("ip", "-n", node, "-j", "route", "get", address))
    view = traced(hops, source, address)
    assert view["delivered"], view["sentence"]
    assert f"_src={route['prefsrc']}," in view["forth"]["packet"]


@pytest.mark.parametrize(
    ("source", "address", "said"),
    [
        ("box", "10.2.0.11", "endpoint box:eth0 has no route to 10.2.0.11"),
        ("box", "fd00:2::11", "endpoint box:eth0 has no route to fd00:2::11"),
        ("box", "198.51.100.11", "endpoint box:eth0 has no route to 198.51.100.11"),
        ("db1", "10.1.0.12", "the reply does not come back: endpoint box:eth0 has no route to 10.2.0.11"),
        ("db1", "fd00:1::12", "the reply does not come back: endpoint box:eth0 has no route to fd00:2::11"),
        ("aside", "10.1.0.11", "endpoint aside:eth0 has no route to 10.1.0.11"),
        ("a", "10.1.1.16", "goes to up instead of aside:eth0"),
        ("static", "10.3.0.12", "a:eth0"),
        ("db1", "10.1.0.14", "leads through both:eth1 instead of both:eth0; dropped by port security"),
        ("a", "10.2.0.14", "leads through both:eth0 instead of both:eth1; dropped by port security"),
    ],
)
def test_a_trace_fails_where_a_route_is_missing_or_misleads(
    hops: Stack, source: str, address: str, said: str
) -> None:
    assert not pings(source, address, SILENCE)
    view = traced(hops, source, address)
    assert not view["delivered"]
    assert said in view["sentence"]


def test_a_trace_leaves_through_the_interface_that_has_the_route(hops: Stack) -> None:
    ping = ("ping", "-c", "1", "-W", str(SILENCE), "-I", "10.2.0.14", "10.3.0.1")
    assert " 100% packet loss" in run("ip", "netns", "exec", "both", *ping, check=False)
    view = traced(hops, "both:eth1", "10.3.0.1")
    assert "leads through both:eth0 instead of both:eth1; dropped by port security" in view["sentence"]


def test_an_interface_without_declared_addresses_is_traced_with_the_given_one(hops: Stack) -> None:
    run("ip", "-n", "bare", "address", "add", "10.1.0.18/24", "dev", "eth0")
    until_pinged("bare", "10.1.0.11", "the neighbour answers")
    view = traced(hops, "bare", "10.1.0.11", packet="ip_src=10.1.0.18")
    assert view["delivered"], view["sentence"]


def test_a_sender_on_the_lan_of_a_floating_ips_target_uses_the_gateway(hops: Stack) -> None:
    run("ip", "-n", "office", "route", "add", "default", "via", "10.1.0.1")
    until_pinged("office", "198.51.100.11", "the floating IP answers")
    view = traced(hops, "lan", "198.51.100.11", packet="ip_src=10.1.0.99")
    assert view["delivered"], view["sentence"]
