"""Current hosts of virtual machines and namespaces that migrated from the host in their file. Pure.

A host hands a machine over; none can take one. So the certificate of one host alone is not enough to redirect
another host's traffic.
"""

from __future__ import annotations

from collections import ChainMap, defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import NamedTuple, cast

from vswitchctl.memo import Latest
from vswitchctl.model.document.placement import layout_parts, placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.topology import (
    SEPARATE,
    Bridge,
    Link,
    Node,
    Overlay,
    Topology,
    Uplink,
    Vm,
    link_name,
    links_of,
    may_move,
    split_end,
)


class _Moved(NamedTuple):
    """The layout after migrations. declared: entity of a moved link -> that of the link in the file.

    former, moves: see `Stored`.
    """

    nodes: Mapping[str, Node]
    links: tuple[Link, ...]
    declared: Mapping[str, str]
    former: frozenset[tuple[str, str]]
    moves: tuple[Move, ...]


class Relocation:
    """As `relocated`. Where only the policy changed, the layout is the same objects, and is not compiled."""

    def __init__(self) -> None:
        self._moved = Latest(_moved, lambda topology, moves: (*layout_parts(topology), moves))

    def __call__(self, stored: Stored, moves: tuple[Move, ...]) -> Stored:
        if not moves:
            return stored
        moved = self._moved(stored.topology, moves)
        stored = replace(stored, former=moved.former) if moved.former else stored
        if not moved.declared:
            return stored
        changed = stored.topology.model_copy(update={"links": moved.links, "nodes": moved.nodes})
        lines = {entity: stored.source(declared) or "" for entity, declared in moved.declared.items()}
        sources = ChainMap(lines, cast(dict[str, str], stored.sources))  # only the first would be written
        return replace(stored, topology=changed, sources=sources, moves=moved.moves)


def relocated(stored: Stored, moves: Iterable[Move]) -> Stored:
    """The topology with each node at a bridge of its current host, and the bridges that it came from."""
    return Relocation()(stored, tuple(moves))


def _moved(topology: Topology, moves: Iterable[Move]) -> _Moved:
    found = defaultdict[str, list[Move]](list)
    for move in moves:
        if may_move(topology.nodes.get(move.node)):
            found[move.node].append(move)
    places = placement(topology)
    stand_in = StandIns(topology)
    links, declared, former = list(topology.links), dict[str, str](), set[tuple[str, str]]()
    nodes = dict(topology.nodes)
    for number, link in enumerate(links):
        for end, other in link.ways:
            node = split_end(end)[0]
            if node not in found:
                continue
            host = whereabouts(found[node], places.get(node, ""), other)
            came = max((move.number, move.host) for move in found[node])[1]
            left = None if came == host else stand_in(other, came)
            if left is not None:
                former.add((end, left))
            bridge = None if host == places.get(node) else stand_in(other, host)
            if bridge is not None:
                links[number] = moved = link.model_copy(update={"ends": (end, bridge)})
                declared[f"links/{link_name(moved)}"] = f"links/{link_name(link)}"
                guest = nodes[node]
                if may_move(guest) and guest.host is not None:
                    nodes[node] = guest.model_copy(update={"host": host})
    known = tuple(move for some in found.values() for move in some)
    return _Moved(nodes, tuple(links), declared, frozenset(former), known)


def whereabouts(moves: Iterable[Move], home: str, base: str) -> str:
    """A node's host: the target of the last hand-over by a host that had it. home, base: by the file."""
    valid = sorted((move for move in moves if move.base == base), key=lambda move: -move.number)
    if not valid:
        return home
    import networkx as nx

    handed = nx.DiGraph((move.host, move.to) for move in valid)
    had = {home, *(nx.descendants(handed, home) if home in handed else ())}
    return next((move.to for move in valid if move.host in had), home)


def bases(topology: Topology) -> Mapping[str, str]:
    """Node -> the switch that it is linked to in the file, the first where there are several."""
    found = dict[str, str]()
    for link in topology.links:
        for end, other in link.ways:
            found.setdefault(split_end(end)[0], other)
    return found


class StandIns:
    """The bridges that replace one another for a migrated node. The topology is read once."""

    def __init__(self, topology: Topology) -> None:
        self._bridges = defaultdict[str | None, list[str]](list)
        self._meshes = defaultdict[str, set[str]](set)
        places, meshes = placement(topology), dict[str, str]()
        for name, node in topology.nodes.items():
            if type(node) is Bridge:  # `isinstance` is slow for others
                self._bridges[places.get(name)].append(name)
            elif type(node) is Overlay:
                meshes[name] = name
            elif type(node) is Uplink and node.lan not in (None, SEPARATE):
                meshes[name] = node.lan or ""
        for link in topology.links:
            for end, other in link.ways:
                if other in meshes:
                    self._meshes[end].add(meshes[other])

    def __call__(self, bridge: str, host: str) -> str | None:
        """The bridge of another host that replaces this one.

        It is in the same overlay or on the same LAN, else the only one there is; None where that leaves none
        or a choice.
        """
        there = self._bridges[host]
        chosen = [name for name in there if not self._meshes[name].isdisjoint(self._meshes[bridge])] or there
        return chosen[0] if len(chosen) == 1 else None


def destinations(topology: Topology, node: str) -> frozenset[str]:
    """Hosts that a node can migrate to: with a bridge for each of its links; its current one included."""
    stand_in = StandIns(topology)
    switches = [other for _, other, _ in links_of(topology, node)]
    return frozenset(host for host in topology.hosts if all(stand_in(one, host) for one in switches))


def expected(topology: Topology, here: Topology, host: str) -> tuple[Topology, frozenset[str]]:
    """`here`, the part of a topology on this host, with all VMs that may migrate here, and their NICs.

    A VM's TAP exists before it runs: then its port is made, and carries nothing until the switch-over.
    """
    if host not in topology.hosts:
        return here, frozenset()
    stand_in = StandIns(topology)
    links, nodes, coming = [], {}, set[str]()
    for link in topology.links:
        for end, other in link.ways:
            node = topology.nodes.get(split_end(end)[0])
            if not isinstance(node, Vm) or split_end(end)[0] in here.nodes:
                continue
            bridge = stand_in(other, host)
            if bridge is not None:
                links.append(link.model_copy(update={"ends": (end, bridge)}))
                nodes[split_end(end)[0]] = node
                coming.add(end)
    if not coming:
        return here, frozenset()
    changed = {"nodes": {**here.nodes, **nodes}, "links": (*here.links, *links)}
    return here.model_copy(update=changed), frozenset(coming)
