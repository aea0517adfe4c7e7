"""Expand a router's key `through_host` into a transit network, an uplink and default routes."""

import hashlib
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any, Final

from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.document.nodes import SEPARATE
from vswitchctl.model.document.placement import HOME
from vswitchctl.topology.editing.matching import as_list
from vswitchctl.topology.loading.empty_values import is_empty
from vswitchctl.topology.loading.error_messages import kind_of
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, mark, shown
from vswitchctl.topology.queries.routing import AnyNetwork
from vswitchctl.topology.queries.through_host import exit_mac
from vswitchctl.topology.short_forms.expansion import MAX_NAME_LENGTH, Expansion, Origin, copy_of, is_name
from vswitchctl.topology.short_forms.host_bridges import HostBridges
from vswitchctl.topology.similar_names import list_some

KEYS: Final = ("through_host", "transit", "bridge")

TRANSIT_RANGES: Final[dict[int, tuple[AnyNetwork, int]]] = {
    4: (IPv4Network("198.19.0.0/16"), 30),
    6: (IPv6Network("fd76:7377:6974::/48"), 64),
}
"""The ranges from which transit subnets are taken, and their prefix lengths.

The IPv4 range is never routed on the internet (RFC 2544). Unlike the private ranges and 100.64.0.0/10, it is
also rare in LANs and VPNs.
"""

DEFAULT_ROUTES: Final = {4: ("default", "0.0.0.0/0", "0.0.0.0"), 6: ("::/0", "::")}  # noqa: S104
"""The spellings of the default route in each IP version. A generated route uses the first."""


# The positions of the two addresses in a transit subnet.
_HOST_OFFSET: Final = 1
_ROUTER_OFFSET: Final = 2


class _Refused(Exception):
    """An error in a router. The arguments are the offending key, the message and the remedy."""


def _refuse_dependent_keys(router: MarkedDict) -> None:
    for key in ("transit", "bridge"):
        if router.get(key) is not None:
            raise _Refused(
                key, f"'{key}' needs 'through_host'", "add 'through_host: true', or remove the key"
            )


def expand_through_host(expansion: Expansion, bridges: HostBridges) -> None:
    for name, router in expansion.entries("routers"):
        if not router.keys() & KEYS:
            continue
        expanded = copy_of(router)
        for key in KEYS:
            expanded = expanded.without(key)
        try:
            if router.get("through_host") not in (None, False):
                _connect(expansion, bridges, name, router, expanded)
            else:
                _refuse_dependent_keys(router)
        except _Refused as error:
            key, message, remedy = error.args
            expansion.report(Origin(("routers", name, key), router.places[key]), message, remedy)
            # Drop the keys that need an outside network, so that they cause no further errors.
            expanded = expanded.without("forwards").without("floating").without("nat").without("outside")
            expanded = expanded.without("routes")
        expansion.replace("routers", name, expanded)


def _connect(
    expansion: Expansion, bridges: HostBridges, name: str, router: MarkedDict, expanded: MarkedDict
) -> None:
    """Add the objects of one router to the document, and its new keys to `expanded`."""
    topology = expansion.data.get("name")
    origin = Origin(("routers", name, "through_host"), router.places["through_host"])
    for key in ("outside", "nat"):
        if router.get(key) is not None:
            raise _Refused(key, f"a router with 'through_host' cannot have '{key}'", f"remove '{key}'")
    bridge = _choose_bridge(bridges, router)
    transits = _choose_transits(expansion, f"{topology}/{name}", router)
    network = f"{name}-transit"
    uplink = f"{name}-exit"
    _check_added_names(expansion, network, uplink)
    mac = exit_mac(str(topology), uplink)
    routes = _written_routes(router, transits, mac)
    for subnet in transits:
        default_route = {
            "to": DEFAULT_ROUTES[subnet.version][0],
            "via": str(subnet[_HOST_OFFSET]),
            "mac": mac,
        }
        expansion.origins["routers", name, "routes", len(routes)] = origin.path
        routes.put(mark(default_route, origin.place), origin.place)

    ipv4_transit = transits[0]
    for key, value in (("outside", network), ("nat", str(ipv4_transit[_ROUTER_OFFSET]))):
        expanded.put(key, value, origin.place)
        expansion.origins["routers", name, key] = origin.path
    expanded.put("routes", routes, origin.place)

    device = device_name(str(topology), uplink, "exit")
    node = {"kind": "uplink", "interface": device, "network": network, "lan": SEPARATE, "through_host": True}
    expansion.add("networks", network, _transit_network(router, transits), origin)
    expansion.add("nodes", uplink, node, origin)
    expansion.add_link(bridge, uplink, origin)


