"""Report an adopted libvirt network that lacks the name or the addresses which the file gives for it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.queries.adopted import find_external_bridge
from vswitchctl.topology.queries.desired_libvirt_networks import list_joinable_networks


def observe_adopted(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for owner, network in list_joinable_networks(snapshot.host, *snapshot.intent.values()).items():
        topology = snapshot.intent[owner.topology].topology
        name = Section.NETWORKS.name_of(owner.entity)
        adopted = topology.networks[name].adopted
        bridge = find_external_bridge(topology, name)
        device = loop.netlink.read().addressed.get(bridge) if adopted else None
        if adopted is None or device is None:  # Another check reports a missing bridge.
            continue
        fault = partial(
            Fault,
            kind="libvirt",
            name=network.name,
            topology=owner.topology,
            entity=owner.entity,
            severity=Health.DEGRADED,
            remedy="Correct the network's key 'adopted', or destroy the topology and adopt it again.",
            cause=f"libvirt-network:{snapshot.host}:{owner.text}",
        )
        addresses = sorted(map(strip_prefix_length, device.addresses))
        if _lacks_network(snapshot.last_pass.domains, network.name):
            yield fault(
                reason=f"no VM joins network {name}, because libvirt has no network '{network.name}'",
                remedy="Correct the network's key 'libvirt'.",
            )
        elif adopted.ip is not None and (device.mac != adopted.mac or adopted.ip not in addresses):
            yield fault(
                reason=f"the VMs of network {name} may not reach the host, because {bridge} has "
                f"{', '.join([*addresses, device.mac])} instead of {adopted.ip}, {adopted.mac}"
            )


def _lacks_network(domains: ObservedDomains | None, name: str) -> bool:
    return domains is not None and not domains.silent and all(one.name != name for one in domains.networks)
