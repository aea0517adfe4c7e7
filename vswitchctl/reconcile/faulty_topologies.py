"""Leave a topology's existing devices unchanged while the topology fails to compile.

Falling back to the last successful compilation would be unsafe, because its TAP devices may now belong to
other VMs. That result is also lost when the daemon restarts.

Such a topology and its resources are called "held".

The observed devices of a held topology count as the desired ones, the underlay keeps what its tunnels need,
and no other interface gets a conntrack zone that its flows still use.
"""

from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Set
from dataclasses import fields, replace
from ipaddress import IPv4Address, IPv6Address, ip_interface

from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import (
    DesiredState,
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    RouteSpec,
    TunnelEnds,
)
from vswitchctl.reconcile.device_diff import WiringPlan, lost_uplinks
from vswitchctl.runtime.differences import only_keys
from vswitchctl.topology.queries.encryption import is_inner_address

IsHeld = Callable[[Owner], bool]


def held_ends(topology: str, host: str, netlink: ObservedNetlink, ovs: ObservedOvs) -> Iterator[TunnelEnds]:
    """Yield the underlay addresses and routes that a topology's existing tunnels depend on."""
    tunnels = []
    userspace_tunnels = []
    for key, port in ovs.owned.ports.items():
        if port.tunnel is not None and port.owner.topology == topology:
            tunnels.append(port.tunnel)
            if ovs.owned.bridges[key.bridge].datapath_type == "netdev":
                userspace_tunnels.append(port.tunnel)
    owner = Owner(topology, Section.HOSTS.id(host))
    is_encrypted = any(is_inner_address(spec.local) for spec in tunnels)
    for underlay in netlink.owned.underlays.values():
        for address in sorted(underlay.addresses | underlay.on_device):
            # An encrypted tunnel port does not show which underlay address it needs, so keep all addresses.
            if is_encrypted:
                all_routes = tuple(sorted(underlay.kernel_routes, key=str))
                yield TunnelEnds(
                    owner, underlay.device, address, mtu=0, routes=(), udp_ports=(), kernel_routes=all_routes
                )
                continue
            local = ip_interface(address).ip
            matching = [spec for spec in tunnels if ip_interface(spec.local).ip == local]
            if not matching:
                continue
            remotes = {ip_interface(spec.remote).ip for spec in matching}
            routes = _routes_to(remotes, underlay.routes)
            kernel_routes = _routes_to(remotes, underlay.kernel_routes)
            udp_ports = tuple(
                sorted({spec.port for spec in userspace_tunnels if ip_interface(spec.local).ip == local})
            )
            yield TunnelEnds(
                owner,
                underlay.device,
                address,
                mtu=0,
                routes=routes,
                udp_ports=udp_ports,
                kernel_routes=kernel_routes,
            )


def _routes_to(remotes: Set[IPv4Address | IPv6Address], routes: Iterable[RouteSpec]) -> tuple[RouteSpec, ...]:
    return tuple(route for route in sorted(routes, key=str) if ip_interface(route.to).ip in remotes)


def with_held(
    desired: DesiredState, last: DesiredState, is_held: IsHeld, netlink: ObservedNetlink, ovs: ObservedOvs
) -> DesiredState:
    """Keep the resources of topologies that fail to compile, by adding them to the desired state.

    Flows, meters and groups are copied from the previous desired state, so that they can still be repaired.
    If there is no previous state, the installed flows are left unchanged.
    """
    devices = _with_observed(desired.netlink, netlink.owned, is_held)
    switch = _with_observed(desired.ovs, OvsState(ovs.owned.bridges), is_held)
    held_bridges = switch.bridges.keys() - desired.ovs.bridges.keys()
    ports = {
        key: port
        for key, port in _kept_ports(desired.ovs, is_held, netlink, ovs)
        if key.bridge in held_bridges
    }
    services = {
        namespace: spec
        for namespace, spec in last.services.items()
        if is_held(spec.owner) and namespace in devices.namespaces
    }
    meter_owners = {
        (bridge, meter): owner
        for (bridge, meter), owner in last.meter_owners.items()
        if bridge in held_bridges
    }
    # Each field combines the held entries with the newly compiled ones, which take precedence.
    return replace(
        desired,
        netlink=devices,
        ovs=OvsState(switch.bridges, ports | desired.ovs.ports),
        flows=only_keys(last.flows, held_bridges) | desired.flows,
        meters=only_keys(last.meters, held_bridges) | desired.meters,
        groups=only_keys(last.groups, held_bridges) | desired.groups,
        meter_owners=meter_owners | desired.meter_owners,
        tunnels=only_keys(last.tunnels, ports) | desired.tunnels,
        lan_uplinks=only_keys(last.lan_uplinks, ports) | desired.lan_uplinks,
        monitored_links=only_keys(last.monitored_links, ports) | desired.monitored_links,
        answered=desired.answered | {gateway for gateway in last.answered if gateway.bridge in held_bridges},
        next_hop_probes=(
            *desired.next_hop_probes,
            *(probe for probe in last.next_hop_probes if probe.bridge in held_bridges),
        ),
        services={**services, **desired.services},
    )


def with_cookies(desired: DesiredState, cookies: Mapping[int, Owner]) -> DesiredState:
    """Return a copy of the desired state that also records the owners of the given flow cookies."""
    return replace(desired, cookies=ChainMap(desired.cookies, cookies))  # type: ignore[arg-type]  # read-only


def without_held_pairs(plan: WiringPlan, desired: DesiredState) -> WiringPlan:
    """Filter the plan so that it deletes no kernel device of a topology that fails to compile.

    Otherwise, the daemon would delete a damaged veth pair and then be unable to recreate it.
    """
    removals = [change for change in plan.netlink_down if change.owner.topology not in desired.faults]
    return replace(plan, netlink_down=removals)


def _kept_ports(
    wanted: OvsState, is_held: IsHeld, netlink: ObservedNetlink, ovs: ObservedOvs
) -> Iterator[tuple[PortKey, OvsPortSpec]]:
    """Yield the existing ports to keep while their topology fails to compile.

    These ports are not kept:
    - The port of a stopped VM, because a different VM could reuse the TAP device's name.
    - A port whose device is now needed by another topology.
    - After a reboot, the port of a NIC that the host also uses, because it would disconnect the host.
    """
    claimed = {name for key, port in wanted.ports.items() for name in (key.name, *port.devices(key.name))}
    lost = {change.key for change in lost_uplinks(netlink, ovs)}
    # A VM counts as running if it has a TAP device that is marked as managed by vswitchctl.
    running = {tap.owner for tap in netlink.owned.taps.values()}
    for key, port in ovs.owned.ports.items():
        if not is_held(port.owner) or key in lost:
            continue
        devices = port.devices(key.name)
        is_stopped = port.vif is not None and port.owner not in running
        if not is_stopped and claimed.isdisjoint((key.name, *devices)):
            yield key, port


def _with_observed[State: (NetlinkState, OvsState)](
    desired: State, observed: State, is_held: IsHeld
) -> State:
    """Return the desired state plus each existing resource for which `is_held(owner)` is true."""
    kinds = {}
    for kind in fields(desired):
        held = {key: spec for key, spec in getattr(observed, kind.name).items() if is_held(spec.owner)}
        kinds[kind.name] = held | getattr(desired, kind.name)
    return replace(desired, **kinds)
