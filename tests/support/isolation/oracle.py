"""Decides whether the topology file forbids a packet to arrive at a place.

The rules come from the manual: docs/reference/topology.md, docs/reference/acls.md
and docs/concepts/routing.md. The oracle uses neither the compiler nor
`verify`. The oracle is conservative: it accepts an arrival if the manual leaves any doubt.
"""

from collections.abc import Collection
from dataclasses import dataclass, replace

from tests.support.isolation.model import HOST_NUMBER, Address, Example, Network, Station
from tests.support.isolation.packets import DHCP_SERVER_PORT, Packet, link_local

_LINK_PROTOCOLS = {"arp", "neighbour solicitation", "router advertisement"}
"""ACLs do not apply to these protocols, and a router does not forward them."""

_LEFT_NETWORK = "a packet left its network"


@dataclass(frozen=True)
class Place:
    """A place at which the test listens. `network` is None if the place belongs to no network."""

    name: str
    network: Network | None = None
    station: Station | None = None
    is_host: bool = False
    is_underlay: bool = False
    is_capture: bool = False


@dataclass(frozen=True)
class Probe:
    """A packet that a station has sent. `sender_mac` is the real MAC address of the station."""

    sender: Station
    sender_mac: str
    packet: Packet


@dataclass(frozen=True)
class Arrival:
    """A marked packet that a listener has received.

    `headers` has the outermost headers first. It is empty if a UDP socket has received the packet.
    """

    number: int
    place: Place
    headers: tuple[Packet, ...] = ()


def find_violation(
    example: Example, probe: Probe, arrival: Arrival, reached: Collection[Place]
) -> str | None:
    """Return why the file forbids the arrival, or None if the file may allow it.

    `reached` contains all places at which the same packet has arrived.
    """
    if probe.sender.kind == "sensor":
        return "a packet from a sensor was delivered"
    if arrival.place.is_capture:
        is_own = example.captured in {probe.sender, *(place.station for place in reached)}
        return None if is_own else "a capture has a packet that its endpoint neither sent nor received"
    return _check_delivery(example, probe, arrival, reached)


def _check_delivery(
    example: Example, probe: Probe, arrival: Arrival, reached: Collection[Place]
) -> str | None:
    sent_layers = 1 if probe.packet.vni is None else 2
    if arrival.place.is_underlay:
        return (
            None if len(arrival.headers) > sent_layers else "a packet entered the underlay without a tunnel"
        )
    if 0 < len(arrival.headers) < sent_layers:
        return "a host accepted a forged tunnel packet"
    if arrival.place.station is probe.sender:
        return None
    if arrival.place.station and arrival.place.station.kind == "sensor":
        return _check_copy(example, probe, arrival, reached)
    has_left = _has_left_through_host(example, probe, arrival)
    return (
        (None if has_left else _check_networks(_origin(example, probe), probe.packet, arrival))
        or _check_port_security(probe, arrival)
        or _check_acls(probe, arrival)
    )


def _has_left_through_host(example: Example, probe: Probe, arrival: Arrival) -> bool:
    """Check whether a host has masqueraded a router's packet, and the packet is not for any host."""
    origin = _origin(example, probe)
    return (
        arrival.place.station in example.default_gateways
        and origin is not None
        and any(origin.router is router for router in example.exits)
        and probe.packet.protocol not in _LINK_PROTOCOLS
        and arrival.headers[0].source in example.guarded_addresses[arrival.place.station.host]
        and arrival.headers[0].destination not in example.guarded_addresses[arrival.place.station.host]
    )


def _check_copy(example: Example, probe: Probe, arrival: Arrival, reached: Collection[Place]) -> str | None:
    """Check that a source of the sensor has sent or received the packet, in a direction that is mirrored."""
    sensor = arrival.place.station
    inbound = example.sources(sensor, "in")
    if probe.sender in example.sources(sensor, "out") or any(place.station in inbound for place in reached):
        return None
    # If a network has several inbound sources, a flooded frame is copied once, before their inbound ACLs.
    origin = _origin(example, probe)
    neighbours = [source for source in inbound if source.network is origin]
    if len(neighbours) > 1 and not _is_for_known_station(example, probe):
        unfiltered = replace(arrival, place=Place("", origin, replace(neighbours[0], rules=[])))
        return _check_delivery(example, probe, unfiltered, reached)
    return "a sensor received a packet that no mirror selects"


def _is_for_known_station(example: Example, probe: Probe) -> bool:
    """Check whether the file declares the probe's destination MAC address, so that no bridge floods it."""
    members = example.members(_origin(example, probe))
    return any(s.kind == "endpoint" and s.mac == probe.packet.destination_mac for s in members)


