"""Query the denials that must hold although NAT hides the sender.

`openflow_apps/nat/hairpin.py` explains the design.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple

from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.topology import Topology
from vswitchctl.topology.queries.nat import receiving_ends, target
from vswitchctl.topology.queries.routing import find_router


class Receiver(NamedTuple):
    """An interface behind a floating IP or a port forward. `port` is 0 if NAT keeps the port."""

    end: str
    port: int


def list_receivers(topology: Topology, router: Router, targets: Iterable[str]) -> Iterator[Receiver]:
    for text in targets:
        found = target(topology, router, text)
        if found is not None:
            for end in receiving_ends(topology, router, found):
                yield Receiver(end, found.port)


def find_nat_receivers(topology: Topology) -> set[str]:
    """Return the interfaces behind all floating IPs and port forwards."""
    ends = set[str]()
    for router in topology.routers.values():
        targets = list(router.floating.values())
        for forward in router.forwards:
            targets += forward.to
        ends.update(receiver.end for receiver in list_receivers(topology, router, targets))
    return ends


def find_tenants(topology: Topology, network: str) -> frozenset[str]:
    """Return the tenants in whose rules an address of a network stands for its endpoint.

    Other tenants may use the same address for an endpoint of their own.
    """
    router = find_router(topology, network)
    return tenants_of(router) if router else frozenset({topology.networks[network].tenant})


def tenants_of(router: Router) -> frozenset[str]:
    return frozenset({router.tenant, *router.connects})
