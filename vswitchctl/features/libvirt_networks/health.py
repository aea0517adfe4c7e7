"""Check that each libvirt network still has free IP addresses for new VMs.

Other networks have a fixed set of endpoints, so their addresses are checked when the topology is applied.
"""

from collections import defaultdict
from collections.abc import Collection, Iterator
from functools import partial
from typing import Final

from vswitchctl.diagnostics.health.causes import range_cause
from vswitchctl.diagnostics.health.check import Check, HealthSnapshot, check_on_request
from vswitchctl.diagnostics.health.feature_hooks import FeatureHealth, HealthHooks, HealthSources
from vswitchctl.errors import Conflict, Unreachable
from vswitchctl.features.libvirt_networks.definitions import NetworkDefinitions
from vswitchctl.features.libvirt_networks.health_overlaps import check_overlaps
from vswitchctl.features.libvirt_networks.health_stranded_vms import judge_stranded_vms
from vswitchctl.features.libvirt_networks.health_vm_names import judge_names, observe_names
from vswitchctl.model.derived import ALL_SECTIONS, derived
from vswitchctl.model.document.networks import Network
from vswitchctl.model.entity_id import Section
from vswitchctl.model.faults import Fault
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import libvirt_names
from vswitchctl.model.views.health import Health
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.host_setting import NO_ATTEMPT
from vswitchctl.topology.addresses.pools import NamedAddresses, NetworkPools
from vswitchctl.topology.joined_nics import effective

MAX_NAMED_VMS: Final = 5

_ANY_MAC: Final = "52:54:00:00:00:00"
"""The MAC address of an imagined new VM, for which the check looks for a free IP address."""


def observe_ranges(snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Report the networks that have run out of IP addresses. The check reads only stored topologies."""
    for stored in snapshot.topologies:
        yield from judge_ranges(stored)


@derived(*ALL_SECTIONS, stored=("joined_nics",), versions=1)
def judge_ranges(stored: Stored) -> tuple[Fault, ...]:
    """Return a health result for each libvirt network, which says whether it has free IP addresses."""
    return tuple(_judge_ranges(stored))


def _judge_ranges(stored: Stored) -> Iterator[Fault]:
    topology = stored.topology
    networks = [name for name in libvirt_names(topology) if _has_pool(topology.networks[name])]
    if not networks:
        return
    used_addresses = _find_used_addresses(stored)
    refused_vms = _find_refused_vms(stored)
    named_addresses = NamedAddresses(topology)
    for name in networks:
        view = partial(
            Fault,
            kind="address-range",
            name=name,
            topology=topology.name,
            entity=Section.NETWORKS.id(name),
        )
        if _has_free_address(NetworkPools(topology, name, named_addresses), used_addresses[name]):
            # A network with a free address is healthy, even if it has run out of addresses before.
            yield view(severity=Health.OK)
            continue
        vms = sorted(refused_vms[name])
        enlarge = "Widen the network's 'range'" if topology.networks[name].range else "Enlarge the subnet"
        remedy = (
            f"{enlarge} and apply the file, or undefine VMs that you no longer need. A VM that is shut off "
            "keeps its address."
        )
        yield view(
            severity=Health.DOWN if vms else Health.DEGRADED,
            reason=_full_range_reason(name, vms),
            remedy=remedy,
            cause=range_cause(topology.name, name),
        )


def _has_pool(network: Network) -> bool:
    return bool(network.subnets) and not network.has_libvirt_leases


def _find_used_addresses(stored: Stored) -> defaultdict[str, set[str]]:
    """Return the addresses of the declared interfaces and of the VMs that have joined, by network."""
    used = defaultdict[str, set[str]](set)
    for interface in stored.topology.endpoints().values():
        used[interface.network].update(interface.bare_ips)
    for member in effective(stored.joined_nics):
        used[member.network].update(map(strip_prefix_length, member.ip.split()))
    return used


def _find_refused_vms(stored: Stored) -> defaultdict[str, set[str]]:
    """Return the names of the VMs for which no address was left, by network."""
    refused = defaultdict[str, set[str]](set)
    for member in effective(stored.joined_nics):
        if member.lacks_address:
            refused[member.network].add(member.name)
    return refused


def _has_free_address(pools: NetworkPools, used_addresses: Collection[str]) -> bool:
    """Check that every subnet of the network has a free address for one more VM."""
    claims = set(map(pools.division.claim, used_addresses))
    try:
        for pool in pools.pools:
            pool.free(_ANY_MAC, claims)  # This finds a free address, or raises Conflict.
    except Conflict:
        return False
    return True


def _full_range_reason(network: str, refused_vms: list[str]) -> str:
    if not refused_vms:
        return f"the address range of network {network} is full, so no further VM can join the network"
    if len(refused_vms) == 1:
        return f"the address range of network {network} is full, so VM {refused_vms[0]} has no address"
    others = f" and {len(refused_vms) - MAX_NAMED_VMS} more" if len(refused_vms) > MAX_NAMED_VMS else ""
    names = ", ".join(refused_vms[:MAX_NAMED_VMS]) + others
    return f"the address range of network {network} is full, so the VMs {names} have no address"


def observe_definitions(loop: LoopHandle, snapshot: HealthSnapshot) -> Iterator[Fault]:
    """Report the networks that a working libvirt does not have. Another check reports a silent libvirt."""
    domains = snapshot.last_pass.domains
    if loop.domains is None or not loop.domains.uris or domains is None or domains.silent:
        return
    attempt = loop.snapshot().settings.get(NetworkDefinitions, NO_ATTEMPT)
    for uuid, problem in attempt.problems.items():
        item = attempt.wanted.get(uuid)
        if item is not None and item.owner is not None and problem.status != "waiting":
            yield Fault(
                kind="libvirt",
                name=item.value.name,
                topology=item.owner.topology,
                entity=item.owner.entity,
                severity=Health.DEGRADED,
                reason=f"no VM can join network {item.value.name} on host {snapshot.host}: {problem.reason}",
                remedy="Remove the cause. The daemon then defines the network within 10 seconds.",
                cause=f"libvirt-network:{snapshot.host}:{item.owner.text}",
            )


def observe_stranded_vms(sources: HealthSources, snapshot: HealthSnapshot) -> Iterator[Fault]:
    if sources.loop.domains is None:
        return
    try:
        sources.read_intent()
    except Unreachable:  # The snapshot then has no topologies, so every network would seem obsolete.
        return
    yield from judge_stranded_vms(snapshot.host, snapshot.intent, sources.loop.domains.read())


def _create(sources: HealthSources) -> FeatureHealth:
    return FeatureHealth(
        checks=(
            Check(observe_ranges, ("address-range",), order=110),
            Check(observe_names, ("vm-name",), order=130),
            Check(partial(observe_definitions, sources.loop), ("libvirt",)),
            Check(partial(observe_stranded_vms, sources), ("vm-interface",)),
            check_on_request(partial(check_overlaps, sources.loop)),
        ),
    )


def _declared_parts(stored: Stored, host: str) -> Iterator[tuple[PartKind, int]]:
    yield "address-range", len(judge_ranges(stored))
    yield "vm-name", len(list(judge_names(stored, host)))


HOOKS = HealthHooks(_create, _declared_parts)
