"""Query the denials that must hold although NAT hides the sender.

`openflow_apps/nat/hairpin.py` explains the design.
"""

from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.queries.routing import find_router


def find_tenants(topology: Topology, network: str) -> frozenset[str]:
    """Return the tenants in whose rules an address of a network stands for its endpoint.

    Other tenants may use the same address for an endpoint of their own.
    """
    router = find_router(topology, network)
    return tenants_of(router) if router else frozenset({topology.networks[network].tenant})


def tenants_of(router: Router) -> frozenset[str]:
    return frozenset({router.tenant, *router.connects})
