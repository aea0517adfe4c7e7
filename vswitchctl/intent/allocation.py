"""Allocation of VLAN tags, conntrack zones, VNIs and meter numbers, and what a topology claims. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import chain
from types import MappingProxyType
from typing import NamedTuple

from vswitchctl.errors import Conflict
from vswitchctl.intent.rule_places import allocate_places
from vswitchctl.model.document.placement import HOME, placement, remote_switches, tunnel_ends
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.members import libvirt_names
from vswitchctl.model.topology import (
    VLAN_MAX,
    VLAN_MIN,
    VNI_MAX,
    VNI_MIN,
    Namespace,
    Node,
    Spanning,
    Topology,
    Uplink,
    Vm,
    may_move,
    split_end,
)


def _numbers(
    names: Collection[str],
    kept: Mapping[str, int],
    used: Collection[int],
    free: Iterable[int],
    spent: Callable[[str], Conflict],
    declared: Mapping[str, int] = MappingProxyType({}),
) -> dict[str, int]:
    """A number for each name: the declared one, else the one it has, else the first that is free.

    used: by others. spent: the error for a name that gets none, which is raised. Deterministic.
    """
    found, taken = dict(declared), {*used, *declared.values()}
    for name in names:
        if name not in found and name in kept and kept[name] not in taken:
            found[name] = kept[name]
            taken.add(kept[name])
    left = (number for number in free if number not in taken)
    for name in names:
        if name not in found:
            number = next(left, None)
            if number is None:
                raise spent(name)
            found[name] = number
    return {name: found[name] for name in names}


def allocate_tags(topology: Topology, kept: Mapping[str, int]) -> dict[str, int]:
    """Allocate a VLAN tag for each network: the declared one, else the present one, else the lowest free one.

    Deterministic. Raises Conflict where all 4094 tags are taken.
    """

    def spent(name: str) -> Conflict:
        return Conflict(
            f"no VLAN tag is left for network '{name}'",
            "remove a network, because a topology can have at most 4094 networks",
        )

    declared = {name: net.vlan for name, net in topology.networks.items() if net.vlan is not None}
    return _numbers(topology.networks, kept, (), range(VLAN_MIN, VLAN_MAX + 1), spent, declared)


EVERYWHERE = "*"
"""The host of claims that hold on all hosts."""

ZONES = range(1, 0x10000)
"""Conntrack zones have 16 bits, and zone 0 is what other software uses."""


def allocate_zones(
    topology: Topology, kept: Mapping[str, int], taken: Collection[tuple[str, int]]
) -> dict[str, int]:
    """Allocate a conntrack zone for each endpoint with ACLs and router with NAT: the present or a free one.

    Zones freed by this change are given out only where no other is left: their connections end later.
    taken: (host, zone) of other topologies; the host as in `placement`. All datapaths of a host share a
    connection table. Deterministic. Raises Conflict where all 65535 zones of a host are taken.
    """
    ends = defaultdict[str, list[str]](list)
    for end, host in _zoned(topology):
        ends[host].append(end)
    used = defaultdict[str, set[int]](set)
    for host, zone in taken:
        used[host].add(zone)
    zones = dict[str, int]()
    if ends[EVERYWHERE]:
        staying = {kept[end] for host in ends if host != EVERYWHERE for end in ends[host] if end in kept}
        zones |= _zones(ends[EVERYWHERE], kept, staying.union(*used.values()))
    moving = used[EVERYWHERE] | set(zones.values())
    for host in ends.keys() - {EVERYWHERE}:
        zones |= _zones(ends[host], kept, used[host] | moving)
    routers = (f"routers/{name}" for name in topology.routers)
    return {end: zones[end] for end in (*topology.endpoints(), *routers) if end in zones}


def _zoned(topology: Topology) -> Iterable[tuple[str, str]]:
    """Endpoints with ACLs, and the host of their zone: those that may migrate have one for all hosts.

    So has a router with NAT, 'routers/NAME'.
    """
    places = placement(topology)
    for end, interface in topology.endpoints().items():
        node = split_end(end)[0]
        if interface.acls:
            moves = topology.hosts and may_move(topology.nodes[node])
            yield end, EVERYWHERE if moves else places.get(node, HOME)
    for name, router in topology.routers.items():
        if router.outside is not None:
            yield f"routers/{name}", EVERYWHERE


def _zones(ends: Sequence[str], kept: Mapping[str, int], used: Collection[int]) -> dict[str, int]:
    """Allocate zones for the endpoints of one host."""

    def spent(end: str) -> Conflict:
        return Conflict(
            f"no conntrack zone is left for interface '{end}'",
            "use ACLs on at most 65535 interfaces of each host",
        )

    freed = {zone for zone in kept.values() if zone in ZONES}
    free = chain((zone for zone in ZONES if zone not in freed), sorted(freed))
    return _numbers(ends, {end: zone for end, zone in kept.items() if zone in ZONES}, used, free, spent)


def allocate_vnis(topology: Topology, kept: Mapping[str, int], taken: Collection[int]) -> dict[str, int]:
    """Allocate a VNI for each network of a topology with hosts: the declared, present or lowest free one.

    taken: those of other topologies, for tunnels of all of them may meet in one datapath.
    Deterministic. Raises Conflict where all 16,777,215 are taken.
    """
    if not topology.hosts:
        return {}

    def spent(name: str) -> Conflict:
        return Conflict(f"no VNI is left for network '{name}'", "destroy a topology that you no longer use")

    declared = {name: network.vni for name, network in topology.networks.items() if network.vni is not None}
    return _numbers(topology.networks, kept, taken, range(VNI_MIN, VNI_MAX + 1), spent, declared)


def allocate_meters(topology: Topology, kept: Mapping[str, int]) -> dict[str, int]:
    """Allocate a meter number for each endpoint and uplink with limits: the present or the lowest free one.

    Numbers are kept, so that adding or removing an endpoint leaves other meters alone. Deterministic.
    Raises Conflict where all are taken.
    """

    def spent(end: str) -> Conflict:
        return Conflict(
            f"no meter is left for the rate limits of endpoint '{end}'",
            f"set rate limits on at most {len(NUMBERS)} interfaces and uplinks of each topology",
        )

    return _numbers(topology.limited(), kept, (), NUMBERS, spent)


def allocate_rules(topology: Topology, stored: Stored | None) -> dict[str, tuple[int, ...]]:
    """Allocate the sequence numbers of each ACL's rules, which keep theirs as far as possible."""
    if stored is None:
        return allocate_places(topology.acls, {}, {})
    return allocate_places(topology.acls, stored.topology.acls, stored.places)


