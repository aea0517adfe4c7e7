"""Views of tenants. What each owns is worked out once for a document; statuses are those of the last pass."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from sys import intern

from vswitchctl.diagnostics.inventory.views import Statuses
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import EndpointNode, Topology, link_name
from vswitchctl.model.views.inventory import TenantView


@dataclass
class Owned:
    """What a tenant has of a topology."""

    networks: list[str] = field(default_factory=list)
    namespaces: list[str] = field(default_factory=list)
    links: list[str] = field(default_factory=list)
    endpoints: int = 0

    def entities(self) -> Iterator[str]:
        kinds = ("networks", self.networks), ("nodes", self.namespaces), ("links", self.links)
        return (f"{kind}/{name}" for kind, names in kinds for name in names)


def owned_by_tenants(*topologies: Topology) -> dict[str, dict[str, Owned]]:
    """Topology -> tenant -> what it has there."""
    return {topology.name: _owned(topology) for topology in topologies}


def layouts(*topologies: Topology) -> Iterator[object]:
    """All that `owned_by_tenants` reads: a change of policy keeps these objects."""
    for one in topologies:
        yield from (intern(one.name), one.tenants, one.networks, one.nodes, one.links)


def _owned(topology: Topology) -> dict[str, Owned]:
    """One look at each part of the topology."""
    owned = {tenant: Owned() for tenant in topology.tenants}
    of_network = {name: owned[network.tenant] for name, network in topology.networks.items()}
    for name, mine in of_network.items():
        mine.networks.append(name)
    for name, node in topology.nodes.items():
        if isinstance(node, EndpointNode):
            owned[node.tenant].namespaces.append(name)
    of_end = {end: of_network[interface.network] for end, interface in topology.endpoints().items()}
    for mine in of_end.values():
        mine.endpoints += 1
    for link in topology.links:
        for mine in {
            id(tenant_of_end): tenant_of_end for end in link.ends if (tenant_of_end := of_end.get(end))
        }.values():
            mine.links.append(link_name(link))
    return owned


def tenant_views(topology: str, owned: Mapping[str, Owned], states: Statuses) -> Iterator[TenantView]:
    """Every tenant of a topology."""
    uncertain = states.uncertain(topology)
    for tenant, mine in owned.items():
        entities = mine.entities() if uncertain is None or uncertain else ()
        status, reason = states.worst(
            Owner(topology, entity) for entity in entities if uncertain is None or entity in uncertain
        )
        yield TenantView(
            topology=topology, name=tenant, networks=tuple(mine.networks),
            namespaces=tuple(mine.namespaces), endpoints=mine.endpoints, status=status, reason=reason,
        )  # fmt: skip
