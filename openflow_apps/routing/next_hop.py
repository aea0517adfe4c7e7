"""Find the MAC addresses of next hops on a physical network with ARP or neighbour discovery.

The daemon sends the request, and the bridge with the uplink learns from the reply. Other bridges use a
placeholder MAC address.

The switch keeps using a stale address until it is refreshed, even if the daemon is stopped.

The placeholder identifies the next hop within its network, so the packet is switched like any other frame
until it reaches the uplink's bridge. A resynchronisation keeps the learned flows, so a restart of the daemon
causes no new requests.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from openflow_apps.icmp_arp_tcp_replies import build_address_request
from vswitchctl.model.flow import Flow
from vswitchctl.model.switch import NextHop, Switch
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import Action, Spec, copy_spec, learn, load, load_spec, resubmit
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, Var
from vswitchctl.pipeline.ip import version_of
from vswitchctl.pipeline.punt import Answer, Opcode, PacketIn, PacketOut, continue_in, tenant_punt
from vswitchctl.pipeline.registers import GATEWAY_WORDS, NETWORK, NEXT_HOP_MAC, NEXT_HOP_WORDS, OUT_PORT, Bits
from vswitchctl.pipeline.tables import (
    FLOOD,
    GATEWAY,
    L2_LEARNING,
    NEXT,
    NEXT_HOP,
    NEXT_HOP_KNOWN,
    NEXT_HOP_LEARNED,
    OUTPUT,
    Table,
)

# The seconds until a learned MAC address becomes stale, and until an unused one is deleted.
# The first value is REACHABLE_TIME from RFC 4861 section 10. The second is the usual ARP timeout of routers.
REACHABLE_TIMEOUT = 30
UNUSED_MAC_TIMEOUT = 14400

MAX_NEIGHBOURS = 4096
"""The number of undeclared machines in one network for which a bridge is certain to have room."""


# The states of a next hop's entry in the neighbour cache.
# Each value is also a flow priority, so a reachable entry overrides a stale entry.
UNKNOWN = 0
STALE = 1
REACHABLE = 2


KNOWN = 100
"""The priority of all flows in the tables next_hop and next_hop_known."""

# The priorities of the flows that learn a next hop's MAC address from ARP or neighbour discovery.
# In table gateway, they override the gateway's normal flows.
WITHOUT_MAC_OPTION = 123
LEARN_FROM_REQUEST = 122
LEARN_FROM_REPLY = 121
LEARN_FROM_OTHER = 120


# The number of 32-bit registers that an address of each IP version needs.
_WORDS = {4: 1, 6: 4}


def _lookup_template(word_count: int) -> Template:
    """Return the template that looks up a next hop's placeholder address "mac" in the neighbour cache.

    The flow first saves the IP addresses of the gateway and the next hop in registers, from which
    `resolve_next_hop` builds a request.
    """
    words = (*GATEWAY_WORDS[:word_count], *NEXT_HOP_WORDS[:word_count])
    save_addresses = [load(word, Var(word.name)) for word in words]
    match: Match = {NETWORK: Var("network"), f.ETH_SRC: Var("gateway_mac"), f.ETH_DST: Var("mac")}
    return Template(
        NEXT_HOP, KNOWN, match, [*save_addresses, resubmit(NEXT_HOP_LEARNED)], goto=NEXT_HOP_KNOWN
    )


_LOOKUP = {version: _lookup_template(word_count) for version, word_count in _WORDS.items()}
_REQUEST_MAC = tenant_punt(Opcode.NEXT_HOP, NEXT_HOP_KNOWN)
# After the lookup, the register NEXT_HOP_MAC holds the state of the cache entry. A stale entry is used and
# refreshed. Without an entry, the daemon sends a request, and the packet goes no further.
_AFTER_LOOKUP = [
    Template(NEXT_HOP_KNOWN, KNOWN, {NEXT_HOP_MAC: REACHABLE}, goto=NEXT),
    Template(NEXT_HOP_KNOWN, KNOWN, {NEXT_HOP_MAC: STALE}, _REQUEST_MAC, goto=NEXT),
    Template(NEXT_HOP_KNOWN, KNOWN, {NEXT_HOP_MAC: UNKNOWN}, _REQUEST_MAC),
]


def learn_mac(table: Table, *key: Spec, mac: f.Field, limit: int = 0) -> list[Action]:
    """Return the learn actions that add a neighbour's MAC address to the switch's neighbour cache.

    The switch learns two flows. The "reachable" flow expires after a fixed time, and the "stale" flow expires
    only when idle.

    - `key` identifies the neighbour, for example by its IP address.
    - `limit` is the maximum number of learned flows, or 0 for no limit.
    """
    return [
        learn(
            table,
            priority=state,
            hard_timeout=REACHABLE_TIMEOUT if state == REACHABLE else 0,
            idle_timeout=UNUSED_MAC_TIMEOUT if state == STALE else 0,
            cookie=Var("learned"),
            limit=limit,
            specs=[
                copy_spec(NETWORK, NETWORK),
                *key,
                load_spec(mac, f.ETH_DST),
                load_spec(state, NEXT_HOP_MAC),
            ],
        )
        for state in (REACHABLE, STALE)
    ]


def _learn_next_hop(mac_field: f.Field) -> list[Action]:
    """Return the actions that map a next hop's placeholder "mac" to the real address in `mac_field`."""
    return learn_mac(NEXT_HOP_LEARNED, copy_spec(Var("mac"), f.ETH_DST), mac=mac_field)


