"""Cache results that depend on the switches and uplinks of a topology, but not on its VMs and namespaces."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Generic, TypeVar

from vswitchctl.memo import Latest, Steady
from vswitchctl.model.document.node_index import index_nodes
from vswitchctl.model.document.placement import layout_parts, placement
from vswitchctl.model.topology import Link, Topology

T = TypeVar("T")


def infrastructure_links(topology: Topology) -> list[Link]:
    """Return all links except the links of VMs and namespaces."""
    nodes = index_nodes(topology).infrastructure
    return [link for link in topology.links if link.ends[0] in nodes and link.ends[1] in nodes]


class InfrastructureCache(Generic[T]):
    """Caches the result of a pure function of a topology across changes to VMs, namespaces and ACLs.

    The result may depend on the hosts, networks, routers, switches and uplinks, and on the links between
    them. Pass all other inputs as further arguments, which are compared by value.
    """

    def __init__(self, function: Callable[..., T]) -> None:
        describe = Latest(_describe_infrastructure, _sections)
        steady = Steady[tuple[object, ...]]()
        self._result = Latest(
            function, lambda topology, *arguments: [steady((topology.name, describe(topology), arguments))]
        )

    def __call__(self, topology: Topology, *arguments: Any) -> T:
        return self._result(topology, *arguments)


def _sections(topology: Topology) -> tuple[object, ...]:
    return *layout_parts(topology), topology.networks, topology.routers


def _describe_infrastructure(topology: Topology) -> tuple[object, ...]:
    nodes = index_nodes(topology).infrastructure
    sections = nodes, topology.hosts, topology.networks, topology.routers
    # The locations are included, because a Linux bridge can get its host from an endpoint.
    locations = list(map(placement(topology).get, nodes))
    return [list(section.items()) for section in sections], infrastructure_links(topology), locations
