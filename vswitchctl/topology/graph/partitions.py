"""Connected parts of each network, found by reading each link once for all networks. Pure.

Every network may use all Open vSwitch bridges and overlays, so their parts are computed once. For each
network only its own Linux bridges and physical LANs are added.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping

from vswitchctl.model.topology import LinuxBridge, Topology, split_end
from vswitchctl.topology.graph.components import components
from vswitchctl.topology.graph.paths import Wires


class Partitions:
    """The parts of each network that no link joins, by number.

    backbone: Open vSwitch bridge or overlay -> the part that it is in without any Linux bridge.
    """

    def __init__(self, topology: Topology, links: Wires) -> None:
        self._links = links
        self._network = {
            name: node.network for name, node in topology.nodes.items() if isinstance(node, LinuxBridge)
        }
        self._linux = defaultdict[str, list[str]](list)
        for name, network in self._network.items():
            self._linux[network].append(name)
        self._beside = defaultdict[str, list[str]](list)
        backbone = dict.fromkeys(name for name in links.switches if name not in self._network)
        edges = [(a, b) for a, b, _ in links.trunks if a in backbone and b in backbone]
        for a, b, _ in links.trunks:
            for end, other in ((a, b), (b, a)):
                if end in self._network and end != other:
                    self._beside[end].append(other)
        self.backbone = _numbered(components(edges, backbone))

    def part_of(self, network: str) -> Callable[[str], int | None]:
        """Returns a function: switch -> its part; None for a switch that cannot carry the network."""
        linux, members = self._linux.get(network, ()), self._links.members(network)
        if not linux and not members:
            return self.backbone.get
        import networkx as nx

        joined: nx.Graph = nx.Graph((lan, self.backbone.get(switch, switch)) for switch, lan in members)
        for name in linux:
            joined.add_node(name)
            joined.add_edges_from((name, other) for other in self._beyond(name))
        parts = _numbered(nx.connected_components(joined))

        def part(switch: str) -> int | None:
            number = self.backbone.get(switch)
            own = parts.get(switch if number is None else number)
            return number if own is None else -1 - own

        return part

    def _beyond(self, linux: str) -> Iterator[str | int]:
        """Neighbours of a Linux bridge in its network: other ones, and parts of the backbone."""
        for other in self._beside.get(linux, ()):
            if other in self.backbone:
                yield self.backbone[other]
            elif self._network[other] == self._network[linux]:
                yield other

    def __call__(self, network: str) -> tuple[frozenset[str], ...]:
        """The parts as sets of node names: endpoints' nodes and their switches.

        One set, or none, where the network is whole. Switches without anything of the network are left out.
        """
        part, found = self.part_of(network), defaultdict[int, set[str]](set)
        for end, switch in self._links.attached.get(network, {}).items():
            number = part(switch)
            if number is not None:
                found[number].update((split_end(end)[0], switch))
        for name in self._linux.get(network, ()):
            found[part(name) or 0].add(name)
        return tuple(sorted(map(frozenset, found.values()), key=sorted))

    def may_cross_linux_bridges(self, network: str) -> bool:
        """Whether Linux bridges of the network that are linked to each other have several links out of it.

        Only then can its frames run through them from one Open vSwitch bridge to another.
        """
        linux = self._linux.get(network, ())
        edges = ((name, other) for name in linux for other in self._beside[name] if other in linux)
        return any(
            len({(name, other) for name in group for other in self._beside[name] if other in self.backbone})
            > 1
            for group in components(edges, linux)
        )


def _numbered(parts: Iterable[Iterable[str | int]]) -> Mapping[str | int, int]:
    return {member: number for number, part in enumerate(parts) for member in part}
