"""Forwarding paths and spanning trees of each network between its switches. Pure; algorithms by networkx.

A *switch* is an Open vSwitch bridge or a Linux bridge. Unicast to a declared endpoint takes the shortest path
by cost; broadcast and everything undeclared takes one spanning tree per network, so loops are allowed.

Linux bridges learn MACs by themselves and see no tags, so two rules apply to them: only links of the tree
reach them, and a tree enters a group of them by one link where it can. Where it cannot (the group joins two
parts that nothing else joins) the network's unicast follows the tree too, or the Linux bridge would see one
source on two ports.

An overlay is a switch here, though none exists: its members send to each other directly. So a frame from one
of them is not flooded to the others, which have it already.

A physical LAN joins the switches with an uplink to it: see `physical_lans.py`.

A routed packet changes its network on the bridge where it enters. So the networks of a router have paths from
every bridge where one of them has an entry. Only unicast takes these, and the trees stay as they are.
The tree of a network with floating addresses reaches all of them, for they learn from announcements.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from vswitchctl.model.topology import (
    Bridge,
    LinuxBridge,
    Namespace,
    Overlay,
    Topology,
    Uplink,
    Vm,
)
from vswitchctl.topology.graph.failed_tunnels import LAST_RESORT, Failed, around
from vswitchctl.topology.graph.physical_lans import Lans, is_lan, lans_of, parts
from vswitchctl.topology.graph.physical_lans import networks_of as carried_by
from vswitchctl.topology.queries.nat import sharing_routers
from vswitchctl.topology.queries.routing import networks_of, outer_router, routers_of
from vswitchctl.topology.queries.virtual_ips import floating_ranges

if TYPE_CHECKING:
    import networkx as nx

Hop = tuple[str, str]
"""A link between two switches: their names in order."""


@cache
def _graph_type() -> type[nx.Graph]:
    """The class of graphs that go with their last reference. Made with the first: see `_is_one_bridge`.

    networkx keeps views in a graph that refer to it. A compile pauses the collector of such cycles, and
    exempts from it what there is at its end: each added node left some graphs in the daemon's memory.
    """
    import networkx as nx

    views = nx.classes.reportviews
    return type(
        "Graph", (nx.Graph,), {"edges": property(views.EdgeView), "degree": property(views.DegreeView)}
    )


@dataclass(frozen=True, slots=True)
class Forwarding:
    """Forwarding of one network's frames.

    attached: end ('web1:eth0', 'wan0') -> its switch. Without uplinks that carry nothing, see `blocked`.
    next_hop: (at switch, destination switch or LAN) -> next switch, or the uplink where a LAN is next; for
    every switch that frames may cross.
    tree: links of the broadcast tree. carried: links that frames of the network cross. Both as ordered pairs.
    switches: every switch that carries the network. meshes: overlay -> its members that do.
    blocked: uplinks to a LAN that their switch reaches by another way.
    """

    attached: Mapping[str, str]
    next_hop: Mapping[tuple[str, str], str]
    tree: frozenset[Hop]
    carried: frozenset[Hop]
    switches: frozenset[str]
    meshes: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    blocked: frozenset[str] = frozenset()

    def around(self, switch: str) -> Iterator[Neighbour]:
        """The switches that frames of the network come from and go to."""
        for a, b in self.carried:
            if switch not in (a, b):
                continue
            other = b if a == switch else a
            flood = (a, b) in self.tree
            if other not in self.meshes:
                yield Neighbour(other, "", flood)
                continue
            for member in self.meshes[other]:
                if member != switch:
                    yield Neighbour(member, other, flood and pair(member, other) in self.tree)


class Neighbour(NamedTuple):
    """A switch at the other end of a link.

    mesh: the overlay that joins the two, '' for none. flood: whether broadcast goes there.
    """

    switch: str
    mesh: str
    flood: bool


def pair(a: str, b: str) -> Hop:
    """The two ends of a link between switches, in order."""
    return (a, b) if a < b else (b, a)


@dataclass(frozen=True, slots=True)
class Wires:
    """An index of a topology's links, built once for all of its networks.

    attached: network -> end -> switch, for every linked endpoint and uplink.
    switches: in order, overlays among them.
    trunks: (switch, switch, cost) of every link between two, in order.
    routers: network -> the router that it is in; of an outer network see `routing.outer_router`.
    entries: router -> the Open vSwitch bridges where frames of any of its networks enter.
    floating: networks with floating addresses.
    lans: network -> uplink -> the physical LAN that it leads to.
    failed: tunnels, and (switch, uplink) in order, that carry nothing.
    network_entries: network -> the Open vSwitch bridges of its endpoints, uplinks and Linux bridges.
    """

    attached: Mapping[str, Mapping[str, str]]
    switches: tuple[str, ...]
    trunks: tuple[tuple[str, str, int], ...]
    routers: Mapping[str, str]
    entries: Mapping[str, frozenset[str]]
    floating: frozenset[str]
    lans: Lans = field(default_factory=dict)

    failed: Failed = frozenset()
    network_entries: Mapping[str, Collection[str]] = field(default_factory=dict)
    _members: dict[str, Mapping[Hop, str]] = field(
        default_factory=dict, init=False, repr=False, compare=False
    )

    def entry_bridges(self, networks: Iterable[str]) -> frozenset[str]:
        """The Open vSwitch bridges where frames of these networks enter."""
        return frozenset(bridge for network in networks for bridge in self.network_entries.get(network, ()))

    def members(self, network: str) -> Mapping[Hop, str]:
        """(switch, LAN) -> the uplink that joins the two in a network; of several the first that works."""
        # Cache the result, because the checks call this method once for each uplink of the network.
        if network not in self._members:
            self._members[network] = self._find_members(network)
        return self._members[network]

    def _find_members(self, network: str) -> dict[Hop, str]:
        lans, attached = self.lans.get(network, {}), self.attached.get(network, {})
        order = sorted(
            lans, key=lambda uplink: (self.is_down(attached[uplink], uplink), uplink), reverse=True
        )
        return {(attached[uplink], lans[uplink]): uplink for uplink in order}

    def is_down(self, switch: str, uplink: str) -> bool:
        return pair(switch, uplink) in self.failed


SWITCHES = frozenset({Bridge, LinuxBridge, Overlay})
"""Nodes that are switches here. `isinstance` is slow for all others, which are most."""


def wires(topology: Topology, failed: Failed = frozenset()) -> Wires:
    """Index the links; reads each once, for any number of networks. failed: what to route around."""
    nodes = topology.nodes
    attached: dict[str, dict[str, str]] = {network: {} for network in topology.networks}
    entries = defaultdict[str, set[str]](set)
    known = {name: node for name, node in nodes.items() if type(node) in SWITCHES}
    switches, trunks = sorted(known), []
    for link in topology.links:
        a, b = link.ends
        if a in known and b in known:
            trunks.append((*pair(a, b), link.cost))
        for end, other in ((a, b), (b, a)):
            if other in known:
                at, networks = known[other], _networks(topology, end)
                for network in networks:
                    attached.setdefault(network, {})[end] = other
                if isinstance(at, Bridge):
                    beside = known.get(end)
                    for network in (beside.network,) if isinstance(beside, LinuxBridge) else networks:
                        entries[network].add(other)
    routed = {
        name: frozenset(chain.from_iterable(entries.get(network, ()) for network in networks_of(router)))
        for name, router in topology.routers.items()
    }
    for network, names in sharing_routers(topology).items():
        routed[outer_router(network)] = frozenset(chain.from_iterable(routed[name] for name in names))
    overlays = {name for name in switches if isinstance(nodes[name], Overlay)}
    joined = around(trunks, overlays, failed) if failed else tuple(sorted(trunks))
    floating = frozenset(floating_ranges(topology))
    lans = lans_of(topology, attached)
    return Wires(
        attached, tuple(switches), joined, routers_of(topology), routed, floating, lans, failed, entries
    )


def _networks(topology: Topology, end: str) -> Collection[str]:
    """The networks that an endpoint or uplink takes part in."""
    name, _, interface_name = end.partition(":")
    node = topology.nodes.get(name)
    if isinstance(node, (Namespace, Vm)):  # a union of them is examined slowly
        interface = node.interfaces.get(interface_name)
        return () if interface is None else (interface.network,)
    if isinstance(node, Uplink):
        return carried_by(node)
    return ()


def segment(topology: Topology, network: str, links: Wires | None = None) -> nx.Graph:
    """The switches and LANs that may carry the network and the links between them; edges carry `cost`."""
    links = links or wires(topology)
    graph = _graph_type()()
    for name in links.switches:
        node = topology.nodes[name]
        if isinstance(node, Bridge | Overlay) or (isinstance(node, LinuxBridge) and node.network == network):
            graph.add_node(name, linux=isinstance(node, LinuxBridge))
    for a, b, cost in links.trunks:
        if a in graph and b in graph and a != b:
            graph.add_edge(a, b, cost=cost)
    for (switch, lan), uplink in links.members(network).items():
        graph.add_node(lan, linux=False)
        graph.add_edge(switch, lan, cost=1 + LAST_RESORT * links.is_down(switch, uplink))
    return graph


def forwarding(
    topology: Topology, network: str, links: Wires | None = None, further: Collection[str] = ()
) -> Forwarding:
    """Paths and tree of one network. Deterministic: equal topologies give equal results.

    links: `wires(topology)`, for callers with several networks. further: switches that carry the network
    though nothing of it is there.
    """
    links = links or wires(topology)
    attached = links.attached.get(network, {})
    entries = links.entries.get(links.routers.get(network, ""), frozenset())
    if _is_one_bridge(topology, links) and not links.lans.get(network):
        receiving = {*attached.values(), *further, *(entries if network in links.floating else ())}
        return Forwarding(attached, {}, frozenset(), frozenset(), frozenset(links.switches) & receiving)
    graph = segment(topology, network, links)
    uplinks, lans = links.members(network), set(filter(is_lan, graph))
    forest = _spanning_forest(graph)
    used = {uplink for member, uplink in uplinks.items() if forest.has_edge(*member)}
    blocked = links.lans.get(network, {}).keys() - used
    receiving = {*further, *lans, *(entries if network in links.floating else ())}
    tree = _prune(forest, {*attached.values(), *receiving, *(_gateways_of_linux(forest) if entries else ())})
    paths = tree if _linux_transit(tree, graph) else _unicast_graph(graph, tree, forest)
    hops = _next_hops(paths, {*tree, *entries}, sorted({*attached.values(), *lans, *_linux(graph, tree)}))
    flooded = frozenset(pair(a, b) for a, b in tree.edges if lans.isdisjoint((a, b)))
    carried = flooded | {pair(at, to) for (at, _), to in hops.items() if lans.isdisjoint((at, to))}
    meshes = _meshes(topology, carried)
    switches = set(tree) | {at for at, _ in hops} | set(hops.values())
    return Forwarding(
        attached={end: at for end, at in attached.items() if end not in blocked} if blocked else attached,
        next_hop=_past(hops, meshes, uplinks) if meshes or lans else hops,
        tree=flooded,
        carried=carried,
        switches=frozenset(switches - meshes.keys() - lans),
        meshes=meshes,
        blocked=frozenset(blocked),
    )


def _is_one_bridge(topology: Topology, links: Wires) -> bool:
    """Whether an Open vSwitch bridge is the only switch.

    Then no graph is needed, and a daemon need not import networkx when it starts: so `nx` is not asked for
    anything where this module is imported.
    """
    return len(links.switches) == 1 and isinstance(topology.nodes[links.switches[0]], Bridge)


def entries(topology: Topology, network: str, links: Wires) -> Mapping[str, frozenset[str]]:
    """Switch -> the uplinks by which the network's frames from there enter physical LANs."""
    forest = _spanning_forest(segment(topology, network, links))
    part, found = parts(forest), defaultdict[int, set[str]](set)
    for (switch, lan), uplink in links.members(network).items():
        if forest.has_edge(switch, lan):
            found[part[switch]].add(uplink)
    return {switch: frozenset(found[number]) for switch, number in part.items()}


