"""Established connections go with their port to another Open vSwitch, behind rules that would end them."""

import contextlib
import re
import socket
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.switch.two_switches import MACHINE, PEER, Site, Switch, site
from tests.support.traffic.silent_ends import SECONDS, Stream, opened
from tests.support.waiting import until
from vswitchctl.drivers.conntrack.select import count_unrenewed, find_missing_connections, select_transferable

CLOSED: list[dict[str, Any]] = [
    {"direction": "in", "action": "deny", "protocol": "tcp"},
    {"direction": "in", "action": "deny", "protocol": "udp"},
    {"direction": "in", "action": "deny"},
]
"""The machine may open, nobody may open to it.

With the protocols named, because a flow of the datapath matches no more than the rules ask for: under the
last one alone, a refused SYN may be counted in the flow that an IGMP report made.
"""

SERVED: list[dict[str, Any]] = [
    {"direction": way, "action": "allow", "protocol": protocol, "ports": [port]}
    for protocol in ("tcp", "udp")
    for way, port in (("in", 8080), ("out", 9000))
]
"""Both may open to one port, and nothing else passes: every answer needs its connection."""


@contextlib.contextmanager
def streams(at: Site, *, to_machine: bool) -> Iterator[list[Stream]]:
    """TCP and UDP, IPv4 and IPv6, opened by the machine, and by the peer as well where the rules let it."""
    with contextlib.ExitStack() as stack:
        found = []
        for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM):
            for ip in PEER:
                found.append(opened(kind, at.machine, at.peer, ip, 9000))
            for ip in MACHINE if to_machine else ():
                found.append(opened(kind, at.peer, at.machine, ip, 8080))
        for stream in found:
            stack.callback(stream.close)
        yield found


def dropped(switch: Switch) -> list[str]:
    """What the rules of the machine's port drop of TCP and UDP, as the datapath has it."""
    flows = switch.appctl("dpctl/dump-flows", "-m", "netdev@ovs-netdev").splitlines()
    judged = (flow for flow in flows if re.search(r"recirc_id\(0x[1-9a-f]", flow) and "actions:drop" in flow)
    return [flow for flow in judged if re.search(r"[( ,]proto=(6|17)[/,)]", flow)]


def refused(at: Site) -> None:
    """A new connection to a port of the machine that listens, and that no rule allows."""
    with at.machine.enter():
        listener = socket.create_server((MACHINE[0], 8081))
    with listener, at.peer.enter():
        opener = socket.socket()
    with opener, pytest.raises(TimeoutError):
        opener.settimeout(0.5)
        opener.connect((MACHINE[0], 8081))


@pytest.fixture
def two() -> Iterator[Site]:
    with site() as made:
        yield made


@pytest.mark.parametrize("acl", [CLOSED, SERVED], ids=["the machine opens", "both open"])
def test_streams_to_silent_ends_go_on_at_the_other_switch(two: Site, acl: list[dict[str, Any]]) -> None:
    here, there = two.here, two.there
    here.program(acl)
    there.program(acl, carried=True)
    with streams(two, to_machine=acl is SERVED) as running:
        for stream in running:
            stream.flows()
        refused(two)
        before = here.conntrack.read(here.zone)
        carried = select_transferable(before)
        assert len(carried.connections) == len(running)
        assert not there.conntrack.inject(there.zone, carried.connections)
        assert find_missing_connections(carried.connections, there.conntrack.read(there.zone)) == ()

        def switch() -> None:
            now = here.conntrack.read(here.zone)
            change = select_transferable(now - before, before - now)
            there.conntrack.end(there.zone, change.ended)
            there.conntrack.inject(there.zone, change.connections)

        two.move(switch)
        for stream in running:
            stream.flows()
        assert dropped(there) == []

        refused(two)
        assert dropped(there), "what is refused is what would have been seen"
        until(lambda: not count_unrenewed(there.conntrack.read(there.zone)), "marks are left")
        there.program(acl)
        for stream in running:
            stream.flows()
        refused(two)


def moved(at: Site, acl: list[dict[str, Any]]) -> None:
    """With its connections, all at once."""
    at.there.program(acl, carried=True)
    carried = select_transferable(at.here.conntrack.read(at.here.zone)).connections
    at.move(lambda: at.there.conntrack.inject(at.there.zone, carried) and None)


def test_one_packet_makes_it_a_connection_like_any_other(two: Site) -> None:
    """Conntrack alone, having seen one side, would forget it after 30 s of silence."""
    two.here.program(CLOSED)
    with two.peer.enter():
        listener = socket.create_server((PEER[0], 9000))
    with two.machine.enter():
        opener = socket.create_connection((PEER[0], 9000), SECONDS)
    with listener, opener, listener.accept()[0] as server:
        moved(two, CLOSED)
        assert count_unrenewed(two.there.conntrack.read(two.there.zone)) == 1
        server.sendall(b"once")
        assert opener.recv(16) == b"once"
        until(lambda: not count_unrenewed(two.there.conntrack.read(two.there.zone)), "the mark is left")
        (line,) = two.there.appctl("dpctl/dump-conntrack", "-m", "-s", "netdev@ovs-netdev").splitlines()
        assert "state_orig=ESTABLISHED,state_reply=ESTABLISHED" in line
        assert int(re.findall(r"timeout=(\d+)", line)[0]) > 80_000


def test_nobody_needs_the_daemon(two: Site) -> None:
    two.here.program(SERVED)
    two.there.answering = False
    with streams(two, to_machine=True) as running:
        for stream in running:
            stream.flows()
        moved(two, SERVED)
        for stream in running:
            stream.flows()
        assert dropped(two.there) == []
        assert count_unrenewed(two.there.conntrack.read(two.there.zone)) == 4
        two.there.answering = True
        until(lambda: not count_unrenewed(two.there.conntrack.read(two.there.zone)), "marks are left")


def test_a_connection_that_a_rule_has_ended_stays_so(two: Site) -> None:
    """Until a rule allows it again, and its opener says something."""
    two.here.program(SERVED)
    stream = opened(socket.SOCK_STREAM, two.peer, two.machine, MACHINE[0], 8080)
    try:
        stream.flows()
        revoked = [rule for rule in SERVED if rule["direction"] == "out"] + CLOSED
        two.here.program(revoked)
        stream.stands()
        moved(two, revoked)
        stream.stands()
        # TCP sends again after ever longer pauses: seconds, by now.
        until(lambda: bool(dropped(two.there)), "nothing of it is dropped")
        two.there.program(SERVED, carried=True)
        stream.speak()
        stream.flows()
    finally:
        stream.close()