_FROM: Match = {f.IN_PORT: Var("port"), NETWORK: Var("network")}
_ARP: Match = {**_FROM, f.ETH_TYPE: f.ETH_TYPE_ARP, f.ARP_SPA: Var("address")}
_ADVERTISEMENT: Match = {
    **_FROM,
    f.ETH_TYPE: f.ETH_TYPE_IPV6,
    f.IP_PROTO: f.PROTO_ICMPV6,
    f.ICMPV6_TYPE: f.ICMPV6_NA,
    f.ICMPV6_CODE: 0,
    f.ND_TARGET: Var("address"),
}


class _LearningTemplates(NamedTuple):
    learn_and_drop: Template
    learn_and_forward: Template


def _learning_templates(match: Match, mac: f.Field) -> _LearningTemplates:
    """Return two flow templates that learn a next hop's MAC address from ARP or ND packets.

    After learning, packets to the gateway are dropped and all other packets are forwarded.
    """
    to_gateway: Match = {**match, f.ETH_DST: Var("gateway_mac")}
    return _LearningTemplates(
        learn_and_drop=Template(GATEWAY, LEARN_FROM_REPLY, to_gateway, _learn_next_hop(mac)),
        learn_and_forward=Template(GATEWAY, LEARN_FROM_OTHER, match, _learn_next_hop(mac), goto=L2_LEARNING),
    )


_LEARNING_TEMPLATES = {
    4: _learning_templates(_ARP, f.ARP_SHA),
    6: _learning_templates(_ADVERTISEMENT, f.ND_TLL),
}
_DROP_WITHOUT_MAC_OPTION = Template(GATEWAY, WITHOUT_MAC_OPTION, {**_ADVERTISEMENT, f.ND_TLL: 0})


def learning_flows(hop: NextHop, reply_template: Template) -> Iterator[Flow]:
    """Yield the flows that learn a next hop's MAC address from ARP or neighbour discovery.

    `reply_template` builds the flow that replies to the next hop's ARP requests.
    """
    flow_cookie = cookie(hop.owner)
    variables = _template_variables(hop)
    gateway_ip, gateway_mac = hop.gateway
    yield reply_flow(hop)  # This flow receives the next hop's replies.
    yield _LEARNING_TEMPLATES[hop.version].learn_and_forward(flow_cookie, **variables)
    if hop.version == 6:
        # An advertisement may omit the MAC address. Learning from it would store an address of zeros.
        yield _DROP_WITHOUT_MAC_OPTION(flow_cookie, port=hop.ofport, network=hop.tag, address=hop.address)
    else:
        yield reply_template(flow_cookie, **variables, gateway_mac=gateway_mac, gateway=gateway_ip)


def nat_address_learning_flow(hop: NextHop, reply_template: Template, address: int, mark: int) -> Flow:
    """Return the flow that replies to a next hop's ARP requests for the NAT address `address`.

    The flow also learns the next hop's MAC address from the request. `mark` is the flow's cookie.
    """
    _, gateway_mac = hop.gateway
    return reply_template(mark, **_template_variables(hop), gateway_mac=gateway_mac, gateway=address)


