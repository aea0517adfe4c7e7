"""Tunnels from this host to others, and the underlay that carries them. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator
from ipaddress import ip_address, ip_interface, ip_network
from typing import NamedTuple

from vswitchctl.model.document.placement import TunnelEnd, placement, tunnel_addresses, tunnel_ends
from vswitchctl.model.state.resources import Owner, RouteSpec, TunnelEnds, TunnelSpec
from vswitchctl.model.topology import Host, Topology, link_name


class Tunnel(NamedTuple):
    """A port of `bridge` that leads to the bridge `towards` of another host. owner: its link."""

    bridge: str
    towards: str
    kind: str
    spec: TunnelSpec
    owner: Owner


def tunnels(topology: Topology, here: Topology, host: str) -> Iterator[Tunnel]:
    """Every tunnel that ends on this host or remote switch. here: its part of the topology."""
    places, others = placement(topology), _far_ends(topology)
    addresses = tunnel_addresses(topology)
    for end in tunnel_ends(topology):
        if end.bridge not in here.nodes:
            continue
        for far in others[end.mesh or end.link]:
            if places.get(far.bridge, host) == host:
                continue
            spec = TunnelSpec(addresses.get(host, ""), addresses.get(places[far.bridge], ""), end.port)
            owner = Owner(topology.name, f"links/{link_name(topology.links[end.link])}")
            yield Tunnel(end.bridge, far.bridge, end.kind, spec, owner)


def _far_ends(topology: Topology) -> defaultdict[str | int, list[TunnelEnd]]:
    """Overlay, or number of a link -> the ends that it joins."""
    found: defaultdict[str | int, list[TunnelEnd]] = defaultdict(list)
    for end in tunnel_ends(topology):
        found[end.mesh or end.link].append(end)
    return found


def tunnel_ends_of(
    topology: Topology, name: str, tunnels: Collection[Tunnel], in_userspace: Collection[str]
) -> TunnelEnds | None:
    """What these tunnels need of their host, None where nothing. in_userspace: bridges with that datapath.

    The kernel's datapath terminates tunnels wherever the kernel has their address: so where the file names no
    device, that is used as found.
    """
    host = topology.hosts[name]
    own = [tunnel for tunnel in tunnels if tunnel.bridge in in_userspace]
    kernels = {tunnel.spec.remote for tunnel in tunnels if tunnel.bridge not in in_userspace}
    if not own and not (kernels and host.underlay):
        return None
    return TunnelEnds(
        Owner(topology.name, f"hosts/{name}"),
        host.underlay or "",
        host.address or "",
        host.mtu,
        routes=tuple(_way(host, remote) for remote in sorted({tunnel.spec.remote for tunnel in own})),
        udp_ports=tuple(sorted({tunnel.spec.port for tunnel in own})),
        kernel_routes=tuple(way for remote in sorted(kernels) if (way := _way(host, remote)).via),
    )


def _way(host: Host, remote: str) -> RouteSpec:
    """By the most specific route declared; none is needed within the subnet."""
    target = ip_address(remote)
    ways = [(ip_interface(host.address or remote).network, "")]
    ways += [(ip_network(route.to), route.via) for route in host.routes]
    fitting = [(subnet.prefixlen, via) for subnet, via in ways if target in subnet]
    return RouteSpec(str(ip_network(target)), max(fitting, default=(0, ""))[1])