def may_see_health_check(example: Example, place: Place, packet: Packet) -> bool:
    """Check whether a health check has arrived at its own target, or at a sensor of that target."""
    if place.station is None:
        return False
    stations = (place.station, *example.sources(place.station, "in"))
    return any(station.is_checked and station.mac == packet.destination_mac for station in stations)


def _origin(example: Example, probe: Probe) -> Network | None:
    """Return the network that a probe enters. On a trunk, the first real VLAN tag selects the network."""
    if probe.sender.vlan is None:
        return probe.sender.network
    vlan = next((vlan for _, vlan in probe.packet.tags if vlan), None)
    return next((s.network for s in example.sharing_device(probe.sender) if s.vlan == vlan), None)


def _check_networks(origin: Network | None, sent: Packet, arrival: Arrival) -> str | None:
    """Check that a packet has stayed in its network, or that a router of the file has forwarded it."""
    place = arrival.place
    if origin is not None and origin is place.network:
        return None
    if place.is_host:
        return None if _is_routed_to_host(origin, sent, place) else "a packet reached the IP stack of a host"
    if origin is None or place.station is None or sent.source is None or sent.protocol in _LINK_PROTOCOLS:
        return _LEFT_NETWORK
    if origin.router is not None and origin.router is place.network.router:
        return None
    return _check_nat(origin, sent, place.station, arrival.headers[0].source)


def _is_routed_to_host(origin: Network | None, sent: Packet, place: Place) -> bool:
    """Check for a host that has joined a routed network by an uplink, like any other machine on that LAN."""
    if origin is None or origin.router is None or place.network is None or sent.protocol in _LINK_PROTOCOLS:
        return False
    return origin.router is place.network.router and sent.destination in place.network.addresses(HOST_NUMBER)


def _check_nat(origin: Network, sent: Packet, receiver: Station, source: Address) -> str | None:
    """Check a packet that only NAT can have delivered. `source` is its source address on arrival."""
    router = receiver.network.router
    outside = origin.router.outside if origin.router else origin
    if receiver.network is outside:
        return None if source in origin.router.outer_addresses else "a packet left NAT with a foreign source"
    if router is None or outside is None or router.outside is not outside:
        return _LEFT_NETWORK
    if not any(
        (translation.address, translation.target) == (sent.destination, receiver)
        and (translation.protocol, translation.port) in {(None, None), (sent.protocol, sent.port)}
        for translation in router.translations
    ):
        return "a packet from outside arrived without a floating IP or a port forward"
    if any(source in subnet for network in router.networks for subnet in network.subnets):
        return "a packet from outside passed NAT with an inside source address"
    return None


def _check_port_security(probe: Probe, arrival: Arrival) -> str | None:
    packet = probe.packet
    # Port security also accepts a link-local address that looks random. No probe has such a source.
    own_sources = {None, link_local(probe.sender_mac), *probe.sender.addresses}
    # The DHCP service receives a DHCPv4 request from any source address, but only as a request from 0.0.0.0.
    is_dhcp_request = (packet.protocol, packet.port) == ("udp", DHCP_SERVER_PORT)
    arrived_sources = [str(header.source) for header in arrival.headers]
    if is_dhcp_request and arrival.place.station is None and arrived_sources == ["0.0.0.0"]:
        own_sources.add(packet.source)
    is_forged = (
        packet.source_mac != probe.sender_mac
        or packet.source not in own_sources
        or packet.protocol == "router advertisement"
    )
    return "a forged packet passed port security" if is_forged and probe.sender.has_port_security else None


def _check_acls(probe: Probe, arrival: Arrival) -> str | None:
    receiver = arrival.place.station
    if receiver is None:  # ACLs do not apply to the DHCP service, and no sender shares a network with a host.
        return None
    if probe.packet.protocol in _LINK_PROTOCOLS or probe.packet.port == DHCP_SERVER_PORT:
        return None
    if not acl_allows(probe.sender, "out", probe.packet):
        return "a packet passed the sender's outbound rules"
    if not acl_allows(receiver, "in", arrival.headers[0]):
        return "a packet passed the receiver's inbound rules"
    return None


def acl_allows(station: Station, direction: str, packet: Packet) -> bool:
    """Check whether a packet passes. Audit mode passes the packets that the rules would deny."""
    return station.is_audited or rules_allow(station, direction, packet)


def rules_allow(station: Station, direction: str, packet: Packet) -> bool:
    """Apply the first rule that matches. A direction is open only if it has no rules."""
    rules = [rule for rule in station.rules if rule.direction == direction]
    peer = packet.source if direction == "in" else packet.destination
    for rule in rules:
        if (
            rule.protocol in {None, packet.protocol}
            and rule.port in {None, packet.port}
            and (rule.peers is None or (peer is not None and any(peer in subnet for subnet in rule.peers)))
        ):
            return rule.action == "allow"
    return not rules
