"""Find the destination of a traced packet, and the places at which the packet counts as delivered."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from ipaddress import IPv4Address, ip_address
from typing import NamedTuple

from vswitchctl.diagnostics.flows.learned_addresses import is_resolved
from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER, Destination
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.feature_hooks import traced_services
from vswitchctl.diagnostics.tracing.first_hop import group_mac, holding_ends, is_link_local
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.lan_entry import is_for_nat
from vswitchctl.diagnostics.tracing.namespace_state import has_address
from vswitchctl.diagnostics.tracing.nat_targets import find_traced_target
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.document.node_index import interfaces_in
from vswitchctl.model.document.nodes import LinuxBridge, Uplink
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.pipeline.tables import FLOOD, ROUTE
from vswitchctl.topology.queries.dhcp import link_local_address
from vswitchctl.topology.queries.nat import outer_owner
from vswitchctl.topology.queries.owned_subnets import owns
from vswitchctl.topology.queries.routing import find_router, is_routed, router_of, routes_to_outside
from vswitchctl.topology.queries.virtual_ips import possible_holders
from vswitchctl.topology.resolved.nat import list_holders


class Addressee(NamedTuple):
    """The endpoint that a request names, or else the `holders` that can have the `virtual_ip` it names."""

    endpoint: Sender | None
    virtual_ip: str = ""
    holders: frozenset[str] = frozenset()


def find_addressee(hosts: Hosts, source: Sender, request: TraceRequest, headers: Headers) -> Addressee:
    """Find the destination by its name, or among the NAT addresses and in the source's networks."""
    text = request.to or headers.get("nw_dst") or headers.get("ipv6_dst", "")
    address = address_of(text)
    if not address:
        return Addressee(None if request.to is None else hosts.find_endpoint(text))
    topology = source.topology
    target = find_traced_target(hosts, source, address, request, headers)
    if target and target.end:
        endpoint: Sender | None = hosts.find_endpoint(f"{topology.name}/{target.end}")
    else:
        endpoint = _find_by_address(hosts, source, address)
    if target and not target.end:
        virtual_ip = str(IPv4Address(target.address))
        router = topology.routers[outer_owner(topology, address) or ""]
        ends: Iterable[str] = list_holders(topology, router, target)
    else:
        virtual_ip = address
        ends = _list_routed_holders(source, address) if request.to else ()
    holders = _locate_holders(hosts, source, ends)
    # Only the trace can show which endpoint holds a virtual IP now.
    return Addressee(None, virtual_ip, holders) if holders else Addressee(endpoint)


def aim_through_outside(hosts: Hosts, source: Sender, request: TraceRequest) -> TraceRequest:
    """Replace a name with its IPv6 address if only the outside can connect the two routers.

    IPv6 is not translated, so the name of another tenant's endpoint stands for an address that is reachable.
    """
    uses_ipv6 = request.version == 6 or (not request.version and not source.addresses(4))
    if not request.to or address_of(request.to) or not source.is_endpoint or not uses_ipv6:
        return request
    to = hosts.find_endpoint(request.to)
    if goal_of(source, to).apart and _is_routed_outside(source) and _is_routed_outside(to):
        return request.model_copy(update={"to": to.addresses(6)[0]})
    return request


def _is_routed_outside(end: Sender) -> bool:
    router = find_router(end.topology, end.network)
    return bool(router and end.addresses(6) and routes_to_outside(end.topology, router, 6))


def choose_goal(source: Sender, addressee: Addressee, request: TraceRequest, packet: Packet) -> Destination:
    """Return where a request must arrive."""
    if addressee.holders:
        return Destination(addressee.holders, end=True, floating=addressee.virtual_ip)
    if request.to is None or group_mac(source, address_of(request.to)):
        return ANY_RECEIVER
    goal = goal_of(source, addressee.endpoint)
    # NAT connects networks that no router connects.
    return goal._replace(apart="") if is_for_nat(source, packet) else goal


def goal_of(source: Sender, to: Sender | None) -> Destination:
    """Return where a traced packet must arrive to count as delivered.

    If the destination is a known endpoint, the packet must reach that endpoint or its Linux bridge.
    Otherwise, reaching an uplink or a Linux bridge is enough.
    """
    if to is not None:
        router = find_router(source.topology, source.network)
        same_router = (
            to.topology.name == source.topology.name
            and router is not None
            and to.network in (*router.networks, router.outside)
        )
        apart = "" if source.shares_network(to) or same_router else f"network {to.network}"
        return Destination(frozenset({to.via or to.end}), end=True, apart=apart)
    nodes = source.topology.nodes.items()
    return Destination(frozenset(name for name, node in nodes if isinstance(node, Uplink | LinuxBridge)))


