"""Choose the one among parallel links that serves for everything but the sharing of connections.

Its ports are known by the name of the neighbour, so flooding, learning and the features need not know that
there are others.
"""

from collections.abc import Mapping

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.inputs import own_ofports
from vswitchctl.compiler.layout_parts import view_links
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.identifiers import with_link_number
from vswitchctl.model.state.resources import PortKey
from vswitchctl.topology.graph.parallel_links import ParallelLinks, spare_place
from vswitchctl.topology.graph.paths import Hop, LinkIndex


@step(view_links, compare=True)
def _parallel_links(links: LinkIndex) -> ParallelLinks:
    return links.parallel


@step(_parallel_links, host_wiring, own_ofports, compare=True)
def main_links(parallel: ParallelLinks, wiring: Wiring, ofports: Mapping[PortKey, int]) -> dict[Hop, int]:
    """Return the number of the cheapest link whose two ports exist, for each pair with parallel links."""
    numbers = {}
    for (a, b), links in parallel.items():
        for _, number in links:
            places = (a, with_link_number(b, number)), (b, with_link_number(a, number))
            if all(wiring.ports.get(place) in ofports for place in places):
                numbers[a, b] = number
                break
    return numbers


@step(_parallel_links, main_links, host_wiring)
def port_places(
    parallel: ParallelLinks, main: Mapping[Hop, int], wiring: Wiring
) -> Mapping[tuple[str, str], PortKey]:
    """Return the ports by their bridge and their neighbour, or by a `spare_place` instead of the latter."""
    if not main:
        return wiring.ports
    renamed = {}
    for (a, b), main_number in main.items():
        for _, number in parallel[a, b]:
            for bridge, peer in ((a, b), (b, a)):
                name = peer if number == main_number else spare_place(peer, number)
                renamed[bridge, with_link_number(peer, number)] = bridge, name
    return {renamed.get(place, place): key for place, key in wiring.ports.items()}
