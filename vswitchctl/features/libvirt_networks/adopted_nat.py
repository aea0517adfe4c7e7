"""Report a firewall that has flushed libvirt's NAT rules, or from which a router's NAT hides adopted VMs."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.diagnostics.health.check import HealthSnapshot
from vswitchctl.drivers.libvirt.units import restart_command
from vswitchctl.drivers.source_nat import lacks_source_nat
from vswitchctl.drivers.transit_rules import find_transit_chains
from vswitchctl.model.concerns import concerning
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import LOST_NAT, Health
from vswitchctl.model.views.interruptions import InterruptionKind, InterruptionView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.queries.adopted import has_own_nat
from vswitchctl.topology.queries.desired_libvirt_networks import list_joinable_networks
from vswitchctl.topology.similar_names import list_some

_REASON: Final = "libvirt's NAT rules are missing, as they are after a reload of the firewall"


def observe_lost_nat(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        for name in _list_nat_networks(loop, stored):
            if not has_own_nat(stored, name) and _has_lost_nat(stored, name):
                yield Fault(
                    kind="libvirt",
                    name=name,
                    topology=stored.topology.name,
                    entity=Section.NETWORKS.id(name),
                    severity=Health.DOWN,
                    reason=f"the VMs of network {name} do not reach the outside, because {_REASON}",
                    remedy=_describe_remedy(),
                    cause=f"{LOST_NAT}{snapshot.host}:{stored.topology.name}/{name}",
                )


def check_hidden_vms(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    for stored in snapshot.topologies:
        for name in _list_nat_networks(loop, stored):
            chains = find_transit_chains().routed if has_own_nat(stored, name) else []
            if chains:
                yield Fault(
                    area="libvirt",
                    check="hidden VMs",
                    severity=Health.DEGRADED,
                    reason=f"the firewall rules in {list_some(chains)} cannot filter or forward by the "
                    f"addresses of the VMs in network {name}, because the router's NAT hides them",
                    remedy="use ACLs and the router's 'forwards', or adopt the network again with --keep-nat",
                    topology=stored.topology.name,
                    entity=Section.NETWORKS.id(name),
                    concern=concerning("chains", *chains),
                )


def lost_nat_interruptions(change: HostChange) -> Iterator[InterruptionView]:
    for name in _list_nat_networks(change.loop, change.before):
        returns_nat = has_own_nat(change.before, name) and not has_own_nat(change.after, name)
        if returns_nat and _has_lost_nat(change.before, name):
            effect = f"cuts the VMs of network '{name}' off from the outside, because {_REASON}"
            yield InterruptionView(
                kind=InterruptionKind.UNPLUGGED,
                entity=Section.NETWORKS.id(name),
                message=f"{effect}. {_describe_remedy()}",
                effect=effect,
            )


def _describe_remedy() -> str:
    """Advise a restart, because no call makes libvirt create its firewall chains a second time.

    virNetworkUpdate and SIGHUP add the rules again, but fail without the chains (networkSetupPrivateChains
    in src/network/bridge_driver_linux.c of libvirt 9.0 and 11.3).
    """
    return f"To restore them without stopping a VM, run: {restart_command()}"


def _list_nat_networks(loop: LoopHandle, stored: Stored) -> Iterator[str]:
    """Yield the adopted networks that run in libvirt with NAT."""
    for owner, network in list_joinable_networks(loop.host, stored).items():
        defined = loop.domains.read().networks if network.is_adopted and loop.domains is not None else ()
        if any(one.name == network.name and one.active and one.forward == "nat" for one in defined):
            yield Section.NETWORKS.name_of(owner.entity)


def _has_lost_nat(stored: Stored, network: str) -> bool:
    subnets = stored.topology.networks[network].subnets
    return any(lacks_source_nat(subnet) for subnet in subnets if ":" not in subnet)
