"""List the endpoints to which the objects of a topology refer.

Validation, the compiler and the history each work on a reduced copy of a topology. They all ask
`list_references` which endpoints such a copy must keep, so a new kind of reference has to be added only here.
"""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import dataclass
from itertools import chain
from typing import Final, NamedTuple

from vswitchctl.model.document.dns_records import is_address
from vswitchctl.model.document.topology import Topology, Written, list_assertions
from vswitchctl.model.entity_id import EntityId, Section
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.topology.queries.assigned_addresses import list_assigned
from vswitchctl.topology.queries.vm_references import claimants, named_ends, parse_reference
from vswitchctl.topology.resolved.nat import nat_entries


class Reference(NamedTuple):
    """The name or the address, without a port, by which an object such as 'acls/web/3' means an endpoint."""

    owner: EntityId
    text: str

    @property
    def is_address(self) -> bool:
        return "/" not in self.text and is_address(self.text)

    @property
    def name(self) -> str:
        """Return the address, the node of 'node:interface', or the domain of NETWORK/DOMAIN."""
        return self.text if self.is_address else short_name(self.text)

    def find_nodes(self, topology: Topology) -> set[str]:
        """Return the nodes that have the name."""
        names = (split_end(end).node for end in named_ends(topology, self.text))
        return {name for name in names if name in topology.nodes}


def short_name(text: str) -> str:
    """Return the node of 'node:interface', or the domain of NETWORK/DOMAIN."""
    vm = parse_reference(text)
    return vm.domain_name if vm else split_end(text).node


def _of_routers(topology: Topology) -> Iterator[Reference]:
    for entry in nat_entries(topology):
        yield from (Reference(entry.entity, target.name) for target in entry.targets)
    for name, router in topology.routers.items():
        for number, route in enumerate(router.routes, 1):
            yield Reference(Section.ROUTERS.part(name, number), route.via)


def _of_groups(topology: Topology) -> Iterator[Reference]:
    for name, group in topology.groups.items():
        yield from (Reference(Section.GROUPS.id(name), text) for text in group.members)


def _of_acls(topology: Topology) -> Iterator[Reference]:
    for name, rules in topology.acls.items():
        for number, rule in enumerate(rules, 1):
            if rule.peer.interface is not None:
                yield Reference(Section.ACLS.part(name, number), rule.peer.interface)


def _of_networks(topology: Topology) -> Iterator[Reference]:
    for name, network in topology.networks.items():
        texts = [f"{name}/{entry}" for entry in (*network.addresses, *network.vm_subnets)]
        texts += list_assigned(network)
        if network.dhcp is not None:
            texts += chain.from_iterable(network.dhcp.records.values())
        yield from (Reference(Section.NETWORKS.id(name), text) for text in texts)


def _of_expect(topology: Topology) -> Iterator[Reference]:
    for placed in list_assertions(topology.expect):
        for side in (placed.assertion.senders, placed.assertion.receivers):
            if side.interface is not None:
                yield Reference(placed.entity, side.interface)
    for group in topology.expect.reachable if topology.expect else ():
        yield from (Reference(Section.EXPECT.id("reachable"), text) for text in group)


_BY_SECTION: Final[Mapping[Section, Callable[[Topology], Iterator[Reference]]]] = {
    Section.ROUTERS: _of_routers,
    Section.GROUPS: _of_groups,
    Section.ACLS: _of_acls,
    Section.NETWORKS: _of_networks,
    Section.EXPECT: _of_expect,
}


def list_references(topology: Topology, *sections: Section) -> Iterator[Reference]:
    """Yield the references of the objects in some sections, or in all."""
    for section in sections or _BY_SECTION:
        yield from _BY_SECTION[section](topology)


def list_companions(references: Iterable[Reference], names: Set[str]) -> Iterator[Reference]:
    """Yield all references of each object that refers to one of `names`."""
    by_owner = defaultdict[str, list[Reference]](list)
    for reference in references:
        by_owner[reference.owner].append(reference)
    for of_owner in by_owner.values():
        if any(reference.name in names for reference in of_owner):
            yield from of_owner


@dataclass(frozen=True, slots=True)
class VmReference:
    """A reference to a VM by name (`NETWORK/DOMAIN`), together with the VMs that match it.

    - `used_by` lists the ACL rules, groups, NAT rules, networks and assertions that contain it.
    - `member` is the first NIC of the chosen VM, whether or not the network has admitted the NIC.
    - `rivals` has one NIC for each VM that has the same name but was not chosen.
    """

    name: str
    network: str
    domain_name: str
    used_by: tuple[str, ...]
    member: JoinedNic | None
    rivals: tuple[JoinedNic, ...]


def vm_references(document: Written, members: Iterable[JoinedNic]) -> tuple[VmReference, ...]:
    """Find the libvirt VMs that match the references in a topology, such as 'web/web1'.

    Skip references that match only a VM from the topology file.
    """
    # The inner dicts serve as ordered sets of the entities that refer to each (network, VM name).
    users = defaultdict[tuple[str, str], dict[str, None]](dict)
    for entity, text in list_references(document):
        name = parse_reference(text)
        if name:
            users[name.network, name.domain_name][entity] = None
    by_name = claimants(members, document.hosts) if users else {}
    references = []
    for (network, domain_name), entities in users.items():
        text = f"{network}/{domain_name}"
        first_nic_by_vm = dict[str, JoinedNic]()
        for member in by_name.get((network, domain_name), ()):
            first_nic_by_vm.setdefault(member.domain, member)
        nics = list(first_nic_by_vm.values())
        matches_only_the_file = not nics and bool(named_ends(document, text))
        if not matches_only_the_file:
            holder = nics[0] if nics else None
            references.append(
                VmReference(
                    name=text,
                    network=network,
                    domain_name=domain_name,
                    used_by=tuple(entities),
                    member=holder,
                    rivals=tuple(nics[1:]),
                )
            )
    return tuple(references)
