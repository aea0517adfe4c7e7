"""Resolve the addresses in a router's networks that the topology does not declare.

The lookup and the requests work as for virtual IPs. The entries are in the table of a NAT router's outside
neighbours, so that no entry can replace the holder of a virtual IP.

Every bridge routes, so every bridge learns. The first bridge consumes the ARP and ND messages for a gateway,
and therefore passes a *notice* to the others, which is a copy for a multicast address and gets no answer.

The switch learns the source of a frame instead of the MAC address inside it. Table l2_learning has checked
that source, so an answer cannot direct packets to an endpoint, to a group or back to the gateway.

Notices have a table of their own, because the kernel datapath cannot pass a rewritten ARP or ND message to
conntrack, to which table flood may lead.
"""

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import NamedTuple

from openflow_apps.lan.gateway import ARP_OR_ND
from openflow_apps.qos.storm_control import group_meter
from openflow_apps.routing.floating import (
    MAX_LEARNED,
    fallback_flow,
    learn_address,
    lookup_flow,
    match_next_hop,
    prefix_mask,
)
from openflow_apps.routing.next_hop import MAX_NEIGHBOURS
from openflow_apps.switching.l2 import collect_flood_ports, narrow_flood_part
from openflow_apps.switching.learning import KNOWN, UNKNOWN
from vswitchctl.model.flow import Flow
from vswitchctl.model.open_networks import OPEN_NETWORKS, OpenNetwork, Origin
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import SERVICE, FloatingRange, PortLimits, Switch, SwitchPort
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, clone, load, move, resubmit, set_field
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.registers import (
    ARP_LEARNED,
    NETWORK,
    NO_FLOOD,
    ORIGIN,
    ROUTED_FROM,
    ROUTER,
    TO_UNDECLARED,
)
from vswitchctl.pipeline.tables import (
    FLOATING,
    FLOOD,
    GATEWAY,
    L2_LEARNING,
    L2_LOOKUP,
    LAN_FROM,
    NOTICES,
    OUTER_LEARNED,
    ROUTE,
    Table,
)

NOTICE = 0x037600000001
"""The destination of notices, which is a locally administered multicast MAC address."""

# The priorities in table floating. The flows of virtual IPs override these flows.
UNANSWERABLE = 85
SUBNET = 80

# The priorities in table gateway. `NOTIFYING` is above the gateway's responders, and below the flows of next
# hops. `FROM_LAN` is just above the flows that send a packet to the router.
NOTIFYING = 110
FROM_LAN = 92

# The priorities in table l2_learning. The flows of all other declared MAC addresses lie just below the first.
FROM_PERMITTED_MAC = KNOWN + 5
FROM_UNSECURED_PORT = UNKNOWN + 6
FROM_UNDECLARED_MAC = UNKNOWN + 5

# The priorities in table l2_lookup. `UNJUDGED` is just above the flows for undeclared MAC addresses.
LIMITED_NOTICE = 112
LEARNED_NOTICE = 111
UNLEARNED_NOTICE = 110
UNJUDGED = 12

DISARMING = 110
"""The priority in table notices, which is above the flooding."""

_MULTICAST = (f.GROUP_BIT, f.GROUP_BIT)
_ARP: Match = {f.ETH_TYPE: f.ETH_TYPE_ARP}
# A lower hop limit shows that the message comes from another link (RFC 4861 section 7.1).
_ND: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV6, f.IP_PROTO: f.PROTO_ICMPV6, f.IP_TTL: 255, f.ICMPV6_CODE: 0}
_SOLICITATION: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NS}
_ADVERTISEMENT: Match = {**_ND, f.ICMPV6_TYPE: f.ICMPV6_NA}


class _Messages(NamedTuple):
    """The messages of one IP version.

    - `ethertype` is that of the routed packets.
    - `claims` has those in which a sender names its own address, each with the field of that address.
    - `target` is the field of a `request` that has the wanted address.
    - `disarm` turns a request into a message that no gateway answers.
    """

    ethertype: int
    claims: tuple[tuple[Match, f.Field], ...]
    request: Match
    reply: Match
    target: f.Field
    disarm: Action


_MESSAGES = {
    4: _Messages(
        ethertype=f.ETH_TYPE_IPV4,
        claims=((_ARP, f.ARP_SPA),),
        request={**_ARP, f.ARP_OP: f.ARP_REQUEST},
        reply={**_ARP, f.ARP_OP: f.ARP_REPLY},
        target=f.ARP_TPA,
        disarm=set_field(f.ARP_OP, f.ARP_REPLY),
    ),
    6: _Messages(
        ethertype=f.ETH_TYPE_IPV6,
        claims=((_SOLICITATION, f.IPV6_SRC), (_ADVERTISEMENT, f.ND_TARGET)),
        request=_SOLICITATION,
        reply=_ADVERTISEMENT,
        target=f.ND_TARGET,
        disarm=move(f.IPV6_SRC, f.ND_TARGET),
    ),
}