def narrow_goal(
    hosts: Hosts, walk: Walk, source: Sender, goal: Destination, address: str
) -> tuple[Destination, str]:
    """Decide where a packet must arrive to count as delivered, given only its destination IP.

    For example, the packet may have to reach an uplink or the next hop of a route. The result also includes a
    display name for the destination.
    """
    if any(service.endpoint(source.network) in walk.reached for service in traced_services()):
        return ANY_RECEIVER, address
    end = _find_taker(hosts, walk, source, address)
    if end:
        return Destination(frozenset({end})), end
    next_hops = set(filter(source.topology.interface, walk.reached)) - {source.end}
    flooded = walk.passes(FLOOD) and len(walk.reached) > 1
    if walk.passes(ROUTE) and next_hops and not flooded and goal.wanted.isdisjoint(walk.reached):
        return Destination(frozenset(next_hops), is_next_hop=True), address
    return goal, address


def _find_taker(hosts: Hosts, walk: Walk, source: Sender, address: str) -> str:
    """Return the endpoint that takes a packet for `address`, if only the path can reveal it, or else ''.

    The flows of a controller can give the packet an endpoint's address, as a load balancer does, and a
    namespace can have undeclared addresses. The packet may also have passed NAT, or be an IPv6 packet from an
    uplink, which a router does not translate.
    """
    topology = source.topology
    has_passed_router = walk.passes(ROUTE)
    for end, fields in walk.arrived.items():
        interface = topology.interface(end)
        if interface is None or end == source.end or not address_of(address):
            continue
        _, arrived_for = Packet(fields).addresses
        if walk.reached[end] in walk.controlled and arrived_for in interface.bare_ips:
            return end
        is_addressed = not has_passed_router and fields.get("dl_dst") == topology.endpoint_mac(end)
        if is_addressed and has_address(hosts, topology, end, arrived_for):
            return end
    if not walk.translations and source.is_endpoint:
        return ""
    version = 4 if walk.translations else 6
    for end in walk.reached:
        interface = topology.interface(end)
        if interface is None or not address_of(address) or ip_address(address).version != version:
            continue
        if address in interface.bare_ips or owns(topology, interface, address):
            return end
    return ""


def _find_by_address(hosts: Hosts, source: Sender, address: str) -> Sender | None:
    """Return the connected endpoint that has an address in a network that the source can reach."""
    topology = source.topology
    holders = holding_ends(topology, address)
    ends = [holders.get(network) for network in (source.network, *other_networks_of_router(source))]
    if is_link_local(address):
        on_link = interfaces_in(topology, source.network)
        ends += [
            end for end in on_link if address_of(link_local_address(topology.endpoint_mac(end))) == address
        ]
    for end in filter(None, ends):
        with suppress(UserError):  # Skip an endpoint that is currently disconnected.
            return hosts.find_endpoint(f"{topology.name}/{end}")
    return None


def _list_routed_holders(source: Sender, address: str) -> Iterator[str]:
    """Yield the endpoints that share an address in the other networks of the sender's router."""
    for network in other_networks_of_router(source):
        if not is_routed(source.topology.networks[network], address):
            continue  # `allowed` may list any prefix, but the router seeks a holder only within the subnets.
        if not is_resolved(source.topology, network, address):  # Other machines could have it too.
            yield from possible_holders(source.topology, network, address)


def _locate_holders(hosts: Hosts, source: Sender, ends: Iterable[str]) -> frozenset[str]:
    """Return the holders of a virtual IP. An endpoint on a Linux bridge is represented by that bridge."""
    holders = set[str]()
    for end in ends:
        receiver = end
        # If the lookup fails, for example because a host is down, use the endpoint's own name.
        with suppress(UserError, Unreachable):
            receiver = hosts.find_endpoint(f"{source.topology.name}/{end}").via or end
        holders.add(receiver)
    return frozenset(holders)


def other_networks_of_router(source: Sender) -> list[str]:
    """Return the networks of the sender's router, except the sender's own network."""
    routers = router_of(source.topology)
    own_router = routers.get(source.network)
    return [name for name, router in routers.items() if router == own_router and name != source.network]
