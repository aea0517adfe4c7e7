"""Check the subnets behind interfaces, so that each of their addresses has one owner and one route."""

from collections.abc import Iterator
from ipaddress import ip_network
from typing import Final, NamedTuple

from vswitchctl.model.document.assigned_addresses import split_entry
from vswitchctl.model.document.interfaces import Interface, JoinedInterface
from vswitchctl.model.document.topology import Topology
from vswitchctl.runtime.grouping import group_by
from vswitchctl.topology.addresses.ranges import Span
from vswitchctl.topology.addresses.subnet_index import index_subnets
from vswitchctl.topology.checks.subject import Issue, Subject
from vswitchctl.topology.loading.marked_data import Path
from vswitchctl.topology.queries.outside_peer import LOCAL_RANGES, inside_networks
from vswitchctl.topology.queries.owned_subnets import interfaces_with_subnets
from vswitchctl.topology.queries.routing import networks_of, routed_subnets, router_of
from vswitchctl.topology.queries.vm_references import named_ends
from vswitchctl.topology.resolved.endpoints import resolve_end

_SPECIAL: Final = {text: ip_network(text) for text in LOCAL_RANGES}


class _Use(NamedTuple):
    """A subnet with the words for its user. Only a subnet behind an interface has a `path`."""

    subnet: str
    user: str
    network: str
    path: Path = ()
    interface: Interface | None = None


def check_owned_subnets(subject: Subject) -> Iterator[Issue]:
    topology = subject.topology
    yield from _check_entries(topology)
    owned = [use for use in _list_owned(topology) if use.network in topology.networks]
    if not owned:
        return
    inside = set(inside_networks(topology))
    usable = []
    for use in owned:
        issue = _check_kind(use) or _check_network(topology, use, is_inside=use.network in inside)
        if issue:
            yield issue
        else:
            usable.append(use)
    # An overlap can be found both in the tenant and behind the router, but is reported once.
    yield from {issue.path: issue for issue in _check_overlaps(topology, usable)}.values()


def _list_owned(topology: Topology) -> Iterator[_Use]:
    for name, network in topology.networks.items():
        for entry, subnets in network.vm_subnets.items():
            for number, subnet in enumerate(subnets):
                yield _Use(subnet, f"VM '{entry}'", name, ("networks", name, "vm_subnets", entry, number))
    for end, interface in interfaces_with_subnets(topology).items():
        if isinstance(interface, JoinedInterface):
            continue
        for number, subnet in enumerate(interface.subnets):
            path = (*resolve_end(topology, end).path, "subnets", number)
            yield _Use(subnet, f"endpoint '{end}'", interface.network, path, interface)


def _check_entries(topology: Topology) -> Iterator[Issue]:
    """Refuse an entry of `vm_subnets` that no joined VM can get."""
    for name, network in topology.networks.items():
        path: Path = ("networks", name, "vm_subnets")
        if network.vm_subnets and network.libvirt is None:
            message = "no VM gets these subnets, because the network has no libvirt name by which to join it"
            yield Issue(path, message, "add 'libvirt: true' to the network, or give an interface 'subnets'")
        for entry in network.vm_subnets:
            for end in named_ends(topology, f"{name}/{entry}")[:1]:
                if not isinstance(topology.interface(end), JoinedInterface):
                    vm, _ = split_entry(entry)
                    yield Issue(
                        (*path, entry),
                        f"VM '{vm}' does not join by name, because the file declares its NIC as '{end}'",
                        "move the subnets to the key 'subnets' of that interface",
                    )


def _check_kind(use: _Use) -> Issue | None:
    subnet = ip_network(use.subnet)
    if subnet.prefixlen == 0:
        return Issue(
            use.path,
            f"{use.user} cannot own {subnet}, because every address would count as its own",
            "list only the subnets behind it. To send all other traffic to it, give the router a default "
            "route via its address",
        )
    for text, special in _SPECIAL.items():
        if special.version == subnet.version and special.overlaps(subnet):
            message = f"subnet {subnet} overlaps {text}, whose addresses are never routed"
            return Issue(use.path, message, "choose a unicast subnet")
    return None


def _check_network(topology: Topology, use: _Use, *, is_inside: bool) -> Issue | None:
    """Check that the network and the interface have what packets for the subnet need."""
    network = topology.networks[use.network]
    version = ip_network(use.subnet).version
    if not is_inside:
        return Issue(
            use.path,
            f"{use.user} cannot own a subnet, because network '{use.network}' is the outside of a router",
            "give the router a route to the subnet instead, and list the subnet under 'allowed'",
        )
    if network.is_libvirts:  # Only libvirt knows the addresses.
        return None
    has_gateway = any(subnet.version == version for subnet in routed_subnets(network))
    if use.network in router_of(topology) and not has_gateway:
        return Issue(
            use.path,
            f"the router cannot reach {use.subnet}, because network '{use.network}' has no IPv{version} "
            "gateway",
            f"add an IPv{version} subnet and an address in it to the network's 'subnets' and 'gateway'",
        )
    if use.interface is not None:
        addresses = use.interface.ip if use.interface.chosen is None else network.subnets
        if all(Span.of(text).version != version for text in addresses):
            return Issue(
                use.path,
                f"{use.user} has no IPv{version} address through which to reach {use.subnet}",
                f"add an IPv{version} address to its 'ip'",
            )
    return None


def _check_overlaps(topology: Topology, owned: list[_Use]) -> Iterator[Issue]:
    """Compare the subnets of each tenant, and those behind each router."""
    uses = group_by(owned, lambda use: use.network)
    by_tenant = group_by(topology.networks, lambda name: topology.networks[name].tenant)
    scopes = [(names, "") for names in by_tenant.values()]
    scopes += [(list(networks_of(router)), name) for name, router in topology.routers.items()]
    for names, router in scopes:
        in_scope = [use for name in dict.fromkeys(names) for use in uses.get(name, ())]
        if not in_scope:
            continue
        if router:
            yield from _check_routes(topology, router, in_scope)
        for name in topology.networks.keys() & names:
            in_scope += (_Use(text, f"network '{name}'", name) for text in topology.networks[name].subnets)
        for outer, inner in _find_overlaps(in_scope):
            use, other = (inner, outer) if inner.path else (outer, inner)
            if use.path:
                message = f"subnet {use.subnet} overlaps subnet {other.subnet} of {other.user}"
                yield Issue(use.path, message, "choose a subnet that no network or other interface has")


def _find_overlaps(uses: list[_Use]) -> Iterator[tuple[_Use, _Use]]:
    """Yield (outer, inner) for each subnet that lies inside another. Subnets cannot overlap partly."""

    def widest_first(use: _Use) -> tuple[int, int, int]:
        span = Span.of(use.subnet)
        return span.version, span.first, -span.last

    outer = None
    for use in sorted(uses, key=widest_first):
        if outer is not None and Span.of(outer.subnet).covers(Span.of(use.subnet)):
            yield outer, use
        else:
            outer = use


def _check_routes(topology: Topology, router: str, owned: list[_Use]) -> Iterator[Issue]:
    """Refuse a route that would take addresses away from their owner. A wider route takes none."""
    index = index_subnets(tuple(use.subnet for use in owned))
    for number, route in enumerate(topology.routers[router].routes):
        for position in index.positions(*Span.of(route.to)):
            use = owned[position]
            yield Issue(
                ("routers", router, "routes", number, "to"),
                f"the route to {route.to} leads into subnet {use.subnet} of {use.user}",
                "remove the route, because the router already sends that subnet to its owner",
            )