def _lookup_flows(network: OpenNetwork, versions_with_virtual_ips: set[int]) -> Iterator[Flow]:
    """Yield the flows that find the MAC address for a routed packet."""
    flow_cookie = cookie(network.owner)
    for version in sorted({subnet.version for subnet in network.subnets} - versions_with_virtual_ips):
        yield fallback_flow(network.owner, network.tag, version)
    for subnet in network.subnets:
        yield lookup_flow(subnet, SUBNET, OUTER_LEARNED, load(TO_UNDECLARED, 1))
    for version, prefix in network.unanswerable:
        yield flow(FLOATING, UNANSWERABLE, match_next_hop(network.tag, version, prefix), cookie=flow_cookie)


def _origin_flows(network: OpenNetwork, router: int, ports: Sequence[int]) -> Iterator[Flow]:
    """Yield the flows that mark the packets for the router which come from no endpoint."""
    actions = [load(ROUTER, router), load(ROUTED_FROM, network.tag), load(ORIGIN, network.policy.origin)]
    for version in {subnet.version for subnet in network.subnets}:
        to_router: Match = {
            NETWORK: network.tag,
            f.ETH_DST: network.gateway,
            f.ETH_TYPE: _MESSAGES[version].ethertype,
        }
        for port in ports:
            match: Match = {f.IN_PORT: port, **to_router}
            yield flow(GATEWAY, FROM_LAN, match, actions, ROUTE, cookie=cookie(network.owner))


def _refusing_flows(network: OpenNetwork) -> Iterator[Flow]:
    """Yield the flows that drop what no ACL could judge. A declared MAC address has matched earlier."""
    for origin in filter(network.policy.refuses, Origin):
        match: Match = {NETWORK: network.tag, TO_UNDECLARED: 1, ORIGIN: origin}
        yield flow(L2_LOOKUP, UNJUDGED, match, cookie=cookie(network.owner))


def _notice_flows(network: OpenNetwork) -> Iterator[Flow]:
    """Yield the flows that make a notice of each reply to a gateway, and of each request for it.

    The notice of a request is rewritten, so its original must never be flooded (see `apart`). That rules out
    the requests for other addresses.
    """
    flow_cookie = cookie(network.owner)
    # The original goes first, so the notice's meter cannot drop it.
    original = clone(load(ARP_LEARNED, 1), resubmit(GATEWAY))
    actions = [original, set_field(f.ETH_DST, NOTICE), resubmit(L2_LEARNING)]
    unseen: Match = {NETWORK: network.tag, ARP_LEARNED: 0}
    for subnet in network.subnets:
        messages = _MESSAGES[subnet.version]
        request: Match = {**unseen, **messages.request, messages.target: subnet.gateway}
        yield flow(GATEWAY, NOTIFYING, {**request, f.ETH_DST: _MULTICAST}, actions, cookie=flow_cookie)
        yield flow(GATEWAY, NOTIFYING, {**request, f.ETH_DST: network.gateway}, actions, cookie=flow_cookie)
    for version in {subnet.version for subnet in network.subnets}:
        reply: Match = {**unseen, **_MESSAGES[version].reply, f.ETH_DST: network.gateway}
        yield flow(GATEWAY, NOTIFYING, reply, actions, cookie=flow_cookie)
    # A notice is forwarded only if table l2_learning has accepted its sender.
    notice: Match = {NETWORK: network.tag, f.ETH_DST: NOTICE}
    yield flow(L2_LOOKUP, UNLEARNED_NOTICE, notice, cookie=flow_cookie)
    yield flow(L2_LOOKUP, LEARNED_NOTICE, {**notice, ARP_LEARNED: 1}, goto=NOTICES, cookie=flow_cookie)


def _storm_flows(tag: int, port: int, limits: PortLimits) -> Iterator[Flow]:
    """Yield the flow that counts a port's notices against its storm limit, which drops only the copy."""
    match: Match = {NETWORK: tag, f.IN_PORT: port, f.ETH_DST: NOTICE, ARP_LEARNED: 1}
    template = Template(L2_LOOKUP, LIMITED_NOTICE, match, goto=NOTICES, meter=Var("meter"))
    yield template(cookie(limits.owner), meter=group_meter(limits))


def _disarming_flows(owner: Owner) -> Iterator[Flow]:
    """Yield the flows that rewrite a notice. No conntrack follows, which the kernel datapath would lose."""
    for messages in _MESSAGES.values():
        actions = [messages.disarm, load(ARP_LEARNED, 0), resubmit(NOTICES)]
        yield flow(NOTICES, DISARMING, {**messages.request, ARP_LEARNED: 1}, actions, cookie=cookie(owner))


