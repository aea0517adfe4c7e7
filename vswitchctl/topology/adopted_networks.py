"""Complete the adopted networks of a topology with the facts that libvirt owns.

The file says only which network is adopted. The effective topology also has its bridge, its subnets and the
host's addresses, so that no other code has to ask libvirt. See `features/adoption/__init__.py`.
"""

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_interface, ip_network
from typing import Any

from vswitchctl.model.document.interfaces import Interface, PortGroup
from vswitchctl.model.document.links import Link, link_id
from vswitchctl.model.document.networks import Adopted, Network
from vswitchctl.model.document.nodes import LinuxBridge, Vm, external_bridges
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.document.routers import Router
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.adopted_networks import AdoptedFacts
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import libvirt_name, node_name
from vswitchctl.runtime.differences import without_keys
from vswitchctl.runtime.memo import Latest, Steady
from vswitchctl.topology.queries.adopted import IsolatedAdopted, RoutedAdopted, adopted_networks, open_acls
from vswitchctl.topology.queries.joining_vms import JoiningBridges
from vswitchctl.topology.queries.through_host import exit_uplinks

_SECTIONS = ("networks", "nodes", "links", "routers", "hosts")

_KINDS: dict[str, type[Adopted]] = {"": IsolatedAdopted, "route": RoutedAdopted, "open": RoutedAdopted}
"""The class of `adopted` for each of libvirt's forward modes other than NAT."""


class AdoptedNetworks:
    """Completes a stored topology. The completed sections stay the same objects while their inputs do."""

    def __init__(self) -> None:
        self._same_inputs = Steady[tuple[tuple[AdoptedFacts, ...], frozenset[str]]]()
        self._complete_sections = Latest(_complete_sections)
        self._complete = Latest(self._replace_sections)

    def __call__(self, stored: Stored, facts: tuple[AdoptedFacts, ...]) -> Stored:
        if not adopted_networks(stored.topology):
            return stored
        return self._complete(stored, *self._same_inputs((facts, open_acls(stored.topology))))

    def _replace_sections(
        self, stored: Stored, facts: tuple[AdoptedFacts, ...], unattached: frozenset[str]
    ) -> Stored:
        topology = stored.topology
        sections = [getattr(topology, name) for name in _SECTIONS]
        completion = self._complete_sections(topology.name, facts, unattached, *sections)
        lines = {added: stored.sources.get(origin, "") for added, origin in completion.origins.items()}
        return replace(
            stored,
            topology=topology.model_copy(update=completion.sections()),
            document=stored.declared,
            sources={**stored.sources, **lines},
            adopted=facts,
        )


def with_adopted_facts(stored: Stored, facts: tuple[AdoptedFacts, ...]) -> Stored:
    return AdoptedNetworks()(stored, facts)


def complete_for_model(topology: Topology, facts: tuple[AdoptedFacts, ...] = ()) -> Topology:
    """Return a topology that the model of the traffic can judge, also if libvirt cannot be asked.

    A libvirt network without `facts` counts as one with NAT, which is libvirt's default.
    """
    incomplete = [name for name in adopted_networks(topology) if _is_incomplete(topology.networks[name])]
    if not incomplete:
        return topology
    known = {entry.network: entry for entry in facts if entry.bridge}
    assumed = [
        known.get(name) or _assume_facts(name, topology.networks[name], index)
        for index, name in enumerate(incomplete)
    ]
    return with_adopted_facts(Stored(topology, 0, {}), tuple(assumed)).topology


def _is_incomplete(network: Network) -> bool:
    return network.is_libvirts and network.adopted is not None and network.adopted.mac is None


