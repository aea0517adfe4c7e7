"""Avoid flooding ARP and ND requests for known IP addresses (ARP and ND suppression).

A bridge replies on behalf of its own endpoints. It cannot tell whether an endpoint on another bridge is
running, so it forwards that request as unicast.

Only broadcast and multicast requests from endpoints are suppressed. Unicast requests test reachability, so
they pass unchanged.

Gratuitous ARP and requests for undeclared addresses are flooded. So are the requests for a declared address
that another interface lists in `allowed`, because the address may move. The flows match the network, so
tenants with overlapping addresses get separate replies.

Open vSwitch rewrites the option type of a neighbour solicitation on its slow path, which takes a few
microseconds per solicitation.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from operator import itemgetter

from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import KnownAddress, Switch
from vswitchctl.pipeline.actions import Action, in_port, load, move, set_field
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, Template, TemplateSet, Var
from vswitchctl.pipeline.fields import (
    ARP_OP,
    ARP_REPLY,
    ARP_REQUEST,
    ARP_SHA,
    ARP_SPA,
    ARP_THA,
    ARP_TPA,
    BROADCAST_MAC,
    ETH_DST,
    ETH_SRC,
    ETH_TYPE,
    ETH_TYPE_ARP,
    ETH_TYPE_IPV6,
    GROUP_BIT,
    ICMPV6_CODE,
    ICMPV6_NA,
    ICMPV6_NS,
    ICMPV6_TYPE,
    IN_PORT,
    IP_PROTO,
    IPV6_DST,
    IPV6_SRC,
    ND_OPTIONS_TYPE,
    ND_RESERVED,
    ND_SLL,
    ND_TARGET,
    ND_TLL,
    PROTO_ICMPV6,
)
from vswitchctl.pipeline.registers import NETWORK, SCRATCH
from vswitchctl.pipeline.tables import ARP_ND, ND_ANSWER, NEXT, Table

SOLICITED_OVERRIDE = 0x60000000
"""The Solicited and Override flags of a neighbour advertisement (RFC 4861 section 4.4)."""

TARGET_LINK_LAYER = 2
"""The type of the ND option that contains the target's MAC address (RFC 4861 section 4.6.1)."""

# The flow priorities of ARP and ND suppression.
# `MUST_FLOOD` is for requests that must not be suppressed, such as ARP probes. `KNOWN` is for requests for an
# address that the topology declares.
MUST_FLOOD = 110
KNOWN = 100
DEFAULT = 0


def advertisement_fields(flags: int) -> list[Action]:
    """Return the actions that set the flags and the option type of a neighbour advertisement.

    Open vSwitch refuses `set_field` for these fields, because Linux cannot set them (check_actions in
    ofproto/ofproto-dpif.c, versions 3.1 to 4.0). As a workaround, the actions copy the values from a
    register.
    """
    return [
        load(SCRATCH, flags),
        move(SCRATCH, ND_RESERVED),
        load(SCRATCH, TARGET_LINK_LAYER),
        move(SCRATCH, ND_OPTIONS_TYPE),
    ]


_REQUEST: Match = {ETH_TYPE: ETH_TYPE_ARP, ARP_OP: ARP_REQUEST}
_ND: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_ICMPV6, ICMPV6_CODE: 0}
_SOLICITATION: Match = {**_ND, ICMPV6_TYPE: ICMPV6_NS}

