"""Tunnels from this host to others, and the underlay that carries them. Pure."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from ipaddress import ip_address, ip_interface, ip_network
from typing import NamedTuple

from vswitchctl.compiler.cache import Step, step
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks
from vswitchctl.compiler.inputs import DEVICES, HOST, LAYOUT, TUNNEL_ENDS, local_layout, own_ofports
from vswitchctl.compiler.switch_assembly import switches_for_meters
from vswitchctl.compiler.wiring import host_wiring, ovs_state
from vswitchctl.compiler.wiring_builder import Wiring, WiringBuilder
from vswitchctl.features.tunnels.compile_underlay import underlay_state
from vswitchctl.features.tunnels.forged_packets import host_tunnels, tunnel_guards
from vswitchctl.model.document.placement import TunnelEnd, placement, tunnel_addresses, tunnel_ends
from vswitchctl.model.state.resources import OvsPortSpec, Owner, PortKey, RouteSpec, TunnelEnds, TunnelSpec
from vswitchctl.model.topology import Host, Topology, link_name
from vswitchctl.topology.graph.paths import pair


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


@step(LAYOUT, local_layout, HOST)
def _local_tunnels(layout: Topology, local: Topology, host: str) -> tuple[Topology, list[Tunnel]]:
    return layout, list(tunnels(layout, local, host))


def _add_ports(builder: WiringBuilder, local_tunnels: tuple[Topology, Sequence[Tunnel]]) -> None:
    """Add the tunnel ports, and record what they need from the underlay."""
    layout, ports = local_tunnels
    for tunnel in ports:
        spec = OvsPortSpec(tunnel.owner, tunnel.kind, tunnel=tunnel.spec)
        builder.add_port(
            tunnel.bridge, tunnel.towards, builder.device_name(tunnel.bridge, tunnel.towards), spec
        )
    if ports and builder.facts.host in layout.hosts:
        in_userspace = {
            name for name, bridge in builder.ovs.bridges.items() if bridge.datapath_type == "netdev"
        }
        builder.ends = tunnel_ends_of(layout, builder.facts.host, ports, in_userspace)


@step(_local_tunnels, host_wiring)
def _tunnel_ports(
    local_tunnels: tuple[Topology, Sequence[Tunnel]], wiring: Wiring
) -> dict[PortKey, tuple[str, str, str]]:
    layout, ports = local_tunnels
    return {
        wiring.ports[tunnel.bridge, tunnel.towards]: (layout.name, *pair(tunnel.bridge, tunnel.towards))
        for tunnel in ports
    }


_host_tunnels = Step(host_tunnels, TUNNEL_ENDS, DEVICES, compare=True)
_guards = Step(tunnel_guards, _host_tunnels, switches_for_meters, ovs_state, own_ofports, compare=True)

HOOKS = CompileHooks(
    devices=Amendment(_add_ports, _local_tunnels, order=30),
    flow_only_fields={"tunnel_guard": _guards},
    state_fields={"tunnels": _tunnel_ports},
    host_steps=(_host_tunnels,),
    underlay=underlay_state,
)
