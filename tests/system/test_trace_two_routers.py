"""A trace finds the right entrance and reason on a host with a NAT router and a `through_host` router."""

from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.rented_server import FAR4, HOST4, PROVIDER, ask, provider, serving
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

TOPOLOGY = """
name: two
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  lan: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  wan: {subnets: 192.0.2.0/24, gateway: 192.0.2.2}
  vms: {subnets: 10.5.0.0/24, gateway: 10.5.0.1}
routers:
  edge:
    networks: [web, lan]
    outside: wan
    nat: 192.0.2.10
    routes: {to: default, via: 192.0.2.1}
    floating: {192.0.2.12: "mute:eth0"}
  home: {networks: vms, through_host: true, forwards: [{port: 9080, to: "vm1:80"}]}
nodes:
  br0: {kind: bridge}
  up-wan: {kind: uplink, bridge: br0, interface: to-isp, network: wan}
  up-lan: {kind: uplink, bridge: br0, interface: to-office, network: lan}
  a: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  mute: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: mute}}}
  vm1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vms, ip: 10.5.0.11/24}}}
acls:
  mute: [{direction: out, action: deny, stateful: false}]
"""


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("two") / "t.yaml"
    file.write_text(TOPOLOGY)
    with (
        provider(),
        outsider("isp", "to-isp", "192.0.2.1/24"),
        outsider("office", "to-office", "10.2.0.50/24"),
    ):
        shared.apply(file)
        until_pinged("a", "192.0.2.1", "NAT works")
        until_pinged("vm1", FAR4, "the host forwards")
        yield shared
        shared.cli("destroy", "two", "--yes")


def test_a_forward_of_the_host_is_preferred_to_source_nat_from_a_lan(site: Stack) -> None:
    with serving("vm1"):
        until(lambda: ask(PROVIDER, HOST4, 9080, seconds=1), "the forward works")
    for source in ("outside", FAR4):
        assert "from home-exit to the port of vm1:eth0" in site.cli("trace", source, HOST4, "--tcp", "9080")


def test_a_blocked_reply_to_the_outside_is_not_blamed_on_a_route(site: Stack) -> None:
    assert not pings("isp", "192.0.2.12", "-W0.3")
    sentence = site.json("trace", "192.0.2.1", "192.0.2.12", code=2)["sentence"]
    assert "the reply does not come back: blocked by acl mute rule 1" in sentence


def test_a_lost_carrier_is_not_blamed_on_a_removed_firewall(site: Stack) -> None:
    def is_drop_reported() -> bool:
        assert not ask(PROVIDER, HOST4, 9080, seconds=0.3)
        return "drops new connections" in str(site.get("/health"))

    chain = 'type filter hook forward priority 0; oifname "exit-*" ct state new drop;'
    run("nft", f"table inet own {{ chain c {{ {chain} }}; }}")
    try:
        with serving("vm1"):
            until(is_drop_reported, "the drop is reported")
    finally:
        run("nft", "delete table inet own")
    run("ip", "-n", PROVIDER, "link", "set", "down0", "down")
    try:
        assert not pings("vm1", FAR4, "-W0.3")
        until(lambda: site.call("trace", "vm1", FAR4).returncode == 2, "the trace sees the loss")
        assert "has no carrier" in site.json("trace", "vm1", FAR4, code=2)["sentence"]
    finally:
        run("ip", "-n", PROVIDER, "link", "set", "down0", "up")
