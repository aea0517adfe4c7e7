"""Compiles gateways on physical LANs: MACs and heartbeats at each uplink, and which host answers. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace

from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.features.lan.gateway_hosts import lan_gateways, mark
from vswitchctl.features.nat.compile import NatPlan
from vswitchctl.model.state.resources import AnsweredGateway, Facts, OvsPortSpec, Owner, PortKey
from vswitchctl.model.switch import LanGateway, LanWatch, Switch
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.graph.paths import Forwarding, Wires, wires
from vswitchctl.topology.queries.routing import routed_subnets

OfPorts = Mapping[tuple[str, str], int]
"""(bridge, end or switch behind a port) -> its OpenFlow number."""


def heartbeat_end(uplink: str) -> str:
    """What the port with the heartbeats of an uplink leads to. No end has a name with two colons."""
    return f"{uplink}::heartbeat"


def heartbeats(topology: Topology, here: Topology) -> Iterator[tuple[str, str]]:
    """(uplink, its bridge) of those that send heartbeats on this host. here: its part of the topology."""
    if any(isinstance(node, Uplink) for node in here.nodes.values()) and topology.routers:
        links = wires(topology)
        for uplink, network in lan_gateways(topology, links).watched.items():
            if uplink in here.nodes:
                yield uplink, links.attached[network][uplink]


@dataclass(frozen=True, slots=True)
class _Place:
    """A gateway at an uplink of a bridge. before: see `LanGateway`."""

    bridge: str
    uplink: str
    network: str
    before: frozenset[int] | None


class LanPlan:
    """The gateways on LANs at all uplinks of some bridges."""

    def __init__(
        self,
        topology: Topology,
        links: Wires,
        tags: Mapping[str, int],
        paths: Mapping[str, Forwarding],
        bridges: frozenset[str],
        nats: NatPlan,
    ) -> None:
        self._topology, self._tags, self._nats = topology, tags, nats
        orders, watched = lan_gateways(topology, links)
        self._places = [
            _Place(
                bridge, uplink, network, _before(topology.name, uplink, [u for u in order if u in attached])
            )
            for network, order in orders.items()
            for attached in [paths[network].attached]
            for uplink in links.lans[network]
            if (bridge := attached.get(uplink, "")) in bridges
        ]
        self._at = {(place.uplink, place.network) for place in self._places}
        self.watched = {
            uplink: (bridge, network)
            for uplink, network in watched.items()
            if (bridge := links.attached[network][uplink]) in bridges
        }

    def leads(self, end: str, network: str) -> bool:
        """Whether an end is an uplink to a LAN where the network has a gateway."""
        return (end, network) in self._at

    def gateways(self, bridge: str, ofports: OfPorts) -> Iterator[LanGateway]:
        """The gateways at the uplinks of a bridge that have a number."""
        for place in self._places:
            ofport = ofports.get((bridge, place.uplink))
            if place.bridge == bridge and ofport is not None:
                yield self._gateway(place, ofport)

    def _gateway(self, place: _Place, ofport: int) -> LanGateway:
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

    def watches(self, bridge: str, ofports: OfPorts) -> Iterator[LanWatch]:
        """The ports with heartbeats of a bridge."""
        for uplink, (at, network) in self.watched.items():
            numbers = ofports.get((bridge, heartbeat_end(uplink))), ofports.get((bridge, uplink))
            if at == bridge and None not in numbers:
                mac = mac_number(self._topology.lan_gateway_mac(network, uplink))
                owner = Owner(self._topology.name, f"nodes/{uplink}")
                yield LanWatch(owner, self._tags[network], numbers[0] or 0, numbers[1] or 0, mac)


def _before(topology: str, uplink: str, order: Sequence[str]) -> frozenset[int] | None:
    if uplink not in order:
        return None
    return frozenset(mark(topology, other) for other in order[: order.index(uplink)])


Heard = Mapping[tuple[str, int], frozenset[int]]
"""(bridge, OpenFlow port of an uplink) -> the marks that are heard behind it."""


def heard_at_uplinks(
    specs: Mapping[PortKey, OvsPortSpec], ports: Mapping[tuple[str, str], PortKey], facts: Facts
) -> Heard:
    """specs: the declared ports. ports: those that lead to ends and switches."""
    found = {}
    for key, marks in facts.heard.items():
        spec = specs.get(key)
        uplink = None if spec is None else ports.get((key.bridge, spec.owner.entity.removeprefix("nodes/")))
        if uplink is not None and uplink in facts.ofports:
            found[key.bridge, facts.ofports[uplink]] = marks
    return found


def answering(switches: tuple[Switch, ...], heard: Heard) -> tuple[Switch, ...]:
    """The switches with the gateways that this host answers for: all hosts before it are silent.

    It also translates by the pools of routers with that outer network (NAT).
    """
    if any(switch.lan_gateways for switch in switches):
        switches = tuple(
            replace(switch, lan_gateways=tuple(_answering(switch, heard))) if switch.lan_gateways else switch
            for switch in switches
        )
    if not any(router.host for switch in switches for router in switch.nats):
        return switches
    tags = {gateway.tag for switch in switches for gateway in switch.lan_gateways if gateway.answers}
    return tuple(
        replace(
            switch,
            nats=tuple(replace(one, answers=one.tag in tags) if one.host else one for one in switch.nats),
        )
        if switch.nats
        else switch
        for switch in switches
    )


def _answering(switch: Switch, heard: Heard) -> Iterator[LanGateway]:
    for gateway in switch.lan_gateways:
        there = heard.get((switch.name, gateway.ofport), frozenset())
        answers = gateway.before is not None and gateway.before.isdisjoint(there)
        yield replace(gateway, answers=answers) if answers else gateway


def answered(switches: Iterable[Switch], heard: Heard) -> frozenset[AnsweredGateway]:
    """The gateways and outer addresses that are to be announced, whenever one of these values is new."""
    return frozenset(
        one
        for switch in switches
        for gateway in switch.lan_gateways
        for one in _answered(switch, gateway, heard)
    )


def _answered(switch: Switch, gateway: LanGateway, heard: Heard) -> Iterator[AnsweredGateway]:
    place = switch.name, gateway.ofport, gateway.tag, gateway.gateway
    if gateway.answers:
        there = heard.get((switch.name, gateway.ofport), frozenset())
        routers = [router for router in switch.nats if router.tag == gateway.tag]
        macs = {hop.mac for router in routers for hop in router.hops} | {router.host for router in routers}
        addresses = *gateway.addresses, *((4, address) for address in gateway.pool)
        yield AnsweredGateway(gateway.owner, *place, addresses, there, tuple(sorted(macs)))
    for router in switch.nats if gateway.own else ():
        for one in router.floating:
            if router.tag == gateway.tag and one.address in gateway.own:
                yield AnsweredGateway(router.owner, *place, ((4, one.address),), frozenset())
