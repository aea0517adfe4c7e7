"""The flows that carry health checks between a router's probe namespace and the targets of port forwards.

A probe has the gateway's IP address as its source. Its source MAC address and its source port both contain
the number of the probing bridge, so the target's bridge can return the reply without keeping any state.

Probes and replies bypass conntrack and ACLs. To prevent misuse, they use a separate table that never floods,
and that delivers a probe only to the checked port of a target.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import IPv4Address
from typing import NamedTuple

from vswitchctl.model.document.nat import MAX_PROBING_BRIDGES
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline import fields as f
from vswitchctl.pipeline.actions import apart, in_port, load, move, output, resubmit, set_field
from vswitchctl.pipeline.app import BuiltFromParts, Part
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, flow
from vswitchctl.pipeline.registers import NETWORK, OUT_PORT, Bits
from vswitchctl.pipeline.tables import CHECK_FROM, CHECK_TO, CLASSIFY, CT_FROM, OUTPUT, QOS_TO, Table

# The addresses on the link to a probe namespace. Routers drop link-local addresses, so no target has one.
NAMESPACE_ADDRESS = IPv4Address("169.254.0.2")
NAMESPACE_GATEWAY = IPv4Address("169.254.0.1")


NAMESPACE_MAC = 0x0E78_0000_0002
_NAMESPACE_GATEWAY_MAC = 0x0E78_0000_0001

DIVERTED = 140
"""The lowest priority of the flows in table ct_from that divert probes and replies before any ACL applies."""

# The flow priorities in table check_from. A forged probe matches no flow, and is dropped.
# - `NAMESPACE` is for the probes and the ARP requests of a probe namespace.
# - `REPLY` is for the packets with which a target replies to a probe.
# - `RELAYED` is for probes and replies that come from another bridge.
NAMESPACE = 150
REPLY = 130
RELAYED = 120


KNOWN = 100
"""The priority of the ordinary flows in tables classify and check_to."""

# Probes use the source ports from 32768 upwards, of which each probing bridge has an equal range.
# From its highest bit, a source port thus consists of a 1, the bridge's number and an index into the range.
_FIRST_PORT = 0x8000
_PORT_COUNT = 0x10000 - _FIRST_PORT
_PORTS_PER_BRIDGE = _PORT_COUNT // MAX_PROBING_BRIDGES
_ANY_PROBE_PORT = (_FIRST_PORT, _FIRST_PORT)  # This value and mask test the highest bit.
# Both counts are powers of two, so these are their logarithms.
_NUMBER_BITS = MAX_PROBING_BRIDGES.bit_length() - 1
_INDEX_BITS = _PORTS_PER_BRIDGE.bit_length() - 1
_NUMBER_IN_PORT = Bits(f.TCP_DST, _INDEX_BITS, _NUMBER_BITS, "tcp_dst")
# The bridge's number is in the lowest bits of its MAC address. The mask selects all other bits.
_NUMBER_IN_MAC = Bits(f.ETH_DST, 0, _NUMBER_BITS, "dl_dst")
_MAC_MASK = (1 << 48) - (1 << _NUMBER_BITS)

_TCP: Match = {f.ETH_TYPE: f.ETH_TYPE_IPV4, f.IP_PROTO: f.PROTO_TCP}


class ProbedNetwork(NamedTuple):
    """A network with checked targets. Probing bridge number N has the MAC address `first_mac + N`."""

    owner: Owner
    tag: int
    first_mac: int


class ProbePort(NamedTuple):
    """The port of a probe namespace. `number` identifies the bridge among the router's probing bridges."""

    owner: Owner
    ofport: int
    number: int


class Holder(NamedTuple):
    """An interface that may have the address of a target, as seen from one bridge.

    - `ofport` leads towards the interface. It is None if the interface is not connected.
    - `edge_ofport` leads to it without crossing another Open vSwitch bridge. It differs from `ofport` while
      the interface migrates to or from this bridge.
    """

    mac: int
    ofport: int | None
    edge_ofport: int | None


