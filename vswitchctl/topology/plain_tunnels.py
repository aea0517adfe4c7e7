"""Add and remove the key by which a tunnel between two bridges says that it is plain.

The key has only one value, so the database does not hold it, and releases up to 0.14.0 never meet it.
"""

from vswitchctl.model.derived import PLACEMENT, derived
from vswitchctl.model.document.links import Link
from vswitchctl.model.document.placement import links_between_nodes, placement, tunnel_ends
from vswitchctl.model.document.topology import Topology


@derived(*PLACEMENT)
def direct_tunnels(topology: Topology) -> frozenset[int]:
    """Return the positions of the links that are tunnels without an overlay."""
    ends = [end for end in tunnel_ends(topology) if not end.mesh]
    # A bridge without a host is an error of its own.
    undecided = {end.link for end in ends if not placement(topology).get(end.bridge)}
    return frozenset(end.link for end in ends) - undecided


def with_plain_tunnels_stated(topology: Topology) -> Topology:
    return _with_key_at(topology, direct_tunnels(topology))


def without_link_encryption(topology: Topology) -> Topology:
    return _with_key_at(topology, frozenset())


def _with_key_at(topology: Topology, positions: frozenset[int]) -> Topology:
    stated = {number for number, link in links_between_nodes(topology).items() if link.encryption}
    if stated == positions:
        return topology
    return topology.model_copy(update={"links": _links_with_key_at(topology, positions)})


@derived("links")
def _links_with_key_at(topology: Topology, positions: frozenset[int]) -> tuple[Link, ...]:
    links = list(topology.links)
    for number, link in links_between_nodes(topology).items():
        encryption = "none" if number in positions else None
        if link.encryption != encryption:
            links[number] = link.model_copy(update={"encryption": encryption})
    return tuple(links)
