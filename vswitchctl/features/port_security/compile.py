"""Compile port security: the source addresses that each endpoint may use."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from vswitchctl.compiler.cache import ITEMS, Items, step
from vswitchctl.compiler.endpoints import (
    Endpoint,
    Range,
    address_range,
    all_endpoints,
    link_local,
    mac_number,
)
from vswitchctl.compiler.feature_hooks import CompileHooks
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import Wiring
from vswitchctl.model.switch import AllowedSource, PortSecurity, Prefix
from vswitchctl.model.topology import Interface


def port_security(end: Endpoint) -> PortSecurity | None:
    """The source addresses that the endpoint may use. None where its port is not checked."""
    interface = end.interface
    if not interface.port_security:
        return None
    sources = _sources(interface, end.mac, list(end.addresses) or None)
    own = [*end.addresses, link_local(end.mac)]
    return PortSecurity(
        end.owner,
        tuple([_source(mac, sources[mac], own) for mac in sorted(sources)]),
        interface.dhcp_server,
        interface.router,
    )


def _sources(interface: Interface, own_mac: int, own: list[Range] | None) -> Mapping[int, list[Range] | None]:
    """MAC -> IP prefixes allowed with it; None for any, as where an interface declares none (own: those)."""
    sources: dict[int, list[Range] | None] = {own_mac: own}
    for pair in interface.allowed:
        mac = own_mac if pair.mac is None else mac_number(pair.mac)
        known = sources.get(mac, [])
        more = own if pair.ip is None else [address_range(pair.ip)]
        sources[mac] = None if known is None or more is None else [*known, *more]
    return sources


def _source(mac: int, ranges: list[Range] | None, own: Iterable[Range]) -> AllowedSource:
    """own: addresses of the interface."""
    if ranges is None:
        return AllowedSource(mac, (), (), any_address=True)
    allowed = [link_local(mac), *ranges]
    others = [one for one in own if one not in allowed]
    routers = [(one.version, one.address) for one in others if not any(some.covers(one) for some in allowed)]
    prefixes = _prefixes(allowed, 4), _prefixes(allowed, 6)
    return AllowedSource(mac, *prefixes, any_address=False, routers=tuple(routers))


def _prefixes(ranges: Iterable[Range], version: int) -> tuple[Prefix, ...]:
    """The prefixes of an IP version without those that others cover, which are shorter."""
    outermost: list[Range] = []
    # In this order, a prefix comes directly before the prefixes that it covers.
    for prefix in sorted({one for one in ranges if one.version == version}):
        if not outermost or not outermost[-1].covers(prefix):
            outermost.append(prefix)
    return tuple([(one.address, one.length) for one in outermost])


@step(ITEMS, all_endpoints, host_wiring)
def _security(
    items: Items, endpoints: Mapping[str, Endpoint], wiring: Wiring
) -> dict[str, PortSecurity | None]:
    return {end: items.get(end, port_security, endpoints[end]) for _, end in wiring.ports if end in endpoints}


HOOKS = CompileHooks(port_fields={"security": _security})
