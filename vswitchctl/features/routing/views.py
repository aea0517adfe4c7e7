"""Build the API views of routes and of NAT. The module is pure."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import IPv4Address
from typing import Any

from vswitchctl.model.document.nat import FLOATING_RULE, FORWARD_RULE
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.topology import Router, Topology
from vswitchctl.model.views.objects import NatView, RouteView
from vswitchctl.topology.addresses.ranges import Span
from vswitchctl.topology.queries.nat import Target, floating_target, forward_address, target
from vswitchctl.topology.queries.routing import routed_subnets


def route_views(stored: Stored) -> Iterator[RouteView]:
    """Yield the connected routes and then the static routes of every router."""
    for name, router in stored.topology.routers.items():
        for number, fields in enumerate(_routes(stored, name, router), 1):
            yield RouteView(**_entry_fields(stored, name, number), **fields)


def nat_views(stored: Stored) -> Iterator[NatView]:
    """Yield the source NAT, the floating IPs and the port forwards of every router."""
    for name, router in stored.topology.routers.items():
        for number, fields in enumerate(_translations(stored, name, router), 1):
            yield NatView(**_entry_fields(stored, name, number), outside=router.outside or "", **fields)


def _next_hop_network(topology: Topology, router: Router, next_hop: str) -> str:
    """Return the router's network that contains the next hop, or '' if there is none."""
    address = Span.of(next_hop)
    for name in _attached_networks(router):
        if any(Span.of(subnet).covers(address) for subnet in topology.networks[name].subnets):
            return name
    return ""


def _attached_networks(router: Router) -> tuple[str, ...]:
    return (*router.networks, router.outside) if router.outside else router.networks


def _entry_fields(stored: Stored, router: str, number: int) -> dict[str, Any]:
    return {
        "topology": stored.topology.name,
        "router": router,
        "entity": f"routers/{router}",
        "number": number,
        "tenant": stored.topology.routers[router].tenant,
    }


def _routes(stored: Stored, name: str, router: Router) -> Iterator[dict[str, Any]]:
    topology = stored.topology
    for network in _attached_networks(router):
        source = stored.source(f"networks/{network}")
        for subnet in routed_subnets(topology.networks[network]):
            if network != router.outside or subnet.version == 4:  # NAT translates only IPv4.
                yield {"kind": "connected", "to": str(subnet), "network": network, "source": source}
    for number, route in enumerate(router.routes, 1):
        yield {
            "kind": "static",
            "to": route.to,
            "via": route.via,
            "network": _next_hop_network(topology, router, route.via),
            "source": stored.source(f"routers/{name}", number),
            "description": route.description,
        }


def _translations(stored: Stored, name: str, router: Router) -> Iterator[dict[str, Any]]:
    entity = f"routers/{name}"
    if router.nat is not None:
        source = stored.source(entity)
        yield {"kind": "source", "address": router.nat, "networks": router.networks, "source": source}
    for number, (address, text) in enumerate(router.floating.items(), 1):
        yield {
            "kind": "floating",
            "address": address,
            "source": stored.source(entity, FLOATING_RULE + number),
            **_target_fields(text, floating_target(stored.topology, router, address)),
        }
    for number, forward in enumerate(router.forwards, 1):
        outside_address = forward_address(router, forward)
        for text in forward.to:
            yield {
                "kind": "forward",
                "address": "" if outside_address is None else str(IPv4Address(outside_address)),
                "protocol": forward.protocol,
                "port": forward.port,
                "source": stored.source(entity, FORWARD_RULE + number),
                "description": forward.description,
                **_target_fields(text, target(stored.topology, router, text)),
            }


def _target_fields(text: str, resolved: Target | None) -> dict[str, Any]:
    if resolved is None:
        return {"target": text, "state": "waiting"}
    port = f":{resolved.port}" if resolved.port else ""
    return {"target": text, "interface": resolved.end, "inside": f"{IPv4Address(resolved.address)}{port}"}