def _transit_network(router: MarkedDict, transits: list[AnyNetwork]) -> dict[str, Any]:
    """Return the settings of the network between a router and its host."""
    settings: dict[str, Any] = {
        "subnets": [str(subnet) for subnet in transits],
        "gateway": [str(subnet[_ROUTER_OFFSET]) for subnet in transits],
    }
    if "tenant" in router:
        settings["tenant"] = router["tenant"]
    return settings


def _check_added_names(expansion: Expansion, network: str, uplink: str) -> None:
    """Refuse the router unless its transit network and its uplink can be added under these names."""
    if len(network) > MAX_NAME_LENGTH:
        raise _Refused("through_host", "the router's name is too long for this key", "shorten the name")
    for section, added in (("networks", network), ("nodes", uplink)):
        if not isinstance(expansion.data.get(section), MarkedDict):
            raise _Refused("through_host", f"the file has no {section}", f"declare them under '{section}'")
        if added in expansion.data[section]:
            message = f"this key adds '{added}' to '{section}', but that name is already used"
            raise _Refused("through_host", message, "rename the router or the other object")


def _choose_exit_host(bridges: HostBridges, router: MarkedDict) -> str:
    """Return the host that `through_host` names, or the only host if the value is true."""
    host = router["through_host"]
    hosts = list(bridges.hosts)
    if host is True and len(hosts) > 1:
        remedy = f"name the exit host, as in 'through_host: {hosts[0]}'"
        raise _Refused("through_host", "the topology has several hosts", remedy)
    if host is True:
        host = hosts[0] if hosts else HOME
    elif not is_name(host):
        message = f"expected true or the name of a host, but found {kind_of(host)}"
        raise _Refused("through_host", message, "write 'through_host: true'")
    elif host not in hosts:
        remedy = f"choose one of these hosts: {list_some(hosts)}" if hosts else "write 'through_host: true'"
        raise _Refused("through_host", f"unknown host {shown(host)}", remedy)
    return str(host)


def _choose_bridge(bridges: HostBridges, router: MarkedDict) -> str:
    """Return the bridge of the exit host to which the uplink is linked."""
    host = _choose_exit_host(bridges, router)
    candidates = bridges.bridges_of(host)
    chosen = router.get("bridge")
    where = f"host '{host}'" if host else "the host"
    if not candidates:
        raise _Refused("through_host", f"{where} has no bridge", "add a node with 'kind: bridge'")
    if chosen is not None and chosen not in candidates:
        message = f"{where} has no bridge {shown(chosen)}"
        raise _Refused("bridge", message, f"choose one of these bridges: {list_some(candidates)}")
    if chosen is None and len(candidates) > 1:
        message = f"{where} has several bridges that could lead to the outside: {list_some(candidates)}"
        raise _Refused("through_host", message, f"choose one, as in 'bridge: {candidates[0]}'")
    return str(chosen or candidates[0])


