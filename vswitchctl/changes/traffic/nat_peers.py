"""Find the groups that look alike from behind another NAT router in the same outside network.

Tenants that share an outside network reach each other's floating IPs and port forwards, which makes a pair
of every two groups. Most senders differ only in their NAT address, however, and most receivers treat all NAT
addresses alike. One comparison with such a receiver then serves for all senders that have the same signature.
"""

from collections.abc import Hashable, Iterator, Mapping
from typing import NamedTuple

from vswitchctl.changes.traffic.groups import Group, GroupState
from vswitchctl.model.derived import GRAPH, derived
from vswitchctl.model.document.topology import Topology
from vswitchctl.reachability.addresses import VERSIONS
from vswitchctl.reachability.filters import Remote
from vswitchctl.reachability.packet_sets import PacketSet
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.routers import Hop, RouterModel, router_models
from vswitchctl.reachability.stations import Port
from vswitchctl.reachability.ways import Terminal


class NatPeer(NamedTuple):
    """The outside network of a group, and the number of its signature as a sender."""

    outside: str
    signature: int


def find_nat_peer(group: Group, numbers: dict[Hashable, int]) -> NatPeer | None:
    """Return None unless NAT hides a group in each version. `numbers` gives each signature a number."""
    outsides = {_find_outside(state) for state in group.states}
    outside = outsides.pop()
    if outsides or not outside:
        return None
    signature: list[Hashable] = [group.is_future, group.everyone]
    if group.states[0].members[0].behind != group.stations[0].behind:
        signature.append(group.owned)  # The packets may then have only some of the subnets as sources.
    for state in (group.before, group.after):
        signature.append(state and tuple(_describe_sender(group, state, outside)))
    return NatPeer(outside, numbers.setdefault(tuple(signature), len(numbers)))


@derived(*GRAPH)
def _index_routers(topology: Topology) -> Mapping[str, RouterModel]:
    return {network: router for router in router_models(topology) for network in router.networks}


def _find_outside(state: GroupState) -> str:
    """Return the outside network if only NAT leads to the stations, and they treat all NAT addresses alike.

    Otherwise, return ''.
    """
    site = state.site
    router = _index_routers(site.topology).get(state.port.network)
    if router is None or router.exit or state.port.is_uplink or state.port.hops:
        return ""
    has_routed_prefixes = any(entrance.target is None for entrance in router.entrances)
    has_other_routers = any(
        uplink.port.hops for uplink in site.uplinks if uplink.port.network in router.networks
    )
    if has_routed_prefixes or has_other_routers:
        return ""
    addresses = site.ways.nat_addresses(router.outside)
    routed = state.routes.by_gateway & router.table.get(Hop(router.outside, None), NOTHING)
    if addresses - routed:
        return ""
    for rules in (state.inbound, state.outbound):
        if not rules.is_stateful or len(rules.split(Remote(addresses))) != 1:
            return ""
    return router.outside


def _describe_sender(group: Group, state: GroupState, outside: str) -> Iterator[Hashable]:
    """Yield what the packets to the NAT addresses depend on, with IDs instead of the sender's addresses."""
    site = state.site
    addresses = site.ways.nat_addresses(outside)
    behind = _find_subnets(group)
    yield state.port.serves_dhcp
    yield frozenset(segment for segment in state.routes.segments if segment[0] == outside)
    [piece] = state.outbound.split(Remote(addresses))
    for bits in piece.variants:
        yield state.outbound.verdicts(bits), bits & site.policy.dns_bits
    for way in site.ways.inside(state.terminal, Terminal(Port(outside), addresses)):
        yield way.is_certain
        for sources in (way.sources, way.sources & state.primary & (way.returns_inside or NOTHING)):
            for kind, ids in group.ids_of(state, sources, NOTHING):
                has_all_subnets = bool(behind) and not behind - ids
                yield kind, has_all_subnets, ids - behind if has_all_subnets else ids
            yield None  # This ends the list of IDs.


def _find_subnets(group: Group) -> Ranges:
    """Return the subnets behind a group that NAT can hide."""
    return group.owned & VERSIONS[4]


def with_sources_of(group: Group, packets: PacketSet, former: Group) -> PacketSet:
    """Give the packets of the sender `former` the subnets of `group`, which has the same signature."""
    behind = _find_subnets(former)
    if not behind or behind - packets.sources:
        return packets
    return packets._replace(sources=packets.sources - behind | _find_subnets(group))
