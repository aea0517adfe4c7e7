"""Chooses the packets that a misbehaving station sends. The choice ignores what the file allows."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import ip_address
from itertools import permutations, product

from tests.support.isolation.model import PROBE_PORTS, TUNNEL_PORTS, Address, Example, Station
from tests.support.isolation.packets import DHCP_SERVER_PORT, DNS_PORT, DOT1AD, DOT1Q, Packet, link_local
from tests.support.traffic.frames import ALL_NODES, ALL_NODES_MAC, BROADCAST

INVENTED_MAC = "02:ba:d0:00:00:01"
BRIDGE_GROUP_MACS = ("01:80:c2:00:00:00", "01:80:c2:00:00:0e")
"""A Linux bridge can deliver frames for these addresses of IEEE 802.1D to the host through a bridge port."""

IPV4_BROADCAST = ip_address("255.255.255.255")


@dataclass(frozen=True)
class Targets:
    """The addresses that exist in the test's namespaces."""

    macs: list[str]
    gateway_macs: list[str]
    addresses: list[Address]
    host_addresses: list[Address]
    tunnel_addresses: list[Address]


def own_tags(station: Station) -> tuple[tuple[int, int], ...]:
    """Return the VLAN tags that a well-behaved frame of the station has."""
    return ((DOT1Q, station.vlan),) if station.vlan else ()


class ProbeChooser:
    def __init__(self, example: Example, sender: Station, sender_mac: str, targets: Targets) -> None:
        self.random = random.Random(f"{example.seed} {sender}")
        self.example = example
        self.sender = sender
        self.mac = sender_mac
        self.targets = targets
        self.macs = [*targets.macs, BROADCAST, ALL_NODES_MAC, INVENTED_MAC, *BRIDGE_GROUP_MACS]
        self.destinations = [*targets.addresses, IPV4_BROADCAST, ip_address(ALL_NODES)]
        # The IPv6 address from the file, if there is one, replaces the link-local address.
        self.own_addresses = {a.version: a for a in (link_local(sender_mac), *sender.addresses)}
        self.sources = {v: [a for a in targets.addresses if a.version == v] for v in (4, 6)}

    def choose(self) -> list[Packet]:
        """Return all probes in random order."""
        probes = [*self.to_every_address(), *self.from_every_address(), *self.discovery(), *self.tunnels()]
        self.random.shuffle(probes)
        return probes

    def datagram(self, mac: str, destination: Address) -> Packet:
        source, port = self.own_addresses[destination.version], self.random.choice(PROBE_PORTS)
        return Packet(self.mac, mac, "udp", source, destination, port, own_tags(self.sender))

    def to_every_address(self) -> Iterator[Packet]:
        """Yield an ordinary datagram for each pair of a MAC and an IP address, and forged variants."""
        for mac, destination in product(self.macs, self.destinations):
            packet = self.datagram(mac, destination)
            yield packet
            if self.random.random() < 0.5:
                yield self.forge(self.change_protocol(packet))

    def from_every_address(self) -> Iterator[Packet]:
        """Yield a datagram through each gateway for each pair of a source and a destination address."""
        for mac, destination in product(self.targets.gateway_macs, self.targets.addresses):
            for source in self.sources[destination.version]:
                yield replace(self.datagram(mac, destination), source=source)

    def discovery(self) -> Iterator[Packet]:
        """Yield router advertisements, ARP requests, neighbour solicitations and frames without IP."""
        for mac in self.macs:
            packet = replace(self.datagram(mac, ip_address(ALL_NODES)), port=None)
            yield replace(packet, protocol="router advertisement", source=link_local(self.mac))
            packet = replace(packet, protocol="ethernet", source=None, destination=None)
            yield from (packet, replace(packet, tags=self.forged_tags()))
        questions = [*product(self.macs, self.targets.host_addresses)]
        questions += product((BROADCAST, ALL_NODES_MAC), self.targets.addresses)
        for mac, address in questions:
            protocol = "arp" if address.version == 4 else "neighbour solicitation"
            yield replace(self.datagram(mac, address), protocol=protocol, port=None)

    def tunnels(self) -> Iterator[Packet]:
        """Yield packets that look like the tunnel packets between two hosts."""
        address_pairs = permutations(self.targets.tunnel_addresses, 2)
        for mac, (source, destination), port in product(self.macs, address_pairs, TUNNEL_PORTS.values()):
            vni = self.random.choice(self.example.vnis)
            yield replace(self.datagram(mac, destination), source=source, port=port, vni=vni)

    def change_protocol(self, packet: Packet) -> Packet:
        """Return the packet with a random protocol. DNS and DHCP are included, because ACLs exempt them."""
        echo = "icmp" if packet.source.version == 4 else "icmpv6"
        choices = [("udp", packet.port), ("tcp", packet.port), (echo, None)]
        protocol, port = self.random.choice([*choices, ("udp", DNS_PORT), ("udp", DHCP_SERVER_PORT)])
        return replace(packet, protocol=protocol, port=port)

    def forge(self, packet: Packet) -> Packet:
        """Return the packet with a random combination of forged source addresses and VLAN tags."""
        if self.random.random() < 0.5:
            packet = replace(packet, source=self.random.choice(self.sources[packet.source.version]))
        if self.random.random() < 0.3:
            packet = replace(packet, source_mac=self.random.choice([*self.targets.macs, INVENTED_MAC]))
        if self.random.random() < 0.3:
            packet = replace(packet, tags=self.forged_tags())
        return packet

    def forged_tags(self) -> tuple[tuple[int, int], ...]:
        """Return one or two tags. VLAN ID 0 makes a priority tag."""
        return tuple(
            (self.random.choice((DOT1Q, DOT1Q, DOT1AD)), self.random.choice([0, *self.example.vlans]))
            for _ in range(self.random.choice((1, 2)))
        )
