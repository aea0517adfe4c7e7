"""The app that keeps endpoints away from the host through which their router reaches the outside.

The guard is table exit_guard. It drops the packets to the host's own addresses, to the other hosts (peers)
and to private prefixes, except for replies and forwarded ports.

The host masquerades the packets, so other hosts would take them for the host's own. These flows do not depend
on the host's firewall or on the daemon. See `features/through_host/__init__.py`.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Network, IPv6Network

from openflow_apps.acl.rules import INV, PORTS, REL, RPL
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.host_guard import GuardedExit, GuardRule
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import ct, ct_clear
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import OUT_PORT
from vswitchctl.pipeline.tables import CT_FROM, CT_TO, EXIT_GUARD, NEXT, Table

REPLY = (0x28, 0x28)
"""The value and the mask of the ct_state `+trk+rpl` (ovs-fields(7))."""

REQUEST = (0x20, 0x20 | INV | REL | RPL)
"""The value and the mask of the ct_state `+trk-inv-rel-rpl`."""

TO_GUARD = 1000
"""The lowest priority of this app in tables ct_from and ct_to. It is above all exemptions from ACLs."""

# The priorities of the flows that let packets pass. `GuardRule` has the priorities of the flows that drop.
REPLIES = 300
FORWARDED = 200
OUTSIDE = 50

# The values and masks of ip_frag (ovs-fields(7)).
_FIRST_FRAGMENT = (1, 3)
_LATER_FRAGMENT = (3, 3)

_Ports = tuple[int, int, int]
"""A protocol, and the value and the mask of a port."""

_FAMILIES = {4: (f.ETH_TYPE_IPV4, f.IPV4_SRC, f.IPV4_DST), 6: (f.ETH_TYPE_IPV6, f.IPV6_SRC, f.IPV6_DST)}


def _match_source(prefix: IPv4Network | IPv6Network) -> Match:
    eth_type, source, _ = _FAMILIES[prefix.version]
    return {f.ETH_TYPE: eth_type, source: (int(prefix.network_address), int(prefix.netmask))}


def _match_destination(prefix: IPv4Network | IPv6Network) -> Match:
    eth_type, _, destination = _FAMILIES[prefix.version]
    return {f.ETH_TYPE: eth_type, destination: (int(prefix.network_address), int(prefix.netmask))}


def _entry_flows(uplink: GuardedExit) -> Iterator[Flow]:
    """Yield the flows that lead to the guard. They track IPv6 connections, as NAT does for IPv4.

    `uplink.sources` lists the IPv6 prefixes that may leave. Without any, there is nothing to track.
    """
    flow_cookie = cookie(uplink.owner)
    yield flow(CT_TO, TO_GUARD, {OUT_PORT: uplink.ofport}, (), EXIT_GUARD, cookie=flow_cookie)
    if not uplink.sources:
        return
    for address in (*uplink.guard.own, *uplink.guard.peers):
        if address.version == 6:
            inbound: Match = {f.IN_PORT: uplink.ofport, **_match_source(address)}
            yield flow(CT_FROM, TO_GUARD, inbound, [ct(uplink.zone, commit=True)], NEXT, cookie=flow_cookie)
            outbound: Match = {OUT_PORT: uplink.ofport, **_match_destination(address)}
            track = [ct_clear(), ct(uplink.zone, table=EXIT_GUARD)]
            yield flow(CT_TO, TO_GUARD + 1, outbound, track, cookie=flow_cookie)


def _match_forwarded(destination: Match, ports: Sequence[_Ports]) -> Iterator[Match]:
    """Match the packets for forwarded ports.

    A flow sees the port 0 in a fragment, but NAT has reassembled its datagram, so conntrack knows the port of
    the first one. Later fragments have no port, and are useless without the first.
    """
    datagram: Match = {**destination, f.IP_PROTO: f.PROTO_UDP, f.CT_STATE: REQUEST}
    first_fragment: Match = {**datagram, f.IP_FRAG: _FIRST_FRAGMENT, f.CT_NW_PROTO: f.PROTO_UDP}
    for protocol, port, mask in ports:
        yield {**destination, f.IP_PROTO: protocol, PORTS[protocol]: (port, mask)}
        if protocol == f.PROTO_UDP:
            yield {**first_fragment, f.CT_TP_DST: (port, mask)}
    if any(protocol == f.PROTO_UDP for protocol, _, _ in ports):
        yield {**datagram, f.IP_FRAG: _LATER_FRAGMENT}


def _passing_packets(uplink: GuardedExit) -> Iterator[tuple[int, Match]]:
    """Yield the priority and the match of each flow that lets packets pass the guard."""
    ipv4: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4}
    for address in (*uplink.guard.own, *uplink.guard.peers):
        if address.version == 4 or uplink.sources:
            yield REPLIES, {**_match_destination(address), f.CT_STATE: REPLY}
    for match in _match_forwarded(ipv4, uplink.ports):
        yield FORWARDED, match
    named_ports = defaultdict[IPv4Network, list[_Ports]](list)
    for protocol, port, mask, named in uplink.named_ports:
        named_ports[IPv4Network(named)].append((protocol, port, mask))
    for destination, ports in named_ports.items():
        for match in _match_forwarded(_match_destination(destination), ports):
            yield FORWARDED, match
    yield OUTSIDE, ipv4
    for prefix in uplink.sources:
        yield OUTSIDE, _match_source(prefix)


def _guard_flows(uplink: GuardedExit) -> Iterator[Flow]:
    port: Match = {OUT_PORT: uplink.ofport}
    flow_cookie = cookie(uplink.owner)
    guard = uplink.guard
    for priority, match in _passing_packets(uplink):
        yield flow(EXIT_GUARD, priority, {**port, **match}, (), NEXT, cookie=flow_cookie)
    dropped_destinations = (
        (GuardRule.PRIVATE, guard.private),
        (GuardRule.PEER, guard.peers),
        (GuardRule.OWN, guard.own),
    )
    for priority, prefixes in dropped_destinations:
        for prefix in prefixes:
            yield flow(EXIT_GUARD, priority, {**port, **_match_destination(prefix)}, cookie=flow_cookie)
    yield flow(EXIT_GUARD, GuardRule.OTHER_SOURCE, port, cookie=flow_cookie)


@dataclass(frozen=True)
class ThroughHost:
    """The app that guards the uplinks with `through_host`. It adds no flows to other bridges."""

    name: str = "through_host"
    tables: tuple[Table, ...] = (EXIT_GUARD,)
    reads: tuple[str, ...] = ("features",)

    def compile(self, switch: Switch) -> Iterator[Flow]:
        for uplink in switch.features.get("through_host", ()):
            yield from _entry_flows(uplink)
            yield from _guard_flows(uplink)


APP = ThroughHost()