def _learning_flows(
    owner: Owner, subnets: Sequence[FloatingRange], mac: int | None, port: int | None = None
) -> Iterator[Flow]:
    """Yield the flows that learn from one declared MAC address, from a port's others, or from all the rest.

    Each of these has its own cookie, and thus its own limit.
    """
    sender: Match = {}
    priority = FROM_UNDECLARED_MAC
    if mac is not None:
        sender = {f.ETH_SRC: mac}
        priority = FROM_PERMITTED_MAC
    elif port is not None:
        sender = {f.IN_PORT: port}
        priority = FROM_UNSECURED_PORT
    limit = MAX_LEARNED if sender else 2 * MAX_NEIGHBOURS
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
            f.ETH_DST: _MULTICAST,
            **messages.request,
            messages.target: subnet.gateway,
        }
        actions = [load(NO_FLOOD, 1)]
        yield flow(LAN_FROM, ARP_OR_ND + 1, match, actions, L2_LEARNING, cookie=cookie(subnet.owner))


def _has_only_declared_mac(port: SwitchPort) -> bool:
    return port.security is not None and len(port.security.sources) == 1


def _flood_parts(networks: Sequence[OpenNetwork], switch: Switch) -> Iterator[Part]:
    """Keep notices away from endpoints, and so the routed packets for a MAC address that has aged out."""
    ports = collect_flood_ports(switch.ports)
    to_switches = {port.ofport for port in switch.ports if not port.endpoint}
    skipped = {port.ofport for port in switch.ports if _has_only_declared_mac(port)}
    gateways = {network.tag: network.gateway for network in networks}
    for network in switch.networks:
        if network.tag not in gateways:
            continue
        without_clones = replace(network, apart=())  # A notice meets no endpoint's rate limit.
        yield narrow_flood_part(NOTICES, without_clones, ports, to_switches, {})
        if network.learns:
            routed: Match = {f.ETH_SRC: gateways[network.tag], f.ETH_DST: (0, f.GROUP_BIT)}
            yield narrow_flood_part(FLOOD, network, ports, set(network.flood) - skipped, routed)


def _storm_parts(networks: Sequence[OpenNetwork], ports: Sequence[SwitchPort]) -> Iterator[Part]:
    tags = {network.tag for network in networks}
    for port in ports:
        if port.limits is not None and port.limits.limits_groups:
            for tag in tags.intersection(member.tag for member in port.memberships):
                yield Part(("storm", tag, port.ofport), (tag, port.ofport, port.limits), _storm_flows)


def _unsecured_parts(networks: Sequence[OpenNetwork], ports: Sequence[SwitchPort]) -> Iterator[Part]:
    """Keep the MAC addresses that a local guest invents from using up the room of the LAN."""
    subnets = {network.tag: network.subnets for network in networks}
    for port in ports:
        if port.endpoint and port.security is None:
            for tag in subnets.keys() & {member.tag for member in port.memberships}:
                arguments = (port.owner, subnets[tag], None, port.ofport)
                yield Part(("unsecured", tag, port.ofport), arguments, _learning_flows)


def _policy_parts(networks: Sequence[OpenNetwork], switch: Switch) -> Iterator[Part]:
    routers = {network.tag: router.number for router in switch.routers for network in router.networks}
    # A tunnel brings no packet for a gateway, because the first bridge routes.
    foreign_ports = defaultdict[int, list[int]](list)
    for port in switch.ports:
        for member in () if port.endpoint else port.memberships:
            if member.vni is None and member.mesh != SERVICE:
                foreign_ports[member.tag].append(port.ofport)
    for network in networks:
        tag = network.tag
        settings = network._replace(macs=())
        yield Part(("origin", tag), (settings, routers[tag], foreign_ports[tag]), _origin_flows)
        yield Part(("refusing", tag), (settings,), _refusing_flows)


@dataclass(frozen=True)
class UndeclaredNeighbours(BuiltFromParts):
    """The app that lets routers reach the machines on a LAN, and the guests that choose their addresses."""

    name: str = "undeclared_neighbours"
    tables: tuple[Table, ...] = (NOTICES,)
    reads: tuple[str, ...] = ("owner", "features", "networks", "ports", "routers", "lan_gateways")

    def parts(self, switch: Switch) -> Iterator[Part]:
        networks: Sequence[OpenNetwork] = switch.features.get(OPEN_NETWORKS, ())
        if not networks:
            return
        yield Part("disarming", (switch.owner,), _disarming_flows)
        yield from _storm_parts(networks, switch.ports)
        yield from _flood_parts(networks, switch)
        learning = {network.tag for network in switch.networks if network.learns}
        yield from _unsecured_parts([one for one in networks if one.tag in learning], switch.ports)
        if any(network.policy.has_acls for network in networks):
            yield from _policy_parts(networks, switch)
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
            if switched[tag].learns:
                yield Part(("learning", tag), (network.owner, network.subnets, None), _learning_flows)
            for mac, owner in network.macs:
                yield Part(("learning", tag, mac), (owner, network.subnets, mac), _learning_flows)
            for lan in switch.lan_gateways:
                if lan.tag == tag and not lan.answers:
                    yield Part(("standby", tag, lan.ofport), (network.subnets, lan.ofport), _standby_flows)


APP = UndeclaredNeighbours()
