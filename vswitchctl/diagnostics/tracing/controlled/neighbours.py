"""Trace the ARP or neighbour discovery without which an endpoint cannot send its packet."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from ipaddress import IPv6Address

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.controlled.apps import PACKET_OUT
from vswitchctl.diagnostics.tracing.controlled.report import controlled_hop
from vswitchctl.diagnostics.tracing.entry import Sender, find_sender
from vswitchctl.diagnostics.tracing.first_hop import (
    BROADCAST,
    find_declaring_end,
    find_impersonated_end,
    group_mac,
    is_on_link,
    read_cached_mac,
)
from vswitchctl.diagnostics.tracing.hosts import Hosts
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.verdict import Destination
from vswitchctl.diagnostics.tracing.walk import Walk
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.views.trace import Way
from vswitchctl.topology.queries.controllers import controlled_ends
from vswitchctl.topology.queries.endpoint_routes import choose_source_address, find_route

TraceDirection = Callable[[Hosts, Packet, Sender, str, Destination], tuple[Way, Walk]]

_SOLICITED_NODES = IPv6Address("ff02::1:ff00:0")
"""A solicitation goes to this prefix with the last 24 bits of its target (RFC 4291 section 2.7.1)."""

_SETS_ANNOUNCED_MAC = re.compile(r"->\w*(arp_sha|nd_tll)", re.IGNORECASE)


@dataclass
class Resolution:
    """The search of `asker` for the MAC address of `address`.

    `ways` has the packets by their descriptions, and `mac` is empty unless an answer arrives. `answered_by`
    has the lines of the app that has put this address into the answer.
    """

    asker: Sender
    own_address: str
    address: str
    owner: str
    mac: str = ""
    answered_by: tuple[str, ...] = ()
    is_cached: bool = False
    ways: dict[str, Way] = field(default_factory=dict)


class Neighbours:
    """The neighbours that the two ends of one connection know or find."""

    def __init__(self, hosts: Hosts, trace: TraceDirection) -> None:
        self._hosts = hosts
        self._trace = trace
        self._overheard: dict[tuple[str, str], str] = {}
        self.by_asker: dict[str, Resolution] = {}

    def find_mac(self, asker: Sender, own_address: str, destination: str, peer: Sender | None) -> str:
        """Return the MAC address for a packet, or '' if none is found or no controller has a say in it."""
        if asker.end in self.by_asker:
            return self.by_asker[asker.end].mac
        destination = address_of(destination)
        address = _find_next_hop(asker, destination)
        if not address:
            return ""
        owner = find_declaring_end(asker, address)
        if (
            not owner
            and peer
            and peer.is_endpoint
            and (peer.network, address) == (asker.network, destination)
        ):
            owner = peer.end
        if owner == asker.end or controlled_ends(asker.topology).keys().isdisjoint([asker.end, owner]):
            return ""
        if peer and find_impersonated_end(asker, peer, own_address):  # A forger asks with its real address.
            own_address = choose_source_address(asker.topology, asker.end, address) or own_address
        cached = read_cached_mac(asker, address)
        known = cached or self._overheard.get((asker.end, address), "")
        resolution = Resolution(asker, own_address, address, owner, known, is_cached=bool(cached))
        self.by_asker[asker.end] = resolution
        if not known:
            self.ask(resolution)
        if cached is None and not resolution.mac:
            condition = f"{asker.end} has no entry for {address} in its neighbour cache"
            for title, way in resolution.ways.items():
                resolution.ways[title] = way.model_copy(update={"conditions": (*way.conditions, condition)})
        return resolution.mac

    def ask(self, resolution: Resolution) -> None:
        """Trace the question and its answer, which may also come from an app or a flow."""
        asker, address, owner = resolution.asker, resolution.address, resolution.owner
        is_ipv6 = ":" in address
        question = Packet(_build_question(resolution), resolves=address)
        goal = Destination(frozenset({asker.end, owner}), end=True)
        way, walk = self._trace(self._hosts, question, asker, owner or address, goal)
        if way.verdict != "delivered" and _is_left_to_managed_bridge(resolution, walk):
            return
        if way.verdict != "delivered" and not owner and walk.reached:
            sentence = f"no endpoint declares that address, and {way.sentence}"
            way = way.model_copy(update={"verdict": "unknown", "sentence": sentence})
        noun = "neighbour solicitation" if is_ipv6 else "ARP request"
        resolution.ways[f"the {noun} of {asker.end} for {address}"] = way
        if way.verdict != "delivered":
            return
        if owner in walk.arrived:
            heard_address, heard_mac = Packet(walk.arrived[owner]).announced
            self._overheard[owner, heard_address] = heard_mac
        if asker.end not in walk.arrived:
            replier = find_sender(self._hosts.names, f"{asker.topology.name}/{owner}")
            answer = Packet(_build_answer(replier, address, Packet(walk.arrived[owner])), resolves=address)
            goal = Destination(frozenset({asker.end}), end=True)
            way, walk = self._trace(self._hosts, answer, replier, asker.end, goal)
            noun = "neighbour advertisement" if is_ipv6 else "ARP reply"
            resolution.ways[f"the {noun} of {owner} to {asker.end}"] = way
        if way.verdict == "delivered":
            _, resolution.mac = Packet(walk.arrived[asker.end]).announced
            resolution.answered_by = self._find_answering_lines(resolution, walk)

    def _find_answering_lines(self, resolution: Resolution, walk: Walk) -> tuple[str, ...]:
        """Return the lines of the first step that gives the answer, because later ones only forward it."""
        numbers = walk.way_to(walk.reached[resolution.asker.end])
        for step in filter(None, map(walk.controlled.get, numbers)):
            announced = Packet.from_text(step.match).announced if step.table == PACKET_OUT else None
            sets_mac = any(map(_SETS_ANNOUNCED_MAC.search, step.actions))
            if sets_mac or announced == (resolution.address, resolution.mac):
                return controlled_hop(self._hosts, step).installed_by
        return ()


def _find_next_hop(asker: Sender, destination: str) -> str:
    if not asker.is_endpoint or asker.via or not destination or group_mac(asker, destination):
        return ""
    if is_on_link(asker, destination):
        return destination
    route = find_route(asker.topology, asker.end, destination)
    return route.via if route and route.interface == split_end(asker.end).interface else ""


def _is_left_to_managed_bridge(resolution: Resolution, walk: Walk) -> bool:
    """Check whether a question has ended where the daemon or a machine outside the topology can answer it."""
    if not walk.controlled:
        return True
    if resolution.owner in controlled_ends(resolution.asker.topology) or len(walk.controlled) == len(
        walk.steps
    ):
        return False
    entering = (Packet.from_text(walk.steps[number].match) for number in walk.controlled)
    return all(packet.announced[0] != resolution.address for packet in entering)


def _build_question(resolution: Resolution) -> Headers:
    mac = resolution.asker.mac
    if ":" not in resolution.address:
        arp = {
            "arp_op": "1",
            "arp_spa": resolution.own_address,
            "arp_tpa": resolution.address,
            "arp_sha": mac,
        }
        return {"arp": "", "dl_src": mac, "dl_dst": BROADCAST} | arp
    group = str(_SOLICITED_NODES + (int(IPv6Address(resolution.address)) & 0xFFFFFF))
    frame = {"icmp6": "", "dl_src": mac, "dl_dst": group_mac(resolution.asker, group)}
    ip = {"ipv6_src": resolution.own_address, "ipv6_dst": group, "nw_ttl": "255"}
    return frame | ip | {"icmpv6_type": "135", "nd_target": resolution.address, "nd_sll": mac}


def _build_answer(replier: Sender, address: str, question: Packet) -> Headers:
    asker_address, asker_mac = question.announced
    frame = {"dl_src": replier.mac, "dl_dst": asker_mac}
    if ":" not in address:
        sender = {"arp": "", "arp_op": "2", "arp_spa": address, "arp_sha": replier.mac}
        return frame | sender | {"arp_tpa": asker_address, "arp_tha": asker_mac}
    ip = {"icmp6": "", "ipv6_src": address, "ipv6_dst": asker_address, "nw_ttl": "255"}
    return frame | ip | {"icmpv6_type": "136", "nd_target": address, "nd_tll": replier.mac}
