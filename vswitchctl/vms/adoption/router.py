"""Give an adopted libvirt network a router that leads wherever libvirt's rules have led."""

from __future__ import annotations

from collections.abc import Collection
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from typing import Any

from vswitchctl.drivers.libvirt.network_definition import Definition
from vswitchctl.drivers.through_host.routing_rules import has_rule_for
from vswitchctl.errors import ApplyError, UserError
from vswitchctl.topology.similar_names import list_some
from vswitchctl.vms.adoption.draft import Draft


def add_router(
    draft: Draft, definition: Definition, own: IPv4Interface, used: Collection[str], *, keep_nat: bool
) -> None:
    taken = {own.ip, *draft.host.neighbours, *map(IPv4Address, used)}
    taken.update(route.next_hop for route in draft.host.routes if route.next_hop)
    taken.update(address.ip for address in draft.host.addresses)
    draft.network["gateway"] = str(_find_free_address(own.network, taken))
    router: dict[str, Any] = {"networks": [draft.name]}
    draft.routers["edge"] = router
    network = draft.candidate.network
    takes_nat = network is not None and network.forward == "nat" and not keep_nat
    obstacle = _find_nat_obstacle(draft, definition, own.network) if takes_nat else ""
    if obstacle:
        draft.notes.append(
            f"The router leaves NAT to libvirt, because {obstacle}. It can have port forwards only if you "
            "replace its default route with 'through_host: true'."
        )
    if obstacle or not takes_nat:
        router["routes"] = [{"to": "default", "via": str(own.ip)}]
        return
    router["through_host"] = True
    foreign = [interface for interface in draft.host.interfaces if not interface.owned]
    addresses = {address.ip for interface in foreign for address in interface.addresses}
    router["routes"] = [
        {"to": f"{address}/32", "via": str(own.ip)}
        for address in sorted(addresses)
        if address not in own.network
    ]
    # The router opens only the devices of the default route by itself.
    closed = {interface.name for interface in foreign} - {
        draft.host.default_routes[0].device,
        draft.candidate.bridge,
    }
    further = {route.destination for route in draft.host.routes if route.device in closed}
    router["routes"] += [{"to": str(subnet)} for subnet in sorted(further)]
    draft.notes.append(
        "The router knows only the host's present addresses and routes. If these change, as they do with a "
        "VPN, use --keep-nat."
    )


def _find_free_address(subnet: IPv4Network, taken: Collection[IPv4Address]) -> IPv4Address:
    """Return the highest free address among those for which the VMs have been asked."""
    for offset in range(min(subnet.num_addresses - 2, 254), 0, -1):
        if subnet[offset] not in taken:
            return subnet[offset]
    raise UserError(f"subnet {subnet} has no free address for the router", "free one of its addresses")


def _find_nat_obstacle(draft: Draft, definition: Definition, subnet: IPv4Network) -> str:
    """Return why `through_host` could pass less or more traffic than libvirt's NAT, or ''."""
    try:
        has_routing_rule = has_rule_for(subnet, draft.candidate.bridge)
    except (ApplyError, OSError) as error:
        return f"the host's routing rules cannot be read ({error})"
    names = draft.chains.routed + draft.chains.bridged
    others = [
        route for route in draft.host.routes if route.destination != subnet and route.destination.prefixlen
    ]
    obstacles = {
        "the network limits NAT to a device or an address": definition.has_nat_rules,
        "the host has no single default route": len({route.device for route in draft.host.default_routes})
        != 1,
        "the host has further routes into the network": any(
            route.device == draft.candidate.bridge or route.destination.overlaps(subnet) for route in others
        ),
        "its own NAT would hide the VMs from the host's routing rules": has_routing_rule,
        "the host's firewall cannot be read": draft.chains.problem,
        f"its own NAT would hide the VMs from the firewall rules in {list_some(names)}": names,
    }
    return next((reason for reason, applies in obstacles.items() if applies), "")
