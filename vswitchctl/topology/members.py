"""Members of networks as nodes of their topology, like declared ones. Pure.

A NIC is a member by naming the network in its domain's XML: see `state/members.py`. What the file declares
takes precedence, and a NIC that collides with it is refused.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from vswitchctl.memo import Latest
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.document.vlan_interfaces import unlinked
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.members import DEFAULT_GROUP, Member
from vswitchctl.model.state.members import effective as effective  # noqa: PLC0414  # most modules import it here
from vswitchctl.model.topology import (
    Bridge,
    Interface,
    Link,
    LinuxBridge,
    Network,
    Node,
    PortGroup,
    Topology,
    Uplink,
    Vm,
    link_name,
    with_trunk,
)
from vswitchctl.topology.addresses.automatic import Taken
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.queries.reserved_macs import ReservedMacs
from vswitchctl.topology.queries.vm_references import JoinedInterface, claimants

OTHER_TENANT: Final = "another tenant already uses the NIC's MAC address; give the NIC another MAC address"
"""Why a NIC is refused. It does not say which tenant: the owner of the network may read it."""

LAST_ZONE: Final = 0xFFFF
"""Conntrack zones of members are in the upper half, and their meters' numbers are the last ones: declared
interfaces have the first (`intent/allocation.py`)."""


@dataclass(frozen=True, slots=True)
class _Joined:
    """The layout of a topology with its members.

    sources: entity -> the entity of the file that admitted it. refused: entity -> why it has no network.
    """

    nodes: Mapping[str, Node]
    links: tuple[Link, ...]
    sources: Mapping[str, str]
    zones: Mapping[str, int]
    meters: Mapping[str, int]
    refused: Mapping[str, str]


class MemberNodes:
    """Adds the members to a topology. Where only its policy changed, the layout is the same objects."""

    def __init__(self) -> None:
        # Not a method of this object: in a reference cycle, each topology would stay after its successor.
        self._add = Latest(partial(_added, Latest(_joined)))

    def __call__(self, stored: Stored, members: tuple[Member, ...]) -> Stored:
        """members: reports of all hosts on this topology. The same arguments give the same object."""
        return self._add(stored, members) if members else stored


def _added(join: Latest[_Joined], stored: Stored, members: tuple[Member, ...]) -> Stored:
    topology = stored.topology
    joined = join(
        *(topology.name, topology.nodes, topology.links, topology.networks, topology.hosts),
        topology.routers,
        *(stored.zones, stored.meters, stored.home, members),
    )
    lines = {entity: stored.source(by) or "" for entity, by in joined.sources.items()}
    return replace(
        stored,
        topology=topology.model_copy(update={"nodes": joined.nodes, "links": joined.links}),
        document=topology,
        sources=ChainMap(lines, dict(stored.sources)),
        zones=joined.zones,
        meters=joined.meters,
        members=members,
        refused=joined.refused,
    )


def with_members(stored: Stored, members: tuple[Member, ...]) -> Stored:
    """A topology with its members as nodes."""
    return MemberNodes()(stored, members)


def group_of(network: Network, name: str) -> tuple[str, PortGroup | None]:
    """The port group of a NIC that names this one, and its policy; None where there is none of that name."""
    name = name or DEFAULT_GROUP
    return name, network.portgroups.get(name, PortGroup() if name == DEFAULT_GROUP else None)


def bridge_for(topology: Topology, network: str, host: str) -> str | None:
    """The bridge of a host that members of a network are linked to; None where it has none.

    One that is linked to something of that network, else the first in the file. host: as in `placement`.
    """
    places = placement(topology)
    bridges = [
        name
        for name, node in topology.nodes.items()
        if isinstance(node, Bridge) and node.switch is None and places.get(name) == host
    ]
    if len(bridges) > 1:
        linked = {
            other for link in topology.links for end, other in link.ways if _leads(topology, end, network)
        }
        bridges = [name for name in bridges if name in linked] or bridges
    return next(iter(bridges), None)


def _leads(topology: Topology, end: str, network: str) -> bool:
    node, interface = topology.nodes.get(end), topology.interface(end)
    if isinstance(node, Uplink):
        return network in (node.network, *node.trunk)
    return network == (node.network if isinstance(node, LinuxBridge) else interface and interface.network)


def _joined(
    name: str,
    nodes: Mapping[str, Node],
    links: tuple[Link, ...],
    networks: Mapping[str, Network],
    hosts: Mapping[str, object],
    routers: Mapping[str, object],
    zones: Mapping[str, int],
    meters: Mapping[str, int],
    home: str,
    members: tuple[Member, ...],
) -> _Joined:
    declared = Topology(name=name).model_copy(
        update={"nodes": nodes, "links": links, "networks": networks, "hosts": hosts, "routers": routers}
    )
    joining = _Joining(declared, home, claimants(members, hosts))
    for member in effective(members):
        joining.add(member)
    own_zones = _numbered(joining.zones, zones, range(LAST_ZONE, 0, -1))
    own_meters = _numbered(joining.meters, meters, reversed(NUMBERS))
    return _Joined(
        {**nodes, **joining.nodes},
        (*links, *joining.links),
        joining.sources,
        {**zones, **own_zones},
        {**meters, **own_meters},
        joining.refused,
    )


def _numbered(wanted: Mapping[str, int], taken: Mapping[str, int], free: Iterable[int]) -> dict[str, int]:
    """The numbers that are wanted, but for those that are taken: these become the next free one."""
    used, found = set(taken.values()), dict[str, int]()
    for end, number in wanted.items():
        if number not in used:
            found[end] = number
            used.add(number)
    left = (number for number in free if number not in used)
    return {end: found[end] if end in found else next(left) for end in wanted}


class _Joining:
    """Collects the nodes of members, one after the other."""

    def __init__(self, declared: Topology, home: str, names: Mapping[tuple[str, str], list[Member]]) -> None:
        """Prepare to add members. `names` is the result of `claimants`."""
        self._holders = {name: nics[0].domain for name, nics in names.items()}
        self.nodes: dict[str, Vm] = {}
        self.links: list[Link] = []
        self.sources: dict[str, str] = {}
        self.zones: dict[str, int] = {}
        self.meters: dict[str, int] = {}
        self.refused: dict[str, str] = {}
        self._declared = declared
        self._home = home
        self._bridges: dict[tuple[str, str], str | None] = {}
        self._machines: dict[tuple[str, str], str] = {}
        self._macs: dict[str, list[tuple[str, str]]] = {}
        self._addresses = dict[tuple[str, str], str]()
        self._reserved = ReservedMacs(declared, home)
        self._allowed: dict[tuple[str, str | None], str] = {}
        for end, interface in declared.endpoints().items():
            self._take(end, interface, declared.endpoint_mac(end))
            for pair in interface.allowed:
                self._allowed[interface.network, pair.mac] = f"'{end}'"
        for network, spec in declared.networks.items():
            for name, group in spec.portgroups.items():
                for pair in group.allowed:
                    self._allowed[network, pair.mac] = f"port group '{network}/{name}'"
            if spec.gateway:
                gateway = declared.gateway_mac(network)
                self._macs.setdefault(gateway, []).append((f"the gateway of {network}", network))
        self._nics = {
            (node.domain, mac)
            for node in declared.nodes.values()
            if isinstance(node, Vm)
            for mac in node.nics
        }

    def _take(self, end: str, interface: Interface, mac: str) -> None:
        self._macs.setdefault(mac, []).append((end, interface.network))
        for text in interface.ip:
            self._addresses[interface.network, text.partition("/")[0]] = end

    def add(self, member: Member) -> None:
        """Add a member, unless the file declares it, or its network is not in libvirt any more."""
        network = self._declared.networks.get(member.network)
        if network is None or not network.libvirt:
            return
        if not self._nics.isdisjoint({(member.domain, member.mac), (member.name, member.mac)}):
            return
        name = self._node(member, network.tenant)
        problem = member.problem or next(self._problems(member, network), "")
        group_name, group = group_of(network, member.portgroup)
        bridge = self._bridge(member)
        by = f"networks/{member.network}"
        if group_name in network.portgroups:
            by = f"{by}/{group_name}"
        self.sources.setdefault(f"nodes/{name}", by)
        node = self.nodes.get(name) or Vm(
            kind="vm",
            tenant=network.tenant,
            domain=member.domain,
            host=member.host if self._declared.hosts else None,
            description=f"domain '{member.name}'",
        )
        if problem or group is None or bridge is None:
            self.nodes[name] = node
            self.refused[f"nodes/{name}"] = (
                f"NIC {member.mac} is not in network '{member.network}': {problem}"
            )
            return
        end = f"{name}:{member.mac}"
        holds_name = self._holders.get((member.network, member.domain_name)) == member.domain
        interface = JoinedInterface(
            portgroup=group_name,
            held_name=member.domain_name if holds_name else "",
            network=member.network,
            ip=tuple(member.ip.split()),
            **{key: getattr(group, key) for key in PortGroup.model_fields if key != "description"},
        )
        self._take(end, interface, member.mac)
        node = node.model_copy(update={"interfaces": {**node.interfaces, member.mac: interface}})
        self.nodes[name] = node = with_trunk(node, self._declared.networks)  # type: ignore[assignment]
        for other in self._trunked(member, group):
            self._macs[member.mac].append((end, other))
        self._link(Link(ends=(end, bridge)), end, by)
        vlans = unlinked({name: node.interfaces}, {end: bridge}, ()) if interface.trunk else ()
        for ends in vlans:
            self._link(Link(ends=ends, kind="vlan"), ends[0], by)
        self.meters[end] = member.meter
        if interface.acls:
            self.zones[end] = member.zone

    def _link(self, link: Link, end: str, by: str) -> None:
        self.links.append(link)
        self.sources[f"interfaces/{end}"] = self.sources[f"links/{link_name(link)}"] = by

    def _bridge(self, member: Member) -> str | None:
        host = member.host if self._declared.hosts else HOME
        key = member.network, host
        if key not in self._bridges:
            here = self._declared.hosts or self._home in ("", member.host)
            self._bridges[key] = bridge_for(self._declared, member.network, host) if here else None
        return self._bridges[key]

    def _node(self, member: Member, tenant: str) -> str:
        """The node of its machine: one for all of its NICs in networks of a tenant."""
        machine = member.domain, tenant
        if machine not in self._machines:
            names = (
                member.name,
                f"{member.name[:30]}-{tenant[:30]}",
                f"{member.name[:50]}-{member.domain[:8]}",
            )
            free = (name for name in names if name not in self._declared.nodes and name not in self.nodes)
            self._machines[machine] = next(free, f"{tenant[:20]}-{member.domain}")
        return self._machines[machine]

    def _trunked(self, member: Member, group: PortGroup | None) -> list[str]:
        """Return the other networks that the NIC joins with its MAC address, as VLANs of its port group."""
        if group is None or not group.trunk:
            return []
        tenant = self._declared.networks[member.network].tenant
        return [
            name
            for name, network in self._declared.networks.items()
            if network.tenant == tenant and network.vlan is not None and name != member.network
        ]

    def _reservations(self, mac: str, networks: Iterable[str]) -> Iterator[str]:
        """Yield the reasons why no NIC in these networks may have the MAC address."""
        if int(mac[:2], 16) & 1 or mac == "00:00:00:00:00:00":
            yield (
                "the NIC's MAC address is a multicast address or all zeros; give the NIC another MAC address"
            )
        for network in networks:
            if use := self._reserved.use(network, mac):
                yield f"the NIC's MAC address is reserved for {use}; give the NIC another MAC address"
            if user := self._allowed.get((network, mac)):
                yield (
                    f"the NIC's MAC address is already listed under the key 'allowed' of {user}; give "
                    "the NIC another MAC address"
                )

    def _problems(self, member: Member, network: Network) -> Iterator[str]:
        """Why a member is refused."""
        group, policy = group_of(network, member.portgroup)
        networks = (member.network, *self._trunked(member, policy))
        yield from self._reservations(member.mac, networks)
        for end, other in self._macs.get(member.mac, ()):
            if other in networks:
                yield f"the NIC's MAC address is already used by '{end}'; give the NIC another MAC address"
            elif self._declared.networks[other].tenant != network.tenant:
                yield OTHER_TENANT
        if policy is None:
            remedy = one_of(group, network.portgroups, "the port groups are")
            yield f"the network has no port group '{group}'; {remedy or 'add the port group to the network'}"
        if self._bridge(member) is None:
            yield f"host '{member.host}' has no bridge in this topology; add a bridge for the host"
        for text in member.ip.split():
            owner = self._addresses.get((member.network, text.partition("/")[0]))
            if owner is not None:
                yield (
                    f"the NIC's IP address {text} is already used by another interface, '{owner}'; wait "
                    "until vswitchctl assigns a new address to the NIC"
                )


def addresses(members: Iterable[Member]) -> Taken:
    """The addresses that members have."""
    return {
        (member.network, text.partition("/")[0]): member.mac
        for member in members
        for text in member.ip.split()
    }
