"""Find what the model in `reachability/` has before a change, but not after it.

These losses decide no connection. They say which ones to ask the model about first, which ones are in doubt
if it cannot answer, and which interfaces may lose connections that nothing tracks.
"""

from collections import defaultdict
from collections.abc import Iterator
from operator import attrgetter

from vswitchctl.changes.rewiring import Rewiring
from vswitchctl.features.conntrack.open_connections import OpenConnection
from vswitchctl.features.conntrack.revoked_connections import Acls, find_tightened_zones
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.addresses import (
    EVERY_ADDRESS,
    parse_address,
    single_addresses,
    subnets,
    version_of,
)
from vswitchctl.reachability.attachments import DETACHED, list_attachments
from vswitchctl.reachability.narrowing import Narrowing, RuleComparison
from vswitchctl.reachability.outside import guarded_addresses, uplinks
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.routers import router_models
from vswitchctl.reachability.services import services
from vswitchctl.reachability.stations import declared_addresses, declared_stations
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.queries.number_holders import filtered_interfaces
from vswitchctl.topology.queries.routing import find_router, networks_of
from vswitchctl.topology.queries.through_host import find_exits
from vswitchctl.topology.resolved.endpoints import endpoints_of, resolve_end
from vswitchctl.topology.resolved.nat import find_nat_entry, find_nat_receivers

_POLICY = attrgetter("acls", "groups", "networks", "routers")
_LAYOUT = attrgetter("hosts", "networks", "routers", "nodes")