def reply_flow(hop: NextHop) -> Flow:
    """Return the flow that learns a next hop's MAC address from its ARP or ND replies."""
    learn_from_reply = _LEARNING_TEMPLATES[hop.version].learn_and_drop
    _, gateway_mac = hop.gateway
    return learn_from_reply(cookie(hop.owner), **_template_variables(hop), gateway_mac=gateway_mac)


def learned_cookie(hop: NextHop) -> int:
    """Return the cookie of the flows that contain the next hop's learned MAC."""
    return cookie(hop.owner.part(f"{hop.mac:x}"), LEARNED_RULE)


def _template_variables(hop: NextHop) -> dict[str, int]:
    return {
        "port": hop.ofport,
        "network": hop.tag,
        "address": hop.address,
        "mac": hop.mac,
        "learned": learned_cookie(hop),
    }


def learn_and_reply_template(answer: Sequence[Action]) -> Template:
    """Return the flow template that replies to a next hop's ARP request and learns its MAC address.

    `answer` contains the actions that build the reply.
    """
    match: Match = {**_ARP, f.ARP_OP: f.ARP_REQUEST, f.ARP_TPA: Var("gateway")}
    return Template(GATEWAY, LEARN_FROM_REQUEST, match, [*_learn_next_hop(f.ARP_SHA), *answer], goto=OUTPUT)


def address_words(bits: tuple[Bits, ...], version: int, address: int) -> dict[str, int]:
    """Split an IP address across 32-bit OpenFlow registers, and return the value of each register."""
    words = bits[: _WORDS[version]]
    values = {}
    for index, word in enumerate(words):
        shift = 32 * (len(words) - 1 - index)
        values[word.name] = (address >> shift) & 0xFFFFFFFF
    return values


def _read_address(packet: PacketIn, words: tuple[Bits, ...], version: int) -> bytes:
    """Return the IP address that `address_words` has split across registers."""
    return b"".join(packet.register(word).to_bytes(4, "big") for word in words[: _WORDS[version]])


def resolve_next_hop(packet: PacketIn) -> Iterator[PacketOut]:
    """Send an ARP or ND request from the gateway to find a next hop's MAC address.

    A request for a next hop behind an uplink leaves through that uplink. Other requests are flooded.
    """
    version = version_of(packet.data)
    if version is None:
        return
    gateway_mac = packet.data[6:12]  # This is the Ethernet source, which the router has already set.
    gateway = _read_address(packet, GATEWAY_WORDS, version)
    target = _read_address(packet, NEXT_HOP_WORDS, version)
    registers = {NETWORK: packet.register(NETWORK), OUT_PORT: packet.register(OUT_PORT)}
    has_uplink = registers[OUT_PORT] != 0
    table = OUTPUT if has_uplink else FLOOD
    yield continue_in(table, build_address_request(gateway_mac, gateway, target), registers)


@dataclass(frozen=True)
class NextHops:
    """The app that finds the MAC addresses of next hops with ARP or neighbour discovery.

    The app skips a next hop if the topology declares its MAC address.
    """

    name: str = "next_hop"
    tables: tuple[Table, ...] = (NEXT_HOP, NEXT_HOP_LEARNED, NEXT_HOP_KNOWN)
    reads: tuple[str, ...] = ("owner", "next_hops")
    answers: Mapping[int, Answer] = field(default_factory=lambda: {Opcode.NEXT_HOP: resolve_next_hop})

    def compile(self, switch: Switch) -> Iterator[Flow]:
        """Yield the flows for the next hops of one bridge."""
        if not switch.next_hops:
            return
        for template in _AFTER_LOOKUP:
            yield template(cookie(switch.owner))
        for hop in switch.next_hops:
            gateway_ip, gateway_mac = hop.gateway
            yield _LOOKUP[hop.version](
                cookie(hop.owner),
                network=hop.tag,
                gateway_mac=gateway_mac,
                mac=hop.mac,
                **address_words(GATEWAY_WORDS, hop.version, gateway_ip),
                **address_words(NEXT_HOP_WORDS, hop.version, hop.address),
            )


APP = NextHops()
