"""On random flows of a controller, `trace` agrees with real packets and with the counters of the flows."""

import re
import socket
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from itertools import permutations, product
from pathlib import Path
from random import Random
from typing import NamedTuple

import pytest
import yaml

from tests.support.daemon.stack import Stack
from tests.support.scenarios import random_flows as made
from tests.support.scenarios.uncached_switch import UncachedSwitch
from tests.support.traffic import frames

TTL = 14
EXPIRED = 100
"""The priority of the flow that counts the packets whose TTL has run out, which reveals a loop."""
ROUNDS = 6
"""Each round has new flows, and asks 60 questions."""

_COUNTED = re.compile(
    r"^(?:table_id=(\d+), )?duration.*n_packets=(\d+),.* priority=(\d+),udp(.*)", re.MULTILINE
)


class Real(NamedTuple):
    reached: set[str]
    flows: set[tuple[str, str, int]]
    to_controller: bool
    is_delivered: bool
    has_circled: bool


class Network(UncachedSwitch):
    """Sends a packet, and finds out what has happened to it without asking the daemon."""

    def __init__(self, stack: Stack, cleanup: ExitStack) -> None:
        super().__init__(stack, cleanup)
        self._hosts = [cleanup.enter_context(frames.packet_socket(f"h{n}", "eth0")) for n in range(made.SIZE)]
        self._servers = {}
        for number, port in product(range(made.SIZE), made.PORTS):
            server = cleanup.enter_context(frames.socket_in(f"h{number}", socket.AF_INET, socket.SOCK_DGRAM))
            server.bind((made.address(number), port))
            self._servers[number, port] = server

    def count(self) -> Counter[tuple[str, str, int, str]]:
        counts = Counter[tuple[str, str, int, str]]()
        for bridge in (f"s{number}" for number in range(made.SIZE)):
            for table, packets, priority, rest in _COUNTED.findall(self.appctl("bridge/dump-flows", bridge)):
                counts[bridge, table or "0", int(priority), rest] = int(packets)
        return counts

    def send(self, source: int, to: int, port: int) -> Real:
        before = self.count()
        ends = made.mac(source), made.mac(to), made.address(source), made.address(to)
        self._hosts[source].send(frames.ipv4(*ends, 17, frames.udp(50000, port, b"traced"), TTL))
        self.settle()
        risen = self.count() - before
        is_delivered = False
        for (number, _), server in self._servers.items():
            if list(_drain(server)) and number == to:
                is_delivered = True
        return Real(
            reached={f"h{number}:eth0" for number, host in enumerate(self._hosts) if _has_heard(host)},
            flows={flow[:3] for flow in risen if flow[2] != EXPIRED},
            to_controller=any("CONTROLLER" in flow[3] for flow in risen),
            is_delivered=is_delivered,
            has_circled=any(flow[2] == EXPIRED for flow in risen),
        )


def _drain(receiver: socket.socket) -> Iterator[bytes]:
    receiver.setblocking(False)
    with suppress(BlockingIOError):
        while True:
            yield receiver.recv(2000)


def _has_heard(host: socket.socket) -> bool:
    return b"traced" in b"".join(_drain(host))


def predicted(way: dict) -> Real:
    hops = [hop for hop in way["hops"] + way["other_hops"] if hop.get("priority") is not None]
    flows = {(hop["bridge"], hop["table"], hop["priority"]) for hop in hops}
    return Real(
        set(way["reached"]), flows, way["to_controller"], way["verdict"] == "delivered", bool(way["loop"])
    )


def install(stack: Stack, file: Path, random: Random, bridge: str, ports: int) -> None:
    lines = ["flow delete", "group delete group_id=all"]
    lines += [f"group add {group}" for group in made.random_groups(random, ports)]
    lines += [f"flow add {flow}" for flow in made.random_flows(random, ports)]
    file.write_text("\n".join([*lines, f"flow add priority={EXPIRED},udp,nw_ttl=1,actions=drop\n"]))
    stack.ofctl("bundle", bridge, str(file))


@pytest.mark.parametrize("seed", [1, *(pytest.param(seed, marks=pytest.mark.soak) for seed in range(2, 6))])
def test_a_trace_names_the_receivers_and_the_flows_of_a_real_packet(
    stack: Stack, tmp_path: Path, seed: int
) -> None:
    random = Random(seed)
    graph = made.random_graph(random)
    (tmp_path / "sdn.yaml").write_text(yaml.safe_dump(made.topology(graph, f"unix:{tmp_path}/none.sock")))
    stack.apply(tmp_path / "sdn.yaml")
    wrong = []
    tally = Counter[str]()
    with ExitStack() as cleanup, stack.http() as http:
        network = Network(stack, cleanup)
        for number in range(ROUNDS):
            if number == ROUNDS - 1:
                stack.cli("link", "down", *(f"s{end}" for end in random.choice(list(graph.edges))))
            for bridge, links in graph.degree:
                install(stack, tmp_path / "flows", random, f"s{bridge}", links + 1)
            for (source, to), port in product(permutations(graph, 2), made.PORTS):
                request = {"source": f"h{source}", "to": f"h{to}", "protocol": "udp", "port": port}
                response = http.post("/trace", json=request)
                assert response.is_success, response.text + stack.log()[-3000:]
                way = response.json()["forth"]
                real = network.send(source, to, port)
                if way["paths"]:  # The hash of the real packet is unknown.
                    outcomes = {path["verdict"] == "delivered" for path in way["paths"]}
                    assert real.is_delivered in outcomes or way["untraced_paths"], (request, way)
                    tally["select"] += 1
                else:
                    if predicted(way) != real:
                        wrong.append(f"round {number}, {request}: {predicted(way)}, but {real}")
                    tally["loop" if way["loop"] else way["verdict"]] += 1
    print(tally, *wrong, sep="\n")
    assert not wrong
    assert tally.keys() == {"delivered", "dropped", "elsewhere", "unknown", "loop", "select"}