class Losses:
    """The losses of a change. Even an addition has some if it attracts packets that used to go elsewhere.

    - `rules` has the interfaces whose ACLs allow less.
    - `sources` has the addresses that port security takes from an interface.
    - `macs` has the addresses that an interface may send from with fewer MAC addresses.
    - `destinations` has those that an interface loses, perhaps to another interface of its node.
    - `peers` has the addresses that each network no longer finds at the same place.
    - `contested` has the addresses that each network may find at a second interface.
    """

    def __init__(self, rewiring: Rewiring) -> None:
        self._rewiring = rewiring
        self.rules = dict(_compare_rules(rewiring))
        self.sources: dict[str, Ranges] = {}
        self.macs: dict[str, Ranges] = {}
        self.destinations: dict[str, Ranges] = {}
        self.peers: dict[str, Ranges] = {}
        self.contested: dict[str, Ranges] = {}
        if _LAYOUT(rewiring.old) == _LAYOUT(rewiring.new) or not rewiring.new.networks:
            return
        moved = list(_list_claimed(rewiring.old, rewiring.new))
        if not rewiring.is_unchanged:
            moved += self._compare_interfaces()
            moved += _list_rerouted(rewiring)
        self.peers = _spread_over_routers(rewiring.old, moved)
        self.contested = _spread_over_routers(rewiring.old, list(_list_contested(rewiring)))

    @property
    def are_beyond_rules(self) -> bool:
        return bool(self.sources or self.macs or self.destinations or self.peers or self.contested)

    def _compare_interfaces(self) -> list[tuple[str, Ranges]]:
        """Record the losses of each interface. Return the addresses of the machines behind it that lose."""
        rewiring = self._rewiring
        before = {station.name: station for station in declared_stations(rewiring.old)}
        after = {station.name: station for station in declared_stations(rewiring.new)}
        behind = []
        for end in rewiring.touched:
            successor = after.get(rewiring.successor(end) or "")
            if successor is None:
                continue
            port = before[end].port
            declared = declared_addresses(rewiring.new)[successor.port.network]
            disowned = before[end].owned - successor.addresses
            if lost := ((port.forged - declared) | disowned) - successor.port.forged:
                self.sources[end] = lost
                behind.append((port.network, lost & (port.accepted | disowned)))
            if lost := _list_losing_macs(rewiring, end):
                self.macs[end] = lost
            node = resolve_end(rewiring.new, successor.name).node_name
            if len(list(endpoints_of(rewiring.new, node))) > 1:
                lost = _list_destinations(rewiring.old, end) - _list_destinations(
                    rewiring.new, successor.name
                )
                if lost:
                    self.destinations[end] = lost
        return behind

    def list_untracked(self) -> Iterator[str]:
        """Yield the interfaces that may lose a connection without a conntrack entry."""
        yield from (end for end, narrowing in self.rules.items() if narrowing.loses_untracked)
        yield from (*self.sources, *self.macs)
        routers = {
            network: router for router in router_models(self._rewiring.old) for network in router.networks
        }
        for end, lost in self.destinations.items():
            router = routers.get(self._rewiring.interfaces[end].network)
            if router and lost & Ranges.union(map(router.routed_into, router.networks)):
                yield end

    def concern(self, connection: OpenConnection) -> bool:
        """Check whether a connection has an address, or replies, that one of its interfaces loses."""
        for end, own, peer in connection.list_sides():
            lost_peers = self.peers.get(self._rewiring.interfaces[end].network, NOTHING)
            if parse_address(own) in self.sources.get(end, NOTHING) or parse_address(peer) in lost_peers:
                return True
        return self.may_switch_interface(connection) or self._may_drop_replies(connection)

    def may_switch_interface(self, connection: OpenConnection) -> bool:
        sides = connection.list_sides()
        return any(parse_address(peer) in self.destinations.get(end, NOTHING) for end, _, peer in sides)

    def may_lose_mac(self, connection: OpenConnection) -> bool:
        """Check whether an end may send with a MAC address that is no longer allowed for its address."""
        sides = connection.list_sides()
        return any(parse_address(own) in self.macs.get(end, NOTHING) for end, own, _ in sides)

    def may_lose_address(self, connection: OpenConnection) -> bool:
        """Check whether an address gets a second owner. The model lets both of them receive its packets."""
        for end, own, peer in connection.list_sides():
            contested = self.contested.get(self._rewiring.interfaces[end].network, NOTHING)
            if parse_address(own) in contested or parse_address(peer) in contested:
                return True
        return False

    def _may_drop_replies(self, connection: OpenConnection) -> bool:
        reply = connection.entry.reply
        for end, _, peer in connection.list_sides() if connection.is_answered else ():
            narrowing = self.rules.get(end)
            if narrowing is None or not narrowing.dropped:
                continue
            seen_peers = map(parse_address, (peer, reply.source, reply.destination))
            version = version_of(parse_address(peer))
            service = services(connection.sockets.protocol, [connection.sockets.source_port], version)
            if service & narrowing.dropped and any(address in narrowing.peers for address in seen_peers):
                return True
        return False

    def may_deny_client(self, connection: OpenConnection) -> bool:
        """Check whether a target of the connection's NAT entry begins to deny some senders by name."""
        if not self.rules or not connection.is_forwarded:
            return False
        asked = connection.entry.original
        protocol = connection.sockets.protocol
        entry = find_nat_entry(self._rewiring.new, asked.destination, protocol, asked.destination_port)
        narrowings = (self.rules.get(receiver.end) for receiver in (entry.receivers if entry else ()))
        return any(narrowing and narrowing.denies_senders for narrowing in narrowings)


def _compare_rules(rewiring: Rewiring) -> Iterator[tuple[str, Narrowing]]:
    candidates = _find_candidates(rewiring)
    if not candidates:
        return
    comparison = RuleComparison(rewiring.old, rewiring.new)
    for acls, ends in candidates.items():
        narrowing = comparison.compare(*acls)
        if narrowing._replace(denies_senders=False) != Narrowing():
            yield from ((end, narrowing) for end in ends)
        elif narrowing.denies_senders:
            yield from ((end, narrowing) for end in find_nat_receivers(rewiring.new).intersection(ends))


def _find_candidates(rewiring: Rewiring) -> dict[tuple[Acls, Acls], list[str]]:
    """Return the interfaces whose rules may differ, by their ACLs before and after the change."""
    if rewiring.is_unchanged and _POLICY(rewiring.old) == _POLICY(rewiring.new):
        return {}
    # `find_tightened_zones` identifies interfaces by zone, for which any unique number serves here.
    zones = defaultdict[Acls, dict[int, str]](dict)
    changes = {}
    for number, (end, filtered) in enumerate(filtered_interfaces(rewiring.new).items()):
        former = rewiring.old.interface(end)
        acls = filtered.interface.enforced_acls
        if acls and former is not None:
            zones[acls][number] = end
            changes[end] = former.enforced_acls, acls
    return group_by(find_tightened_zones(rewiring.old, rewiring.new, zones).values(), changes.__getitem__)


