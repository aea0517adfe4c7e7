"""Find what libvirt says about the adopted networks of a topology."""

from collections import defaultdict
from collections.abc import Iterator

from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.document.topology import Written
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.joined_nics import is_ours, libvirt_name
from vswitchctl.topology.queries.adopted import adopted_networks


def find_adopted_facts(declared: Written, domains: ObservedDomains) -> tuple[AdoptedFacts, ...]:
    """Return the facts of each adopted network, or none while libvirt does not reply."""
    if domains.silent:
        return ()
    return tuple(_describe(declared, name, domains) for name in adopted_networks(declared))


def _describe(declared: Written, name: str, domains: ObservedDomains) -> AdoptedFacts:
    network = declared.networks[name]
    successors = tuple(sorted(set(_find_successors(declared, name, domains))))
    defined = domains.network(libvirt_name(name, network)) if network.libvirt else None
    if defined is None or is_ours(defined.uuid):
        return AdoptedFacts(network=name, successors=successors)
    return AdoptedFacts(
        network=name,
        libvirt=defined.name,
        bridge=defined.bridge if defined.owns_bridge else "",
        mac=defined.mac or None,
        addresses=defined.addresses,
        forward=defined.forward,
        mtu=defined.mtu or None,
        services=defined.services,
        successors=successors,
    )


def _find_successors(declared: Written, network: str, domains: ObservedDomains) -> Iterator[tuple[str, str]]:
    """Follow a declared VM that was renamed or created again, if one VM has the MAC address of its NIC."""
    present = {name for domain in domains.domains for name in (domain.name, domain.uuid)}
    holders = defaultdict[str, set[str]](set)
    for domain in domains.domains:
        for nic in domain.interfaces:
            holders[nic.mac].add(domain.uuid)
    for node in declared.nodes.values():
        if type(node) is not Vm or node.domain in present:
            continue
        macs = [mac for mac, nic in node.interfaces.items() if nic.network == network]
        uuids = set[str]().union(*(holders[mac] for mac in macs))
        if len(uuids) == 1:
            yield node.domain, uuids.pop()
