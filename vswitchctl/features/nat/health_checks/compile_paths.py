"""Find the paths on which the replies of targets return to the probing bridges."""

from collections.abc import Mapping, Sequence

lazy import networkx as nx

from vswitchctl.compiler.forwarding_plan import ForwardingPlan
from vswitchctl.topology.graph.paths import Hop


def find_return_hops(plan: ForwardingPlan, network: str, probing_bridges: Sequence[str]) -> dict[Hop, str]:
    """Map (local bridge, probing bridge) to the neighbour or the uplink that leads to the probing bridge."""
    paths = plan.paths[network]
    hops = {}
    destinations = {destination for _, destination in paths.next_hop}
    for prober in probing_bridges:
        next_hop = paths.next_hop if prober in destinations else _reverse_paths(plan, network, prober)
        for bridge in plan.bridges_of(network):
            if bridge != prober and (bridge, prober) in next_hop:
                hops[bridge, prober] = next_hop[bridge, prober]
    return hops


def _reverse_paths(plan: ForwardingPlan, network: str, prober: str) -> Mapping[Hop, str]:
    """Return the next hops towards a bridge that routes into a network, but has no endpoint in it.

    The network has paths from such a bridge, but no paths to it. The replies therefore take the shortest
    path over the links that already carry the network.
    """
    links = {(switch, hop) for (switch, _), hop in plan.paths[network].next_hop.items()}
    if not links:
        return {}
    graph = nx.Graph()
    graph.add_node(prober)
    graph.add_edges_from(sorted({*links, *plan.links.lans.get(network, {}).items()}))
    return {(switch, prober): hop for hop, switch in nx.bfs_edges(graph, prober)}
