"""Compile the namespace of each hub, and the wire from it to the namespace of each client."""

from collections.abc import Sequence
from typing import Final

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks
from vswitchctl.compiler.inputs import local_layout
from vswitchctl.compiler.wiring_builder import WiringBuilder
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import NamespaceSpec, Owner, VethEnd, VethSpec
from vswitchctl.topology.queries.vpn import TUNNEL_MTU, WIRE, hub_name, vpn_clients, wire_name

WIRE_MAC: Final = "02:00:00:00:00:01"
"""A device without ARP sends to its own MAC address, so both ends of a wire have the same one."""


@step(local_layout, compare=True)
def _wires(local: Topology) -> tuple[tuple[str, str, str], ...]:
    """Return the name, the tenant and the key of each client that can connect to this host."""
    return tuple((name, node.tenant, node.key) for name, node in vpn_clients(local).items() if node.key)


def _add_devices(builder: WiringBuilder, wires: Sequence[tuple[str, str, str]]) -> None:
    topology = builder.topology.name
    for client, tenant, key in wires:
        hub = hub_name(topology, tenant)
        builder.netlink.namespaces[hub] = NamespaceSpec(Owner(topology, Section.TENANTS.id(tenant)))
        ends = (
            VethEnd(hub, wire_name(client, key), TUNNEL_MTU, mac=WIRE_MAC),
            VethEnd(client, WIRE, TUNNEL_MTU, mac=WIRE_MAC),
        )
        # Only the tag of a link that names both namespaces counts in both (see `inner_marks.py`).
        owner = Owner(topology, Section.LINKS.id(f"{client}:{WIRE}--{hub}:{WIRE}"))
        builder.netlink.veths[owner.text] = VethSpec(owner, *sorted(ends, key=lambda end: end.namespace))


HOOKS = CompileHooks(devices=Amendment(_add_devices, _wires))
