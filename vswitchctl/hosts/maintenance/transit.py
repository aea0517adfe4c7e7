"""Find the traffic of other hosts that passes through a host, and that no handover can move."""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache

from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.maintenance import Dependency
from vswitchctl.topology.graph.failed_tunnels import FailedLinks
from vswitchctl.topology.graph.paths import compute_paths, network_shape, wires
from vswitchctl.topology.queries.through_host import exits_on
from vswitchctl.topology.similar_names import list_some


def find_transit(stored: Stored, host: str, failed: FailedLinks) -> Iterator[Dependency]:
    """Yield how other hosts depend on `host` in a topology, while the links in `failed` are down.

    An exit is a router's path to the outside through this host. A relay is traffic that this host forwards.
    """
    topology = stored.topology
    exits = exits_on(stored, host)
    for host_exit in exits:
        yield Dependency(
            kind="exit",
            reason=f"router {topology.name}/{host_exit.router} reaches the outside only through host {host}",
            remedy="To keep the outside reachable, name another host in the router's key 'through_host'.",
        )
    transit_networks = {topology.routers[host_exit.router].outside for host_exit in exits}
    networks = [name for name in _relayed_networks(stored, host, failed) if name not in transit_networks]
    if networks:
        yield Dependency(
            kind="relay",
            reason=(
                f"other hosts send traffic through host {host} in these networks of topology "
                f"{topology.name}: {list_some(networks)}"
            ),
            remedy=(
                "Repair the tunnels and uplinks that 'vswitchctl status' reports, or give the other hosts "
                "links and uplinks of their own."
            ),
        )


def _relayed_networks(stored: Stored, host: str, failed: FailedLinks) -> Iterator[str]:
    topology = stored.topology
    if not topology.hosts:
        return
    places = placement(topology)
    links = wires(topology, failed)
    paths_of = cache(compute_paths)  # The networks of one trunk have the same shape.
    for network in sorted(topology.networks):
        shape = network_shape(links, network)
        # An uplink that is not part of a shared LAN leads to systems that only its own switch reaches.
        sole_uplinks = {
            switch
            for end, switch in links.attached.get(network, {}).items()
            if end in topology.nodes and end not in links.lans.get(network, {})
        }
        paths = paths_of(shape)
        for switch, destination in paths.next_hop.keys() | paths.equal_hops.keys():
            goes_further = places.get(destination) != host or destination in sole_uplinks
            next_hosts = map(places.get, paths.hops_towards(switch, destination))
            if places.get(switch) != host and host in next_hosts and goes_further:
                yield network
                break
