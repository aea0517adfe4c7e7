"""Path MTU of each network: less than its own MTU where frames travel in tunnels. Pure.

A routed packet becomes a frame of its next network where it enters, so it crosses tunnels as one. So all
networks of a router on several hosts get an MTU that fits the tunnels, and need no ICMP "fragmentation
needed"; except those with an MTU that no path between hosts carries, which are meant for a single host.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from ipaddress import ip_interface
from typing import Final, NamedTuple

from vswitchctl.memo import Latest
from vswitchctl.model.document.placement import (
    HOME,
    is_switch,
    layout_parts,
    placement,
    remote_switches,
    tunnel_ends,
)
from vswitchctl.model.document.vlan_interfaces import nic_of
from vswitchctl.model.state.domains import VifKey
from vswitchctl.model.topology import Host, Topology, Vm
from vswitchctl.topology.graph.paths import wires
from vswitchctl.topology.queries.nat import sharing_routers
from vswitchctl.topology.queries.routing import router_of

OVERHEAD = {4: 50, 6: 70}
"""IP version of the underlay -> octets: its header (20, 40), UDP (8), VXLAN or Geneve without options (8) and
the inner Ethernet header (14). RFC 7348 section 5, RFC 8926 section 3."""

MEASURED = 0xFFFF - 14
"""Maximum packet length that Open vSwitch can compare: the frame's length has 16 bits."""


def network_mtus(topology: Topology) -> Mapping[str, int]:
    """Network -> maximum packet size of its interfaces: the declared MTU, or what tunnels leave."""
    return _fitting(topology, _tunnels(topology))


def narrow_networks(topology: Topology) -> Callable[[str], Mapping[str, int]]:
    """For a host or remote switch: network -> maximum size of packets routed into it there.

    Only networks that larger packets may enter: from another network of their router that is there, too, or
    by NAT.
    """
    routers, tunnels = router_of(topology), _tunnels(topology)
    fitting = _fitting(topology, tunnels)
    leading = {name: (router,) for name, router in routers.items()} | dict(sharing_routers(topology))

    def at(place: str) -> Mapping[str, int]:
        coming, into = defaultdict[str, int](int), {}
        for name in leading:
            hosts = frozenset({place}) if tunnels is None else tunnels.hosts[name]
            if place in hosts and name in routers:
                coming[routers[name]] = max(coming[routers[name]], min(fitting[name], MEASURED))
            away = tunnels is not None and not hosts <= {place}
            into[name] = min(fitting[name], tunnels.left) if tunnels and away else fitting[name]
        return {name: mtu for name, mtu in into.items() if any(mtu < coming[one] for one in leading[name])}

    return at


def too_long(sent: int, network: str, carried: int) -> tuple[str, str] | None:
    """Message and remedy for a guest's NIC with MTU `sent`; None where its packets fit."""
    if sent <= carried:
        return None
    return (
        (
            f"the VM's NIC has MTU {sent}, but network '{network}' supports only MTU {carried}, so larger "
            "packets are lost"
        ),
        (
            f"add <mtu size='{carried}'/> to the <interface> element in the VM's XML. Then shut down "
            "the VM and start it again. Alternatively, detach the NIC and reattach it with 'vswitchctl "
            "vm attach'"
        ),
    )


def longest(node: Vm, interface: str, carried: Mapping[str, int]) -> str:
    """The network with the largest MTU of those on an interface's NIC: its guest sets that of each VLAN."""
    nic = nic_of(interface)
    networks = (one.network for name, one in node.interfaces.items() if nic_of(name) == nic)
    return max(networks, key=lambda network: carried[network])


def long_packets(topology: Topology, mtu: Callable[[VifKey], int]) -> Iterator[tuple[str, str, str]]:
    """(entity, message, remedy) of each VM's interface with too large an MTU. mtu: 0 where not known."""
    carried = network_mtus(topology)
    for name, node in topology.nodes.items():
        if type(node) is Vm:
            for mac in node.interfaces:
                sent = mtu(VifKey(node.domain, mac))
                network = longest(node, mac, carried)
                lost = too_long(sent, network, carried[network])
                if lost is not None:
                    yield f"interfaces/{name}:{mac}", *lost


class _Tunnels(NamedTuple):
    """left: the MTU that fits all tunnels. hosts: network -> hosts with a part of it."""

    left: int
    hosts: Mapping[str, frozenset[str]]


def _tunnels(topology: Topology) -> _Tunnels | None:
    """None where the topology has none."""
    return _LAST_TUNNELS(topology) if topology.hosts else None


def _find_tunnels(topology: Topology) -> _Tunnels | None:
    ends = {end.bridge for end in tunnel_ends(topology)}
    if not ends:
        return None
    places, attached = placement(topology), wires(topology).attached
    left = min(_left(topology, places[bridge]) for bridge in ends if bridge in places)
    return _Tunnels(
        left,
        {
            network: frozenset(places.get(switch, HOME) for switch in attached.get(network, {}).values())
            for network in topology.networks
        },
    )


_LAST_TUNNELS: Final = Latest(_find_tunnels, lambda topology: (*layout_parts(topology), topology.networks))
"""Both the devices and the flows of one compile ask for them."""


def _fitting(topology: Topology, tunnels: _Tunnels | None) -> Mapping[str, int]:
    """Network -> MTU of its own interfaces."""
    declared = {name: network.mtu for name, network in topology.networks.items()}
    if tunnels is None:
        return declared
    routers, joined = router_of(topology), defaultdict[str, set[str]](set)
    for name, router in routers.items():
        joined[router].update(tunnels.hosts.get(name, ()))  # a malformed network is left out
    for name, sharing in sharing_routers(topology).items():
        for router in sharing:
            joined[router].update(tunnels.hosts.get(name, ()))

    def crosses(name: str, mtu: int) -> bool:
        hosts = tunnels.hosts[name]
        if len(hosts) == 1 and all(mtu > _way(topology, host).mtu for host in hosts):
            return False
        return len(joined[routers[name]] if name in routers else hosts) > 1

    return {name: min(mtu, tunnels.left) if crosses(name, mtu) else mtu for name, mtu in declared.items()}


def _way(topology: Topology, place: str) -> Host:
    """The underlay of a host; a remote switch has that of the host that manages it."""
    switch = remote_switches(topology).get(place) if is_switch(place) else None
    return topology.hosts.get(switch.manager if switch is not None else place, Host())


def _left(topology: Topology, place: str) -> int:
    """MTU that a tunnel of this host leaves of its underlay's."""
    way = _way(topology, place)
    return way.mtu - OVERHEAD[ip_interface(way.address).version if way.address else 4]