class Claimed(NamedTuple):
    """A resource that a topology claims. host: as in `placement`, or EVERYWHERE."""

    host: str
    what: str
    entity: str


def taken_zones(intent: Intent, but: str, home: str) -> set[tuple[str, int]]:
    """(host, conntrack zone) of all other topologies. home: the host that the result calls HOME."""
    found = set()
    for stored in intent.values():
        if stored.topology.name != but:
            for end, place in _zoned(stored.topology):
                host = place or stored.home
                found.add((HOME if host == home else host, stored.zones.get(end, 0)))
    return found


def claims(
    topology: Topology, zones: Mapping[str, int] | None = None, vnis: Mapping[str, int] | None = None
) -> Iterable[Claimed]:
    """All claims of a topology: 'dev:NAME', 'netns:NAME', 'vif:DOMAIN/MAC', 'zone:N', 'vni:N', and more.

    Remote bridges claim 'openflow:ENDPOINT', tunnels 'vxlan:PORT' or 'geneve:PORT', which one bridge of a
    host has. A network in libvirt claims its name there, 'libvirt:NAME'.
    """
    places = placement(topology)
    for name, node in topology.nodes.items():
        if isinstance(node, Spanning):
            continue
        for what in _devices(name, node):
            yield Claimed(places.get(name, HOME), what, f"nodes/{name}")
    for place, switch in remote_switches(topology).items():
        for bridge, session in switch.sessions.items():
            # The switch's daemon tells its bridges apart by their names.
            yield Claimed(switch.manager, f"dev:{bridge}", f"nodes/{bridge}")
            yield Claimed(place, f"openflow:{session}", f"nodes/{bridge}")
    for end, place in _zoned(topology):
        if zones and end in zones:
            entity = end if end.startswith("routers/") else f"interfaces/{end}"
            yield Claimed(place, f"zone:{zones[end]}", entity)
    for network, vni in (vnis or {}).items():
        yield Claimed(EVERYWHERE, f"vni:{vni}", f"networks/{network}")
    for network, name in libvirt_names(topology).items():
        for host in topology.hosts or (HOME,):
            yield Claimed(host, f"libvirt:{name}", f"networks/{network}")
    for bridge, kind, port in sorted({(end.bridge, end.kind, end.port) for end in tunnel_ends(topology)}):
        yield Claimed(places.get(bridge, HOME), f"{kind}:{port}", f"nodes/{bridge}")


def underlays(topology: Topology) -> Iterable[Claimed]:
    """Underlay devices, 'dev:NAME': several topologies may share one, but only for tunnels."""
    for name, host in topology.hosts.items():
        if host.underlay is not None:
            yield Claimed(name, f"dev:{host.underlay}", f"hosts/{name}")


def _devices(name: str, node: Node) -> Iterable[str]:
    if isinstance(node, Uplink):
        yield from (f"dev:{device}" for device in node.interfaces)
    elif isinstance(node, Namespace):
        yield f"netns:{name}"
    elif isinstance(node, Vm):
        for mac in node.nics:
            yield f"vif:{node.domain}/{mac}"
    else:
        yield f"dev:{name}"
