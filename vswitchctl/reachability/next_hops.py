"""Find the systems behind a next hop or a TUN device, which `always` treats like those behind an uplink."""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.model.document.nodes import Tun
from vswitchctl.reachability.addresses import single_addresses, subnets
from vswitchctl.reachability.outside import OUTSIDE
from vswitchctl.reachability.parties import Party, Site
from vswitchctl.reachability.ranges import NOTHING, Ranges
from vswitchctl.reachability.routers import router_models
from vswitchctl.reachability.stations import Station
from vswitchctl.topology.queries.forwarding_endpoints import endpoint_next_hops


class Behind(NamedTuple):
    """The addresses that the file places behind an endpoint, and the party that stands for their systems."""

    addresses: Ranges
    party: Party


def list_systems_behind(site: Site, wanted: Ranges) -> Iterator[Behind]:
    for station in site.labelled(OUTSIDE):
        addresses = _find_placed_addresses(site, station) & wanted
        if addresses:
            # A rule that names the endpoint matches only its own addresses, or else its MAC address.
            is_known_by_mac = site.topology.networks[station.port.network].has_libvirt_leases
            labels = station.labels if is_known_by_mac else frozenset({OUTSIDE})
            yield Behind(addresses, Party(site, [replace(station, addresses=NOTHING, labels=labels)]))


def _find_placed_addresses(site: Site, station: Station) -> Ranges:
    """Return what a router sends to an endpoint, what it may send from, and the subnets of its TUN device."""
    port = station.port
    node = None if station.is_stand_in else site.topology.nodes.get(station.node)
    if port.is_uplink or not (port.hops or type(node) is Tun):
        return NOTHING
    placed = [port.resolved, subnets(node.ip) if type(node) is Tun else NOTHING]
    for router in router_models(site.topology):
        for hop, destinations in router.table.items():
            if hop.network == port.network and hop.via is not None and hop.via in port.hops:
                placed.append(destinations)
    return Ranges.union(placed) - subnets(site.topology.networks[port.network].subnets)


def find_hop_of_endpoints(site: Site, network: str, address: Ranges) -> Station | None:
    """Return a next hop of a network's endpoints that may use an address. The model omits such routes."""
    hops = single_addresses(text for name, text in endpoint_next_hops(site.topology) if name == network)
    for station in site.stations if hops else ():
        if station.port.network == network and station.addresses & hops and station.port.forged & address:
            return station
    return None
