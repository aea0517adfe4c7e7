"""The flows that learn the MAC addresses of devices behind uplinks and Linux bridges.

To prevent loops, bridges learn from each other only along the spanning tree. A learned address never
overrides an address in the topology.

Each port can learn a limited number of addresses per network, so a MAC flooding attack affects only that
port.

The action `learn` does the work, so no packet goes to the daemon. Open vSwitch applies its limit for each
cookie, and each combination of port and network has its own. If an address appears on another port, its flow
is replaced at once and counts towards that port's limit. An entry expires 300 seconds after the last frame
from its address, or when the flow that has learned it is deleted. A resynchronisation leaves it unchanged.

Learned flows always point along the tree, so a frame cannot loop even if a bridge on its path has no learned
flow and floods it.

On the bridge of a declared endpoint, a flow also records that endpoint's address if it appears on a learning
port, which reveals a second device. This does not affect forwarding, because table l2_lookup never looks up a
declared address among the learned ones.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from vswitchctl import frames
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import KnownMac, Membership, Switch, SwitchPort
from vswitchctl.pipeline.actions import copy_spec, learn, load_spec
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import Match, Template, Var, flow
from vswitchctl.pipeline.fields import (
    ETH_DST,
    ETH_SRC,
    ETH_TYPE,
    ETH_TYPE_ARP,
    ETH_TYPE_IPV6,
    GROUP_BIT,
    ICMPV6_NA,
    ICMPV6_NS,
    ICMPV6_TYPE,
    IN_PORT,
    IP_PROTO,
    PROTO_ICMPV6,
)
from vswitchctl.pipeline.punt import PacketOut, continue_in
from vswitchctl.pipeline.registers import LEARN, NETWORK, OUT_PORT
from vswitchctl.pipeline.tables import L2_LEARNED, L2_LEARNING, NEXT, Table
from vswitchctl.runtime.memo import function_cache

# The flow priorities in table l2_learning, which checks a frame's source MAC address.
# - `INVALID` is for multicast addresses, and for forged ARP and ND messages of a gateway.
# - `DUPLICATE` is for an endpoint's address that arrives on the wrong port.
# - `KNOWN` is for addresses that the topology declares.
# - `UNKNOWN` is for addresses that the switch must learn.
INVALID = 120
DUPLICATE = 110
KNOWN = 100
UNKNOWN = 10
DEFAULT = 0

SINGLE_FLOW_LIMIT = 2
"""The `limit` of a learn action that should keep only one learned flow.

The value is 2, because Open vSwitch counts both the old and the new flow when it replaces an entry.
"""

_ICMPV6: Match = {ETH_TYPE: ETH_TYPE_IPV6, IP_PROTO: PROTO_ICMPV6}
NEIGHBOUR_MESSAGES: tuple[Match, ...] = (
    {ETH_TYPE: ETH_TYPE_ARP},
    {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NS},
    {**_ICMPV6, ICMPV6_TYPE: ICMPV6_NA},
)

_GROUP_SOURCE = Template(L2_LEARNING, INVALID, {ETH_SRC: (GROUP_BIT, GROUP_BIT)})
_KNOWN_SOURCE = Template(L2_LEARNING, KNOWN, {NETWORK: Var("network"), ETH_SRC: Var("mac")}, goto=NEXT)
_LEARN_SOURCE = learn(
    L2_LEARNED,
    priority=UNKNOWN,
    # Only frames from a MAC address may refresh its entry (IEEE 802.1Q section 8.8.3).
    # Use a hard timeout, because frames to the MAC address would reset an idle timeout.
    hard_timeout=Var("ageing"),
    cookie=Var("learned"),
    limit=Var("limit"),
    specs=[copy_spec(NETWORK, NETWORK), copy_spec(ETH_SRC, ETH_DST), load_spec(IN_PORT, OUT_PORT)],
)
_LEARN = Template(
    L2_LEARNING,
    UNKNOWN,
    {NETWORK: Var("network"), LEARN: 1, IN_PORT: Var("port")},
    [_LEARN_SOURCE],
    goto=NEXT,
)
_DUPLICATE_SOURCE = Template(
    L2_LEARNING,
    DUPLICATE,
    {NETWORK: Var("network"), LEARN: 1, ETH_SRC: Var("mac")},
    [_LEARN_SOURCE],
    goto=NEXT,
)
_NOTHING_TO_LEARN = Template(L2_LEARNING, DEFAULT, {}, goto=NEXT)


def learned_cookie(port: SwitchPort, membership: Membership) -> int:
    """Return the cookie of the flows that the switch learns on one port in one network."""
    return cookie(port.owner.part(membership.tag), LEARNED_RULE)


@function_cache(maxsize=4096)
def rarp_announcement(mac: int) -> bytes:
    """Return a RARP request (RFC 903) that announces a MAC address.

    QEMU sends the same frame, and no system replies to it.
    """
    return frames.rarp_request(mac.to_bytes(6))


def announcement(mac: int, tag: int, port: int) -> PacketOut:
    """Return a RARP broadcast that announces a MAC address on a port, for example after a live migration.

    The frame bypasses the port's ACLs, which would drop it.
    """
    return continue_in(L2_LEARNING, rarp_announcement(mac), {NETWORK: tag, LEARN: 1}, in_port=port)


@dataclass(frozen=True)
class Learning(BuiltFromParts):
    """The MAC learning app. It never overrides a MAC address that the topology assigns to a port."""

    name: str = "learning"
    tables: tuple[Table, ...] = (L2_LEARNING, L2_LEARNED)
    reads: tuple[str, ...] = ("owner", "macs", "networks", "ports")

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield the MAC learning flows in sets that are cached separately.

        When an endpoint is added, only the flows for that endpoint need to be compiled.
        """
        if switch.networks:
            yield Part("shared", (switch.owner,), _shared_flows)
        ageing = {network.tag: network.ageing for network in switch.networks}
        # The dictionary holds a port only once, even if the port learns in several networks.
        learning_ports = {
            port.ofport: port for port in switch.ports for member in port.memberships if member.learn
        }
        for ofport, port in learning_ports.items():
            yield Part(ofport, (port, ageing), _port_flows)
        yield from _forged_gateway_parts(switch)
        learning_tags = {network.tag for network in switch.networks if network.learns}
        if not learning_tags:
            return
        for network in switch.networks:
            # Never learn the gateway's MAC address, because the gateway exists on every bridge.
            if network.learns and network.gateway is not None:
                yield Part(
                    ("gateway", network.tag), (network.owner, network.tag, network.gateway), _known_flows
                )
        fixed_endpoints = _endpoints_without_learning(switch)
        macs = [entry for entry in switch.macs if entry.tag in learning_tags]
        yield Parts(macs, _known_part)
        for entry in macs:
            if (entry.ofport, entry.tag) in fixed_endpoints:
                yield Part(("duplicate", entry.tag, entry.mac), (entry, ageing[entry.tag]), _duplicate_flows)


