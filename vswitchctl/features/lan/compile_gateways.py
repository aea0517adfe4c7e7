"""Compile the gateway MAC addresses and the heartbeat ports of each uplink to a physical LAN."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.feature_hooks import Memberships
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, routing_links, routing_plan
from vswitchctl.compiler.inputs import local_layout
from vswitchctl.compiler.layout_parts import routing_layout
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.compiler.wiring_builder import HOST_END, WiringBuilder
from vswitchctl.features.lan.failover_order import lan_gateways, mark
from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import OvsPortSpec, Owner, PortKey
from vswitchctl.model.switch import LanGateway, LanWatch, Membership
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.graph.paths import Forwarding, LinkIndex
from vswitchctl.topology.queries.routing import routed_subnets


def heartbeat_end(uplink: str) -> str:
    """Return the internal name of an uplink's heartbeat port, such as 'uplink1::heartbeat'.

    The double colon prevents a clash with the name of a real endpoint.
    """
    return f"{uplink}::heartbeat"


@dataclass(frozen=True, slots=True)
class _GatewayLocation:
    """The bridge and uplink that connect a network's gateway to a physical LAN.

    `before` holds the IDs of the uplinks with a higher failover priority. It is None if this uplink is not
    used for failover.
    """

    bridge: str
    uplink: str
    network: str
    before: frozenset[int] | None


class LanPlan:
    """Determines which uplinks need a gateway, and which uplinks send heartbeats for gateway failover."""

    def __init__(
        self,
        topology: Topology,
        links: LinkIndex,
        tags: Mapping[str, int],
        paths: Mapping[str, Forwarding],
        bridges: frozenset[str],
    ) -> None:
        self._topology = topology
        self._tags = tags
        orders, watched = lan_gateways(topology, links)
        self._places: list[_GatewayLocation] = []
        for network, order in orders.items():
            attached = paths[network].attached
            attached_order = [uplink for uplink in order if uplink in attached]
            for uplink in links.lans[network]:
                bridge = attached.get(uplink, "")
                if bridge in bridges:
                    before = _preceding_heartbeat_ids(topology.name, uplink, attached_order)
                    self._places.append(_GatewayLocation(bridge, uplink, network, before))
        self.watched: dict[str, tuple[str, str]] = {}
        """The bridge of each local uplink that sends heartbeats, and the network that carries them."""
        for uplink, network in watched.items():
            bridge = links.attached[network][uplink]
            if bridge in bridges:
                self.watched[uplink] = bridge, network

    def amend_memberships(self, memberships: Memberships) -> None:
        """Mark the uplink VLANs that have a gateway, and add each heartbeat port to its VLAN."""
        gateway_tags = defaultdict[tuple[str, str], set[int]](set)
        for place in self._places:
            for end in (place.uplink, HOST_END.format(place.uplink)):
                gateway_tags[place.bridge, end].add(self._tags[place.network])
        for port, tags in gateway_tags.items():
            memberships[port] = [member._replace(gateway=member.tag in tags) for member in memberships[port]]
        for uplink, (bridge, network) in self.watched.items():
            membership = Membership(self._tags[network], None, flood=False, learn=False, gateway=True)
            memberships[bridge, heartbeat_end(uplink)].append(membership)

    def gateways(self, bridge: str, ofports: PortNumbers) -> Iterator[LanGateway]:
        """Yield the gateways on a bridge's uplinks. Skip uplinks without an OpenFlow port number."""
        for place in self._places:
            ofport = ofports.get((bridge, place.uplink))
            if place.bridge == bridge and ofport is not None:
                yield self._gateway(place, ofport)

    def _gateway(self, place: _GatewayLocation, ofport: int) -> LanGateway:
        topology = self._topology
        network = place.network
        node = self._topology.nodes[place.uplink]
        gateways = routed_subnets(topology.networks[network]).values()
        return LanGateway(
            Owner(topology.name, Section.NETWORKS.id(network)),
            self._tags[network],
            ofport,
            node.trunk.get(network) if isinstance(node, Uplink) else None,
            mac_number(topology.gateway_mac(network)),
            mac_number(topology.lan_gateway_mac(network, place.uplink)),
            tuple(sorted((gateway.version, int(gateway)) for gateway in gateways)),
            place.before,
        )

    def watches(self, bridge: str, ofports: PortNumbers) -> Iterator[LanWatch]:
        """Yield the port numbers, VLAN tag and MAC address for the heartbeats of each uplink of a bridge."""
        for uplink, (uplink_bridge, network) in self.watched.items():
            heartbeat_port = ofports.get((bridge, heartbeat_end(uplink)))
            uplink_port = ofports.get((bridge, uplink))
            if uplink_bridge == bridge and heartbeat_port is not None and uplink_port is not None:
                mac = mac_number(self._topology.lan_gateway_mac(network, uplink))
                owner = Owner(self._topology.name, Section.NODES.id(uplink))
                yield LanWatch(owner, self._tags[network], heartbeat_port, uplink_port, mac)


def _preceding_heartbeat_ids(topology: str, uplink: str, order: Sequence[str]) -> frozenset[int] | None:
    if uplink not in order:
        return None
    return frozenset(mark(topology, other) for other in order[: order.index(uplink)])


@step(routing_layout, routing_links)
def _all_heartbeat_uplinks(layout: Topology, links: LinkIndex) -> list[tuple[str, str]]:
    watched = lan_gateways(layout, links).watched
    return [(uplink, links.attached[network][uplink]) for uplink, network in watched.items()]


@step(_all_heartbeat_uplinks, local_layout, compare=True)
def heartbeat_uplinks(uplinks: Sequence[tuple[str, str]], local: Topology) -> list[tuple[str, str]]:
    """Return (uplink, bridge) for each local uplink that sends heartbeats for gateway failover."""
    return [(uplink, bridge) for uplink, bridge in uplinks if uplink in local.nodes]


def add_heartbeat_devices(builder: WiringBuilder, uplinks: Iterable[tuple[str, str]]) -> None:
    for uplink, bridge in uplinks:
        _add_heartbeat_ports(builder, uplink, bridge)


def _add_heartbeat_ports(builder: WiringBuilder, uplink: str, bridge: str) -> None:
    """Add the pair of patch ports that sends and receives an uplink's failover heartbeats (CFM).

    Flows relay the heartbeats to and from the uplink, which works even if the uplink is a bond.
    """
    if (bridge, uplink) not in builder.ports:
        return
    owner = Owner(builder.topology.name, Section.NODES.id(uplink))
    first, second = (device_name(builder.topology.name, uplink, f"{bridge}::{end}") for end in "ab")
    heartbeat_id = mark(builder.topology.name, uplink)
    builder.add_port(bridge, heartbeat_end(uplink), second, OvsPortSpec(owner, "patch", first))
    builder.ovs.ports[PortKey(bridge, first)] = OvsPortSpec(owner, "patch", second, heartbeat=heartbeat_id)


@step(routing_plan)
def lan_plan(plan: ForwardingPlan) -> LanPlan:
    return LanPlan(plan.topology, plan.links, plan.tags, plan.paths, plan.site.bridges)


@step(routing_plan, lan_plan, port_numbers, compare=True)
def heartbeat_watches(
    plan: ForwardingPlan, lans: LanPlan, numbers: PortNumbers
) -> dict[str, tuple[LanWatch, ...]]:
    return {bridge: tuple(lans.watches(bridge, numbers)) for bridge in plan.bridges}
