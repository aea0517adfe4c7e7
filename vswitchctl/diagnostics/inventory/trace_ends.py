"""Choose the interfaces for a trace between two nodes or addresses, if a name or an address fits several."""

from collections.abc import Iterator
from itertools import product
from typing import NamedTuple

from vswitchctl.errors import UserError
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.map import MapInterface, MapNode, NetworkMap, TraceEnds
from vswitchctl.topology.resolved.lookup import match_addresses, match_endpoints, parse_address


class _Candidate(NamedTuple):
    node: MapNode
    interface: MapInterface

    @property
    def name(self) -> str:
        return f"{self.node.topology}/{self.interface.end}"

    @property
    def node_name(self) -> str:
        return f"{self.node.topology}/{self.node.name}"


def choose_ends(site: NetworkMap, intent: Intent, source: str, to: str) -> TraceEnds:
    """Return the closest pair of interfaces. A text that fits none is left for the trace to explain."""
    source_address = parse_address(source)
    to_address = parse_address(to)
    sources = list(_list_candidates(site, intent, source_address or source))
    destinations = list(_list_candidates(site, intent, to_address or to))
    if not sources:
        end = _choose_pair(to, destinations, [])[0] if destinations else None
        topology = end.node.topology if end else ""
        return TraceEnds(
            source=source_address or source, to=end.name if end else to_address or to, topology=topology
        )
    start, end = _choose_pair(source, sources, destinations)
    # The trace looks up an address from the network of the source, but a trunk has several networks.
    keeps_address = to_address and start.interface.network
    return TraceEnds(
        source=start.name,
        to=end.name if end and not keeps_address else to_address or to,
        topology=start.node.topology,
        source_address=source_address,
    )


def _list_candidates(site: NetworkMap, intent: Intent, text: str) -> Iterator[_Candidate]:
    """Yield the interfaces that a text names, or the networks of a node that has none, such as an uplink."""
    matches = match_addresses(intent, text) or match_endpoints(intent, text)
    endpoints = {match.full_name for match in matches}
    for node in site.nodes:
        for interface in node.attachments or [MapInterface(end=node.name, network="")]:
            found = _Candidate(node, interface)
            if found.name in endpoints or text in (node.name, found.node_name):
                yield found


def _measure_distance(source: _Candidate, destination: _Candidate | None) -> int:
    """Rate a pair of interfaces. As in a routing table, a shared network is preferred to a router."""
    start = source.interface
    if destination is None:
        return 1 if start.router else 3
    end = destination.interface
    if source.node.topology != destination.node.topology:
        return 5
    if start.end == end.end:
        return 4
    if start.network == end.network:
        return 0
    if start.router and end.router:
        return 1 if start.router == end.router else 2
    return 3


def _choose_pair(
    text: str, sources: list[_Candidate], destinations: list[_Candidate]
) -> tuple[_Candidate, _Candidate | None]:
    """Return the closest pair. Only a destination that is a single node can decide between several nodes."""
    ends: list[_Candidate | None] = [*destinations] or [None]
    pairs = sorted(product(sources, ends), key=lambda pair: _measure_distance(*pair))
    if len({end.node_name for end in destinations}) == 1:
        pairs = [pair for pair in pairs if _measure_distance(*pair) == _measure_distance(*pairs[0])]
    nodes = sorted({start.node_name for start, _ in pairs})
    if len(nodes) > 1:
        raise UserError(
            f"{text} belongs to several endpoints", f"enter one of these names: {', '.join(nodes)}"
        )
    return pairs[0]
