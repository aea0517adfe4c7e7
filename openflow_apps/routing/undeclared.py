"""Resolve the addresses in a router's networks that the topology does not declare.

The lookup and the requests are those of virtual IPs. The entries are in the table of a NAT router's outside
neighbours, so that none can replace the holder of a virtual IP.

Every bridge routes, so every bridge learns. The first bridge consumes the ARP and ND messages for a gateway,
and therefore passes a *notice* to the others, which is a copy for a multicast address that nobody answers.

The switch learns the source of a frame instead of the MAC address inside it. Table l2_learning has checked
that source, so an answer cannot direct packets to an endpoint, to a group or back to the gateway.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from openflow_apps.lan.gateway import ARP_OR_ND
from openflow_apps.routing.floating import (
    MAX_LEARNED,
    fallback_flow,
    learn_address,
    lookup_flow,
    match_next_hop,
    prefix_mask,
)
from openflow_apps.routing.next_hop import MAX_NEIGHBOURS
from openflow_apps.switching.l2 import narrow_flood_part
from openflow_apps.switching.learning import KNOWN, UNKNOWN
from vswitchctl.model.flow import Flow
from vswitchctl.model.open_networks import OPEN_NETWORKS, OpenNetwork
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import FloatingRange, Switch, SwitchNetwork, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, apart, load, move, resubmit, set_field
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, flow
from vswitchctl.pipeline.registers import ARP_LEARNED, NETWORK, NO_FLOOD
from vswitchctl.pipeline.tables import FLOATING, FLOOD, GATEWAY, L2_LEARNING, LAN_FROM, OUTER_LEARNED, Table

NOTICE = 0x037600000001
"""The destination of notices, which is a locally administered multicast MAC address."""

# The priorities in table floating, which are below those of virtual IPs.
UNANSWERABLE = 85
SUBNET = 80

NOTIFYING = 110
"""The priority in table gateway. It is above the gateway's responders, and below the flows of next hops."""

# The priorities in table l2_learning. The flows of all other declared MAC addresses lie between these two.
FROM_PERMITTED_MAC = KNOWN + 5
FROM_UNDECLARED_MAC = UNKNOWN + 5

UNLEARNED_NOTICE = 110
"""The priority in table flood that drops a notice if its sender may not answer for undeclared addresses."""

_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
# A lower hop limit shows that the message comes from another link (RFC 4861 section 7.1).
_ND: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.IP_TTL: 255, f.ICMPV6_CODE: 0}
_SOLICITATION: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NS}
_ADVERTISEMENT: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NA}


class _Messages(NamedTuple):
    """The messages of one IP version.

    - `claims` has those in which a sender names its own address, each with the field of that address.
    - `target` is the field of a `request` that has the wanted address.
    - `disarm` turns a request into a message that no gateway answers.
    """

    claims: tuple[tuple[Match, f.Field], ...]
    request: Match
    target: f.Field
    reply: Match
    disarm: Action


_MESSAGES = {
    4: _Messages(
        claims=((_ARP, f.ARP_SPA),),
        request={**_ARP, f.ARP_OP: f.ARP_REQUEST},
        target=f.ARP_TPA,
        reply={**_ARP, f.ARP_OP: f.ARP_REPLY},
        disarm=set_field(f.ARP_OP, f.ARP_REPLY),
    ),
    6: _Messages(
        claims=((_SOLICITATION, f.IPV6_SRC), (_ADVERTISEMENT, f.ND_TARGET)),
        request=_SOLICITATION,
        target=f.ND_TARGET,
        reply=_ADVERTISEMENT,
        disarm=move(f.IPV6_SRC, f.ND_TARGET),
    ),
}


def _lookup_flows(network: OpenNetwork, versions_with_virtual_ips: set[int]) -> Iterator[Flow]:
    """Yield the flows that find the MAC address for a routed packet."""
    flow_cookie = cookie(network.owner)
    for version in sorted({subnet.version for subnet in network.subnets} - versions_with_virtual_ips):
        yield fallback_flow(network.owner, network.tag, version)
    for subnet in network.subnets:
        yield lookup_flow(subnet, SUBNET, OUTER_LEARNED)
    for version, prefix in network.unanswerable:
        yield flow(FLOATING, UNANSWERABLE, match_next_hop(network.tag, version, prefix), cookie=flow_cookie)


def _notice_flows(network: OpenNetwork) -> Iterator[Flow]:
    """Yield the flows that make a notice of each request for a gateway, and of each reply to it."""
    flow_cookie = cookie(network.owner)

    def notify(message: Match, *changes: Action) -> Flow:
        notice = apart(*changes, set_field(f.ETH_DST, NOTICE), resubmit(L2_LEARNING))
        actions = [notice, load(ARP_LEARNED, 1), resubmit(GATEWAY)]
        match: Match = {NETWORK: network.tag, ARP_LEARNED: 0, **message}
        return flow(GATEWAY, NOTIFYING, match, actions, cookie=flow_cookie)

    for version in sorted({subnet.version for subnet in network.subnets}):
        yield notify({**_MESSAGES[version].reply, f.ETH_DST: network.gateway})
    for subnet in network.subnets:
        messages = _MESSAGES[subnet.version]
        yield notify({**messages.request, messages.target: subnet.gateway}, messages.disarm)
    unlearned: Match = {NETWORK: network.tag, f.ETH_DST: NOTICE, ARP_LEARNED: 0}
    yield flow(FLOOD, UNLEARNED_NOTICE, unlearned, cookie=flow_cookie)


