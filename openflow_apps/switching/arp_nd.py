"""ARP and ND suppression: the switch answers requests for declared addresses, or forwards them as unicast.

Tables arp_nd and nd_answer. Only requests of declared endpoints come here, and only those to a group address
are changed: a unicast request probes whether one neighbour is reachable, which that neighbour alone can
answer. A bridge answers for its own ports. Whether a machine on another bridge runs is unknown here, so the
request goes to the MAC of that machine. Requests for undeclared addresses are flooded.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from operator import itemgetter

from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import KnownAddress, Switch
from vswitchctl.pipeline.actions import Action, in_port, load, move, set_field
from vswitchctl.pipeline.app import Part, Parts, single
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

BROADCAST = 0xFFFFFFFFFFFF

SOLICITED_OVERRIDE = 0x60000000
"""Flags S and O of an advertisement, RFC 4861 section 4.4."""

TARGET_LINK_LAYER = 2
"""The option that names the target's MAC, RFC 4861 section 4.6.1."""

NOT_FOR_US, KNOWN, DEFAULT = 110, 100, 0
"""Priorities: requests that all hosts must get, requests for declared addresses, everything else."""


def advertisement_fields(flags: int) -> list[Action]:
    """Set the flags of a neighbour advertisement and the type of its option, by way of a register.

    No Linux kernel can set these fields, and Open vSwitch refuses a flow that sets one to a constant where
    the datapath cannot (check_actions in ofproto/ofproto-dpif.c, 3.1 to 4.0). A `move` is not refused:
    ovs-vswitchd writes the fields itself, as it does those of ARP.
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

# A gratuitous ARP announces the sender's address or looks for a duplicate (RFC 5227): flooded.
_OWN = Template(ARP_ND, NOT_FOR_US, {IN_PORT: Var("port"), **_REQUEST, ARP_TPA: Var("address")}, goto=NEXT)
_ARP = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: BROADCAST, **_REQUEST, ARP_TPA: Var("address")},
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
_ASK_ARP = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: BROADCAST, **_REQUEST, ARP_TPA: Var("address")},
    [set_field(ETH_DST, Var("mac"))],
    goto=NEXT,
)
# An ARP probe is flooded: any machine may have to answer it (RFC 5227 section 2.1.1).
_PROBE = Template(ARP_ND, NOT_FOR_US, {**_REQUEST, ARP_SPA: 0}, goto=NEXT)
# The IPv6 destination stays the group (RFC 6085): hosts may answer a unicast solicitation without their MAC
# (RFC 4861 section 4.4).
_ASK_ND = Template(
    ARP_ND,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: (GROUP_BIT, GROUP_BIT), **_SOLICITATION, ND_TARGET: Var("address")},
    [set_field(ETH_DST, Var("mac"))],
    goto=NEXT,
)
# Without a source option: duplicate address detection (RFC 4862 section 5.4.2), or no room for ours.
_NO_SOURCE = Template(ARP_ND, NOT_FOR_US, {**_SOLICITATION, ND_SLL: 0}, goto=NEXT)
_SOLICITED = Template(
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
# The target's option is a field of advertisements, and the frame is one only from this table on.
_ADVERTISE = Template(ND_ANSWER, KNOWN, {**_ND, ICMPV6_TYPE: ICMPV6_NA}, [move(ETH_SRC, ND_TLL), in_port()])
_PASS = Template(ARP_ND, DEFAULT, {}, goto=NEXT)


_ANSWERS = {4: TemplateSet(_ARP, _OWN), 6: TemplateSet(_SOLICITED)}
_ASKS = {4: TemplateSet(_ASK_ARP), 6: TemplateSet(_ASK_ND)}


def _known(address: KnownAddress) -> Iterator[Entry]:
    tag, version, number, mac, ofport, owner = address
    if ofport is None:
        return _ASKS[version].of(cookie(owner), tag, number, mac)
    return _ANSWERS[version].of(cookie(owner), tag, number, mac, *((ofport,) if version == 4 else ()))


def _address_part(address: KnownAddress) -> Part:
    return Part((address.tag, address.version, address.address), (address,), _known)


def _shared(owner: Owner, is_request: bool, versions: frozenset[int]) -> Iterator[Flow]:
    mark = cookie(owner)
    if is_request:
        yield _PASS(mark)
    if 4 in versions:
        yield _PROBE(mark)
    if 6 in versions:
        yield _NO_SOURCE(mark)
        yield _ADVERTISE(mark)


@dataclass(frozen=True)
class ArpNd:
    """App: ARP and ND suppression. Not for addresses that several endpoints may use: they may move."""

    name: str = "arp-nd"
    tables: tuple[Table, ...] = (ARP_ND, ND_ANSWER)
    reads: tuple[str, ...] = ("owner", "ports", "addresses")

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """The flows of one bridge; none where it has no endpoint that could ask."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """One for each address, and one that they share."""
        has_endpoints = any(port.endpoint for port in switch.ports)
        versions = frozenset(map(itemgetter(1), switch.addresses))  # of each `KnownAddress`, quickly
        yield Part("shared", (switch.owner, has_endpoints, versions), _shared)
        yield Parts(switch.addresses, _address_part)


APP = ArpNd()
