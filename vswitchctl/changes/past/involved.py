"""Reduce a generation to the objects that can affect the traffic between two ends.

The model of a whole site takes too long to build for each of 50 generations. Most generations also reduce to
the same objects as their neighbour, and then need no model at all.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from vswitchctl.changes.past.ends import Traffic
from vswitchctl.model.document.placement import HOME
from vswitchctl.model.identifiers import split_end, strip_prefix_length
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.topology import EndpointNode, Group, Namespace, Router, Topology, Vm
from vswitchctl.reachability.addresses import parse_address, single_addresses, subnets
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.topology.queries.joining_vms import JoiningBridges
from vswitchctl.topology.queries.nat import forward_address, split_port
from vswitchctl.topology.queries.used_acls import find_used_acls
from vswitchctl.topology.queries.vm_references import parse_reference
from vswitchctl.topology.single_node import reduce_to_endpoints


class Involved(NamedTuple):
    """A reduced topology, and the joined NICs that belong to it."""

    topology: Topology
    nics: tuple[JoinedNic, ...]


class _Member(NamedTuple):
    """A declared endpoint or a joined NIC. `names` has all that a file or a user can call it."""

    names: frozenset[str]
    own: Ranges
    allowed: Ranges


class Reducer:
    """Reduces the generations of one topology. `nics` has its present joined NICs."""

    def __init__(self, traffic: Traffic, nics: Sequence[JoinedNic]) -> None:
        self._traffic = traffic
        self._addresses = traffic.sender.end.address | traffic.receiver.end.address
        self._nics = {nic: _describe_nic(nic) for nic in nics}
        # Each entry holds its node, so that the ID stays unique.
        self._members: dict[int, tuple[EndpointNode, _Member]] = {}

    def reduce(self, topology: Topology) -> Involved:
        nodes = dict(self._describe_nodes(topology))
        members = [*nodes.values(), *self._nics.values()]
        kept_names = self._find_kept_names(topology, members)
        nics = tuple(nic for nic, member in self._nics.items() if not member.names.isdisjoint(kept_names))
        kept = {name for name, member in nodes.items() if not member.names.isdisjoint(kept_names)}
        layout = reduce_to_endpoints(topology, kept | set(_list_bridge_witnesses(topology, nics)))
        acls = {name: topology.acls[name] for name in sorted(find_used_acls(layout) & topology.acls.keys())}
        groups = {}
        for rules in acls.values():
            for name in {rule.peer.group or "" for rule in rules} & topology.groups.keys():
                groups[name] = _reduce_group(topology.groups[name], kept_names)
        routers = {name: _reduce_router(router, kept_names) for name, router in topology.routers.items()}
        sections = {"acls": acls, "groups": dict(sorted(groups.items())), "routers": routers, "expect": None}
        return Involved(layout.model_copy(update=sections), nics)

    def _describe_nodes(self, topology: Topology) -> Iterator[tuple[str, _Member]]:
        for name, node in topology.nodes.items():
            if id(node) not in self._members:
                if not isinstance(node, (Namespace, Vm)):
                    continue
                self._members[id(node)] = node, _describe_node(name, node)
            yield name, self._members[id(node)][1]

    def _find_kept_names(self, topology: Topology, members: Sequence[_Member]) -> set[str]:
        """Return all names of the ends, of the next hops, and of the others that have their addresses."""
        names = set(self._list_nat_targets(topology))
        for named in (self._traffic.sender, self._traffic.receiver):
            names.add(_short_name(named.name))
            names.update(mac for _, mac in named.nics)
        addresses = self._addresses | single_addresses(_list_next_hops(topology))
        ends = _select(members, names, addresses)
        for member in ends:
            names |= member.names
        # A rule that names another endpoint also matches an end that has the same address.
        addresses = Ranges.union((addresses, *(member.own for member in ends)))
        for member in _select(members, names, addresses):
            names |= member.names
        return names

    def _list_nat_targets(self, topology: Topology) -> Iterator[str]:
        """Yield the names to which NAT leads the addresses of the question."""
        if not self._addresses:
            return
        for router in topology.routers.values():
            for address, target in router.floating.items():
                if parse_address(address) in self._addresses:
                    yield _short_name(target)
            for forward in router.forwards:
                if (forward_address(router, forward) or 0) in self._addresses:
                    yield from (_short_name(split_port(topology, text)[0]) for text in forward.to)


def _describe_node(name: str, node: Namespace | Vm) -> _Member:
    names = {name, node.domain, *node.interfaces} if isinstance(node, Vm) else {name}
    own: list[str] = []
    allowed: list[str] = []
    for interface in node.interfaces.values():
        own += interface.ip
        allowed += (pair.ip for pair in interface.allowed if pair.ip)
    return _Member(frozenset(names) - {""}, single_addresses(own), subnets(allowed))


def _describe_nic(nic: JoinedNic) -> _Member:
    names = frozenset({nic.name, nic.domain_name, nic.domain, nic.mac})
    return _Member(names, single_addresses(nic.ip.split()), allowed=NOTHING)


def _select(members: Iterable[_Member], names: set[str], addresses: Ranges) -> list[_Member]:
    return [
        member
        for member in members
        if not member.names.isdisjoint(names) or member.own & addresses or member.allowed & addresses
    ]


def _short_name(text: str) -> str:
    """Return the node of 'node:interface', or the domain of NETWORK/DOMAIN."""
    reference = parse_reference(text)
    return reference.domain_name if reference else split_end(text).node


def _list_next_hops(topology: Topology) -> Iterator[str]:
    owners: Mapping[str, object]
    for owners in (topology.routers, topology.nodes):
        for owner in owners.values():
            for route in vars(owner).get("routes", ()):
                if route.via:
                    yield strip_prefix_length(str(route.via))


def _list_bridge_witnesses(topology: Topology, nics: Sequence[JoinedNic]) -> Iterator[str]:
    """Yield an endpoint for each joined NIC that makes the NIC's host choose the same bridge."""
    bridges = JoiningBridges(topology)
    for nic in nics:
        bridge = bridges.choose(nic.network, nic.host if topology.hosts else HOME)
        ends = (end for link in topology.links if bridge in link.ends for end in link.ends)
        for end in ends:
            interface = topology.interface(end)
            if interface is not None and interface.network == nic.network:
                yield split_end(end).node
                break


def _reduce_group(group: Group, kept_names: set[str]) -> Group:
    members = tuple(text for text in group.members if _short_name(text) in kept_names)
    return group if members == group.members else group.model_copy(update={"members": members})


def _reduce_router(router: Router, kept_names: set[str]) -> Router:
    floating = {key: text for key, text in router.floating.items() if _short_name(text) in kept_names}
    return router if floating == router.floating else router.model_copy(update={"floating": floating})