def _learning_flows(owner: Owner, subnets: Sequence[FloatingRange], mac: int | None) -> Iterator[Flow]:
    """Yield the flows that learn the addresses of one declared MAC address, or else of all undeclared ones.

    Each of these has its own cookie, and thus its own limit.
    """
    sender: Match = {} if mac is None else {f.ETH_SRC: mac}
    priority = FROM_UNDECLARED_MAC if mac is None else FROM_PERMITTED_MAC
    limit = 2 * MAX_NEIGHBOURS if mac is None else MAX_LEARNED
    for subnet in subnets:
        learned = cookie(owner.part("neighbours", subnet.tag, mac), LEARNED_RULE)
        address, length = subnet.prefix
        for message, field in _MESSAGES[subnet.version].claims:
            claimed: Match = {field: (address, prefix_mask(field, length))}
            match: Match = {NETWORK: subnet.tag, ARP_LEARNED: 0, **sender, **message, **claimed}
            learning = learn_address(OUTER_LEARNED, subnet.version, field, f.ETH_SRC, limit)
            actions = [*learning, load(ARP_LEARNED, 1), resubmit(L2_LEARNING)]
            yield Template(L2_LEARNING, priority, match, actions)(cookie(owner), learned=learned)


def _standby_flows(subnets: Sequence[FloatingRange], uplink: int) -> Iterator[Flow]:
    """Yield the flows with which a standby host learns from the requests that the active host answers."""
    for subnet in subnets:
        messages = _MESSAGES[subnet.version]
        match: Match = {
            f.IN_PORT: uplink,
            NETWORK: subnet.tag,
            f.ETH_DST: (f.GROUP_BIT, f.GROUP_BIT),
            **messages.request,
            messages.target: subnet.gateway,
        }
        actions = [load(NO_FLOOD, 1)]
        yield flow(LAN_FROM, ARP_OR_ND + 1, match, actions, L2_LEARNING, cookie=cookie(subnet.owner))


def _has_only_declared_mac(port: SwitchPort) -> bool:
    return port.security is not None and len(port.security.sources) == 1


def _flood_parts(network: SwitchNetwork, gateway: int, ports: Sequence[SwitchPort]) -> Iterator[Part]:
    """Keep notices away from endpoints, and so the routed packets for a MAC address that has aged out."""
    to_switches = {port.ofport for port in ports if not port.endpoint}
    notices: Match = {f.ETH_DST: NOTICE}
    yield narrow_flood_part("notices", network, ports, to_switches, notices)
    if network.learns:
        skipped = {port.ofport for port in ports if _has_only_declared_mac(port)}
        routed: Match = {f.ETH_SRC: gateway, f.ETH_DST: (0, f.GROUP_BIT)}
        yield narrow_flood_part("routed", network, ports, set(network.flood) - skipped, routed)


@dataclass(frozen=True)
class UndeclaredNeighbours(BuiltFromParts):
    """The app that lets routers reach the machines on a LAN, and the guests that choose their addresses."""

    name: str = "undeclared_neighbours"
    tables: tuple[Table, ...] = ()
    reads: tuple[str, ...] = ("features", "networks", "ports", "routers", "lan_gateways")

    def parts(self, switch: Switch) -> Iterator[Part]:
        networks: Sequence[OpenNetwork] = switch.features.get(OPEN_NETWORKS, ())
        switched = {network.tag: network for network in switch.networks}
        virtual_ips = [ip_range for router in switch.routers for ip_range in router.floating]
        for network in networks:
            tag = network.tag
            if tag not in switched:
                continue
            versions = {ip_range.version for ip_range in virtual_ips if ip_range.tag == tag}
            settings = network._replace(macs=())
            yield Part(("lookup", tag), (settings, versions), _lookup_flows)
            yield Part(("gateway", tag), (settings,), _notice_flows)
            yield from _flood_parts(switched[tag], network.gateway, switch.ports)
            if switched[tag].learns:
                yield Part(("learning", tag), (network.owner, network.subnets, None), _learning_flows)
            for mac, owner in network.macs:
                yield Part(("learning", tag, mac), (owner, network.subnets, mac), _learning_flows)
            for lan in switch.lan_gateways:
                if lan.tag == tag and not lan.answers:
                    yield Part(("standby", tag, lan.ofport), (network.subnets, lan.ofport), _standby_flows)


APP = UndeclaredNeighbours()
