"""Learn the MAC addresses of virtual IPs (VRRP) from ARP and neighbour advertisements.

Replies to the gateway are broadcast, because any bridge may have sent the request.

A bridge learns only the addresses that the topology allows. Port security blocks forged announcements.

Table gateway fills table floating_learned on every bridge where packets enter the router, with two flows for
each address, as in `next_hop.py`. After a failover, the announcement from the new interface replaces both at
once. One MAC address can have at most 2048 flows there.

One interface may declare an address that another lists in `allowed`. Packets then go to the declared MAC
address, which counts as stale, until the switch learns one from an announcement.
"""

from collections.abc import Iterator
from typing import NamedTuple

from openflow_apps.qos.storm_control import MAKE_BROADCAST
from openflow_apps.routing.next_hop import REACHABLE, STALE, UNKNOWN, address_words, learn_mac
from vswitchctl.model.entity_id import Section
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import FloatingRange, FloatingSource, SwitchRouter
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, copy_spec, load, move, resubmit, set_field
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, MatchValue, Template, Var, flow
from vswitchctl.pipeline.fields import Field
from vswitchctl.pipeline.punt import Opcode, tenant_punt
from vswitchctl.pipeline.registers import GATEWAY_WORDS, NETWORK, NEXT_HOP_MAC, NEXT_HOP_WORDS, OUT_PORT, Bits
from vswitchctl.pipeline.tables import (
    FLOATING,
    FLOATING_KNOWN,
    FLOATING_LEARNED,
    GATEWAY,
    L2_LEARNING,
    NEIGHBOUR,
    NEXT,
    Table,
)

# The priorities of the flows that look up the MAC address of a virtual IP.
# A flow for a single address overrides a flow for an address range.
DECLARED = 100
RANGE = 90

_AFTER_LOOKUP = 100
"""The priority of the flows in table floating_known."""


UNDECLARED = 90
"""The priority of the fallback flow in table `neighbour`.

If no interface has a packet's destination as its fixed IP address, this flow looks for a learned address.
"""

# The priorities of the flows that learn the MAC addresses of virtual IPs.
# They rank above the gateway's default flows, and below its ARP and ND responders.
TO_GATEWAY = 96
ANNOUNCED = 95


MAX_LEARNED = 2048
"""The maximum number of flows for one MAC address in table floating_learned.

Each virtual IP needs two flows. The limit is necessary because an allowed IPv6 range can be huge.
"""


class _AddressFields(NamedTuple):
    """The packet fields from which the switch learns the MAC address of a virtual IP.

    The attribute `announcement` matches ARP packets or neighbour advertisements.
    """

    ethertype: int
    destination: Field
    announcement: Match
    address: Field
    mac: Field


