"""Follow an open connection along the paths between the switches, to see whether a change concerns it.

A packet is routed at the switch at which it enters, so it travels in the network of its receiver.
"""

from collections.abc import Callable, Collection, Iterator
from functools import cache

from vswitchctl.changes.feature_hooks import HostChange
from vswitchctl.features.conntrack.changed_paths import NO_RISK, ChangedPaths, Place, Risk, combine_risks
from vswitchctl.features.conntrack.open_connections import OpenConnection
from vswitchctl.features.conntrack.undeclared_peers import UndeclaredPeers
from vswitchctl.features.lan.seats import seats_by_network
from vswitchctl.topology.queries.routing import find_router

GatewayHost = Callable[[str], str]
"""Returns the active gateway host of a network, or '' if it is unknown."""


def read_gateway_host(change: HostChange, network: str) -> str:
    name = change.before.topology.name
    seat = seats_by_network({name: change.before}, change.loop.host).get((name, network))
    ranking = [] if seat is None else seat.ranking(network, change.loop.snapshot())
    return ranking[0].host if ranking else ""


class ConnectionPaths:
    """Finds the risk of each connection that the host `host` tracks."""

    def __init__(self, changed: ChangedPaths, host: str, gateway_host: GatewayHost) -> None:
        self._changed = changed
        self._topology = changed.rewiring.old
        self._interfaces = changed.rewiring.interfaces
        self._host = host
        self._gateway_host = cache(gateway_host)
        self._peers = UndeclaredPeers(self._topology)
        self._between = cache(self._find_risk_between)
        self._through_exits = cache(self._find_risk_through_exits)
        # A connection whose course is unknown may cross any changed part.
        self._any_risk = combine_risks(changed.of_networks.values())

    def risk(self, connection: OpenConnection) -> Risk:
        if not self._changed:
            return NO_RISK
        client = connection.client
        server = connection.server
        sockets = connection.sockets
        is_translated_here = bool(connection.router)
        if client and server and not is_translated_here:
            return self._between(client, server)
        risks = []
        for end, peer, address in ((client, server, sockets.destination), (server, client, sockets.source)):
            if end and peer:
                risks.append(self._between(end, peer))
                risks.append(self._through_exits(end, self._interfaces[peer].network, self._host))
            elif end:
                risks += self._list_risks_to_undeclared(end, address, is_translated_here=is_translated_here)
        return combine_risks(risks)

    def _list_risks_to_undeclared(
        self, end: str, address: str, *, is_translated_here: bool
    ) -> Iterator[Risk]:
        network = self._interfaces[end].network
        found = self._peers.locate(end, network, address)
        if found is None:
            yield self._any_risk
            return
        router = find_router(self._topology, network)
        is_translated = router is not None and router.outside == found.network and ":" not in address
        if is_translated and not is_translated_here:
            return  # The router's zone has the connection too, on the host that knows its course.
        gateway_host = self._host if is_translated_here else self._gateway_host(found.network)
        yield self._through_exits(end, found.network, gateway_host)
        for peer in found.ends:
            if peer in self._interfaces:
                yield self._between(end, peer)

    def _find_risk_between(self, first: str, second: str) -> Risk:
        first_place = self._changed.place_of(first)
        second_place = self._changed.place_of(second)
        if first_place is None or second_place is None:
            return NO_RISK  # The plan says already that the interface leaves its network.
        there = self._changed.networks[self._interfaces[second].network].between(first_place, second_place)
        back = self._changed.networks[self._interfaces[first].network].between(second_place, first_place)
        return self._combine([there, back])

    def _find_risk_through_exits(self, end: str, far_network: str, gateway_host: str) -> Risk:
        """Return the risk between an interface and the machines behind the exits of a network."""
        place = self._changed.place_of(end)
        far_paths = self._changed.networks.get(far_network)
        if place is None or far_paths is None:
            return NO_RISK
        own_paths = self._changed.networks[self._interfaces[end].network]
        risks: list[Risk | None] = []
        for way_out in far_paths.exits:
            outbound = far_paths.to_exit(place, way_out)
            if outbound is None:
                continue
            risks.append(outbound)
            if own_paths is not far_paths:  # The replies are routed at their entrance.
                for entrance in _choose_entrances(far_paths.entrances(way_out), gateway_host):
                    risks += far_paths.to_exit(entrance, way_out), own_paths.between(entrance, place)
        if far_paths.exits and not risks:
            return self._any_risk
        return self._combine(risks)

    def _combine(self, risks: Collection[Risk | None]) -> Risk:
        """Combine the risks of the sections of a course. None means that the real course is unknown."""
        return combine_risks(self._any_risk if risk is None else risk for risk in risks)


def _choose_entrances(hosts: dict[Place, str], gateway_host: str) -> list[Place]:
    """Return the entrance on the gateway host, or all entrances if any of them may take its place."""
    return [place for place, host in hosts.items() if host == gateway_host] or list(hosts)
