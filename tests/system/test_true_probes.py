"""Probes agree with real connections in random topologies, and busy connections survive them.

With `--soak`, the test sends 1,000 probes. Add `-s` to see the counts of each seed.
"""

import errno
import json
import socket
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from itertools import count
from random import Random
from threading import Event

import pytest

from tests.support.commands import inside
from tests.support.daemon.stack import Stack, destroy_all
from tests.support.differential.addresses import PORTS
from tests.support.differential.assertion_answers import AssertionAnswers
from tests.support.differential.controller import wait_for_controller
from tests.support.differential.draft import Document
from tests.support.differential.generator import Generator
from tests.support.differential.layout import list_places
from tests.support.differential.outside import forget_neighbours, surrounded
from tests.support.differential.packets import Fates, Packet, find_balanced, list_packets, probe
from tests.support.differential.sockets import Sockets
from tests.support.differential.tally import Tally
from tests.support.differential.trace_answers import find_entry
from vswitchctl.diagnostics.probing.plan import IS_LOST
from vswitchctl.runtime.time_scale import scaled

__all__ = ["surrounded"]

BUSY_CONNECTIONS = 20
WORKING_PER_SEED, FAILING_PER_SEED = 110, 30
*OPEN_PORTS, CLOSED_PORT = PORTS

MAX_UNDECIDED = 0.1
"""No probe is sent through a user's controller, within a Linux bridge, or only thanks to audit mode."""

Connection = tuple[socket.socket, socket.socket]


@pytest.mark.timeout(3600)
def test_probes_agree_with_real_connections(surrounded, tmp_path, request):
    tally = Tally()
    wanted = 1000 if request.config.option.soak else 100
    for seed in count(200):
        generator = Generator(seed)
        if generator.protocol == "udp":
            continue
        tally.step = f"seed {seed}\n{json.dumps(generator.document)}"
        (tmp_path / "random.json").write_text(json.dumps(generator.document))
        surrounded.apply(tmp_path / "random.json")
        wait_for_controller(surrounded, generator.document)
        try_topology(surrounded, generator.document, generator.protocol, Random(seed), tally)
        destroy_all(surrounded)
        print(f"after seed {seed}: {dict(tally.counts)}, {len(tally.wrong)} seeds wrong", flush=True)
        if tally.counts["sent"] >= wanted and tally.counts["most busy connections"] == BUSY_CONNECTIONS:
            break
        assert seed < 300, "too few probes are sent"
    assert not tally.wrong, tally.report()
    assert tally.counts["probe undecided"] <= MAX_UNDECIDED * tally.counts["probe answers"]
    assert tally.counts["answered"] and tally.counts["refused"] and tally.counts["not-sent"]


def try_topology(stack: Stack, document: Document, protocol: str, random: Random, tally: Tally) -> None:
    places = list_places(document)
    forget_neighbours({place.namespace for place in places if place.is_outside})
    packets = list(list_packets(document, protocol))
    fates = probe(document, protocol, packets, AssertionAnswers(document, protocol).list_waiting).fates
    # The source port selects the target of a balanced forward, and a probe has its own.
    probeable = sorted(
        {one for one in packets if not one.source.is_outside} - find_balanced(document, packets)
    )
    random.shuffle(probeable)
    working = [packet for packet in probeable if packet in fates]
    chosen = working[:WORKING_PER_SEED] + [one for one in probeable if one not in fates][:FAILING_PER_SEED]
    done = Event()
    with Sockets() as sockets, ThreadPoolExecutor(8) as threads:
        servers = {}
        for place in places:
            for port, server in zip(OPEN_PORTS, sockets.open(place, "tcp", OPEN_PORTS), strict=True):
                server.listen()
                server.settimeout(scaled(5))
                servers[place, port] = server
        connections = []
        for packet in working:
            fate = min(fates[packet])
            if len(connections) < BUSY_CONNECTIONS and fate.port in OPEN_PORTS:
                (client,) = sockets.open(packet.source, "tcp", [0])
                client.settimeout(scaled(5))
                client.connect((packet.destination, packet.port))
                connections.append((client, sockets.enter_context(servers[fate[:2]].accept()[0])))
        traffic = threads.submit(keep_busy, connections, done)
        try:
            views = list(threads.map(partial(send_probe, stack, document), chosen))
        finally:
            done.set()
        traffic.result()
        for packet, view in zip(chosen, views, strict=True):
            judge_probe(packet, view, fates, tally)
    tally.counts["most busy connections"] = max(tally.counts["most busy connections"], len(connections))


def keep_busy(connections: list[Connection], done: Event) -> None:
    """Send data both ways on each connection, and once more after the last probe."""
    is_last = False
    while not is_last:
        is_last = done.wait(0.02)
        for pair in connections:
            for sender, receiver in (pair, pair[::-1]):
                receiver.settimeout(scaled(5))
                sender.sendall(b"busy")
                assert receiver.recv(4) == b"busy"


def send_probe(stack: Stack, document: Document, packet: Packet) -> Document:
    request = {**find_entry(document, packet), "to": packet.destination}
    with stack.http() as http:
        ports = {"protocol": "tcp", "port": packet.port} if packet.port else {}
        response = http.post("/probes", json=request | ports, timeout=scaled(60))
    assert not response.is_server_error, response.text
    return response.json()


def connect(packet: Packet) -> str:
    """Make a real attempt, and return the outcome that a probe should have."""
    source = packet.source
    if not packet.port:
        options = ("-c1", f"-w{scaled(5):.0f}", "-I", source.address, packet.destination)
        told = inside("ping", *options, namespace=source.namespace, check=False)
        return "answered" if " 1 received" in told else "unanswered"
    with Sockets() as sockets:
        (client,) = sockets.open(source, "tcp", [0])
        client.settimeout(scaled(5))
        error = client.connect_ex((packet.destination, packet.port))
    return {0: "answered", errno.ECONNREFUSED: "refused"}.get(error, "unanswered")


def judge_probe(packet: Packet, view: Document, fates: Fates, tally: Tally) -> None:
    result = view.get("probe") or {"outcome": "error", "sentence": view["detail"]}
    outcome, fate = result["outcome"], min(fates.get(packet, ()), default=None)
    tally.counts[outcome] += 1
    tally.counts["sent"] += outcome not in ("not-sent", "error", "unknown")
    is_untraceable = outcome == "unknown" and view["forth"]["verdict"] == "unknown"
    if is_untraceable or (outcome == "not-sent" and IS_LOST not in result["sentence"]):
        tally.leave_undecided("probe")
        return
    if fate is None and outcome in ("answered", "refused"):
        # The fates omit refusals, the replies of routers and of the host, and an endpoint's own replies.
        is_right = connect(packet) == outcome
    elif fate is None:
        is_right = outcome in ("not-sent", "error", "unanswered", "rejected")
    else:
        is_right = outcome == ("refused" if fate.port == CLOSED_PORT else "answered")
        is_right &= not result.get("guest") or result["guest"] == f"{fate.receiver.namespace}:eth0"
    tally.judge("probe", is_right, f"{result} for {packet}, whose fate is {fate}")