class ProbedTarget(NamedTuple):
    """A checked TCP port.

    - `holders` has one interface, or all that share a virtual IP. Each gets a copy of a probe.
    - `prober` is None unless this bridge can send probes.
    """

    network: ProbedNetwork
    address: int
    port: int
    gateway: int
    holders: tuple[Holder, ...]
    prober: ProbePort | None


class ProbeLinks(NamedTuple):
    """The ports through which a bridge exchanges the probes of one network with other bridges.

    `returns` contains a pair for each other probing bridge: its number and the port that leads to it.
    """

    network: ProbedNetwork
    ofports: tuple[int, ...]
    returns: tuple[tuple[int, int], ...]


class BridgeProbes(NamedTuple):
    """All data from which the health check flows of one bridge are generated."""

    ports: tuple[ProbePort, ...] = ()
    links: tuple[ProbeLinks, ...] = ()
    targets: tuple[ProbedTarget, ...] = ()


def source_ports(number: int) -> range:
    """Return the TCP source ports of the probing bridge with this number."""
    first = _FIRST_PORT + number * _PORTS_PER_BRIDGE
    return range(first, first + _PORTS_PER_BRIDGE)


def _namespace_flows(port: ProbePort) -> Iterator[Flow]:
    flow_cookie = cookie(port.owner)
    arp_reply = [
        set_field(f.ETH_SRC, _NAMESPACE_GATEWAY_MAC),
        set_field(f.ETH_DST, NAMESPACE_MAC),
        set_field(f.ARP_OP, f.ARP_REPLY),
        set_field(f.ARP_SHA, _NAMESPACE_GATEWAY_MAC),
        set_field(f.ARP_SPA, int(NAMESPACE_GATEWAY)),
        set_field(f.ARP_THA, NAMESPACE_MAC),
        set_field(f.ARP_TPA, int(NAMESPACE_ADDRESS)),
        in_port(),
    ]
    yield flow(CLASSIFY, KNOWN, {f.IN_PORT: port.ofport}, goto=CHECK_FROM, cookie=flow_cookie)
    arp: Match = {f.IN_PORT: port.ofport, f.ETH_TYPE: f.ETH_TYPE_ARP}
    yield flow(CHECK_FROM, NAMESPACE, arp, arp_reply, cookie=flow_cookie)


def _link_flows(links: ProbeLinks) -> Iterator[Flow]:
    network = links.network
    flow_cookie = cookie(network.owner)
    # Each field has its own priority, because OpenFlow does not define the order of overlapping flows.
    for offset, field in enumerate((f.ETH_SRC, f.ETH_DST), 1):
        match: Match = {NETWORK: network.tag, field: (network.first_mac, _MAC_MASK)}
        yield flow(CT_FROM, DIVERTED + offset, match, goto=CHECK_FROM, cookie=flow_cookie)
    for ofport in links.ofports:
        yield flow(
            CHECK_FROM, RELAYED, {NETWORK: network.tag, f.IN_PORT: ofport}, goto=CHECK_TO, cookie=flow_cookie
        )
    for number, ofport in links.returns:
        match = {NETWORK: network.tag, f.ETH_DST: network.first_mac + number, **_TCP}
        yield flow(CHECK_TO, KNOWN, match, [load(OUT_PORT, ofport)], OUTPUT, cookie=flow_cookie)


