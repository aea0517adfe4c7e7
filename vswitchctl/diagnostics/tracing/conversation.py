"""Send the packets of one connection in their order: resolution, the request, resolution again, the reply.

    client --- ARP or ND for its next hop -->            `resolve`
    client --- request ---------------------> server     `send`
           <-- ARP or ND for its next hop --- server     `reply_from`, which resolves and then replies
    client <-- reply ------------------------ server

The neighbouring modules define these terms:
- A `Sender` is one end of the connection, with the port at which its packets enter (`entry.py`).
- A `Sending` is a packet with that port and with its *goal*, the place at which it must arrive. A `Leg` is a
  `Sending` with its outcome, and its `frame` has the headers after routing and NAT (`legs.py`).
- The `Carrier` follows one `Sending` through the switches.

Both `trace` and `verify` use this module. Its methods are generators, which yield each `Command` for a switch
and receive the switch's output, so that `verify` can run many conversations at once.
"""

from collections.abc import Generator
from dataclasses import replace

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.destination import goal_of
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.first_hop import (
    find_declaring_end,
    find_impersonated_end,
    is_on_link,
    next_mac,
)
from vswitchctl.diagnostics.tracing.legs import Carrier, Leg, Sending
from vswitchctl.diagnostics.tracing.neighbours import Neighbours
from vswitchctl.diagnostics.tracing.packet import ACK, OUTSIDE_MAC, SYN, Packet, address_of, opposite_field
from vswitchctl.diagnostics.tracing.translations import ADDRESS_FIELDS
from vswitchctl.diagnostics.tracing.walk import Command
from vswitchctl.errors import UserError
from vswitchctl.model.document.nodes import Uplink
from vswitchctl.runtime.differences import only_keys

_ECHO_REPLY_TYPES = {"icmp_type": "0", "icmpv6_type": "129"}


class Conversation:
    """`legs` has the packets that have been followed so far."""

    def __init__(self, carrier: Carrier, neighbours: Neighbours) -> None:
        self._carrier = carrier
        self._neighbours = neighbours
        self.legs: list[Leg] = []

    def resolve(
        self, asker: Sender, own_address: str, destination: str, peer: Sender | None
    ) -> Generator[Command, str, str]:
        """Return the MAC address that an endpoint finds for a packet, or '' if the flows show no answer."""
        resolution = yield from self._neighbours.resolve(asker, own_address, destination, peer)
        if resolution is None:
            return ""
        self.legs += resolution.legs
        return resolution.mac

    def send(self, sent: Sending) -> Generator[Command, str, Leg]:
        leg = yield from self._carrier.follow(sent)
        self.legs.append(leg)
        return leg

    def reply_from(self, replier: Sender, request: Leg) -> Generator[Command, str, Leg]:
        """Follow the reply of an endpoint, which goes by its own routes and neighbours."""
        frame = request.frame
        client, own_address = frame.addresses
        sent_from, _ = request.sent.packet.addresses
        peer = request.source if address_of(client) == address_of(sent_from) else None
        mac = ""
        if "dl_vlan" not in frame.fields:
            mac = yield from self.resolve(replier, own_address, client, peer)
        macs = {"dl_src": replier.mac_of(own_address), "dl_dst": mac or _assume_mac(replier, request, peer)}
        return (yield from self.reply(replier, request, macs))

    def reply_from_outside(self, request: Leg) -> Generator[Command, str, Leg]:
        """Follow a reply that returns through the uplink, Linux bridge or next hop that took the request."""
        source = request.sent.sender
        network = request.last_network
        entry = replace(self._carrier.locate(source, request.end), arrival_network=network)
        # A frame for a next hop that is not yet resolved has only a placeholder as its destination.
        headers = {"dl_src": OUTSIDE_MAC} if request.walk.unresolved and not entry.is_endpoint else {}
        node = source.topology.nodes.get(entry.end)
        if isinstance(node, Uplink) and network in node.trunk:
            headers["dl_vlan"] = str(node.trunk[network])
        return (yield from self.reply(entry, request, headers))

    def reply(self, replier: Sender, request: Leg, headers: Headers) -> Generator[Command, str, Leg]:
        """Follow a reply that mirrors the request, apart from the given headers."""
        client = request.source
        # The request has arrived, perhaps through NAT, so the two networks are not isolated.
        goal = goal_of(replier, client)._replace(apart="")
        if isinstance(client.topology.nodes.get(client.end), Uplink):
            # The client is on the LAN, so the reply reaches it through the uplink of any host.
            lans = self._carrier.names.lans[client.topology.name]
            goal = goal._replace(wanted=goal.wanted | lans.uplinks_beside(client.end, client.network))
        packet = build_reply(request, headers)
        return (
            yield from self.send(Sending(replier, packet, client.end, goal, answers=request, endpoint=client))
        )


def build_reply(request: Leg, headers: Headers) -> Packet:
    """Build the reply from the frame that has left the switches. `headers` override the mirrored fields."""
    packet = request.sent.packet
    frame = request.frame.fields
    # Only a controller's bridge delivers a tag that the replier would send back.
    left = only_keys(frame, {*ADDRESS_FIELDS, "dl_src", "dl_dst", "dl_vlan"})
    sent = {name: value for name, value in packet.fields.items() if name != "dl_vlan"}
    fields = {opposite_field(name): value for name, value in (sent | left).items()}
    fields |= only_keys(_ECHO_REPLY_TYPES, fields)
    if packet.tcp_flags == SYN:
        fields["tcp_flags"] = hex(SYN | ACK)
    return replace(packet, fields=fields | headers, assumed=frozenset(map(opposite_field, packet.assumed)))


def _assume_mac(replier: Sender, request: Leg, peer: Sender | None) -> str:
    """Return the destination MAC address of a reply if something outside the flows answers its ARP."""
    frame = request.frame
    client, _ = frame.addresses
    if peer and (not peer.is_endpoint or find_impersonated_end(peer, replier, client)):
        peer = None
    if peer is None and is_on_link(replier, client) and not find_declaring_end(replier, address_of(client)):
        return frame.fields["dl_src"]
    try:
        return next_mac(replier, client, peer)
    except UserError:
        if not request.walk.controlled:
            raise
        return frame.fields["dl_src"]  # The controller acts as a router that the topology does not declare.
