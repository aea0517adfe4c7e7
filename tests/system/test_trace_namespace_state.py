"""A trace agrees with real pings, or says that it cannot know, after a user has changed a namespace."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.support.commands import run
from tests.support.daemon.sharing import fresh_stack
from tests.support.daemon.stack import Stack
from tests.support.daemon.traces import traced
from tests.support.scenarios.ryu_apps import free_port
from tests.support.traffic.pings import pings, until_addressed, until_pinged
from vswitchctl.api_client import client as command_line
from vswitchctl.api_client.remote import Remote
from vswitchctl.model.views.trace import TraceRequest, TraceView

stack = fresh_stack

TOPOLOGY = """
name: changed
tenants: [lab]
networks: {lan: {subnets: [10.0.0.0/24, "fd00::/64"]}}
nodes:
  s1: BRIDGE
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: [10.0.0.1/24, "fd00::1/64"]}}}
  h2: {kind: namespace, bridge: s1, interfaces: {eth0: {network: lan, ip: [10.0.0.2/24, "fd00::2/64"]}}}
"""
MANAGED = "{kind: bridge}"
CONTROLLED = '{kind: bridge, network: lan, dpid: 1, controller: "unix:/run/absent.sock"}'

CHAIN = "nft 'table ip own {{ chain c {{ type filter hook {} priority 0; {}; }}; }}'"
NO_TABLE = "nft delete table ip own"
ROUTE = "has a route for"
RULES = "has firewall rules"

BREAKING = [
    ("h2", "iptables -A INPUT -p icmp -j DROP", "iptables -F", RULES),
    ("h1", "iptables -A OUTPUT -p icmp -j REJECT", "iptables -F", RULES),
    ("h2", CHAIN.format("prerouting", "policy drop"), NO_TABLE, RULES),
    ("h1", "ip route add blackhole 10.0.0.2", "ip route del 10.0.0.2", ROUTE),
    ("h2", "ip route add 10.0.0.1 via 10.0.0.77", "ip route del 10.0.0.1", ROUTE),
    ("h2", "ip rule add from 10.0.0.2 prohibit", "ip rule del from 10.0.0.2", ROUTE),
]
HARMLESS = [
    ("h2", CHAIN.format("forward", "policy drop"), NO_TABLE),
    ("h2", CHAIN.format("input", "counter"), NO_TABLE),
    ("h2", "ip6tables -A INPUT -j DROP", "ip6tables -F"),
    ("h1", "ip route add 10.0.0.2 dev eth0", "ip route del 10.0.0.2"),
    ("h1", "ip route add default via 10.0.0.77", "ip route del default"),
]


def build(stack: Stack, directory: Path, bridge: str) -> None:
    file = directory / "changed.yaml"
    file.write_text(TOPOLOGY.replace("BRIDGE", bridge))
    stack.apply(file)
    if bridge == CONTROLLED:
        stack.ofctl("add-flow", "s1", "actions=FLOOD")
    until_addressed("h1", "h2")
    until_pinged("h1", "10.0.0.2", "the bridge forwards")


def inside(node: str, command: str) -> None:
    run("ip", "netns", "exec", node, "sh", "-ec", command)


@contextmanager
def changed(node: str, command: str, undo: str) -> Iterator[None]:
    inside(node, command)
    yield
    inside(node, undo)


@pytest.mark.parametrize("bridge", [MANAGED, CONTROLLED], ids=["managed", "controlled"])
def test_only_a_change_that_concerns_the_packet_makes_the_result_unknown(
    stack: Stack, tmp_path: Path, bridge: str
) -> None:
    build(stack, tmp_path, bridge)
    for node, command, undo, words in BREAKING:
        with changed(node, command, undo):
            assert not pings("h1", "10.0.0.2", "-W0.2"), command
            view = traced(stack, "h1", "h2")
            assert (view["delivered"], view["uncertain"]) == (False, True), command
            assert f"unknown, because namespace {node} {words}" in view["sentence"]
    for node, command, undo in HARMLESS:
        with changed(node, command, undo):
            until_pinged("h1", "10.0.0.2", command)
            assert traced(stack, "h1", "h2")["delivered"], command
    assert "has no route to 10.9.0.2" in stack.cli("trace", "h1", "10.9.0.2", code=2)
    for address, next_hop in (("10.9.0.2", "10.0.0.2"), ("fd00:9::2", "fd00::2")):
        inside("h1", f"ip route add {address} via {next_hop}")
        inside("h2", f"ip address add {address} dev lo")
        if bridge == CONTROLLED:  # Port security would drop the reply.
            until_pinged("h1", address, "the route leads to the address")
        assert f"namespace h1 {ROUTE} {address}" in stack.cli("trace", "h1", address, code=1)
    inside("h2", "iptables-legacy -A INPUT -j DROP")
    assert not pings("h1", "10.0.0.2", "-W0.2")
    assert "(iptables-legacy)" in stack.cli("trace", "h1", "h2", code=1)


def test_a_filter_for_arp_makes_the_result_unknown(stack: Stack, tmp_path: Path) -> None:
    build(stack, tmp_path, MANAGED)
    inside("h2", CHAIN.format("input", "policy drop").replace("table ip", "table arp"))
    inside("h2", "ip neighbour flush all")
    assert not pings("h1", "10.0.0.2", "-W0.2")
    assert "(chain arp own c)" in stack.cli("trace", "h1", "h2", code=1)
    until_pinged("h1", "fd00::2", "IPv6 needs no ARP")
    assert traced(stack, "h1", "fd00::2")["delivered"]


def test_only_a_wrong_permanent_neighbour_makes_the_result_unknown(stack: Stack, tmp_path: Path) -> None:
    build(stack, tmp_path, MANAGED)
    for node, peer, address, to in (
        ("h1", "h2", "10.0.0.2", "10.0.0.2"),
        ("h2", "h1", "10.0.0.1", "10.0.0.2"),
        ("h1", "h2", "fd00::2", "fd00::2"),
    ):
        entry = f"ip neighbour replace {address} dev eth0 lladdr"
        inside(node, f"{entry} 02:00:00:00:00:99")
        assert not pings("h1", to, "-W0.2")
        sentence = stack.json("trace", "h1", to, code=1)["sentence"]
        assert f"namespace {node} has a permanent neighbour entry for {address}" in sentence
        right_mac = run("ip", "netns", "exec", peer, "cat", "/sys/class/net/eth0/address")
        inside(node, f"{entry} {right_mac}")
        until_pinged("h1", to, "the entry is right")
        assert traced(stack, "h1", to)["delivered"]


def test_a_packet_reaches_an_address_that_only_the_namespace_knows(stack: Stack, tmp_path: Path) -> None:
    build(stack, tmp_path, CONTROLLED)
    added = {
        "10.0.0.100": "/32 dev lo",
        "10.0.0.44": "/24 dev eth0 label eth0:1",
        "fd00::44": " dev eth0 nodad",
    }
    for address, place in added.items():
        with changed("h2", f"ip address add {address}{place}", f"ip address del {address}{place}"):
            until_pinged("h1", address, "the namespace answers")
            assert (
                "the network delivers the packet from h1:eth0 to the port of h2:eth0, and would carry a reply"
                in stack.cli("trace", "h1", address)
            )
        assert f"goes to h2:eth0 instead of {address}" in stack.cli("trace", "h1", address, code=2)
        assert not pings("h1", address, "-W0.2")


def test_a_tenant_is_told_that_its_namespace_leaves_the_result_open(stack: Stack, tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_port()}"
    stack.cli("pki", "init")
    stack.cli("pki", "issue", "--here")
    stack.env["VSWITCHCTL_API_LISTEN"] = address
    stack.cli("down")
    stack.cli("up")
    build(stack, tmp_path, MANAGED)
    token = tmp_path / "token"
    token.touch(0o600)
    token.write_text(stack.json("token", "create", "--role", "viewer", "--tenant", "lab")["secret"])
    request = TraceRequest(source="h1", to="h2")
    with command_line.Client(Remote(f"https://{address}", token, stack.state_dir / "pki/ca.crt")) as tenant:
        assert tenant.one("POST", "/trace", TraceView, request).delivered
        inside("h2", CHAIN.format("input", "policy drop"))
        assert not pings("h1", "10.0.0.2", "-W0.2")
        view = tenant.one("POST", "/trace", TraceView, request)
    assert (view.delivered, view.uncertain) == (False, True)
    assert "unknown, because one of your namespaces" in view.sentence
    assert "ip own" not in view.model_dump_json()