_VERSIONS = {
    4: _AddressFields(f.ETH_TYPE_IPV4, f.IPV4_DST, {f.ETH_TYPE: f.ETH_TYPE_ARP}, f.ARP_SPA, f.ARP_SHA),
    6: _AddressFields(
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


def _split_into_words(field: Field) -> Iterator[tuple[Bits, Bits]]:
    """Split an IP address field into 32-bit words, so that the address fits into OpenFlow registers.

    Yield (word, register) pairs, starting with the most significant word.
    """
    count = field.bits // 32
    for number, word in enumerate(NEXT_HOP_WORDS[:count]):
        yield Bits(field, 32 * (count - 1 - number), 32, field.name), word


def learn_address(table: Table, version: int, address: Field, mac: Field, limit: int) -> list[Action]:
    """Return the actions that store the IP and MAC address in two fields of a packet for `lookup_flow`."""
    words = (copy_spec(word, register) for word, register in _split_into_words(address))
    key = (copy_spec(_VERSIONS[version].ethertype, f.ETH_TYPE), *words)
    return learn_mac(table, *key, mac=mac, limit=limit)


_LEARNING = {
    version: learn_address(FLOATING_LEARNED, version, fields.address, fields.mac, MAX_LEARNED)
    for version, fields in _VERSIONS.items()
}

_NEIGHBOUR = {
    version: Template(
        NEIGHBOUR,
        UNDECLARED,
        {NETWORK: Var("network"), f.ETH_TYPE: fields.ethertype},
        [move(word, register) for word, register in _split_into_words(fields.destination)],
        goto=FLOATING,
    )
    for version, fields in _VERSIONS.items()
}
_REQUEST_MAC = tenant_punt(Opcode.NEXT_HOP, FLOATING_KNOWN)
_KNOWN = (
    Template(FLOATING_KNOWN, _AFTER_LOOKUP, {NEXT_HOP_MAC: REACHABLE}, goto=NEXT),
    Template(FLOATING_KNOWN, _AFTER_LOOKUP, {NEXT_HOP_MAC: STALE}, _REQUEST_MAC, goto=NEXT),
    Template(FLOATING_KNOWN, _AFTER_LOOKUP, {NEXT_HOP_MAC: UNKNOWN}, _REQUEST_MAC),
)


def floating_known_flows(owner: Owner) -> Iterator[Flow]:
    """Yield the flows that forward packets to a virtual IP.

    If the MAC address of the virtual IP is stale or unknown, the flows tell the daemon to send an ARP or ND
    request.
    """
    return (template(cookie(owner)) for template in _KNOWN)


def floating_flows(router: SwitchRouter) -> Iterator[Flow]:
    """Yield the flows that learn and look up the MAC addresses of one router's virtual IPs."""
    network_owners = {network.tag: network.owner for network in router.networks}
    tags_and_versions = {(floating_range.tag, floating_range.version) for floating_range in router.floating}
    for tag, version in sorted(tags_and_versions):
        yield fallback_flow(network_owners[tag], tag, version)
    for floating_range in router.floating:
        priority = RANGE if floating_range.mac is None else DECLARED
        yield lookup_flow(floating_range, priority, FLOATING_LEARNED)
    for source in router.sources:
        yield from source_flows(source)


def fallback_flow(owner: Owner, tag: int, version: int) -> Flow:
    """Return the flow that passes a packet to table floating if no interface has its destination address."""
    return _NEIGHBOUR[version](cookie(owner), network=tag)


def load_virtual_ip(version: int, address: int) -> list[Action]:
    """Return the actions that select a virtual IP as a packet's next hop."""
    return _load_address(NEXT_HOP_WORDS, version, address)


def _load_address(registers: tuple[Bits, ...], version: int, address: int) -> list[Action]:
    """Return the actions that store an IP address in as many 32-bit registers as it needs."""
    values = address_words(registers, version, address)
    return [load(register, values[register.name]) for register in registers if register.name in values]


def prefix_mask(field: Field, length: int) -> int:
    return (1 << field.bits) - (1 << (field.bits - length))


def match_next_hop(tag: int, version: int, prefix: tuple[int, int]) -> Match:
    """Match the next hop's address, which is split across 32-bit registers, against a prefix."""
    address, length = prefix
    masks = address_words(NEXT_HOP_WORDS, version, prefix_mask(_VERSIONS[version].destination, length))
    values = address_words(NEXT_HOP_WORDS, version, address)
    match: dict[Field | Bits, MatchValue] = {NETWORK: tag, f.ETH_TYPE: _VERSIONS[version].ethertype}
    for register in NEXT_HOP_WORDS:
        if masks.get(register.name):  # Skip the registers that the prefix does not reach.
            match[register] = values[register.name], masks[register.name]
    return match


def lookup_flow(floating_range: FloatingRange, priority: int, learned: Table, *marks: Action) -> Flow:
    """Return the flow that looks up the MAC address for any address of a range in the table `learned`.

    A learned MAC address overrides the MAC address in the topology.
    """
    match = match_next_hop(floating_range.tag, floating_range.version, floating_range.prefix)
    actions = _load_address(GATEWAY_WORDS, floating_range.version, floating_range.gateway)
    if floating_range.mac is not None:
        actions += [set_field(f.ETH_DST, floating_range.mac), load(NEXT_HOP_MAC, STALE)]
    # Hairpin NAT has already chosen an uplink, which would prevent the flooding of the request.
    actions += [*marks, load(OUT_PORT, 0), resubmit(learned)]
    return flow(FLOATING, priority, match, actions, FLOATING_KNOWN, cookie=cookie(floating_range.owner))


def source_flows(source: FloatingSource) -> Iterator[Flow]:
    """Yield the flows that learn from ARP or ND that a virtual IP has moved to a given MAC address."""
    fields = _VERSIONS[source.version]
    address, length = source.prefix
    announced: Match = {
        NETWORK: source.tag,
        **fields.announcement,
        fields.address: (address, prefix_mask(fields.address, length)),
        fields.mac: source.mac,
    }
    # The flows that are learned from one MAC address in one network share a cookie.
    entity = Section.NETWORKS.part(str(source.tag), f"{source.mac:x}")
    learned = cookie(Owner(source.owner.topology, entity), LEARNED_RULE)
    learn_actions = _LEARNING[source.version]
    flow_cookie = cookie(source.owner)
    yield Template(GATEWAY, ANNOUNCED, announced, learn_actions, L2_LEARNING)(flow_cookie, learned=learned)
    to_gateway: Match = {**announced, f.ETH_DST: source.gateway}
    learn_and_broadcast = [*learn_actions, *MAKE_BROADCAST]
    template = Template(GATEWAY, TO_GATEWAY, to_gateway, learn_and_broadcast, L2_LEARNING)
    yield template(flow_cookie, learned=learned)
