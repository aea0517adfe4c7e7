"""Follow the ARP or neighbour discovery without which an endpoint cannot send its packet."""

from collections.abc import Generator
from dataclasses import dataclass, field, replace
from ipaddress import IPv6Address

from vswitchctl.diagnostics.flows.packet_fields import Headers
from vswitchctl.diagnostics.tracing.decision import ANY_RECEIVER, Destination
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.first_hop import (
    BROADCAST,
    find_declaring_end,
    find_impersonated_end,
    group_mac,
    is_link_local,
    is_on_link,
    read_cached_mac,
    read_neighbour_cache,
)
from vswitchctl.diagnostics.tracing.legs import Carrier, Leg, Sending
from vswitchctl.diagnostics.tracing.packet import Packet, address_of
from vswitchctl.diagnostics.tracing.walk import Command
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.topology.queries.controllers import controlled_ends
from vswitchctl.topology.queries.endpoint_routes import choose_source_address, find_route
from vswitchctl.topology.queries.virtual_ips import possible_holders

_SOLICITED_NODES = IPv6Address("ff02::1:ff00:0")
"""A solicitation goes to this prefix with the last 24 bits of its target (RFC 4291 section 2.7.1)."""


@dataclass
class Resolution:
    """The search of `asker` for the MAC address of `address`, which the endpoint `owner` has, if any.

    `mac` is empty unless an answer arrives, and `legs` is empty if something outside the flows answers.
    """

    asker: Sender
    own_address: str
    address: str
    owner: str
    mac: str = ""
    is_cached: bool = False
    legs: list[Leg] = field(default_factory=list)


class Neighbours:
    """The neighbours that the ends of one connection know or find.

    `known` has the MAC addresses by the asker and the IP address. Connections that share it ask only once.
    """

    def __init__(self, carrier: Carrier, known: dict[tuple[str, str], str]) -> None:
        self._carrier = carrier
        self._known = known
        self.resolutions: dict[tuple[str, str], Resolution] = {}

    def resolve(
        self, asker: Sender, own_address: str, destination: str, peer: Sender | None
    ) -> Generator[Command, str, Resolution | None]:
        """Find the next hop of a packet for `peer`. Return None if it needs no resolution."""
        destination = address_of(destination)
        address = _find_next_hop(asker, destination)
        key = asker.end, address
        if not address or key in self.resolutions:
            return self.resolutions.get(key)
        if key in self._known:
            return Resolution(asker, own_address, address, owner="", mac=self._known[key])
        is_direct = peer is not None and peer.is_endpoint and address == destination
        owner = _find_owner(asker, address, peer if is_direct else None)
        if owner is None or owner == asker.end:
            return None
        cached = read_cached_mac(asker, address)
        own_address = _choose_own_address(asker, own_address, address, peer)
        resolution = Resolution(asker, own_address, address, owner, cached or "", is_cached=bool(cached))
        self.resolutions[key] = resolution
        self._known[key] = resolution.mac
        if not cached:
            yield from self.ask(resolution)
            self._known[key] = resolution.mac
        if resolution.legs and not resolution.mac and read_neighbour_cache(asker, address) != "":
            condition = f"{asker.end} has no entry for {address} in its neighbour cache"
            resolution.legs = [replace(leg, conditions=(condition,)) for leg in resolution.legs]
        return resolution

    def ask(self, resolution: Resolution) -> Generator[Command, str]:
        """Follow the question and its answer, which may also come from an app or a flow."""
        asker = resolution.asker
        try:
            question = yield from self._send_question(resolution)
        except UserError, Unreachable:
            if asker.bridge in self._carrier.names.controlled:
                raise
            return  # The owner is not connected or its host is down, which the packet itself will show.
        if question is None:
            return
        resolution.legs.append(question)
        last = question
        arrived = question.walk.arrived
        asking_end = asker.via or asker.end
        if question.arrives and resolution.owner in arrived:
            heard_address, heard_mac = Packet(arrived[resolution.owner]).announced
            self._known.setdefault((resolution.owner, heard_address), heard_mac)
        if question.arrives and asking_end not in arrived:
            replier = self._carrier.locate(asker, resolution.owner)
            headers = _build_answer(replier, resolution.address, Packet(arrived[replier.end]))
            noun = "neighbour advertisement" if ":" in resolution.address else "ARP reply"
            answer = Packet(headers, resolves=resolution.address)
            goal = Destination(frozenset({asking_end}), end=True)
            title = f"the {noun} of {replier.end} to {asker.end}"
            last = yield from self._carrier.follow(Sending(replier, answer, asker.end, goal, title=title))
            resolution.legs.append(last)
        if last.arrives:
            _, resolution.mac = Packet(last.walk.arrived[asking_end]).announced

    def _send_question(self, resolution: Resolution) -> Generator[Command, str, Leg | None]:
        """Return None if the question is handed over to a machine, a service or a bridge without flows."""
        asker, address, owner = resolution.asker, resolution.address, resolution.owner
        asking_end = asker.via or asker.end
        goal = Destination(frozenset({asking_end, owner}), end=True)
        is_managed = asker.bridge not in self._carrier.names.controlled
        if is_managed and owner:
            via = self._carrier.locate(asker, owner).via
            if via and via == asker.via:
                return None
            goal = goal._replace(wanted=goal.wanted | {via})
        elif is_managed:
            goal = ANY_RECEIVER
        noun = "neighbour solicitation" if ":" in address else "ARP request"
        packet = Packet(_build_question(resolution), resolves=address)
        title = f"the {noun} of {asker.end} for {address}"
        sent = Sending(asker, packet, owner or address, goal, title=title, stays_on_host=goal.anything)
        leg = yield from self._carrier.follow(sent)
        reached = leg.walk.reached.keys()
        if leg.arrives:
            return None if reached.isdisjoint({asking_end, owner}) else leg
        if reached & self._carrier.names.controlled or _is_left_to_managed_bridge(resolution, leg):
            return None
        if not owner and reached:
            sentence = f"no endpoint declares that address, and {leg.switching.sentence}"
            return replace(leg, switching=leg.switching._replace(verdict="unknown", sentence=sentence))
        return leg


