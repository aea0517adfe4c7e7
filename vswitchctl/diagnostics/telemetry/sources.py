"""Find the ports, flows and meters that count the traffic of each interface."""

from typing import Literal, NamedTuple

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.model.document.vlan_interfaces import carrier_of
from vswitchctl.model.entity_id import split_entity
from vswitchctl.model.meter import COUNTERS, INBOUND_SLOTS, SLOTS, block_of, counter_id, limits_packet_ins
from vswitchctl.model.state.counters import CounterKey
from vswitchctl.pipeline.cookies import OUTSIDE_RULES, cookie
from vswitchctl.reconcile.passes import Pass
from vswitchctl.topology.resolved.endpoints import resolve_end


class Source(NamedTuple):
    """A counter of the switch, with the labels of its interface and the ID of the tenant."""

    kind: Literal["port", "outside", "limit"]
    direction: str
    labels: tuple[str, ...]
    tenant_id: str


def find_sources(done: Pass) -> dict[CounterKey, Source]:
    """Return the counters that a pass has left. A VLAN interface counts as its NIC, whose port sees it."""
    names = HostNames(done.intent, {}, {}, {})

    def identify(topology_name: str, end: str) -> tuple[tuple[str, ...], str]:
        stored = done.intent[topology_name]
        topology = stored.topology
        counted = resolve_end(topology, carrier_of(end) if end in names.vlans else end)
        interface = topology.interface(counted.name)
        network = interface.network if interface else ""
        holder = topology.networks.get(network) or counted.node
        tenant = getattr(holder, "tenant", "")
        return (topology_name, tenant, counted.node_name, counted.device, network), stored.tenant_ids.get(
            tenant, ""
        )

    sources: dict[CounterKey, Source] = {}
    for port, spec in done.desired.ovs.ports.items():
        # The topology lacks the link of a VM that is arriving or has just left, so only its name has the end.
        link = split_entity(spec.owner.entity).name
        end = link.removeprefix(f"{port.bridge}--").removesuffix(f"--{port.bridge}")
        stored = done.intent.get(spec.owner.topology)
        if end != link and stored and stored.topology.interface(end):
            identity = identify(spec.owner.topology, end)
            if spec.type != "patch":
                sources[port.name] = Source("port", "", *identity)
            for (direction, _), rule in OUTSIDE_RULES.items():
                sources[port.bridge, cookie(spec.owner, rule)] = Source("outside", direction, *identity)
    owners = done.desired.meter_owners
    limits = {key: owner for key, owner in owners.items() if key[1] not in COUNTERS}
    for (bridge, meter), owner in limits.items():
        if owner.topology in done.intent and not limits_packet_ins(meter):
            identity = identify(owner.topology, split_entity(owner.entity).name)
            direction = "in" if meter % SLOTS in INBOUND_SLOTS else "out"
            sources[bridge, meter] = Source("limit", direction, *identity)
            counter = bridge, counter_id(block_of(meter), direction)
            if owners.get(counter) == owner:
                sources[counter] = Source("outside", direction, *identity)
    return sources
