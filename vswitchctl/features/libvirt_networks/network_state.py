"""The libvirt networks that a host should have, for domains to name, and the NICs that name them. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import Final

from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.members import (
    JoiningNic,
    OwnNetwork,
    is_ours,
    node_name,
)
from vswitchctl.model.state.resources import Owner, Remark
from vswitchctl.model.topology import EndpointNode, Topology, Vm
from vswitchctl.topology.members import OTHER_TENANT

TAKEN: Final = (
    "libvirt already has a network named '{}' that vswitchctl did not create; give the topology's network "
    "a different libvirt name with 'libvirt: NAME'"
)
NONE_REFUSED: Final[Mapping[tuple[str, str], str]] = MappingProxyType({})


def missing(wanted: OwnNetwork, uri: str, domains: ObservedDomains) -> bool:
    """Whether a libvirt lacks a network, or has it otherwise."""
    there = next((one for one in domains.networks if (one.uri, one.uuid) == (uri, wanted.uuid)), None)
    return (
        there is None
        or not there.active
        or not there.autostart
        or there.mtu != wanted.mtu
        or (there.name, sorted(there.portgroups))
        != (
            wanted.name,
            list(wanted.portgroups),
        )
    )


def foreign(wanted: OwnNetwork, uri: str, domains: ObservedDomains) -> bool:
    """Whether a network that is not ours has the name in a libvirt."""
    return any(
        (one.uri, one.name) == (uri, wanted.name) and not is_ours(one.uuid) for one in domains.networks
    )


def obsolete(
    wanted: Iterable[OwnNetwork], domains: ObservedDomains
) -> Iterator[tuple[LibvirtNetwork, list[str]]]:
    """Networks of ours that no topology has, and the domains that still name them."""
    uuids = {one.uuid for one in wanted}
    for network in domains.networks:
        if is_ours(network.uuid) and network.uuid not in uuids:
            yield network, users(network, domains)


def users(network: LibvirtNetwork, domains: ObservedDomains) -> list[str]:
    """The domains with a NIC that names a network."""
    return [
        domain.name
        for domain in domains.domains
        if domain.uri == network.uri
        and any((nic.type, nic.source) == ("network", network.name) for nic in domain.interfaces)
    ]


def joining_nics(
    wanted: Mapping[Owner, OwnNetwork], domains: ObservedDomains, topologies: Iterable[Topology]
) -> Iterator[JoiningNic]:
    """The NICs of a host that name one of its networks, but for those that a topology declares.

    topologies: all that the host knows, as their files declare them.
    """
    documents = {topology.name: topology for topology in topologies}
    names = {one.name: owner for owner, one in wanted.items()}
    others = {(one.uri, one.name) for one in domains.networks if not is_ours(one.uuid)}
    named = [
        (domain, nic, names[nic.source])
        for domain in domains.domains
        for nic in domain.interfaces
        if nic.type == "network" and nic.source in names and (domain.uri, nic.source) not in others
    ]
    declared, macs = _declared(documents.values() if named else ())
    for domain, nic, owner in named:
        if not declared.isdisjoint({(domain.uuid, nic.mac), (domain.name, nic.mac)}):
            continue
        network = owner.entity.removeprefix("networks/")
        tenant = documents[owner.topology].networks[network].tenant
        elsewhere = {of for topology, of in macs.get(nic.mac, ()) if topology != owner.topology}
        problem = OTHER_TENANT if elsewhere - {tenant} else ""
        name = node_name(domain.name)
        exact_name = "" if name == domain.name else domain.name
        yield JoiningNic(
            owner.topology, network, nic.portgroup, domain.uuid, name, nic.mac, problem, exact_name
        )


def _declared(
    documents: Iterable[Topology],
) -> tuple[set[tuple[str, str]], dict[str, set[tuple[str, str]]]]:
    """(domain, MAC address) of the NICs of VMs; and MAC address -> the topologies and tenants with it.

    Derived addresses are left out: none has the prefix of a NIC of libvirt's (`derived_macs.py`).
    """
    nics, macs = set[tuple[str, str]](), dict[str, set[tuple[str, str]]]()
    for topology in documents:
        for node in topology.nodes.values():
            if not isinstance(node, EndpointNode):
                continue
            named = [interface.mac for interface in node.interfaces.values() if interface.mac]
            if isinstance(node, Vm):
                nics |= {(node.domain, mac) for mac in node.nics}
                named += node.nics
            for mac in named:
                macs.setdefault(mac, set()).add((topology.name, node.tenant))
    return nics, macs


def network_states(
    wanted: Mapping[Owner, OwnNetwork],
    uris: Iterable[str],
    domains: ObservedDomains,
    stored: Iterable[Stored],
    refused: Mapping[tuple[str, str], str] = NONE_REFUSED,
) -> tuple[dict[Owner, str], dict[Owner, Remark]]:
    """Networks that libvirt gets yet, and what keeps others out of it, or NICs out of networks.

    refused: URI and name of networks that a libvirt would not define -> why.
    """
    pending, found = dict[Owner, str](), dict[Owner, str]()
    for one in stored:
        found |= {Owner(one.topology.name, entity): why for entity, why in one.refused.items()}
    answering = [uri for uri in uris if uri not in domains.silent]
    for owner, network in wanted.items():
        lacking = [uri for uri in answering if missing(network, uri, domains)]
        reasons = [refused[uri, network.name] for uri in lacking if (uri, network.name) in refused]
        if any(foreign(network, uri, domains) for uri in answering):
            found[owner] = TAKEN.format(network.name)
        elif reasons:
            found[owner] = reasons[0]
        elif lacking:
            pending[owner] = f"network '{network.name}' is not defined in libvirt yet"
            if any(defined.uuid == network.uuid for defined in domains.networks):
                pending[owner] = f"network '{network.name}' has not been updated in libvirt yet"
        elif not answering:
            found[owner] = next(
                iter(domains.silent.values()), "the daemon is not configured to connect to libvirt"
            )
    return pending, {owner: Remark("pending", why) for owner, why in found.items()}
