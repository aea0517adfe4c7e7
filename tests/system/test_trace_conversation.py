"""A trace follows every packet that a connection needs, and claims no more than it has followed."""

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.support.commands import run
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.outsiders import outsider
from tests.support.scenarios.rented_server import FAR4, HOST, ask, provider, serving
from tests.support.traffic.pings import pings, until_pinged
from tests.support.waiting import until

pytestmark = pytest.mark.both_datapaths

NEIGHBOUR = "192.0.2.77"
TOPOLOGY = """
name: talk
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 192.0.2.0/24, gateway: 192.0.2.2}
  vms: {subnets: [10.5.0.0/24, "2001:db8:2::/64"], gateway: [10.5.0.1, "2001:db8:2::1"]}
routers:
  edge: {networks: web, outside: wan, nat: 192.0.2.10, routes: {to: default, via: 192.0.2.1}}
  home: {networks: vms, through_host: true, routes: {to: 10.9.0.0/24, via: 10.5.0.11}}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, bridge: br0, interface: to-isp, network: wan}
  lan0: {kind: linux-bridge, network: web, bridge: br0}
  a: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  b: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  deaf: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.13/24, acls: deaf}}}
  plain: {kind: namespace, bridge: lan0, interfaces: {eth0: {network: web, ip: 10.1.0.14/24}}}
  gone: {kind: namespace, external: true, bridge: lan0, interfaces: {eth0: {network: web, ip: 10.1.0.15/24}}}
  idle:
    kind: vm
    domain: idle
    bridge: lan0
    interfaces: {"52:54:00:00:00:41": {network: web, ip: 10.1.0.16/24}}
  vm1:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: vms, ip: [10.5.0.11/24, "2001:db8:2::11/64"]}}
  vm2: {kind: namespace, bridge: br0, interfaces: {eth0: {network: vms, ip: 10.5.0.12/24, acls: deaf}}}
acls:
  deaf: [{direction: in, action: deny, stateful: false}]
"""


@pytest.fixture(scope="module")
def site(shared: Stack, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Stack]:
    file = tmp_path_factory.mktemp("talk") / "t.yaml"
    file.write_text(TOPOLOGY)
    with provider(), outsider("isp", "to-isp", "192.0.2.1/24"):
        for address in (f"{FAR4}/32", f"{NEIGHBOUR}/24"):
            run("ip", "-n", "isp", "address", "add", address, "dev", "lo")
        shared.call("apply", str(file), "--yes")  # The absent endpoints stay pending.
        until_pinged("a", FAR4, "NAT works")
        yield shared
        shared.cli("destroy", "talk", "--yes")


@contextmanager
def dropping(site: Stack, match: str) -> Iterator[None]:
    flow = f"table=0,priority=65535,{match}"
    site.ofctl("add-flow", "br0", f"{flow},actions=drop")
    try:
        yield
    finally:
        site.ofctl("--strict", "del-flows", "br0", flow)


@pytest.mark.parametrize(("working", "deaf"), [("a", "deaf"), ("vm1", "vm2")])
def test_the_reply_from_the_outside_is_followed(site: Stack, working: str, deaf: str) -> None:
    until_pinged(working, FAR4, "the outside answers")
    view = site.json("trace", working, FAR4)
    assert view["sentence"].endswith(f"and would carry a reply if {FAR4} answers")
    assert view["back"]["reached"] == [f"{working}:eth0"]
    assert not pings(deaf, FAR4, "-W0.3")
    assert "the reply does not come back: blocked by acl deaf" in site.cli("trace", deaf, FAR4, code=2)


def test_a_success_without_a_reply_says_why(site: Stack) -> None:
    for to, options, reason in (
        ("b", {"protocol": "any"}, "the packet expects no reply"),
        ("10.1.0.1", {}, "the switch itself replies"),
        ("10.1.0.255", {}, "any of several receivers may reply"),
    ):
        view = traced(site, "a", to, **options)
        assert (view["delivered"], view["back"], view["no_reply"]) == (True, None, reason)


def test_an_absent_endpoint_behind_a_linux_bridge_is_not_reached(site: Stack) -> None:
    assert traced(site, "a", "plain")["handover"] == "that bridge passes the packet to plain:eth0"
    for ends in (("a", "gone"), ("gone", "a"), ("plain", "gone")):
        result = site.call("trace", *ends)
        assert result.returncode == 1 and "is not currently connected" in result.stderr
    for source in ("a", "plain"):
        assert "which is not connected now" in site.cli("trace", source, "10.1.0.15", code=2)
    without_libvirt = site.json("trace", "a", "idle", code=1)["sentence"]
    assert without_libvirt.startswith("the result is unknown, because the host cannot tell whether idle")


def test_lost_arp_stops_a_connection(site: Stack) -> None:
    with dropping(site, "arp,arp_spa=10.1.0.12"):
        for namespace in ("a", "b"):
            run("ip", "-n", namespace, "neighbour", "flush", "all")
        assert not pings("a", "10.1.0.12", "-W0.3")
        run("ip", "-n", "b", "neighbour", "flush", "all")
        for ends in (("a", "b"), ("b", "a")):
            view = site.json("trace", *ends, code=2)
            assert view["sentence"].startswith("the ARP request of b:eth0 for 10.1.0.11 is lost")
            assert view["obstacle"]["verdict"] == "dropped"
        assert "the ARP request of b:eth0" in site.call("verify", "talk", "--from", "b").stderr


def test_an_outside_neighbour_counts_only_once_it_has_answered(site: Stack) -> None:
    assert "has not yet learned the MAC address of neighbour" in site.cli("trace", "a", NEIGHBOUR, code=1)
    until_pinged("a", NEIGHBOUR, "the neighbour answers")
    until(lambda: traced(site, "a", NEIGHBOUR)["delivered"], "the router has learned the neighbour")


def test_the_host_reaches_a_routed_ipv6_address(site: Stack) -> None:
    address = "2001:db8:2::11"
    with serving("vm1"):
        until(lambda: ask(HOST, address, seconds=1), "the host reaches the endpoint")
        sender = ask(HOST, address).split()[-1]
    for arguments in ((address,), ("vm1", "--ip", "6")):
        view = site.json("trace", "host", *arguments, "--tcp", "80")
        assert view["to"] == "vm1:eth0"
        assert f"ipv6_src={sender}," in view["forth"]["packet"]


def test_verify_follows_the_reply_from_the_outside(site: Stack) -> None:
    def list_differences() -> list[str]:
        return [difference["found"] for difference in site.get("/topologies/talk:verify")["differences"]]

    assert list_differences() == []
    with dropping(site, "icmp,nw_dst=192.0.2.10"):
        assert not pings("a", FAR4, "-W0.3")
        differences = list_differences()
    assert differences and all(text.startswith("the reply does not come back") for text in differences)


def test_a_packet_that_a_route_returns_to_its_sender_is_no_reply(site: Stack) -> None:
    until_pinged("vm1", "10.5.0.1", "the gateway answers")
    assert not pings("vm1", "10.9.0.5")
    for options in ((), ("--tcp", "20")):
        assert "returns to its source vm1:eth0" in site.cli("trace", "vm1", "10.9.0.5", *options, code=2)
    assert "the switch itself replies" in site.cli("trace", "vm1", "10.5.0.1")
