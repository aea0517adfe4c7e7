"""Build the test packets for the `verify` command, including packets that an attacker might send."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv6Address

from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.packet import EXPERIMENTAL_ETHERTYPE, OUTSIDE_MAC, TTL, Packet
from vswitchctl.diagnostics.verification.expected_matrix import ExpectedMatrix
from vswitchctl.diagnostics.verification.other_ways import Attempt
from vswitchctl.diagnostics.verification.outside import NatPath
from vswitchctl.diagnostics.verification.verdicts import Verdict, Why
from vswitchctl.errors import UserError
from vswitchctl.model.document.nat import place_in_list
from vswitchctl.model.ip_protocols import ICMP, ICMPV6, SCTP, TCP, UDP
from vswitchctl.model.topology import Topology, Uplink
from vswitchctl.pipeline.client_shares import address_share, count_shares, port_offset
from vswitchctl.topology.queries.nat import target
from vswitchctl.topology.queries.traffic_classes import ECHO, SOURCE_PORT, Traffic, Way

BROADCAST = "ff:ff:ff:ff:ff:ff"
UNDECLARED_MAC = "0a:00:00:00:00:01"
"""An unused, locally administered MAC address for testing unknown unicast flooding."""

FIRST_DYNAMIC_PORT = 49152
"""The first TCP or UDP port of the dynamic range (RFC 6335 section 6)."""

ADDRESSES_PER_SHARE = 16
"""The search for a client of one target tries this many addresses for each share of the port forward."""

PROTOCOL_KEYWORDS = {TCP: "tcp", UDP: "udp", SCTP: "sctp"}

ISOLATION_REASONS = frozenset({Why.TENANT, Why.NETWORK})
"""The verdict reasons for which `verify` also checks that forged packets are blocked."""


@dataclass(frozen=True)
class SentPacket(Packet):
    """A test packet of any protocol.

    For a less common IP protocol, such as GRE, the field `other` holds the protocol number. Conntrack tracks
    these protocols without port numbers.
    """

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
    """Build the first packet between two primary addresses. `mac` is the MAC address of the next hop."""
    addresses = [end.addresses(traffic.version)[0] for end in (source, to)] if traffic.version else []
    return _build_packet(traffic, source.mac, mac, *addresses)


def other_way_packet(source: Sender, to: Sender, traffic: Traffic, attempt: Attempt) -> SentPacket:
    """Build the first packet of an attempt that uses other addresses than the primary ones."""
    is_routed = traffic.way is Way.NAT or source.network != to.network
    next_hop = source.topology.gateway_mac(source.network) if is_routed else to.mac
    parse = IPv4Address if traffic.version == 4 else IPv6Address
    addresses = (str(parse(number)) for _, number in (attempt.source, attempt.destination))
    return _build_packet(
        attempt.ports[0] if attempt.ports else traffic, attempt.mac or source.mac, next_hop, *addresses
    )


def _build_packet(
    traffic: Traffic, source_mac: str, mac: str, source_ip: str = "", target_ip: str = ""
) -> SentPacket:
    fields = {"dl_src": source_mac, "dl_dst": mac}
    if not traffic.version:
        return SentPacket({"dl_type": EXPERIMENTAL_ETHERTYPE, **fields})
    suffix = "6" if traffic.version == 6 else ""
    kind = "ipv6" if suffix else "nw"
    fields |= {f"{kind}_src": source_ip, f"{kind}_dst": target_ip, "nw_ttl": TTL}
    if traffic.protocol in (ICMP, ICMPV6):
        name = "icmpv6_type" if suffix else "icmp_type"
        return SentPacket({f"icmp{suffix}": "", **fields, name: str(ECHO[traffic.version])})
    word = PROTOCOL_KEYWORDS.get(traffic.protocol)
    if word:
        ports = {f"{word}_src": str(SOURCE_PORT), f"{word}_dst": str(traffic.port)}
        return SentPacket({f"{word}{suffix}": "", **fields, **ports})
    return SentPacket(
        {"ipv6" if suffix else "ip": "", **fields, "nw_proto": str(traffic.protocol)}, str(traffic.protocol)
    )


def outgoing_packet(way: NatPath, source: Sender) -> SentPacket:
    """Build a test packet for outbound NAT, from an endpoint to the router's external next hop."""
    gateway = source.topology.gateway_mac(source.network)
    if not way.is_translated:
        return _build_packet(way.traffic, source.mac, gateway, way.address, way.peer)
    packet = first_packet(way.traffic, source, source, gateway)
    return replace(packet, fields={**packet.fields, "nw_dst": way.peer})


