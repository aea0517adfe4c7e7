"""Stored intent: what the intent database holds of a topology beside its document. No I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import TYPE_CHECKING, Literal, NamedTuple

from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.nat import rule_path
from vswitchctl.model.document.placement import (
    daemons,
    is_here,
    is_switch,
    layout_parts,
    placement,
    remote_switches,
)
from vswitchctl.model.topology import Group, Topology, link_name, split_end

Acls = Mapping[str, Sequence[Rule]]

Places = Mapping[str, Sequence[int]]
"""ACL -> the place of each of its rules, ascending. An ACL that is not in it has places without gaps."""

NO_PLACES: Places = {}


def places_in(acls: Acls, places: Places, acl: str) -> Sequence[int]:
    """The places of an ACL's rules."""
    return places.get(acl) or range(1, len(acls[acl]) + 1)


if TYPE_CHECKING:  # it imports this module
    from vswitchctl.model.state.members import Member, RefusedClaim
    from vswitchctl.model.state.migrated_vms import Move


@dataclass(frozen=True, slots=True)
class Stored:
    """One topology as stored.

    generation: 1 for the first write, one more for every write that changed something.
    tags: network -> VLAN tag on bridge links.
    sources: entity path ('nodes/web1'), or a rule's ('acls/web/3') or route's, from 1 -> 'file:line'.
    zones: endpoint with ACLs, or 'routers/NAME' with NAT -> its conntrack zone, its own on the host.
    meters: endpoint or uplink with limits -> its number among them, of which its meters' ids are made.
    vnis: network -> its number in tunnels, which no network of another topology has.
    home: the host of a topology that names none; '' where that is any.
    failed: pairs of bridges, in order, between which a tunnel carries nothing, as hosts report it.
    former: (end, bridge) of migrated guests: where they came from.
    places: ACL -> of each of its rules the number that flows have of it, see `intent.rule_places`.
    moves: migrations of guests to another host than their file says; `topology` has them already.
    members: NICs that joined by a network's name in libvirt; `topology` has their nodes already.
    refused: entity of such a node -> why its NIC has no network.
    document: the topology without members, None where there are none.
    refused_claims: the refused claims that hosts have made on members.
    """

    topology: Topology
    generation: int
    tags: Mapping[str, int]
    sources: Mapping[str, str] = field(default_factory=dict)
    zones: Mapping[str, int] = field(default_factory=dict)
    meters: Mapping[str, int] = field(default_factory=dict)
    vnis: Mapping[str, int] = field(default_factory=dict)
    home: str = ""
    failed: frozenset[tuple[str, str]] = frozenset()
    former: frozenset[tuple[str, str]] = frozenset()
    places: Places = field(default_factory=dict)
    moves: tuple[Move, ...] = ()
    members: tuple[Member, ...] = ()
    refused: Mapping[str, str] = field(default_factory=dict)
    document: Topology | None = None
    refused_claims: tuple[RefusedClaim, ...] = ()

    @property
    def declared(self) -> Topology:
        """The topology without members: what its file declares."""
        return self.document or self.topology

    @property
    def hosts(self) -> frozenset[str]:
        """Hosts that have a part of it; empty where that is any."""
        return frozenset(self.topology.hosts or filter(None, [self.home]))

    def concerns(self, host: str) -> bool:
        """Whether this host, or remote switch, has a part of it."""
        if is_switch(host):
            return host in remote_switches(self.topology)
        return host in self.hosts or not self.hosts

    def source(self, entity: str, rule: int = 0) -> str | None:
        """'file:line' of a rule of an entity, from 1; where that is not known, and of 0, the entity's own."""
        own = self.sources.get(f"{entity}/{rule_path(rule)}") if rule else None
        return own or self.sources.get(entity)


def nodes_at(stored: Stored, host: str) -> frozenset[str]:
    """The nodes that are on a host."""
    places = placement(stored.topology).items()
    return frozenset(name for name, place in places if is_here(place, host, stored.home))


def zone_parts(stored: Stored) -> tuple[object, ...]:
    """What decides on a host's conntrack zones and their users: the same objects after a change of policy."""
    return *layout_parts(stored.topology), stored.topology.routers, stored.zones, stored.home


def entities_at(stored: Stored, host: str) -> frozenset[str]:
    """The entities that a host's daemon has a part of, by the names that owners use."""
    topology = stored.topology
    places = daemons(topology).items()
    nodes = {name for name, place in places if is_here(place, host, stored.home)}
    ends = {end: one for end, one in topology.endpoints().items() if split_end(end)[0] in nodes}
    networks = {one.network for one in ends.values()}
    networks |= {getattr(topology.nodes[name], "network", None) or "" for name in nodes} - {""}
    tenants = {topology.networks[name].tenant for name in networks if name in topology.networks}
    routers = (name for name, router in topology.routers.items() if not networks.isdisjoint(router.networks))
    links = (link for link in topology.links if any(split_end(end)[0] in nodes for end in link.ends))
    return frozenset(
        (
            *((f"hosts/{host}",) if host in topology.hosts else ()),
            *(f"tenants/{name}" for name in tenants),
            *(f"networks/{name}" for name in networks),
            *(f"nodes/{name}" for name in nodes),
            *(f"interfaces/{end}" for end in ends),
            *(f"links/{link_name(link)}" for link in links),
            *(f"acls/{name}" for one in ends.values() for name in one.acls),
            *(f"routers/{name}" for name in routers),
        )
    )


@dataclass(frozen=True, slots=True)
class PolicyChange:
    """One ACL or group, replaced or removed. value: its rules, or the group; None to remove it.

    source: 'file:line', '' where it came from no file. lines: of each rule in that file, () where not known.
    """

    section: Literal["acls", "groups"]
    name: str
    value: tuple[Rule, ...] | Group | None
    source: str = ""
    lines: tuple[int, ...] = ()

    @property
    def sources(self) -> dict[str, str]:
        """Its path, and those of its rules -> 'file:line'."""
        file = self.source.rpartition(":")[0]
        own = {f"{self.entity}/{number}": f"{file}:{line}" for number, line in enumerate(self.lines, 1)}
        return {self.entity: self.source, **own}

    @property
    def noun(self) -> str:
        return "ACL" if self.section == "acls" else "group"

    @property
    def entity(self) -> str:
        return f"{self.section}/{self.name}"

    def applied(self, topology: Topology) -> Topology:
        """The topology with this change; everything else in it is the same objects."""
        entries = dict(getattr(topology, self.section))
        if self.value is None:
            entries.pop(self.name, None)
        else:
            entries[self.name] = self.value
        return topology.model_copy(update={self.section: entries})


GenerationKind = Literal["apply", "policy", "rollback", "destroy"]


@dataclass(frozen=True, slots=True)
class Generation:
    """One generation of a topology, as its history has it. time: None where it was not recorded.

    A destroy is a generation, too: the one with no document.
    """

    number: int
    time: datetime | None
    kind: GenerationKind
    summary: str
    host: str
    by: str = ""


class Unconfirmed(NamedTuple):
    """A stored generation that is rolled back at a time, unless it is confirmed before.

    back: the generation to return to, 0 where the topology was not there. host: where it was applied.
    """

    topology: str
    generation: int
    back: int
    until: datetime
    host: str


Intent = Mapping[str, Stored]
"""Topology name -> stored topology."""
