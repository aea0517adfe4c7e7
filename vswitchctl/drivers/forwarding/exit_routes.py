"""Ask the kernel how the host routes the packets of a router, for the nftables rules, `status` and `trace`.

All functions may raise OSError and ApplyError.
"""

from __future__ import annotations

from ipaddress import ip_address

from vswitchctl.drivers.forwarding.routes import Address, RouteLookup, Sender, WayOut
from vswitchctl.drivers.forwarding.routing_rules import matching_rules
from vswitchctl.topology.queries.through_host import INTERNET, Exit


def list_sources(found: Exit, version: int) -> list[Address]:
    """Return an address from each prefix that a router sends from. Its own address comes first."""
    sources = [transit.router for transit in found.transits]
    sources += [prefix[prefix.num_addresses // 2] for prefix in (*found.public, *found.unique_local)]
    return [address for address in sources if address.version == version]


def find_default_way(lookup: RouteLookup, found: Exit, version: int) -> WayOut:
    """Return where the packets of a router leave for the internet, which may depend on their source."""
    way = WayOut()
    for source in list_sources(found, version):
        way = way.joined(lookup.way(ip_address(INTERNET[version]), Sender(source, found.device)))
    return way


def describe_misrouting(lookup: RouteLookup, found: Exit, source: Address, destination: Address) -> str:
    """Return how the host's routing rules cut a connection of a router, or '' if they do not."""
    sender = Sender(source, found.device)
    way = lookup.way(destination, sender)
    for device in sorted(way.devices) or [""]:
        server = Sender(destination, device)
        back = lookup.way(source, server)
        if found.device not in back.devices:
            for rule in matching_rules(source, server):
                if rule.drops or (rule.has_own_table and back.table in (0, rule.table)):
                    return f"{rule} keeps the replies to {source} from the router"
            if way.devices:
                return f"routing does not lead the replies to {source} back to the router"
    if way.devices:
        return ""
    has_own_way = bool(lookup.way(destination).devices)
    for rule in matching_rules(destination, sender):
        if rule.drops or (rule.has_own_table and has_own_way):
            return f"{rule} leaves the packets from {source} without a route"
    return ""
