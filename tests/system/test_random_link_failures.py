"""Random links of random graphs fail, and real packets arrive exactly where networkx finds a path."""

import select
import socket
from collections import Counter
from contextlib import ExitStack
from itertools import count, permutations
from random import Random

import networkx as nx
import pytest

from tests.support.scenarios.fabrics import (
    apply,
    devices,
    dropping,
    fabric,
    holding,
    link,
    link_faults,
    wait_for_bfd,
)
from tests.support.soak.markers import for_soak
from tests.support.traffic.frames import socket_in
from tests.support.waiting import until, until_no_problems
from vswitchctl.runtime.time_scale import scaled

PORT = 7000
SILENCE = scaled(0.2)


def random_graph(rng):
    """Return a connected graph of bridges, which has cycles, and may have links that are on none."""
    graph = nx.empty_graph(2)
    while not nx.is_connected(graph):
        graph = nx.gnm_random_graph(7, 9, seed=rng)
    graph = nx.relabel_nodes(graph, {number: f"b{number}" for number in graph})
    for _, _, attributes in graph.edges(data=True):
        attributes.update(kind=rng.choice(("veth", "veth", "patch")), cost=rng.choice((1, 1, 2)))
    return graph


class Endpoints:
    """A UDP socket in the namespace of each of some bridges."""

    def __init__(self, bridges, exits):
        self._rounds = count()
        self._addresses = {bridge: f"10.1.0.{number}" for number, bridge in enumerate(bridges, 1)}
        self._sockets = {}
        for bridge in bridges:
            sock = exits.enter_context(socket_in(f"at-{bridge}", socket.AF_INET, socket.SOCK_DGRAM))
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
            sock.bind(("", PORT))
            self._sockets[bridge] = sock

    def exchange(self):
        """Send a broadcast and all unicasts from each endpoint. Count each (kind, sender, receiver)."""
        this_round = str(next(self._rounds))
        for sender, sock in self._sockets.items():
            sock.sendto(f"{this_round} broadcast {sender}".encode(), ("10.1.0.255", PORT))
            for address in self._addresses.values():
                sock.sendto(f"{this_round} unicast {sender}".encode(), (address, PORT))
        receivers = {sock: bridge for bridge, sock in self._sockets.items()}
        arrived = Counter()
        while ready := select.select(receivers, [], [], SILENCE)[0]:
            for sock in ready:
                its_round, kind, sender = sock.recv(99).decode().split()
                if its_round == this_round and sender != receivers[sock]:
                    arrived[kind, sender, receivers[sock]] += 1
                assert max(arrived.values(), default=1) == 1, arrived.most_common(1)
        return arrived

    def differences(self, pairs):
        expected = {(kind, *pair) for kind in ("broadcast", "unicast") for pair in pairs}
        return [str(packet) for packet in sorted(expected ^ self.exchange().keys())]


def connected_pairs(graph, failed, bridges):
    working = nx.restricted_view(graph, (), failed)
    return {pair for pair in permutations(bridges, 2) if nx.has_path(working, *pair)}


def predicted_cuts(stack, file):
    """Return the pairs of bridges whose endpoints each link separates, according to `validate --failures`."""
    cuts = {}
    for point in stack.json("validate", str(file), "--failures")["failures"]["weak_points"]:
        pairs = cuts.setdefault(point["name"], set())
        for sides in point["separates"]:
            for end in sides["endpoints"]:
                for peer in sides["peers"]:
                    a, b = (name.removeprefix("at-").removesuffix(":eth0") for name in (end, peer))
                    pairs |= {(a, b), (b, a)}
    return cuts


@pytest.mark.parametrize("seed", [0, *for_soak([1, 2])])
def test_packets_arrive_exactly_when_a_path_is_left(stack, tmp_path, seed):
    rng = Random(seed)
    graph = random_graph(rng)
    edges = sorted(tuple(sorted(edge)) for edge in graph.edges)
    bridges = rng.sample(sorted(graph), 5)
    file = apply(stack, fabric([link(*edge, **graph.edges[edge]) for edge in edges], bridges), tmp_path)
    cuts = predicted_cuts(stack, file)
    all_pairs = connected_pairs(graph, (), bridges)
    with ExitStack() as sockets:
        endpoints = Endpoints(bridges, sockets)
        for failed in [*([edge] for edge in edges), *(rng.sample(edges, 2) for _ in range(5))]:
            until_no_problems(lambda: endpoints.differences(all_pairs), "all packets arrive")
            pairs = connected_pairs(graph, failed, bridges)
            if len(failed) == 1:
                assert all_pairs - pairs == cuts.get("--".join(failed[0]), set()), failed
            with ExitStack() as faults:
                reported = set()
                for edge in failed:
                    is_silent = graph.edges[edge]["kind"] == "veth" and rng.random() < 0.6
                    faults.enter_context(dropping(devices(*edge)) if is_silent else holding(stack, *edge))
                    has_bfd = nx.has_path(nx.restricted_view(graph, (), [edge]), *edge)
                    if has_bfd or not is_silent:
                        reported.add("--".join(edge))
                until(lambda links=reported: link_faults(stack).keys() == links, f"{failed} are reported")
                until_no_problems(lambda pairs=pairs: endpoints.differences(pairs), f"{failed} are avoided")
                if len(reported) == len(failed):
                    assert ("down" in link_faults(stack).values()) == (pairs != all_pairs), failed
            wait_for_bfd(stack)
            for edge in failed:  # A link that is drawn again and again would otherwise count as flapping.
                stack.cli("link", "up", *edge)