def incoming_packet(way: NatPath, topology: Topology, uplink: str, network: str) -> SentPacket:
    """Build a packet that arrives through an uplink and is addressed to an outside NAT address."""
    node = topology.nodes[uplink]
    tag = node.trunk.get(network) if isinstance(node, Uplink) else None
    if not way.is_translated:
        packet = _build_packet(way.traffic, OUTSIDE_MAC, topology.gateway_mac(network), way.peer, way.address)
        return packet if tag is None else replace(packet, fields={**packet.fields, "dl_vlan": str(tag)})
    fields = {"dl_src": OUTSIDE_MAC, "dl_dst": topology.gateway_mac(network), "nw_ttl": TTL}
    fields |= {"nw_src": way.peer, "nw_dst": str(IPv4Address(way.addresses.first))}
    if tag is not None:
        fields["dl_vlan"] = str(tag)
    if way.traffic.protocol == ICMP:
        return SentPacket({"icmp": "", **fields, "icmp_type": str(ECHO[4])})
    word = PROTOCOL_KEYWORDS[way.traffic.protocol]
    fields["nw_src"], port = _choose_client(way, topology)
    return SentPacket({word: "", **fields, f"{word}_src": str(port), f"{word}_dst": str(way.traffic.port)})


def _choose_client(way: NatPath, topology: Topology) -> tuple[str, int]:
    """Choose a source address and a source port for which a port forward selects the target of `way`.

    Raise UserError if no such address is found among the addresses that the target's ACLs allow.
    """
    if not way.service:
        return way.peer, SOURCE_PORT
    router = topology.routers[way.router]
    targets = (target(topology, router, text) for text in router.forwards[place_in_list(way.rule) - 1].to)
    ends = [resolved.end for resolved in targets if resolved is not None]
    if len(ends) == 1:
        return way.peer, SOURCE_PORT
    shares = count_shares(len(ends))
    if not way.clients:
        return way.peer, FIRST_DYNAMIC_PORT ^ port_offset(way.peer, ends.index(way.end), shares)
    for addresses in way.clients:
        for address in (str(IPv4Address(number)) for number in addresses[: ADDRESSES_PER_SHARE * shares]):
            if ends[address_share(address, shares) % len(ends)] == way.end:
                return address, SOURCE_PORT
    raise UserError("a port forward with 'affinity' sends the tested client addresses to its other targets")


def macs(
    implied: ExpectedMatrix, source: Sender, to: Sender, traffic: Traffic, verdict: Verdict
) -> Iterator[str]:
    """Yield the destination MAC addresses for the test packets between two endpoints.

    A normal test uses the MAC address of the next hop. An isolation test acts like an attacker, and tries
    both the target's MAC address and the gateway's MAC address.
    """
    topology = source.topology
    gateway = topology.gateway_mac(source.network)
    if verdict.why not in ISOLATION_REASONS:
        by_gateway = traffic.version and implied.by_gateway(source.end, to.end, traffic.version)
        yield gateway if by_gateway else to.mac
        return
    yield to.mac
    if traffic.version and implied.paths.has_gateway(source.network, traffic.version):
        yield gateway


def build_flooded_frames(source: Sender) -> Iterator[SentPacket]:
    """Yield two frames that a switch floods: a broadcast frame and an unknown unicast frame."""
    for mac in (BROADCAST, UNDECLARED_MAC):
        yield SentPacket({"dl_type": EXPERIMENTAL_ETHERTYPE, "dl_src": source.mac, "dl_dst": mac})