def _list_losing_macs(rewiring: Rewiring, end: str) -> Ranges:
    """Return a loss that the model does not know, because its packets have no MAC addresses."""
    old = rewiring.interfaces[end]
    new = rewiring.settings_after(end)
    if new is None or not new.port_security:
        return NOTHING
    if not old.port_security:
        return EVERY_ADDRESS - single_addresses(old.ip)
    if not old.allowed:
        return NOTHING
    before = _list_sources_by_mac(old, rewiring.old.endpoint_mac(end))
    after = _list_sources_by_mac(new, rewiring.new.endpoint_mac(rewiring.successor(end) or end))
    lost = Ranges.union(addresses - after.get(mac, NOTHING) for mac, addresses in before.items())
    return lost & Ranges.union(after.values())


def _list_sources_by_mac(interface: Interface, own_mac: str) -> dict[str | None, Ranges]:
    """Return the addresses that port security allows. None stands for the interface's own MAC address."""
    own = single_addresses(interface.ip) if interface.ip else EVERY_ADDRESS
    sources: dict[str | None, Ranges] = {None: own}
    for pair in interface.allowed:
        mac = None if pair.mac == own_mac else pair.mac
        sources[mac] = sources.get(mac, NOTHING) | (subnets([pair.ip]) if pair.ip else own)
    return sources


def _list_contested(rewiring: Rewiring) -> Iterator[tuple[str, Ranges]]:
    """Yield the newly declared addresses that another interface of each network may be using already."""
    interfaces = rewiring.interfaces
    open_ends = (end for end, interface in interfaces.items() if _list_further_addresses(interface))
    for network, ends in group_by(open_ends, lambda end: interfaces[end].network).items():
        declared = declared_addresses(rewiring.new).get(rewiring.network_after(network), NOTHING)
        added = declared - declared_addresses(rewiring.old)[network]
        if not added:
            continue
        usable = Ranges.union(_list_further_addresses(interfaces[end]) for end in ends)
        # Such an interface usually declares the address that it has used.
        successors = filter(None, map(rewiring.settings_after, ends))
        kept = single_addresses(text for successor in successors for text in successor.ip)
        yield network, (added & usable) - kept


def _list_further_addresses(interface: Interface) -> Ranges:
    if not interface.port_security or not interface.ip:
        return EVERY_ADDRESS
    return subnets(pair.ip for pair in interface.allowed if pair.ip) if interface.allowed else NOTHING


def _list_destinations(topology: Topology, end: str) -> Ranges:
    routes = list_attachments(topology).get(end, DETACHED).routes
    return routes.on_link | routes.by_gateway | routes.by_others


def _list_claimed(old: Topology, new: Topology) -> Iterator[tuple[str, Ranges]]:
    """Yield the addresses behind each uplink that the topology or the guard of an exit now takes."""
    for lan in uplinks(old).keys() & new.networks.keys():
        yield lan, declared_addresses(new)[lan] - declared_addresses(old)[lan]
    for found in find_exits(old):
        yield old.routers[found.router].outside or "", guarded_addresses(new) - guarded_addresses(old)


def _list_rerouted(rewiring: Rewiring) -> Iterator[tuple[str, Ranges]]:
    """Yield the destinations that a router no longer sends into each network."""
    successors = {router.name: router for router in router_models(rewiring.new)}
    for router in router_models(rewiring.old):
        successor = successors.get(rewiring.router_after(router.name) or "")
        for network, destinations in router.by_network.items():
            if successor is not None and network not in rewiring.removed_leaves:
                yield network, destinations - successor.routed_into(rewiring.network_after(network))


def _spread_over_routers(topology: Topology, moved: list[tuple[str, Ranges]]) -> dict[str, Ranges]:
    """Give each network the addresses that have moved in it, or in another network of its router."""
    by_network = group_by((entry for entry in moved if entry[1]), lambda entry: entry[0])
    spread = {}
    for network in topology.networks if by_network else ():
        router = find_router(topology, network)
        reached = networks_of(router) if router else [network]
        addresses = Ranges.union(some for name in reached for _, some in by_network.get(name, ()))
        if addresses:
            spread[network] = addresses
    return spread
