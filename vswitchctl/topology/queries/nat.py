"""Address translation (NAT) as the file declares it: outer networks and addresses, and their targets. Pure.

An outer network is one that routers name as `outside`. Several may, of tenants with the same subnets: there
their addresses decide which router a packet is for.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping
from ipaddress import IPv4Address, ip_interface
from typing import NamedTuple

from vswitchctl.memo import Latest
from vswitchctl.model.document.nat import Forward, Range, pool_range
from vswitchctl.model.topology import EndpointNode, Router, Topology
from vswitchctl.topology.queries.vm_references import named_ends, parse_reference, split_reference_port


class Target(NamedTuple):
    """An interface behind an outer address. port: 0 where packets keep theirs."""

    end: str
    address: int
    port: int = 0


def sharing_routers(topology: Topology) -> Mapping[str, tuple[str, ...]]:
    """Outer network -> the routers that translate addresses to it."""
    return _cached_outer_networks(topology.routers)


def _routers_by_outer_network(routers: Mapping[str, Router]) -> Mapping[str, tuple[str, ...]]:
    found = defaultdict[str, list[str]](list)
    for name, router in routers.items():
        if router.outside is not None:
            found[router.outside].append(name)
    return {network: tuple(names) for network, names in found.items()}


_cached_outer_networks = Latest(_routers_by_outer_network)


def outer_ranges(router: Router) -> Iterator[tuple[Range, str]]:
    """(addresses, the key that declares them) of a router outside; may repeat those of port forwards."""
    if router.nat is not None:
        yield pool_range(router.nat), "nat"
    for address in router.floating:
        yield pool_range(address), "floating"
    for forward in router.forwards:
        if forward.address is not None:
            yield pool_range(forward.address), "forwards"


def outer_addresses(topology: Topology, network: str) -> tuple[tuple[int, int], ...]:
    """(IP version, address) of all routers in an outer network, without its gateway."""
    gateways = {int(IPv4Address(text)) for text in topology.networks[network].gateway if ":" not in text}
    found = {
        address
        for name in sharing_routers(topology).get(network, ())
        for addresses, _ in outer_ranges(topology.routers[name])
        for address in range(addresses.first, addresses.last + 1)
    }
    return tuple((4, address) for address in sorted(found - gateways))


def outer_owner(topology: Topology, address: str) -> str | None:
    """The router that has an outer address."""
    number = int(IPv4Address(address)) if ":" not in address else -1
    for name, router in topology.routers.items():
        if any(number in addresses for addresses, _ in outer_ranges(router)):
            return name
    return None


def behind(topology: Topology, address: str, protocol: str, port: int) -> Target | None:
    """The interface that packets to an outer address go to; of several the first. None where none does."""
    router = topology.routers.get(outer_owner(topology, address) or "")
    if router is None:
        return None
    if address in router.floating:
        return floating_target(topology, router, address)
    number = int(IPv4Address(address))
    for forward in router.forwards:
        first, last = forward.ports
        fits = forward.protocol == protocol and first <= port <= last
        if fits and forward_address(router, forward) == number:
            return next(filter(None, (target(topology, router, text) for text in forward.to)), None)
    return None


def forward_address(router: Router, forward: Forward) -> int | None:
    """The outer address of a port forward; None where the router has none."""
    text = forward.address or router.nat
    return None if text is None else pool_range(text).first


def inner_ends(topology: Topology, router: Router, text: str) -> tuple[str, ...]:
    """Return the interfaces that 'node', 'node:interface' or NETWORK/DOMAIN names.

    For a node, the result contains only the interfaces in the router's networks. NETWORK/DOMAIN names only
    the first NIC of its VM, so a NIC that is added later does not change the result.
    """
    if parse_reference(text) is not None:
        return named_ends(topology, text)[:1]
    if topology.interface(text) is not None:
        return (text,)
    node = topology.nodes.get(text)
    interfaces = node.interfaces.items() if isinstance(node, EndpointNode) else ()
    return tuple(f"{text}:{name}" for name, one in interfaces if one.network in router.networks)


def floating_target(topology: Topology, router: Router, address: str) -> Target | None:
    """Return the interface behind a floating IP, or None if its reference matches no VM."""
    return _target_at(topology, router, router.floating[address], 0)


def lone_addresses(topology: Topology, router: Router) -> dict[str, str]:
    """Floating address -> its interface, of interfaces that no port forward leads to."""
    forwarded = {
        one.end
        for forward in router.forwards
        for text in forward.to
        if (one := target(topology, router, text))
    }
    found = {address: floating_target(topology, router, address) for address in router.floating}
    return {
        address: one.end for address, one in found.items() if one is not None and one.end not in forwarded
    }


def leaves_by_an_endpoint(topology: Topology, router: Router) -> bool:
    """Whether a next hop outside is an endpoint, as a firewall that is a VM: translation is at its bridge."""
    vias = {route.via for route in router.routes}
    return any(
        interface.network == router.outside
        and not vias.isdisjoint(text.partition("/")[0] for text in interface.ip)
        for interface in topology.endpoints().values()
    )


def split_port(topology: Topology, text: str) -> tuple[str, int]:
    """'web1:eth0:80' -> ('web1:eth0', 80). A NIC's name may end in digits: what names one has no port."""
    if reference := split_reference_port(text):
        return reference
    end, _, port = text.rpartition(":")
    if topology.interface(text) is None and end and port.isdecimal():
        return end, int(port)
    return text, 0


def inner_address(topology: Topology, end: str) -> int | None:
    """The first IPv4 address of an interface."""
    interface = topology.interface(end)
    addresses = map(ip_interface, interface.ip) if interface is not None else ()
    return next((int(one.ip) for one in addresses if one.version == 4), None)


def target(topology: Topology, router: Router, text: str) -> Target | None:
    """Return the target that a text in `forwards` names, or None if it does not name exactly one address."""
    return _target_at(topology, router, *split_port(topology, text))


def _target_at(topology: Topology, router: Router, name: str, port: int) -> Target | None:
    ends = inner_ends(topology, router, name)
    address = inner_address(topology, ends[0]) if len(ends) == 1 else None
    return None if address is None else Target(ends[0], address, port)
