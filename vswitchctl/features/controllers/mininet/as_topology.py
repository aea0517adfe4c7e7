"""Describe a running Mininet as a topology of bridges with a controller, which is never stored or applied.

The models are not validated, because Mininet allows names and addresses that a file must not have.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from ipaddress import ip_interface
from typing import Final

from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.drivers.netlink.parse import Link as Device
from vswitchctl.drivers.netlink.whole_stack import Stack
from vswitchctl.features.controllers.mininet.observe import Host, Switch
from vswitchctl.model.document.controllers import NO_ADDRESS
from vswitchctl.model.document.interfaces import Interface
from vswitchctl.model.document.links import Link, link_id
from vswitchctl.model.document.networks import Network
from vswitchctl.model.document.nodes import Bridge, Namespace, Node
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import OvsBridgeSpec, OvsPortSpec, Owner, PortKey
from vswitchctl.topology.queries.endpoint_routes import ObservedRoute

NAME: Final = "mn"
"""The name of the topology, and of its only tenant and network."""


def describe_lab(switches: Mapping[str, Switch], root: Stack, hosts: Sequence[Host], host: str) -> HostNames:
    """Leave out each port that leads neither to a host nor to a switch, so that a trace ends there."""
    ofports: dict[PortKey, int] = {}
    for bridge, switch in switches.items():
        ofports |= {PortKey(bridge, device): number for device, number in switch.ports.items()}
    links = _find_links([key for key in sorted(ofports) if key.name in root.links], root, hosts)
    linked_ends = {end for link in links.values() for end in link.ends}
    nodes: dict[str, Node] = {node.name: _describe_host(node, linked_ends) for node in hosts}
    bridges = {}
    for name, switch in switches.items():
        controller = switch.controllers[0].address if switch.controllers else NO_ADDRESS
        nodes[name] = Bridge.model_construct(kind="bridge", controller=controller, network=NAME)
        bridges[name] = OvsBridgeSpec(
            Owner(NAME, Section.NODES.id(name)), switch.datapath, controller=controller
        )
    topology = Topology.model_construct(
        name=NAME,
        networks={NAME: Network.model_construct(tenant=NAME)},
        nodes=nodes,
        links=tuple(dict.fromkeys(links.values())),
    )
    ports = {key: OvsPortSpec(Owner(NAME, link_id(link)), "") for key, link in links.items()}
    return HostNames({NAME: Stored(topology, generation=0, tags={NAME: 1})}, bridges, ports, ofports, host)


def _find_links(ports: Sequence[PortKey], root: Stack, hosts: Sequence[Host]) -> dict[PortKey, Link]:
    links: dict[PortKey, Link] = {}
    by_index = {root.links[port.name].index: port for port in ports}
    counts = Counter[frozenset[str]]()
    for port in ports:
        device = root.links[port.name]
        if device.kind != "veth" or port in links:
            continue
        if device.peer_nsid is not None:
            ends = list(_find_peers(device, hosts))
            if len(ends) == 1:
                links[port] = Link.model_construct(ends=(ends[0], port.bridge), kind="veth")
            continue
        peer = by_index.get(device.peer)
        if peer is not None and peer.bridge != port.bridge:
            pair = port.bridge, peer.bridge
            counts[frozenset(pair)] += 1
            link = Link.model_construct(ends=pair, kind="veth", number=counts[frozenset(pair)])
            links[port] = link
            links[peer] = link
    return links


def _find_peers(device: Device, hosts: Sequence[Host]) -> Iterator[str]:
    for host in hosts:
        for name, other in host.stack.links.items():
            if other.peer_nsid is not None and (other.index, other.peer) == (device.peer, device.index):
                yield f"{host.name}:{name}"


def _describe_host(host: Host, linked_ends: set[str]) -> Namespace:
    """A trace compares its route with the real one, and so notices the devices and routes that this omits."""
    stack = host.stack
    interfaces = {
        name: Interface.model_construct(
            network=NAME, ip=stack.addresses[name], mac=device.mac, mtu=device.mtu
        )
        for name, device in stack.links.items()
        if f"{host.name}:{name}" in linked_ends
    }
    routes = tuple(
        ObservedRoute.model_construct(to=route.to, via=route.via, interface=route.device)
        for route in stack.routes
        if route.device in interfaces
    )
    return Namespace.model_construct(kind="namespace", tenant=NAME, interfaces=interfaces, routes=routes)


def list_caveats(
    switches: Mapping[str, Switch], root: Stack, hosts: Sequence[Host], size: int
) -> Iterator[str]:
    """Yield the conditions for what can stop a packet of this size, and what a topology cannot express."""
    if any(switch.has_patch_ports for switch in switches.values()):
        yield "the packets cross no patch port"  # Open vSwitch would trace both bridges as one.
    holders: dict[str, str] = {}
    for stack in (root, *(host.stack for host in hosts)):
        yield from (f"the loss on {device} spares the packets" for device in stack.lossy)
        for name, device in stack.links.items():
            if device.kind == "veth" and device.mtu < size:
                yield f"the packets avoid {name}, whose MTU is {device.mtu}"
    for host in hosts:
        routed = {route.to for route in host.stack.routes}
        for name, device in host.stack.links.items():
            for address in map(ip_interface, host.stack.addresses[name] if device.kind else ()):
                holder = holders.setdefault(str(address.ip), host.name)
                if holder != host.name:
                    yield f"it does not matter that {holder} and {host.name} have the address {address.ip}"
                if device.up and address.network.num_addresses > 1 and str(address.network) not in routed:
                    yield f"it does not matter that {host.name} has no route to its subnet {address.network}"
