"""Names for a host's numbers (ports, VLAN tags, routers), and the numbers for a name. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from functools import cached_property

from vswitchctl.diagnostics.flows.physical_lans import LanPaths
from vswitchctl.errors import NotFound
from vswitchctl.model.document.device_names import service_end
from vswitchctl.model.state.intent import Intent, Stored, nodes_at
from vswitchctl.model.state.resources import OvsBridgeSpec, OvsPortSpec, Owner, PortKey
from vswitchctl.model.topology import EndpointNode, Link, LinuxBridge, Uplink, link_name, split_end
from vswitchctl.pipeline.words import Names
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.queries.hashed_numbers import router_numbers, set_numbers


@dataclass(frozen=True, slots=True)
class Scope:
    """What a name selects: owners of flows, networks by (topology, tag), ports by bridge."""

    owners: frozenset[Owner] = frozenset()
    tags: frozenset[tuple[str, int]] = frozenset()
    ports: Mapping[str, frozenset[int]] = field(default_factory=dict)


@dataclass(frozen=True)
class HostNames:
    """The intent of all hosts, and the bridges and ports that this one made of it, with their numbers.

    towards: of a tunnel's port, the bridge at its other end.
    """

    intent: Intent
    bridges: Mapping[str, OvsBridgeSpec]
    ports: Mapping[PortKey, OvsPortSpec]
    ofports: Mapping[PortKey, int]
    host: str = ""
    towards: Mapping[PortKey, str] = field(default_factory=dict)

    def beside(self, other: HostNames) -> HostNames:
        """With the bridges of another host, which win where both have one of that name."""
        ports = {key: spec for key, spec in self.ports.items() if key.bridge not in other.bridges}
        return replace(
            self,
            bridges={**self.bridges, **other.bridges},
            ports={**ports, **other.ports},
            ofports={**{key: self.ofports[key] for key in ports if key in self.ofports}, **other.ofports},
            towards={**{key: self.towards[key] for key in ports if key in self.towards}, **other.towards},
        )

    def without_bridge(self, bridge: str) -> HostNames:
        """Return these names without a bridge and its ports."""
        return replace(
            self,
            bridges={name: spec for name, spec in self.bridges.items() if name != bridge},
            ofports={key: number for key, number in self.ofports.items() if key.bridge != bridge},
        )

    @cached_property
    def tunnels(self) -> Mapping[tuple[str, int], str]:
        """(bridge, OpenFlow port) -> the bridge at the other end of the tunnel."""
        return {
            (key.bridge, self.ofports[key]): far for key, far in self.towards.items() if key in self.ofports
        }

    @cached_property
    def lans(self) -> Mapping[str, LanPaths]:
        """Topology -> the ways over its physical LANs."""
        return {
            name: LanPaths(stored)
            for name, stored in self.intent.items()
            if any(isinstance(node, Uplink) for node in stored.topology.nodes.values())
        }

    @cached_property
    def here(self) -> Mapping[str, frozenset[str]]:
        """Topology -> its nodes on this host."""
        return {name: nodes_at(stored, self.host) for name, stored in self.intent.items()}

    @cached_property
    def links(self) -> Mapping[Owner, Link]:
        return {
            Owner(name, f"links/{link_name(link)}"): link
            for name, stored in self.intent.items()
            for link in stored.topology.links
        }

    @cached_property
    def behind(self) -> Mapping[tuple[str, int], str]:
        """(bridge, OpenFlow port) -> the other end of its link: 'web1:eth0', 'br-b', 'wan0'."""
        return {
            (key.bridge, self.ofports[key]): end
            for key, spec in self.ports.items()
            if key in self.ofports and spec.owner in self.links
            for end in self.links[spec.owner].ends
            if end != key.bridge
        }

    @cached_property
    def services(self) -> Mapping[tuple[str, int], str]:
        """Map a bridge and the OpenFlow port of a DHCP and DNS service to the name of that service."""
        return {
            port: service_end(owner.entity.split("/")[1])
            for port, owner in self.port_owners.items()
            if owner.entity.startswith("networks/")
        }

    @cached_property
    def vlans(self) -> frozenset[str]:
        """VLAN interfaces that have their frames tagged, by the port of another interface."""
        kinds = ((link.kind, end) for link in self.links.values() for end in link.ends)
        return frozenset(end for kind, end in kinds if kind == "vlan")

    @cached_property
    def port_owners(self) -> Mapping[tuple[str, int], Owner]:
        """(bridge, OpenFlow port) -> the entity that it was made for."""
        return {
            (key.bridge, self.ofports[key]): spec.owner
            for key, spec in self.ports.items()
            if key in self.ofports
        }

    @cached_property
    def port_names(self) -> Mapping[tuple[str, int], str]:
        """Map a bridge and an OpenFlow port number to the name of the port."""
        return {(key.bridge, number): key.name for key, number in self.ofports.items()}

    @cached_property
    def _tags(self) -> Mapping[str, Mapping[int, str]]:
        return {
            name: {tag: network for network, tag in stored.tags.items()}
            for name, stored in self.intent.items()
        }

    @cached_property
    def _ports(self) -> Mapping[str, Mapping[int, str]]:
        names: dict[str, dict[int, str]] = defaultdict(dict)
        for (bridge, number), end in self.behind.items():
            names[bridge][number] = end
        for (bridge, number), owner in self.port_owners.items():
            if owner.entity.startswith("interfaces/"):  # of a VLAN interface, towards the tagged frames
                names[bridge][number] = f"patch port of {owner.entity.removeprefix('interfaces/')}"
            elif owner.entity.startswith("networks/"):
                names[bridge][number] = f"DHCP and DNS service of network {owner.entity.split('/')[1]}"
        return names

    @cached_property
    def _sets(self) -> Mapping[str, Mapping[int, str]]:
        return {
            name: {number: " + ".join(names) for names, number in set_numbers(stored.topology).items()}
            for name, stored in self.intent.items()
        }

    @cached_property
    def _routers(self) -> Mapping[str, Mapping[int, str]]:
        return {
            name: {number: router for router, number in router_numbers(stored.topology).items()}
            for name, stored in self.intent.items()
        }

    def of_bridge(self, bridge: str) -> Names:
        """The names of a bridge's numbers. Raises NotFound."""
        topology = self.bridge(bridge).owner.topology
        return Names(
            self._tags.get(topology, {}),
            self._ports.get(bridge, {}),
            self._sets.get(topology, {}),
            self._routers.get(topology, {}),
        )

    def bridge(self, name: str) -> OvsBridgeSpec:
        """Raises NotFound."""
        if name not in self.bridges:
            raise NotFound(f"bridge '{name}' does not exist", _remedy(name, self.bridges, "bridges"))
        return self.bridges[name]

    def guarded(self, bridge: str, zone: int) -> tuple[Owner, int] | None:
        """The interface that this conntrack zone belongs to, as an entity and rule 0."""
        spec = self.bridges.get(bridge)
        stored = None if spec is None else self.intent.get(spec.owner.topology)
        ends = {} if stored is None else {number: end for end, number in stored.zones.items()}
        if stored is None or zone not in ends:
            return None
        return Owner(stored.topology.name, f"interfaces/{ends[zone]}"), 0

    def source(self, owner: Owner, rule: int = 0) -> str | None:
        """'file:line' of an entity, or of its rule where that is known."""
        stored = self.intent.get(owner.topology)
        return None if stored is None else stored.source(owner.entity, rule)

    # -- what a name stands for: each raises NotFound ------------------------------------------------------

    def topology(self, name: str) -> Stored:
        if name not in self.intent:
            raise NotFound(f"topology '{name}' does not exist", _remedy(name, self.intent, "topologies"))
        return self.intent[name]

    def network(self, text: str) -> Scope:
        return _union(
            self._of_networks(stored, [name]) for stored, name in self._found("networks", "network", text)
        )

    def tenant(self, text: str) -> Scope:
        return _union(
            self._of_tenant(stored, name) for stored, name in self._found("tenants", "tenant", text)
        )

    def acl(self, text: str) -> Scope:
        matches = self._found("acls", "ACL", text)
        return Scope(frozenset(Owner(stored.topology.name, f"acls/{name}") for stored, name in matches))

    def port(self, text: str) -> Scope:
        """By an end ('web1:eth0'), a node at the other side ('lan0', 'br-b'), a link or a device."""
        topology, name = _split(text)
        owners: set[Owner] = set()
        for stored in self._stored(topology):
            ends = [end for end in stored.topology.endpoints() if name in (end, split_end(end)[0])]
            owners.update(Owner(stored.topology.name, f"interfaces/{end}") for end in ends)
            owners.update(
                Owner(stored.topology.name, f"links/{link_name(link)}")
                for link in stored.topology.links
                if name == link_name(link) or name in link.ends or not set(ends).isdisjoint(link.ends)
            )
        return self._with_ports(owners, name, text)

    def _with_ports(self, owners: set[Owner], device: str, text: str) -> Scope:
        ports: dict[str, set[int]] = defaultdict(set)
        for key, spec in self.ports.items():
            if key in self.ofports and (spec.owner in owners or key.name == device) and key.bridge != device:
                ports[key.bridge].add(self.ofports[key])
        if not owners and not ports:
            ends = {end for stored in self.intent.values() for end in stored.topology.endpoints()}
            raise NotFound(
                f"port '{text}' does not exist",
                _remedy(text, ends, "endpoints") or "to list the ports, run: vswitchctl show ports",
            )
        return Scope(
            frozenset(owners),
            ports={bridge: frozenset(ports_of_bridge) for bridge, ports_of_bridge in ports.items()},
        )

    def _of_tenant(self, stored: Stored, tenant: str) -> Scope:
        topology = stored.topology
        networks = [name for name, network in topology.networks.items() if network.tenant == tenant]
        nodes = [
            name
            for name, node in topology.nodes.items()
            if isinstance(node, EndpointNode) and node.tenant == tenant
        ]
        routers = [name for name, router in topology.routers.items() if router.tenant == tenant]
        tenant_scope = Scope(
            frozenset(
                Owner(topology.name, entity)
                for entity in (
                    f"tenants/{tenant}", *(f"nodes/{n}" for n in nodes), *(f"routers/{n}" for n in routers)
                )
            )
        )  # fmt: skip
        return _union((tenant_scope, self._of_networks(stored, networks)))

    def _of_networks(self, stored: Stored, networks: Iterable[str]) -> Scope:
        """The networks, their endpoints with links and ACLs, and Linux bridges of theirs."""
        topology, names = stored.topology, frozenset(networks)
        ends = {end: found for end, found in topology.endpoints().items() if found.network in names}
        linux = {
            name
            for name, node in topology.nodes.items()
            if isinstance(node, LinuxBridge) and node.network in names
        }
        entities = [f"networks/{name}" for name in names] + [f"interfaces/{end}" for end in ends]
        entities += [f"nodes/{name}" for name in linux]
        entities += [f"acls/{acl}" for found in ends.values() for acl in found.acls]
        entities += [
            f"links/{link_name(link)}"
            for link in topology.links
            if not (linux | ends.keys()).isdisjoint(link.ends)
        ]
        owners = frozenset(Owner(topology.name, entity) for entity in entities)
        return Scope(owners, frozenset((topology.name, stored.tags[n]) for n in names if n in stored.tags))

    def _stored(self, topology: str | None) -> Iterator[Stored]:
        yield from self.intent.values() if topology is None else (self.topology(topology),)

    def _found(self, section: str, noun: str, text: str) -> list[tuple[Stored, str]]:
        topology, name = _split(text)
        found = [
            (stored, name) for stored in self._stored(topology) if name in getattr(stored.topology, section)
        ]
        if not found:
            names = {key for stored in self.intent.values() for key in getattr(stored.topology, section)}
            raise NotFound(f"{noun} '{text}' does not exist", _remedy(name, names, f"{noun}s"))
        return found


def _split(text: str) -> tuple[str | None, str]:
    """'two-tenants/red' -> its topology and its name."""
    topology, slash, name = text.rpartition("/")
    return (topology if slash else None), name


def _union(scopes: Iterable[Scope]) -> Scope:
    owners: set[Owner] = set()
    tags: set[tuple[str, int]] = set()
    for scope in scopes:
        owners |= scope.owners
        tags |= scope.tags
    return Scope(frozenset(owners), frozenset(tags))


def _remedy(name: str, known: Iterable[str], noun: str) -> str:
    return one_of(name, sorted(known), f"use one of these {noun}:")