def _forged_gateway_parts(switch: Switch) -> Iterator[Part]:
    """Drop a gateway's ARP and ND messages if they come from an unsecured endpoint or a limited uplink.

    They pass no inbound limit, and must not have passed an outbound one (see `apart`).
    """
    gateways = {network.tag: network.gateway for network in switch.networks}
    for port in switch.ports:
        if port.security is None and (port.endpoint or port.limits is not None):
            for member in port.memberships:
                if gateway := gateways.get(member.tag):
                    arguments = (port.owner, member.tag, port.ofport, gateway)
                    yield Part(("forged", member.tag, port.ofport), arguments, _forged_gateway_flows)


def _forged_gateway_flows(owner: Owner, tag: int, port: int, gateway: int) -> Iterator[Flow]:
    for message in NEIGHBOUR_MESSAGES:
        match: Match = {NETWORK: tag, IN_PORT: port, ETH_SRC: gateway, **message}
        yield flow(L2_LEARNING, INVALID, match, cookie=cookie(owner))


def _endpoints_without_learning(switch: Switch) -> set[tuple[int, int]]:
    """Return the port number and the network of each endpoint whose port learns no MAC addresses."""
    fixed_endpoints = set()
    for port in switch.ports:
        if not port.endpoint:
            continue
        for membership in port.memberships:
            if not membership.learn:
                fixed_endpoints.add((port.ofport, membership.tag))
    return fixed_endpoints


def _shared_flows(owner: Owner) -> Iterator[Flow]:
    yield _GROUP_SOURCE(cookie(owner))
    yield _NOTHING_TO_LEARN(cookie(owner))


def _port_flows(port: SwitchPort, ageing: Mapping[int, int]) -> Iterator[Flow]:
    for membership in port.memberships:
        if membership.learn:
            yield _LEARN(
                cookie(port.owner),
                network=membership.tag,
                port=port.ofport,
                ageing=ageing[membership.tag],
                limit=membership.limit,
                learned=learned_cookie(port, membership),
            )


def _known_part(entry: KnownMac) -> Part:
    return Part((entry.tag, entry.mac), (entry.owner, entry.tag, entry.mac), _known_flows)


def _known_flows(owner: Owner, tag: int, mac: int) -> Iterator[Flow]:
    yield _KNOWN_SOURCE(cookie(owner), network=tag, mac=mac)


def _duplicate_flows(entry: KnownMac, ageing: int) -> Iterator[Flow]:
    """Yield the flow that records on which other port an endpoint's MAC address appears."""
    yield _DUPLICATE_SOURCE(
        cookie(entry.owner),
        network=entry.tag,
        mac=entry.mac,
        ageing=ageing,
        limit=SINGLE_FLOW_LIMIT,
        learned=cookie(entry.owner, LEARNED_RULE),
    )


APP = Learning()