def _find_next_hop(asker: Sender, destination: str) -> str:
    if not asker.is_endpoint or not destination or group_mac(asker, destination):
        return ""
    if is_on_link(asker, destination):
        return destination
    route = find_route(asker.topology, asker.end, destination)
    return route.via if route and route.interface == asker.resolved.device else ""


def _find_owner(asker: Sender, address: str, peer: Sender | None) -> str | None:
    """Return the endpoint that answers for an address, or '' if none is known.

    Return None for a peer in another network, because a frame for its MAC address shows the isolation.
    """
    owner = find_declaring_end(asker, address)
    if peer is None:
        return owner
    if not peer.shares_network(asker):
        is_managed = asker.end not in controlled_ends(asker.topology)
        return None if is_managed and address in peer.addresses(6 if ":" in address else 4) else owner
    if owner in ("", peer.end) or peer.end in possible_holders(asker.topology, asker.network, address):
        return peer.end
    return owner


def _choose_own_address(asker: Sender, source: str, address: str, peer: Sender | None) -> str:
    """Return the address from which an endpoint asks. A forger and a forwarder use their real one."""
    is_forged = peer is not None and find_impersonated_end(asker, peer, source)
    if is_link_local(source) or (is_on_link(asker, source) and not is_forged):
        return source
    return choose_source_address(asker.topology, asker.end, address) or source


def _is_left_to_managed_bridge(resolution: Resolution, question: Leg) -> bool:
    """Check whether a question has passed a controller's bridges, towards a machine outside the topology."""
    walk = question.walk
    is_owner_controlled = resolution.owner in controlled_ends(resolution.asker.topology)
    if is_owner_controlled or len(walk.controlled) in (0, len(walk.steps)):
        return False
    entering = (Packet.from_text(walk.steps[number].match) for number in walk.controlled)
    return all(packet.announced[0] != resolution.address for packet in entering)


def _build_question(resolution: Resolution) -> Headers:
    mac = resolution.asker.mac_of(resolution.own_address)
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
    mac = replier.mac_of(address)
    frame = {"dl_src": mac, "dl_dst": asker_mac}
    if ":" not in address:
        sender = {"arp": "", "arp_op": "2", "arp_spa": address, "arp_sha": mac}
        return frame | sender | {"arp_tpa": asker_address, "arp_tha": asker_mac}
    ip = {"icmp6": "", "ipv6_src": address, "ipv6_dst": asker_address, "nw_ttl": "255"}
    return frame | ip | {"icmpv6_type": "136", "nd_target": address, "nd_tll": mac}
