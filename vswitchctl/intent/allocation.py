"""Allocate VLAN tags, conntrack zones, VNIs and meter numbers, and list the resources of a topology."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from itertools import chain
from types import MappingProxyType
from typing import NamedTuple

from vswitchctl.errors import Conflict
from vswitchctl.intent.rule_places import allocate_rule_numbers
from vswitchctl.model.document.placement import HOME, placement, remote_switches, tunnel_ends
from vswitchctl.model.meter import NUMBERS
from vswitchctl.model.state.intent import Intent, Stored, zone_entity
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


def _allocate_numbers(
    names: Collection[str],
    kept: Mapping[str, int],
    used: Collection[int],
    free: Iterable[int],
    spent: Callable[[str], Conflict],
    declared: Mapping[str, int] = MappingProxyType({}),
) -> dict[str, int]:
    """Assign a unique number, such as a VLAN tag or VNI, to each name.

    The result is deterministic. The order of preference is:

    1. The number that the topology file sets (`declared`).
    2. The number that the name already has (`kept`).
    3. The first available number in `free`.

    Choices 2 and 3 skip the numbers in `used`. If no number is left, raise the error `spent(name)`.
    """
    numbers, taken = dict(declared), {*used, *declared.values()}
    for name in names:
        if name not in numbers and name in kept and kept[name] not in taken:
            numbers[name] = kept[name]
            taken.add(kept[name])
    available = (number for number in free if number not in taken)
    for name in names:
        if name not in numbers:
            number = next(available, None)
            if number is None:
                raise spent(name)
            numbers[name] = number
    return {name: numbers[name] for name in names}


def allocate_tags(topology: Topology, kept: Mapping[str, int]) -> dict[str, int]:
    """Allocate a VLAN tag for each network, or raise Conflict if all 4094 tags are in use.

    The order of preference is the declared tag, the current tag (`kept`), and the lowest free tag.
    """

    def spent(name: str) -> Conflict:
        return Conflict(
            f"no VLAN tag is left for network '{name}'",
            "remove a network, because a topology can have at most 4094 networks",
        )

    declared = {name: net.vlan for name, net in topology.networks.items() if net.vlan is not None}
    return _allocate_numbers(topology.networks, kept, (), range(VLAN_MIN, VLAN_MAX + 1), spent, declared)


EVERYWHERE = "*"
"""This placeholder replaces the host name if a resource is reserved on all hosts."""

ZONES = range(1, 0x10000)
"""Conntrack zones are 16-bit numbers. Zone 0 is excluded because other software uses it."""


def allocate_zones(
    topology: Topology, kept: Mapping[str, int], taken: Collection[tuple[str, int]]
) -> dict[str, int]:
    """Allocate a conntrack zone for each interface with ACLs and for each router with NAT.

    Keep the current zones (`kept`) if possible. Avoid the zones of other topologies (`taken`), because a host
    has only one conntrack table. Use newly freed zones last, because they still hold old connections.

    Raise Conflict if all 65535 zones of a host are in use.
    """
    users_by_host = defaultdict[str, list[str]](list)
    for user, host in _zone_users(topology):
        users_by_host[host].append(user)
    used = defaultdict[str, set[int]](set)
    for host, zone in taken:
        used[host].add(zone)
    zones = dict[str, int]()
    if users_by_host[EVERYWHERE]:
        local_zones = {
            kept[user]
            for host in users_by_host
            if host != EVERYWHERE
            for user in users_by_host[host]
            if user in kept
        }
        zones |= _allocate_host_zones(users_by_host[EVERYWHERE], kept, local_zones.union(*used.values()))
    global_zones = used[EVERYWHERE] | set(zones.values())
    for host in users_by_host.keys() - {EVERYWHERE}:
        zones |= _allocate_host_zones(users_by_host[host], kept, used[host] | global_zones)
    routers = (f"routers/{name}" for name in topology.routers)
    return {user: zones[user] for user in (*topology.endpoints(), *routers) if user in zones}


def _zone_users(topology: Topology) -> Iterable[tuple[str, str]]:
    """Yield (name, host) for each interface or router that needs a conntrack zone.

    The host is EVERYWHERE for NAT routers and migratable VMs, which need the same zone on all hosts.
    """
    places = placement(topology)
    for end, interface in topology.endpoints().items():
        node = split_end(end)[0]
        if interface.acls:
            can_migrate = topology.hosts and may_move(topology.nodes[node])
            yield end, EVERYWHERE if can_migrate else places.get(node, HOME)
    for name, router in topology.routers.items():
        if router.outside is not None:
            yield f"routers/{name}", EVERYWHERE


def _allocate_host_zones(
    ends: Sequence[str], kept: Mapping[str, int], used: Collection[int]
) -> dict[str, int]:
    """Allocate conntrack zones for the interfaces of one host."""

    def spent(end: str) -> Conflict:
        return Conflict(
            f"no conntrack zone is left for interface '{end}'",
            "use ACLs on at most 65535 interfaces of each host",
        )

    freed = {zone for zone in kept.values() if zone in ZONES}
    free = chain((zone for zone in ZONES if zone not in freed), sorted(freed))
    return _allocate_numbers(
        ends, {end: zone for end, zone in kept.items() if zone in ZONES}, used, free, spent
    )


def allocate_vnis(topology: Topology, kept: Mapping[str, int], taken: Collection[int]) -> dict[str, int]:
    """Allocate a VNI for each network of a multi-host topology, or raise Conflict if none is free.

    Declared and current VNIs are preferred. The VNIs of other topologies (`taken`) are avoided, because
    topologies may share a datapath.
    """
    if not topology.hosts:
        return {}

    def spent(name: str) -> Conflict:
        return Conflict(f"no VNI is left for network '{name}'", "destroy a topology that you no longer use")

    declared = {name: network.vni for name, network in topology.networks.items() if network.vni is not None}
    return _allocate_numbers(topology.networks, kept, taken, range(VNI_MIN, VNI_MAX + 1), spent, declared)


def allocate_meters(topology: Topology, kept: Mapping[str, int]) -> dict[str, int]:
    """Allocate a meter number for each interface and uplink that has rate limits.

    Existing meters keep their numbers, and new meters get the lowest free numbers. Raise Conflict if no
    number is free.
    """

    def spent(end: str) -> Conflict:
        return Conflict(
            f"no meter is left for the rate limits of endpoint '{end}'",
            f"set rate limits on at most {len(NUMBERS)} interfaces and uplinks of each topology",
        )

    return _allocate_numbers(topology.limited(), kept, (), NUMBERS, spent)


def allocate_rules(topology: Topology, stored: Stored | None) -> dict[str, tuple[int, ...]]:
    """Allocate a sequence number for each ACL rule. Existing rules keep their numbers if possible."""
    if stored is None:
        return allocate_rule_numbers(topology.acls, {}, {})
    return allocate_rule_numbers(topology.acls, stored.topology.acls, stored.places)


class ResourceClaim(NamedTuple):
    """A resource that a topology reserves on a host, such as a device name.

    `host` is a host name, HOME (the topology's default host) or EVERYWHERE (all hosts).
    """

    host: str
    what: str
    entity: str


def taken_zones(intent: Intent, but: str, home: str) -> set[tuple[str, int]]:
    """Return the (host, conntrack zone) pairs of all topologies except the topology named `but`.

    In the result, the constant HOME replaces the host name `home`.
    """
    zones = set()
    for stored in intent.values():
        if stored.topology.name != but:
            for end, place in _zone_users(stored.topology):
                host = place or stored.home
                zones.add((HOME if host == home else host, stored.zones.get(end, 0)))
    return zones


def claims(
    topology: Topology,
    zones: Mapping[str, int] | None = None,
    vnis: Mapping[str, int] | None = None,
    *,
    with_vms: bool = True,
) -> Iterable[ResourceClaim]:
    """Yield all resources that a topology reserves for its exclusive use.

    Examples are devices ('dev:NAME'), conntrack zones ('zone:N') and tunnel UDP ports ('vxlan:PORT').
    The NICs of VMs are left out if `with_vms` is false.
    """
    places = placement(topology)
    for name, node in topology.nodes.items():
        if not with_vms if type(node) is Vm else isinstance(node, Spanning):
            continue
        for resource in _node_resources(name, node):
            yield ResourceClaim(places.get(name, HOME), resource, f"nodes/{name}")
    for place, switch in remote_switches(topology).items():
        for bridge, session in switch.sessions.items():
            # Reserve a remote bridge's name on the host that controls it, to prevent name clashes there.
            yield ResourceClaim(switch.manager, f"dev:{bridge}", f"nodes/{bridge}")
            yield ResourceClaim(place, f"openflow:{session}", f"nodes/{bridge}")
    for end, place in _zone_users(topology) if zones else ():
        if zones and end in zones:
            yield ResourceClaim(place, f"zone:{zones[end]}", zone_entity(end))
    for network, vni in (vnis or {}).items():
        yield ResourceClaim(EVERYWHERE, f"vni:{vni}", f"networks/{network}")
    for network, name in libvirt_names(topology).items():
        for host in topology.hosts or (HOME,):
            yield ResourceClaim(host, f"libvirt:{name}", f"networks/{network}")
    for bridge, kind, port in sorted({(end.bridge, end.kind, end.port) for end in tunnel_ends(topology)}):
        yield ResourceClaim(places.get(bridge, HOME), f"{kind}:{port}", f"nodes/{bridge}")


def underlay_claims(topology: Topology) -> Iterable[ResourceClaim]:
    """Yield a reservation for each host's underlay device, which carries the tunnel traffic.

    Several topologies may reserve the same device, as long as they all use it only for tunnels.
    """
    for name, host in topology.hosts.items():
        if host.underlay is not None:
            yield ResourceClaim(name, f"dev:{host.underlay}", f"hosts/{name}")


def _node_resources(name: str, node: Node) -> Iterable[str]:
    if isinstance(node, Uplink):
        yield from (f"dev:{device}" for device in node.interfaces)
    elif isinstance(node, Namespace):
        yield f"netns:{name}"
    elif isinstance(node, Vm):
        for mac in node.nics:
            yield f"vif:{node.domain}/{mac}"
    else:
        yield f"dev:{name}"