def _meshes(topology: Topology, carried: Iterable[Hop]) -> dict[str, tuple[str, ...]]:
    """Overlay -> its members, of those that frames cross."""
    members: dict[str, list[str]] = defaultdict(list)
    for a, b in carried:
        for name, other in ((a, b), (b, a)):
            if isinstance(topology.nodes[name], Overlay):
                members[name].append(other)
    return {name: tuple(sorted(members[name])) for name in sorted(members)}


def _past(
    hops: Mapping[Hop, str], meshes: Mapping[str, object], uplinks: Mapping[Hop, str]
) -> dict[Hop, str]:
    """Next hops by port: the member behind an overlay, and the uplink to a LAN."""
    return {
        (at, to): hops[hop, to] if hop in meshes else uplinks.get((at, hop), hop)
        for (at, to), hop in hops.items()
        if at not in meshes and not is_lan(at)
    }


def _linux(graph: nx.Graph, among: nx.Graph) -> set[str]:
    return {name for name in among if graph.nodes[name]["linux"]}


def _gateways_of_linux(forest: nx.Graph) -> set[str]:
    """The Open vSwitch bridges beside Linux bridges: hosts behind these have their gateway there."""
    return {other for name in _linux(forest, forest) for other in forest.neighbors(name)}


def _spanning_forest(graph: nx.Graph) -> nx.Graph:
    """Cheapest spanning forest in which a LAN is the first choice and a link to a Linux bridge the last."""
    penalty = 1 + sum(cost for _, _, cost in graph.edges(data="cost"))
    weighted = _graph_type()()
    weighted.add_nodes_from(graph.nodes(data=True))
    for a, b, cost in graph.edges(data="cost"):
        linux = graph.nodes[a]["linux"] or graph.nodes[b]["linux"]
        weighted.add_edge(a, b, cost=cost, weight=cost + penalty * linux - (is_lan(a) or is_lan(b)))
    import networkx as nx

    return nx.minimum_spanning_tree(weighted, algorithm="kruskal")


