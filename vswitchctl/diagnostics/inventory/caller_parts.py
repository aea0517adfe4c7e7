"""Leave out what a tenant cannot see before any view is built, so that its requests do not pay for that.

This only saves work. `api/tenant_scope.py` decides what the tenant gets.
"""

from __future__ import annotations

from dataclasses import replace
from sys import intern

from vswitchctl.memo import Latest
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.topology import EndpointNode, Topology
from vswitchctl.model.views.tokens import CALLER
from vswitchctl.topology.single_node import reduce_to_endpoints


def concerns_caller(topology: Topology) -> bool:
    """Check whether the caller of the current request can have objects in a topology."""
    caller = CALLER.get()
    tenant = None if caller is None else caller.tenant
    return tenant is None or (tenant.within(topology.name) and tenant.name in topology.tenants)


def _without_other_tenants(stored: Stored, tenant: str) -> Stored:
    nodes = stored.topology.nodes.items()
    own = {name for name, node in nodes if isinstance(node, EndpointNode) and node.tenant == tenant}
    return replace(stored, topology=reduce_to_endpoints(stored.topology, own), document=None)


class CallerParts:
    """A thread-safe cache of each topology without the VMs and namespaces of a caller's fellow tenants."""

    def __init__(self) -> None:
        self._parts: dict[tuple[str, str], Latest[Stored]] = {}

    def of(self, intent: Intent) -> list[Stored]:
        """Return the topologies for the caller of the current request, sorted by name."""
        caller = CALLER.get()
        chosen = [stored for _, stored in sorted(intent.items()) if concerns_caller(stored.topology)]
        if caller is None or caller.tenant is None:
            return chosen
        tenant = intern(caller.tenant.name)
        return [
            self._parts.setdefault((stored.topology.name, tenant), Latest(_without_other_tenants))(
                stored, tenant
            )
            for stored in chosen
        ]
