"""Floating addresses (failover by VRRP or keepalived) behind gateways: the switch learns their current MAC.

Tables floating, floating_learned and floating_known, and flows of gateway and neighbour. An interface
announces its address to its network (gratuitous ARP, unsolicited ND), which reaches every bridge where
packets are routed into it. An answer to a gateway is broadcast by its ingress bridge, because any of these
bridges may have asked.

Only pairs of MAC and address that the file has are learned; port security keeps interfaces to their own.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from openflow_apps.routing.next_hop import LATELY, LONG_AGO, UNKNOWN, address_words, learn_mac
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import FloatingRange, FloatingSource, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, copy_spec, load, move, resubmit, set_field
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, MatchValue, Template, Var, flow
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import GATEWAY_WORDS, NETWORK, NEXT_HOP_MAC, NEXT_HOP_WORDS, Bits
from vswitchctl.pipeline.tables import (
    FLOATING,
    FLOATING_KNOWN,
    FLOATING_LEARNED,
    GATEWAY,
    L2_LEARNING,
    NEIGHBOUR,
    NEXT,
)

DECLARED, RANGE = 100, 90
"""Priorities of floating: addresses that an interface declares, and those that are only allowed."""

UNDECLARED = 90
"""Priority of neighbour, below the addresses that one interface alone has."""

TO_GATEWAY, ANNOUNCED = 96, 95
"""Priorities of table gateway: below requests for its own MAC, above other frames to it."""

MAX_LEARNED = 2048
"""Maximum number of flows of one MAC in floating_learned, two for each address: IPv6 ranges are huge."""

_BROADCAST = 0xFFFFFFFFFFFF


class _Version(NamedTuple):
    """said: matches ARP or an advertisement of an interface. address, mac: the fields that hold them."""

    ethertype: int
    destination: Field
    said: Match
    address: Field
    mac: Field


_VERSIONS = {
    4: _Version(f.ETH_TYPE_IPV4, f.IPV4_DST, {f.ETH_TYPE: f.ETH_TYPE_ARP}, f.ARP_SPA, f.ARP_SHA),
    6: _Version(
        f.ETH_TYPE_IPV6,
        f.IPV6_DST,
        {
            f.ETH_TYPE: f.ETH_TYPE_IPV6,
            f.IP_PROTO: f.PROTO_ICMPV6,
            f.ICMPV6_TYPE: f.ICMPV6_NA,
            f.ICMPV6_CODE: 0,
        },
        f.ND_TARGET,
        f.ND_TLL,
    ),
}


def _slices(field: Field) -> Iterator[tuple[Bits, Bits]]:
    """(32 bits of a field, the register for them), first word first."""
    count = field.bits // 32
    for number, word in enumerate(NEXT_HOP_WORDS[:count]):
        yield Bits(field, 32 * (count - 1 - number), 32, field.name), word


def _learning(version: _Version) -> list[Action]:
    address = (copy_spec(bits, word) for bits, word in _slices(version.address))
    key = (copy_spec(version.ethertype, f.ETH_TYPE), *address)
    return learn_mac(FLOATING_LEARNED, *key, mac=version.mac, limit=MAX_LEARNED)


_LEARNING = {number: _learning(version) for number, version in _VERSIONS.items()}

_NEIGHBOUR = {
    number: Template(
        NEIGHBOUR,
        UNDECLARED,
        {NETWORK: Var("network"), f.ETH_TYPE: version.ethertype},
        [move(bits, word) for bits, word in _slices(version.destination)],
        goto=FLOATING,
    )
    for number, version in _VERSIONS.items()
}
_ASK = tenant_punt(Opcode.NEXT_HOP, FLOATING_KNOWN)
_KNOWN = (
    Template(FLOATING_KNOWN, DECLARED, {NEXT_HOP_MAC: LATELY}, goto=NEXT),
    Template(FLOATING_KNOWN, DECLARED, {NEXT_HOP_MAC: LONG_AGO}, _ASK, goto=NEXT),
    Template(FLOATING_KNOWN, DECLARED, {NEXT_HOP_MAC: UNKNOWN}, _ASK),
)


def floating_known(owner: Owner) -> Iterator[Flow]:
    """The flows that all routers of a bridge have in common."""
    return (template(cookie(owner)) for template in _KNOWN)


def floating_flows(router: SwitchRouter) -> Iterator[Flow]:
    """Flows of one router's floating addresses: to look up their current MAC, and to learn it."""
    macs = {network.tag: network.owner for network in router.networks}
    for tag, version in sorted(
        {(floating_range.tag, floating_range.version) for floating_range in router.floating}
    ):
        yield _NEIGHBOUR[version](cookie(macs[tag]), network=tag)
    for floating_range in router.floating:
        yield _asked(floating_range)
    for source in router.sources:
        yield from source_flows(source)


def to_floating(version: int, address: int) -> list[Action]:
    """For a route by a floating next hop: load the address that table floating looks up."""
    words = address_words(NEXT_HOP_WORDS, version, address)
    return [load(word, words[word.name]) for word in NEXT_HOP_WORDS if word.name in words]


def _asked(floating_range: FloatingRange) -> Flow:
    """Until an announcement is learned, packets go to the interface that declares the address, if any."""
    match: dict[Field | Bits, MatchValue] = {
        NETWORK: floating_range.tag,
        f.ETH_TYPE: _VERSIONS[floating_range.version].ethertype,
    }
    address, length = floating_range.prefix
    bits = _VERSIONS[floating_range.version].destination.bits
    masks = address_words(NEXT_HOP_WORDS, floating_range.version, (1 << bits) - (1 << bits - length))
    values: Mapping[str, int] = address_words(NEXT_HOP_WORDS, floating_range.version, address)
    for word in NEXT_HOP_WORDS:
        if masks.get(word.name):
            match[word] = values[word.name], masks[word.name]
    gateway = address_words(GATEWAY_WORDS, floating_range.version, floating_range.gateway)
    actions = [load(word, gateway[word.name]) for word in GATEWAY_WORDS if word.name in gateway]
    if floating_range.mac is not None:
        actions += [set_field(f.ETH_DST, floating_range.mac), load(NEXT_HOP_MAC, LONG_AGO)]
    priority = RANGE if floating_range.mac is None else DECLARED
    actions.append(resubmit(FLOATING_LEARNED))
    return flow(FLOATING, priority, match, actions, FLOATING_KNOWN, cookie=cookie(floating_range.owner))


def source_flows(source: FloatingSource) -> Iterator[Flow]:
    """Return the flows of table gateway that learn from the announcements and the replies of one MAC."""
    version = _VERSIONS[source.version]
    address, length = source.prefix
    bits = version.address.bits
    mask = (1 << bits) - (1 << bits - length)
    match: dict[Field | Bits, MatchValue] = {
        NETWORK: source.tag,
        **version.said,
        version.address: (address, mask),
        version.mac: source.mac,
    }
    entity = f"networks/{source.tag}/{source.mac:x}"
    learned = cookie(Owner(source.owner.topology, entity), LEARNED_RULE)
    noted, mark = _LEARNING[source.version], cookie(source.owner)
    yield Template(GATEWAY, ANNOUNCED, match, noted, L2_LEARNING)(mark, learned=learned)
    match[f.ETH_DST] = source.gateway
    to_all = [*noted, set_field(f.ETH_DST, _BROADCAST)]
    yield Template(GATEWAY, TO_GATEWAY, match, to_all, L2_LEARNING)(mark, learned=learned)