def _choose_transits(expansion: Expansion, seed: str, router: MarkedDict) -> list[AnyNetwork]:
    """Return the IPv4 transit subnet, followed by the IPv6 one if the router has an IPv6 gateway."""
    transits = _derive_transits(seed)
    for text in as_list(router.get("transit")):
        subnet = _parse_transit(text)
        transits[subnet.version] = subnet
    networks = dict(expansion.entries("networks"))
    inside_networks = [
        networks[name] for name in map(str, as_list(router.get("networks"))) if name in networks
    ]
    inside_subnets = [text for network in inside_networks for text in as_list(network.get("subnets"))]
    for text in inside_subnets:
        with suppress(ValueError):  # The network reports its malformed subnet itself.
            used = ip_network(str(text))
            if used.overlaps(transits[used.version]):
                raise _Refused(
                    "transit" if "transit" in router else "through_host",
                    f"the transit subnet {transits[used.version]} overlaps the router's subnet {used}",
                    "give the key 'transit' an unused subnet, such as 172.31.255.0/30",
                )
    has_ipv6 = any(
        ":" in str(text) for network in inside_networks for text in as_list(network.get("gateway"))
    )
    return list(transits.values()) if has_ipv6 else [transits[4]]


def _derive_transits(seed: str) -> dict[int, AnyNetwork]:
    """Pick a subnet for each IP version by a hash of `seed`, so that a router always gets the same ones."""
    number = int.from_bytes(hashlib.blake2b(seed.encode(), digest_size=4).digest())
    transits: dict[int, AnyNetwork] = {}
    for version, (pool, prefix_length) in TRANSIT_RANGES.items():
        subnet_size = 1 << (pool.max_prefixlen - prefix_length)
        offset = (number * subnet_size) % pool.num_addresses
        transits[version] = ip_network((pool[offset], prefix_length))
    return transits


def _parse_transit(text: object) -> AnyNetwork:
    try:
        subnet = ip_network(str(text))
    except ValueError:
        subnet = None
    if subnet is None or subnet.num_addresses < 4:
        message = f"{shown(text)} is not a subnet with at least four addresses"
        raise _Refused("transit", message, "write an unused subnet, such as 172.31.255.0/30")
    return subnet


def _written_routes(router: MarkedDict, transits: list[AnyNetwork], mac: str) -> MarkedList:
    """Return a copy of the router's own routes, none of which may be a default route."""
    written = router.get("routes")
    place = router.places.get("routes", router.place)
    routes = MarkedList(place)
    defaults = [text for subnet in transits for text in DEFAULT_ROUTES[subnet.version]]
    for number, route in enumerate(as_list(written)):
        if isinstance(route, MarkedDict) and str(route.get("to")).strip().lower() in defaults:
            message = "a router with 'through_host' already has a default route, which leads to the host"
            raise _Refused("routes", message, "remove the default route")
        completed = _leading_to_host(route, transits, mac) if _lacks_next_hop(route) else route
        routes.put(completed, written.places[number] if isinstance(written, MarkedList) else place)
    return routes


def _lacks_next_hop(route: object) -> bool:
    """Check whether a route has a destination, but says nothing about its next hop."""
    # An empty `via` stays an error, because it must not open a network of the host by accident.
    if not isinstance(route, MarkedDict) or "to" not in route or "via" in route:
        return False
    if route.get("through_host") not in (None, True):
        return False
    return is_empty(route.get("mac")) and is_empty(route.get("network"))


def _leading_to_host(route: MarkedDict, transits: list[AnyNetwork], mac: str) -> MarkedDict:
    """Return a copy of a route that lacks a next hop, with the host filled in as the next hop."""
    version = 6 if ":" in str(route["to"]) else 4
    transit = next((subnet for subnet in transits if subnet.version == version), None)
    if transit is None:
        message = f"the route to {shown(route['to'])} needs IPv6, which the router does not have"
        raise _Refused("routes", message, "give one of its networks an IPv6 gateway, or remove the route")
    completed = copy_of(route)
    for key, value in (("via", str(transit[_HOST_OFFSET])), ("mac", mac), ("through_host", True)):
        completed.put(key, value, route.places["to"])
    return completed
