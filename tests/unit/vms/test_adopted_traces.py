"""A trace does not succeed if libvirt's rules or the firewall of the host stop its packet."""

from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from tests.support.samples.adoption import DEFAULT, adopt_network, completed
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.host_bridges import HostBridge
from vswitchctl.diagnostics.tracing.legs import Sending
from vswitchctl.diagnostics.tracing.packet import Packet
from vswitchctl.drivers.through_host.routes import WayOut
from vswitchctl.features.adoption import trace as adoption
from vswitchctl.features.through_host import trace as through_host
from vswitchctl.model.state.host_network import HostInterface
from vswitchctl.model.views.health import DROPS_INBOUND
from vswitchctl.topology.queries.through_host import find_exits

HOST, OUTSIDE, VM = "192.168.122.1", "192.0.2.1", "192.168.122.10"
FORWARD = "  edge:\n    forwards: {port: 8080, to: 'default/web:80'}\n"


@pytest.fixture(autouse=True)
def host_with_virbr0(monkeypatch):
    lookup = SimpleNamespace(
        devices_with=lambda address: {"virbr0"} if str(address) == HOST else set(),
        way=lambda address: WayOut(frozenset({"eth0" if str(address) == OUTSIDE else "virbr0"})),
    )
    for module in (adoption, through_host):
        monkeypatch.setattr(module, "RouteLookup", lambda: nullcontext(lookup), raising=False)
    bridge = HostBridge("virbr0", "default", HostInterface("virbr0"))
    monkeypatch.setattr(adoption, "list_host_bridges", lambda *_: [bridge])
    monkeypatch.setattr(adoption, "find_bridge_to_host", lambda _: "virbr0")
    monkeypatch.setattr(through_host, "find_inbound_obstacle", lambda *_, **__: "")


def send(stored, node, source, destination, faults=()):
    hosts = SimpleNamespace(
        names=SimpleNamespace(host=stored.home, intent={"default": stored}),
        faults=SimpleNamespace(of=lambda _: SimpleNamespace(all=faults)),
    )
    packet = Packet({"tcp": "", "nw_src": source, "nw_dst": destination, "tcp_src": "9", "tcp_dst": "80"})
    return hosts, Sending(Sender(stored, node, "br", 1, entity=f"nodes/{node}"), packet, destination, None)


def adopted(forward):
    return completed(adopt_network().text, replace(DEFAULT, forward=forward))


@pytest.mark.parametrize(("forward", "reason"), [("nat", "NAT network"), ("", "isolated"), ("route", "")])
def test_only_a_routed_network_lets_the_outside_in(forward, reason):
    objection = adoption.HOOKS.admit(*send(adopted(forward), "virbr0", OUTSIDE, VM))
    assert reason in objection.sentence if reason else objection is None
    assert not reason or objection.verdict == "unknown", "an earlier rule, such as Docker's, may accept it"
    assert adoption.HOOKS.admit(*send(adopted(forward), "virbr0", HOST, VM)) is None


@pytest.mark.parametrize(
    ("forward", "to", "is_dropped"), [("", OUTSIDE, True), ("", HOST, False), ("nat", OUTSIDE, False)]
)
def test_an_isolated_network_ends_at_the_host(forward, to, is_dropped):
    hosts, sent = send(adopted(forward), "web", VM, to)
    request = SimpleNamespace(verdict="delivered", sent=sent, frame=sent.packet)
    assert bool(adoption.HOOKS.receive(hosts, request)) == is_dropped


@pytest.mark.parametrize(("source", "verdict"), [(OUTSIDE, "unknown"), (HOST, None)])
def test_a_remembered_drop_of_the_firewall_leaves_a_forward_undecided(source, verdict):
    stored = completed(adopt_network().text.replace("  edge:\n", FORWARD))
    (exit_,) = find_exits(stored.topology)
    fault = SimpleNamespace(name=exit_.device, condition=DROPS_INBOUND, reason="it drops", remedy="Open it.")
    arguments = send(stored, exit_.uplink, source, str(exit_.transits[0].router), [fault])
    objection = through_host.HOOKS.admit(*arguments)
    assert (objection and objection.verdict) == verdict