def _assume_facts(name: str, network: Network, index: int) -> AdoptedFacts:
    """Use the subnet that the file names, or else one of the range for benchmarks (RFC 2544)."""
    written = [subnet for subnet in map(ip_network, network.subnets) if subnet.version == 4]
    subnet = written[0] if written else ip_network(f"198.18.{index % 256}.0/24")
    return AdoptedFacts(
        network=name,
        libvirt=libvirt_name(name, network),
        bridge=f"libvirt{index}",
        mac="52:54:00:00:00:00",
        addresses=(f"{subnet[1]}/{subnet.prefixlen}",),
        forward="nat",
    )


def _complete_sections(
    name: str, facts: tuple[AdoptedFacts, ...], unattached: frozenset[str], *sections: Any
) -> _Completion:
    declared = Topology(name=name).model_copy(update=dict(zip(_SECTIONS, sections, strict=True)))
    completion = _Completion(declared, unattached)
    by_network = {entry.network: entry for entry in facts}
    for network in adopted_networks(declared):
        completion.complete_network(network, by_network.get(network))
    for router in declared.routers:
        completion.complete_router(router)
    return completion


class _Completion:
    """Copies of the sections that libvirt's facts change. `origins` maps each added entity to its network."""

    def __init__(self, declared: Topology, unattached: frozenset[str]) -> None:
        self._declared = declared
        self._unattached = unattached
        self._networks = dict(declared.networks)
        self._nodes = dict(declared.nodes)
        self._links = list(declared.links)
        self._routers = dict(declared.routers)
        self.origins: dict[str, str] = {}
        self._sections: dict[str, Any] = {}

    def sections(self) -> Mapping[str, Any]:
        if not self._sections:
            self._sections = {"networks": self._networks, "nodes": self._nodes, "routers": self._routers}
            self._sections["links"] = tuple(self._links)
        return self._sections

    def complete_network(self, name: str, facts: AdoptedFacts | None) -> None:
        """Complete one network. It stays as it is written until its host has reported the `facts`."""
        network = self._networks[name]
        groups = {group: self._detach_open_acls(settings) for group, settings in network.portgroups.items()}
        self._networks[name] = network.model_copy(update={"portgroups": groups})
        self._complete_vms(name, dict(facts.successors if facts else ()))
        if network.is_libvirts and facts is not None:
            if facts.libvirt != libvirt_name(name, network):  # The file has just named another network.
                facts = AdoptedFacts(network=name)
            self._networks[name] = _with_addresses(self._networks[name], facts)
            self._set_bridge(name, facts.bridge)

    def _detach_open_acls[Settings: (Interface, PortGroup)](self, settings: Settings) -> Settings:
        """Leave out ACLs without a real rule, because even those drop some frames that a bridge passes."""
        if settings.acls and not settings.audit and self._unattached.issuperset(settings.acls):
            return settings.model_copy(update={"acls": ()})
        return settings

    def _complete_vms(self, network: str, successors: Mapping[str, str]) -> None:
        for name, node in self._nodes.items():
            if type(node) is not Vm:
                continue
            own = {mac: nic for mac, nic in node.interfaces.items() if nic.network == network}
            if own:
                interfaces = {**node.interfaces, **{mac: self._detach_open_acls(own[mac]) for mac in own}}
                domain = successors.get(node.domain, node.domain)
                self._nodes[name] = node.model_copy(update={"interfaces": interfaces, "domain": domain})

    def _set_bridge(self, network: str, device: str) -> None:
        """Link a network to the bridge that libvirt has for it now, and to no other."""
        written = external_bridges(self._nodes, network)
        if written and device:
            self._nodes[written[0]] = self._nodes[written[0]].model_copy(update={"device": device})
        elif written:
            self._remove_node(written[0])
        elif device:
            self._add_bridge(network, device)

    def _add_bridge(self, network: str, device: str) -> None:
        host = next(iter(self._declared.hosts), None)
        switch = JoiningBridges(self._declared).choose(network, host or HOME)
        if switch is None:
            return
        name = node_name(device) if node_name(device) not in self._nodes else f"libvirt.{network}"
        self._nodes[name] = LinuxBridge(
            kind="linux-bridge", network=network, external=True, device=device, host=host
        )
        link = Link(ends=(name, switch))
        self._links.append(link)
        self.origins |= dict.fromkeys((Section.NODES.id(name), link_id(link)), Section.NETWORKS.id(network))

    def _remove_node(self, name: str) -> None:
        del self._nodes[name]
        self._links = [link for link in self._links if name not in link.ends]

    def complete_router(self, name: str) -> None:
        """Leave a router only the work that libvirt does not do, and remove it if there is none."""
        router = self._routers[name]
        own = [network for network in router.networks if self._is_libvirts(network)]
        if not own:
            return
        uplinks = [
            end for end, node in exit_uplinks(self._declared).items() if node.network == router.outside
        ]
        is_isolated = isinstance(self._networks[own[0]].adopted, IsolatedAdopted)
        only_publishes = len(own) == len(router.networks) == 1 and not self._has_own_routes(router)
        if only_publishes and not is_isolated and (uplinks or router.outside is None):
            if not router.forwards and not router.floating:
                self._remove_router(name, uplinks)
                return
            self._routers[name] = _without_source_nat(router)
        for network in own:
            self._networks[network] = _with_gateway(self._networks[network])

    def _is_libvirts(self, network: str) -> bool:
        return network in self._networks and self._networks[network].is_libvirts

    def _has_own_routes(self, router: Router) -> bool:
        """Check whether a route leads anywhere but to the host."""
        host_ip = self._networks[router.networks[0]].host_ip
        transit = self._networks.get(router.outside or "")
        to_host = {host_ip, *(_list_hosts_of_transit(transit) if transit else ())}
        return any(route.via not in to_host for route in router.routes)

    def _remove_router(self, name: str, uplinks: list[str]) -> None:
        router = self._routers.pop(name)
        for uplink in uplinks:
            self._remove_node(uplink)
        self._networks = without_keys(self._networks, [router.outside or ""])
        for network in router.networks:
            self._networks[network] = self._networks[network].model_copy(update={"gateway": ()})