def _target_flows(target: ProbedTarget) -> Iterator[Flow]:
    """Yield the flows that deliver probes to a target, and that return its replies."""
    network = target.network
    flow_cookie = cookie(network.owner)
    to_target: Match = {**_TCP, f.IPV4_DST: target.address, f.TCP_DST: target.port}
    probe: Match = {
        **to_target,
        NETWORK: network.tag,
        f.IPV4_SRC: target.gateway,
        f.TCP_SRC: _ANY_PROBE_PORT,
    }
    reply: Match = {
        **_TCP,
        NETWORK: network.tag,
        f.IPV4_SRC: target.address,
        f.TCP_SRC: target.port,
        f.IPV4_DST: target.gateway,
        f.TCP_DST: _ANY_PROBE_PORT,
    }
    for mac, ofport, edge_ofport in target.holders:
        to_holder: Match = {**probe, f.ETH_DST: mac}
        if ofport is not None:
            yield flow(CHECK_TO, KNOWN, to_holder, [load(OUT_PORT, ofport)], QOS_TO, cookie=flow_cookie)
        if ofport is not None and edge_ofport is not None and ofport != edge_ofport:
            # The holder is migrating. Deliver a probe locally if the other bridge has passed it here.
            relayed: Match = {**to_holder, f.IN_PORT: ofport}
            yield flow(
                CHECK_TO, KNOWN + 1, relayed, [load(OUT_PORT, edge_ofport)], QOS_TO, cookie=flow_cookie
            )
    for edge_ofport in {holder.edge_ofport for holder in target.holders if holder.edge_ofport is not None}:
        from_target: Match = {**reply, f.IN_PORT: edge_ofport}
        yield flow(CT_FROM, DIVERTED, from_target, goto=CHECK_FROM, cookie=flow_cookie)
        # Address the reply to the probing bridge, whose number is part of the reply's destination port.
        actions = [set_field(f.ETH_DST, network.first_mac), move(_NUMBER_IN_PORT, _NUMBER_IN_MAC)]
        yield flow(CHECK_FROM, REPLY, from_target, actions, CHECK_TO, cookie=flow_cookie)
    if target.prober is not None:
        yield from _prober_flows(target, target.prober, to_target, reply, flow_cookie)


def _prober_flows(
    target: ProbedTarget, prober: ProbePort, to_target: Match, reply: Match, flow_cookie: int
) -> Iterator[Flow]:
    """Yield the flows that translate between the addresses of the probe namespace and of the network."""
    network = target.network
    prober_mac = network.first_mac + prober.number
    from_namespace: Match = {**to_target, f.IN_PORT: prober.ofport}
    send_as_gateway = [
        load(NETWORK, network.tag),
        set_field(f.ETH_SRC, prober_mac),
        set_field(f.IPV4_SRC, target.gateway),
    ]
    if target.holders:
        *others, last = target.holders
        copies = [apart(set_field(f.ETH_DST, other.mac), resubmit(CHECK_TO)) for other in others]
        actions = [*send_as_gateway, *copies, set_field(f.ETH_DST, last.mac)]
        yield flow(CHECK_FROM, NAMESPACE, from_namespace, actions, CHECK_TO, cookie=flow_cookie)
    deliver_to_namespace = [
        set_field(f.ETH_DST, NAMESPACE_MAC),
        set_field(f.IPV4_DST, int(NAMESPACE_ADDRESS)),
        output(prober.ofport),
    ]
    yield flow(CHECK_TO, KNOWN, {**reply, f.ETH_DST: prober_mac}, deliver_to_namespace, cookie=flow_cookie)


@dataclass(frozen=True)
class HealthChecks(BuiltFromParts):
    """The app for the health checks of port forwards. It has no flows in a topology without `check`."""

    name: str = "health-checks"
    tables: tuple[Table, ...] = (CHECK_FROM, CHECK_TO)
    reads: tuple[str, ...] = ("features",)

    def parts(self, switch: Switch) -> Iterator[Part]:
        """Yield a group of flows for each probe namespace, each network and each target."""
        probes: BridgeProbes = switch.features.get("health_checks", BridgeProbes())
        for port in probes.ports:
            yield Part(port.owner, (port,), _namespace_flows)
        for links in probes.links:
            yield Part(links.network.tag, (links,), _link_flows)
        for target in probes.targets:
            yield Part((target.network.tag, target.address, target.port), (target,), _target_flows)


APP = HealthChecks()
