"""Compile the router gateways on physical LANs.

The steps compute the gateway MAC addresses and the heartbeat ports of each uplink. They also decide whether
this host is the active gateway host.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from vswitchctl.compiler.cache import step
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.feature_hooks import Amendment, CompileHooks, Memberships
from vswitchctl.compiler.forwarding_plan import ForwardingPlan, forwarding_plan
from vswitchctl.compiler.inputs import HEARTBEATS, LAYOUT, local_layout, uplink_nodes
from vswitchctl.compiler.switch_ports import PortNumbers, port_numbers
from vswitchctl.compiler.wiring import host_wiring
from vswitchctl.compiler.wiring_builder import HOST_END, Wiring, WiringBuilder
from vswitchctl.features.lan.gateway_hosts import lan_gateways, mark
from vswitchctl.features.nat.compile_translations import NatPlan, bridge_translations, nat_plan
from vswitchctl.model.document.derived_macs import vlan_probe_station
from vswitchctl.model.document.device_names import device_name
from vswitchctl.model.state.resources import AnsweredGateway, OvsPortSpec, Owner, PortKey
from vswitchctl.model.switch import LanGateway, LanWatch, Membership, SwitchNat, VlanResponder
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.graph.paths import Forwarding, LinkIndex, pair, wires
from vswitchctl.topology.queries.routing import routed_subnets


def heartbeat_end(uplink: str) -> str:
    """Return the pseudo endpoint name that identifies the heartbeat port of an uplink.

    The name cannot clash with a real endpoint, because no endpoint name contains two colons.
    """
    return f"{uplink}::heartbeat"


def find_heartbeat_uplinks(topology: Topology, here: Topology) -> Iterator[tuple[str, str]]:
    """Yield (uplink, bridge) for each uplink of this host that sends heartbeats.

    `here` is the part of the topology that runs on this host.
    """
    if any(isinstance(node, Uplink) for node in here.nodes.values()) and topology.routers:
        links = wires(topology)
        for uplink, network in lan_gateways(topology, links).watched.items():
            if uplink in here.nodes:
                yield uplink, links.attached[network][uplink]


@dataclass(frozen=True, slots=True)
class _GatewayLocation:
    """The location of a network's gateway: a bridge and an uplink of that bridge.

    `before` contains the heartbeat IDs of the uplinks that precede this uplink in the failover order.
    `before` is None if the gateway can never become active on this uplink.
    """

    bridge: str
    uplink: str
    network: str
    before: frozenset[int] | None


class LanPlan:
    """The plan of the LAN gateways and heartbeat ports for the uplinks of the given bridges."""

    def __init__(
        self,
        topology: Topology,
        links: LinkIndex,
        tags: Mapping[str, int],
        paths: Mapping[str, Forwarding],
        bridges: frozenset[str],
        nats: NatPlan,
    ) -> None:
        self._topology, self._tags, self._nats = topology, tags, nats
        orders, watched = lan_gateways(topology, links)
        self._places = [
            _GatewayLocation(
                bridge,
                uplink,
                network,
                _preceding_heartbeat_ids(
                    topology.name, uplink, [candidate for candidate in order if candidate in attached]
                ),
            )
            for network, order in orders.items()
            for attached in [paths[network].attached]
            for uplink in links.lans[network]
            if (bridge := attached.get(uplink, "")) in bridges
        ]
        self.watched = {
            uplink: (bridge, network)
            for uplink, network in watched.items()
            if (bridge := links.attached[network][uplink]) in bridges
        }

    def amend_memberships(self, memberships: Memberships) -> None:
        """Mark the ports that lead to a LAN with a gateway, and add the heartbeat ports to their networks."""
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
        topology, network, node = self._topology, place.network, self._topology.nodes[place.uplink]
        gateways, outer = routed_subnets(topology.networks[network]).values(), self._nats.on_lan(network)
        return LanGateway(
            Owner(topology.name, f"networks/{network}"),
            self._tags[network],
            ofport,
            node.trunk.get(network) if isinstance(node, Uplink) else None,
            mac_number(topology.gateway_mac(network)),
            mac_number(topology.lan_gateway_mac(network, place.uplink)),
            tuple(sorted((gateway.version, int(gateway)) for gateway in gateways)),
            place.before,
            pool=outer.pool,
            own=outer.own,
            others=outer.others,
        )

    def watches(self, bridge: str, ofports: PortNumbers) -> Iterator[LanWatch]:
        """Yield a `LanWatch` for each heartbeat port of a bridge."""
        for uplink, (uplink_bridge, network) in self.watched.items():
            numbers = ofports.get((bridge, heartbeat_end(uplink))), ofports.get((bridge, uplink))
            if uplink_bridge == bridge and None not in numbers:
                mac = mac_number(self._topology.lan_gateway_mac(network, uplink))
                owner = Owner(self._topology.name, f"nodes/{uplink}")
                yield LanWatch(owner, self._tags[network], numbers[0] or 0, numbers[1] or 0, mac)


def _preceding_heartbeat_ids(topology: str, uplink: str, order: Sequence[str]) -> frozenset[int] | None:
    if uplink not in order:
        return None
    return frozenset(mark(topology, other) for other in order[: order.index(uplink)])


@step(LAYOUT, local_layout, uplink_nodes)
def _heartbeat_uplinks(
    layout: Topology, local: Topology, uplinks: Mapping[str, Uplink]
) -> list[tuple[str, str]]:
    return list(find_heartbeat_uplinks(layout, local)) if uplinks else []


def _add_devices(builder: WiringBuilder, uplinks: Iterable[tuple[str, str]]) -> None:
    for uplink, bridge in uplinks:
        _add_heartbeat_ports(builder, uplink, bridge)


def _add_heartbeat_ports(builder: WiringBuilder, uplink: str, bridge: str) -> None:
    """Add a pair of patch ports to a bridge for the heartbeats of an uplink.

    Open vSwitch sends and receives the heartbeats on the first port. Flows connect the second port to the
    uplink, which may be a bond.
    """
    if (bridge, uplink) not in builder.ports:
        return
    owner = Owner(builder.topology.name, f"nodes/{uplink}")
    first, second = (device_name(builder.topology.name, uplink, f"{bridge}::{end}") for end in "ab")
    heartbeat_id = mark(builder.topology.name, uplink)
    builder.add_port(bridge, heartbeat_end(uplink), second, OvsPortSpec(owner, "patch", first))
    builder.ovs.ports[PortKey(bridge, first)] = OvsPortSpec(owner, "patch", second, heartbeat=heartbeat_id)


@step(forwarding_plan, nat_plan)
def _lan_plan(plan: ForwardingPlan, nats: NatPlan) -> LanPlan:
    return LanPlan(plan.topology, plan.links, plan.tags, plan.paths, plan.site.bridges, nats)


ReceivedHeartbeats = Mapping[tuple[str, int], frozenset[int]]
"""Maps the bridge and port number of an uplink to the IDs of the heartbeats that the uplink receives."""


@step(host_wiring, port_numbers, HEARTBEATS, compare=True)
def _received_heartbeats(
    wiring: Wiring, numbers: PortNumbers, by_port: Mapping[PortKey, frozenset[int]]
) -> ReceivedHeartbeats:
    received = {}
    for key, marks in by_port.items():
        spec = wiring.ovs.ports.get(key)
        ofport = None if spec is None else numbers.get((key.bridge, spec.owner.entity.removeprefix("nodes/")))
        if ofport is not None:
            received[key.bridge, ofport] = marks
    return received


@step(forwarding_plan, _lan_plan, port_numbers)
def _standby_gateways(
    plan: ForwardingPlan, lans: LanPlan, numbers: PortNumbers
) -> dict[str, tuple[LanGateway, ...]]:
    return {bridge: tuple(lans.gateways(bridge, numbers)) for bridge in plan.bridges}


@step(_standby_gateways, _received_heartbeats)
def bridge_gateways(
    standby: Mapping[str, Sequence[LanGateway]], received: ReceivedHeartbeats
) -> dict[str, tuple[LanGateway, ...]]:
    """Return the gateways of each bridge, each marked as active or standby.

    A gateway is active if this host receives no heartbeats from any host that precedes it in the failover
    order.
    """

    def with_role(bridge: str, gateway: LanGateway) -> LanGateway:
        alive = received.get((bridge, gateway.ofport), frozenset())
        is_active = gateway.before is not None and gateway.before.isdisjoint(alive)
        return replace(gateway, answers=True) if is_active else gateway

    return {
        bridge: tuple(with_role(bridge, gateway) for gateway in gateways)
        for bridge, gateways in standby.items()
    }


@step(forwarding_plan, _lan_plan, port_numbers)
def _heartbeat_watches(
    plan: ForwardingPlan, lans: LanPlan, numbers: PortNumbers
) -> dict[str, tuple[LanWatch, ...]]:
    return {bridge: tuple(lans.watches(bridge, numbers)) for bridge in plan.bridges}


@step(bridge_gateways, bridge_translations, _received_heartbeats)
def _active_addresses(
    by_bridge: Mapping[str, Sequence[LanGateway]],
    nats: Mapping[str, Sequence[SwitchNat]],
    received: ReceivedHeartbeats,
) -> frozenset[AnsweredGateway]:
    """Return the gateway addresses and outside NAT addresses that are active on this host.

    The daemon announces each new entry on the physical LAN.
    """
    return frozenset(
        entry
        for bridge, gateways in by_bridge.items()
        for gateway in gateways
        for entry in _gateway_addresses(bridge, gateway, nats[bridge], received)
    )


def _gateway_addresses(
    bridge: str, gateway: LanGateway, nats: Sequence[SwitchNat], received: ReceivedHeartbeats
) -> Iterator[AnsweredGateway]:
    place = bridge, gateway.ofport, gateway.tag, gateway.gateway
    routers = [router for router in nats if router.tag == gateway.tag]
    if gateway.answers:
        alive = received.get((bridge, gateway.ofport), frozenset())
        macs = {hop.mac for router in routers for hop in router.hops} | {router.host for router in routers}
        addresses = *gateway.addresses, *((4, address) for address in gateway.pool)
        yield AnsweredGateway(gateway.owner, *place, addresses, alive, tuple(sorted(macs)))
    for router in routers:
        for floating in router.floating:
            if floating.address in gateway.own:
                yield AnsweredGateway(router.owner, *place, ((4, floating.address),), frozenset())


@step(forwarding_plan, uplink_nodes, local_layout)
def _vlan_responders(
    plan: ForwardingPlan, uplinks: Mapping[str, Uplink], local: Topology
) -> dict[str, VlanResponder]:
    """Return the VLANs that each uplink of this host shares with other uplinks."""
    responders = {}
    for name in uplinks.keys() & local.nodes.keys():
        vids = tuple(
            uplinks[name].trunk.get(network)
            for network, lans in sorted(plan.links.lans.items())
            if name in lans and any(other != name and lan == lans[name] for other, lan in lans.items())
        )
        if vids:
            responders[name] = VlanResponder(vlan_probe_station(plan.topology.name, name), vids)
    return responders


@step(LAYOUT, host_wiring)
def _lan_uplinks(topology: Topology, wiring: Wiring) -> dict[PortKey, tuple[str, str, str]]:
    """Return the ports of this host's uplinks that connect to a LAN that several hosts share."""
    uplinks = {name for name, node in topology.nodes.items() if type(node) is Uplink}
    if not uplinks:
        return {}
    local_ports = {
        end: (bridge, wiring.bonds.get((bridge, end), key))
        for (bridge, end), key in wiring.ports.items()
        if end in uplinks
    }
    lans = wires(topology).lans.values() if local_ports else ()
    shared = {uplink for uplinks in lans for uplink in uplinks}
    return {
        key: (topology.name, *pair(bridge, end))
        for end, (bridge, key) in local_ports.items()
        if end in shared
    }


HOOKS = CompileHooks(
    devices=Amendment(_add_devices, _heartbeat_uplinks, order=10),
    memberships=Amendment(lambda memberships, lans: lans.amend_memberships(memberships), _lan_plan),
    port_fields={"responder": _vlan_responders},
    switch_fields={"lan_gateways": bridge_gateways, "lan_watches": _heartbeat_watches},
    state_fields={"answered": _active_addresses, "lan_uplinks": _lan_uplinks},
)