# Flood gratuitous ARP, so that all endpoints can update caches and detect conflicts (RFC 5227).
_GRATUITOUS_ARP = Template(
    ARP_ND, MUST_FLOOD, {IN_PORT: Var("port"), **_REQUEST, ARP_TPA: Var("address")}, goto=NEXT
)
_REPLY_TO_ARP = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: BROADCAST_MAC, **_REQUEST, ARP_TPA: Var("address")},
    [
        move(ETH_SRC, ETH_DST),
        set_field(ETH_SRC, Var("mac")),
        set_field(ARP_OP, ARP_REPLY),
        move(ARP_SHA, ARP_THA),
        set_field(ARP_SHA, Var("mac")),
        move(ARP_SPA, ARP_TPA),
        set_field(ARP_SPA, Var("address")),
        in_port(),
    ],
)
_UNICAST_ARP = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: BROADCAST_MAC, **_REQUEST, ARP_TPA: Var("address")},
    [set_field(ETH_DST, Var("mac"))],
    goto=NEXT,
)
# An ARP probe is flooded, because any endpoint may have to reply to it (RFC 5227 section 2.1.1).
_PROBE = Template(ARP_ND, MUST_FLOOD, {**_REQUEST, ARP_SPA: 0}, goto=NEXT)
# To avoid flooding, send a neighbour solicitation to its target's MAC address (RFC 6085).
# Keep the multicast IPv6 destination, or the reply may omit the MAC address (RFC 4861, 4.4).
_UNICAST_ND = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: (GROUP_BIT, GROUP_BIT), **_SOLICITATION, ND_TARGET: Var("address")},
    [set_field(ETH_DST, Var("mac"))],
    goto=NEXT,
)
# Flood solicitations that lack a MAC address option, such as DAD probes (RFC 4862, 5.4.2).
# An ND reply needs a MAC address option, and the switch cannot add options to a packet.
_NO_SOURCE_OPTION = Template(ARP_ND, MUST_FLOOD, {**_SOLICITATION, ND_SLL: 0}, goto=NEXT)
_REPLY_TO_SOLICITATION = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: (GROUP_BIT, GROUP_BIT), **_SOLICITATION, ND_TARGET: Var("address")},
    [
        move(ETH_SRC, ETH_DST),
        set_field(ETH_SRC, Var("mac")),
        move(IPV6_SRC, IPV6_DST),
        set_field(IPV6_SRC, Var("address")),
        set_field(ICMPV6_TYPE, ICMPV6_NA),
        *advertisement_fields(SOLICITED_OVERRIDE),
    ],
    goto=ND_ANSWER,
)
# Rewriting a neighbour solicitation into an advertisement needs two OpenFlow tables.
# Open vSwitch lets a flow set nd_tll only if the packet is already a neighbour advertisement.
_ADVERTISE = Template(ND_ANSWER, KNOWN, {**_ND, ICMPV6_TYPE: ICMPV6_NA}, [move(ETH_SRC, ND_TLL), in_port()])
_PASS = Template(ARP_ND, DEFAULT, {}, goto=NEXT)


_REPLY_TEMPLATES = {4: TemplateSet(_REPLY_TO_ARP, _GRATUITOUS_ARP), 6: TemplateSet(_REPLY_TO_SOLICITATION)}
_UNICAST_TEMPLATES = {4: TemplateSet(_UNICAST_ARP), 6: TemplateSet(_UNICAST_ND)}


def _address_flows(address: KnownAddress) -> Iterator[Entry]:
    tag, version, ip, mac, ofport, owner = address
    # `of` takes the values in the order in which the templates first use their variables.
    if ofport is None:  # The endpoint is on another bridge.
        return _UNICAST_TEMPLATES[version].of(cookie(owner), tag, ip, mac)
    if version == 4:
        return _REPLY_TEMPLATES[version].of(cookie(owner), tag, ip, mac, ofport)
    return _REPLY_TEMPLATES[version].of(cookie(owner), tag, ip, mac)


def _address_part(address: KnownAddress) -> Part:
    return Part((address.tag, address.version, address.address), (address,), _address_flows)


def _shared_flows(owner: Owner, has_endpoints: bool, versions: frozenset[int]) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    if has_endpoints:
        yield _PASS(flow_cookie)
    if 4 in versions:
        yield _PROBE(flow_cookie)
    if 6 in versions:
        yield _NO_SOURCE_OPTION(flow_cookie)
        yield _ADVERTISE(flow_cookie)


@dataclass(frozen=True)
class ArpNd(BuiltFromParts):
    """The app for ARP and ND suppression. It handles fixed IP addresses, but not virtual IPs."""

    name: str = "arp-nd"
    tables: tuple[Table, ...] = (ARP_ND, ND_ANSWER)
    reads: tuple[str, ...] = ("owner", "ports", "addresses")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield the ARP and ND flows in groups, so that only changed addresses are compiled again."""
        has_endpoints = any(port.endpoint for port in switch.ports)
        # Collect the IP versions of all addresses. `itemgetter(1)` reads `version` faster than its name does.
        versions = frozenset(map(itemgetter(1), switch.addresses))
        yield Part("shared", (switch.owner, has_endpoints, versions), _shared_flows)
        yield Parts(switch.addresses, _address_part)


APP = ArpNd()