def _list_hosts_of_transit(transit: Network) -> Iterator[str]:
    for subnet in map(ip_network, transit.subnets):
        yield str(subnet[1])


def _with_addresses(network: Network, facts: AdoptedFacts) -> Network:
    """Add libvirt's subnets and the host's addresses. Our own DHCP service replaces libvirt only in IPv4."""
    addresses = list(map(ip_interface, facts.addresses))
    own = [address for address in addresses if address.version == 4]
    written = list(map(ip_network, network.subnets))
    subnets = [address.network for address in (own if network.dhcp else addresses)]
    added = [subnet for subnet in subnets if not any(map(subnet.overlaps, written))]
    host_ip = network.host_ip if network.dhcp or not own else str(own[0].ip)
    kind = _KINDS.get(facts.forward, Adopted) if facts.bridge else Adopted
    changes = {
        "subnets": (*network.subnets, *map(str, dict.fromkeys(added))),
        "adopted": kind(ip=host_ip, mac=facts.mac if host_ip else None),
        "external_dhcp": network.dhcp is None,
        "mtu": facts.mtu or network.mtu,
    }
    return network.model_copy(update=changes)


def _with_gateway(network: Network) -> Network:
    """Give the router the subnet's own address, because libvirt may lease any other to a VM."""
    subnets = [subnet for subnet in map(ip_network, network.subnets) if subnet.version == 4]
    gateways = network.gateway or tuple(str(subnet.network_address) for subnet in subnets)
    return network.model_copy(update={"gateway": gateways})


def _without_source_nat(router: Router) -> Router:
    """Keep a VM from passing the host's firewall rules by sending its packets to the router."""
    forwards = [one.model_copy(update={"address": one.address or router.nat}) for one in router.forwards]
    return router.model_copy(update={"nat": None, "forwards": tuple(forwards)})