def _prune(forest: nx.Graph, attached: set[str]) -> nx.Graph:
    """Remove branches without receivers: frames are not flooded there."""
    tree = _graph_type()(forest)
    stale = [n for n in tree if tree.degree(n) <= 1]
    while stale:
        name = stale.pop()
        if name not in tree or name in attached or tree.nodes[name]["linux"] or tree.degree(name) > 1:
            continue
        stale.extend(tree.neighbors(name))
        tree.remove_node(name)
    return tree


def joins_by_linux_bridges(topology: Topology, network: str, links: Wires) -> bool:
    """Whether the network's tree has Linux bridges in transit, and not only at its edge."""
    graph = segment(topology, network, links)
    tree = _prune(_spanning_forest(graph), set(links.attached.get(network, {}).values()))
    return _linux_transit(tree, graph)


def _linux_transit(tree: nx.Graph, graph: nx.Graph) -> bool:
    """Whether some group of Linux bridges joins Open vSwitch bridges by more than one link of the tree."""
    linux = _linux(graph, tree)
    import networkx as nx

    groups = nx.connected_components(tree.subgraph(linux))
    return any(sum(n not in linux for name in group for n in tree.neighbors(name)) > 1 for group in groups)


def _unicast_graph(graph: nx.Graph, tree: nx.Graph, forest: nx.Graph) -> nx.Graph:
    """The links of the tree, and those between Open vSwitch bridges that no LAN of the forest separates."""
    linux, part = _linux(graph, graph), parts(forest)
    paths = _graph_type()()
    paths.add_nodes_from(graph)
    paths.add_edges_from(
        (a, b, {"cost": cost})
        for a, b, cost in graph.edges(data="cost")
        if tree.has_edge(a, b) or (a in part and part[a] == part.get(b) and not (a in linux or b in linux))
    )
    return paths


def _next_hops(
    paths: nx.Graph, sources: Iterable[str], destinations: list[str]
) -> dict[tuple[str, str], str]:
    """Next hops from every source to every destination, along shortest paths, ties by name."""
    hops: dict[tuple[str, str], str] = {}
    import networkx as nx

    for destination in destinations:
        before, _ = nx.dijkstra_predecessor_and_distance(paths, destination, weight="cost")
        walk = [name for name in sorted(sources) if name in before and name != destination]
        while walk:
            at = walk.pop()
            if at == destination or (at, destination) in hops:
                continue
            hops[at, destination] = min(before[at])
            walk.append(hops[at, destination])
    return hops
