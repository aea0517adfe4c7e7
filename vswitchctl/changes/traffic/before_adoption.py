"""Model the traffic that adopted VMs have on their Linux bridge, before an adoption or after a destroy."""

from __future__ import annotations

from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Topology


def model_before_adoption(topology: Topology) -> Topology | None:
    """Return a topology without its filters and its ways in, or None if it does more than adopt VMs."""
    if not any(network.adopted for network in topology.networks.values()):
        return None
    removal = Rewiring(Stored(topology, 0, {}), None)
    if not removal.returned_networks or removal.returned_networks != removal.removed_leaves:
        return None
    allow_all = Rule(direction="in", action="allow"), Rule(direction="out", action="allow")
    no_ways_in: dict[str, object] = {"forwards": (), "floating": {}}
    routers = {name: router.model_copy(update=no_ways_in) for name, router in topology.routers.items()}
    return topology.model_copy(update={"acls": dict.fromkeys(topology.acls, allow_all), "routers": routers})
