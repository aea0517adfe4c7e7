"""Test packets for a reachability matrix: as hosts would send them, and as an attacker would. Pure."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import IPv4Address

from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.packet import OUTSIDE, TTL, UNKNOWN_TYPE, Packet
from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix, Verdict, Why
from vswitchctl.diagnostics.verification.outside import OutsideWay
from vswitchctl.model.document.nat import place_in_list
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.topology.queries.nat import target
from vswitchctl.topology.queries.traffic_classes import (
    ECHO,
    ICMP,
    ICMPV6,
    SCTP,
    SOURCE_PORT,
    TCP,
    UDP,
    Traffic,
)

BROADCAST = "ff:ff:ff:ff:ff:ff"
UNDECLARED_MAC = "0a:00:00:00:00:01"
"""A MAC that no interface has: locally administered."""

FIRST_DYNAMIC_PORT = 49152
"""RFC 6335 section 6."""

WORDS = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}

APART = frozenset({Why.TENANT, Why.NETWORK})
"""Between these nothing may pass, however it is sent."""


@dataclass(frozen=True)
class SentPacket(Packet):
    """A packet of any protocol: conntrack tracks those without ports by their addresses."""

    other: str = ""

    def turned(self, source: Sender, to_mac: str) -> SentPacket:
        return SentPacket(super().turned(source, to_mac).fields, self.other)

    @property
    def connection(self) -> tuple[str, str, str, str, str] | None:
        if not self.other:
            return super().connection
        fields = self.fields
        source = fields.get("nw_src") or fields.get("ipv6_src", "")
        return self.other, source, fields.get("nw_dst") or fields.get("ipv6_dst", ""), "0", "0"


def first_packet(traffic: Traffic, source: Sender, to: Sender, mac: str) -> SentPacket:
    """The packet that opens a connection, to the next hop with this MAC."""
    fields = {"dl_src": source.mac, "dl_dst": mac}
    if not traffic.version:
        return SentPacket({"dl_type": UNKNOWN_TYPE, **fields})
    six = "6" if traffic.version == 6 else ""
    kind = "ipv6" if six else "nw"
    own, peer = source.addresses(traffic.version)[0], to.addresses(traffic.version)[0]
    fields |= {f"{kind}_src": own, f"{kind}_dst": peer, "nw_ttl": TTL}
    if traffic.protocol in (ICMP, ICMPV6):
        name = "icmpv6_type" if six else "icmp_type"
        return SentPacket({f"icmp{six}": "", **fields, name: str(ECHO[traffic.version])})
    if word := WORDS.get(traffic.protocol):
        ports = {f"{word}_src": str(SOURCE_PORT), f"{word}_dst": str(traffic.port)}
        return SentPacket({f"{word}{six}": "", **fields, **ports})
    return SentPacket(
        {"ipv6" if six else "ip": "", **fields, "nw_proto": str(traffic.protocol)}, str(traffic.protocol)
    )


def outgoing_packet(way: OutsideWay, source: Sender) -> SentPacket:
    """What an endpoint sends to the next hop in its outer network, by its gateway."""
    gateway = source.topology.gateway_mac(source.network)
    packet = first_packet(way.traffic, source, source, gateway)
    return replace(packet, fields={**packet.fields, "nw_dst": way.peer})


def incoming_packet(way: OutsideWay, topology: Topology, uplink: str, network: str) -> SentPacket:
    """What comes in by an uplink for an outer address."""
    node = topology.nodes[uplink]
    tag = node.trunk.get(network) if isinstance(node, Uplink) else None
    fields = {"dl_src": OUTSIDE, "dl_dst": topology.gateway_mac(network), "nw_ttl": TTL}
    fields |= {"nw_src": way.peer, "nw_dst": str(IPv4Address(way.addresses.first))}
    if tag is not None:
        fields["dl_vlan"] = str(tag)
    if way.traffic.protocol == ICMP:
        return SentPacket({"icmp": "", **fields, "icmp_type": str(ECHO[4])})
    word = WORDS[way.traffic.protocol]
    ports = {f"{word}_src": str(_client_port(way, topology)), f"{word}_dst": str(way.traffic.port)}
    return SentPacket({word: "", **fields, **ports})


def _client_port(way: OutsideWay, topology: Topology) -> int:
    """Return a source port for which a port forward selects the endpoint (openflow_apps/nat/)."""
    if not way.service:
        return SOURCE_PORT
    router = topology.routers[way.router]
    targets = (target(topology, router, text) for text in router.forwards[place_in_list(way.rule) - 1].to)
    ends = [resolved.end for resolved in targets if resolved is not None]
    return SOURCE_PORT if len(ends) == 1 else FIRST_DYNAMIC_PORT + 2 * ends.index(way.end)


def macs(
    implied: ExpectedMatrix, source: Sender, to: Sender, traffic: Traffic, verdict: Verdict
) -> Iterator[str]:
    """MACs of the host's next hop; where nothing may pass at all, also those an attacker would try."""
    topology = source.topology
    gateway = topology.gateway_mac(source.network)
    if verdict.why not in APART:
        by_gateway = traffic.version and implied.by_gateway(source.end, to.end, traffic.version)
        yield gateway if by_gateway else to.mac
        return
    yield to.mac
    if traffic.version and implied.has_gateway(source.network, traffic.version):
        yield gateway


def floods(source: Sender) -> Iterator[SentPacket]:
    """Frames that are flooded: broadcast, and unknown unicast."""
    for mac in (BROADCAST, UNDECLARED_MAC):
        yield SentPacket({"dl_type": UNKNOWN_TYPE, "dl_src": source.mac, "dl_dst": mac})
