"""L2 switching: VLAN classification, lookup of declared MACs, flooding, and tagging on output.

Tables classify, l2_lookup, flood and output. A frame that no flow matches is dropped.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache

from openflow_apps.switching.ports import bond_flows, port_flows, underlay_flows
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import (
    KnownMac,
    NextHop,
    SentOn,
    Switch,
    SwitchNetwork,
    SwitchPort,
)
from vswitchctl.pipeline.actions import (
    Action,
    apart,
    encoded,
    load,
    resubmit,
)
from vswitchctl.pipeline.app import Part, Parts, single
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import MatchValue, Template, TemplateSet, Var, flow
from vswitchctl.pipeline.fields import (
    ETH_DST,
    GROUP_BIT,
    IN_PORT,
    Field,
)
from vswitchctl.pipeline.layout import Layout
from vswitchctl.pipeline.punt import PacketOut
from vswitchctl.pipeline.registers import FLOOD_PART, MESH, NETWORK, NO_FLOOD, OUT_PORT, Bits
from vswitchctl.pipeline.registers import FLOODED as COPIED
from vswitchctl.pipeline.tables import (
    BOND,
    CLASSIFY,
    CT_TO,
    FLOOD,
    L2_LEARNED,
    L2_LOOKUP,
    NEXT,
    NEXT_HOP,
    OUTPUT,
    QOS_TO,
    UNKNOWN_STORM,
    Table,
)

KNOWN, FLOODED, UNKNOWN, DEFAULT = 100, 90, 10, 0
"""The priorities of declared MACs, of broadcast and multicast, of unknown unicast, and of all other frames.

FLOODED + 1 is a further part of a flood; 2 more each is one for frames from an overlay.
"""

FLOOD_PORTS = 900
"""Maximum number of ports in one flow of a flood: 40 to 72 bytes each, and a flow has 64 kB
(ofp_header.length). Open vSwitch ends a packet's way after 4,096 resubmits (ofproto-dpif-xlate.c), the most
that a flood can have."""

COPIES_KEPT = 1 << 14
"""Maximum number of cached copies: a flood is recompiled with every new port, mostly from the same ones."""


_LOOKUP = TemplateSet(
    Template(
        L2_LOOKUP,
        KNOWN,
        {NETWORK: Var("network"), ETH_DST: Var("mac")},
        [load(OUT_PORT, Var("port"))],
        goto=NEXT,
    )
)
_LOOKUP_SENT_ON = Template(
    L2_LOOKUP,
    KNOWN + 1,
    {IN_PORT: Var("link"), NETWORK: Var("network"), ETH_DST: Var("mac")},
    [load(OUT_PORT, Var("port"))],
    goto=NEXT,
)
_LOOKUP_NEXT_HOP = Template(
    L2_LOOKUP,
    KNOWN,
    {NETWORK: Var("network"), ETH_DST: Var("mac")},
    [load(OUT_PORT, Var("port"))],
    goto=NEXT_HOP,
)
_LOOKUP_GROUP = Template(L2_LOOKUP, FLOODED, {ETH_DST: (GROUP_BIT, GROUP_BIT)}, goto=FLOOD)
_LOOKUP_UNKNOWN = Template(L2_LOOKUP, UNKNOWN, {NETWORK: Var("network")}, [resubmit(L2_LEARNED)], goto=FLOOD)
_LOOKUP_LIMITED = Template(
    L2_LOOKUP,
    UNKNOWN + 1,
    {NETWORK: Var("network"), IN_PORT: Var("port")},
    [resubmit(L2_LEARNED)],
    goto=UNKNOWN_STORM,
)
_FLOOD_FOUND = Template(FLOOD, DEFAULT, {}, goto=NEXT)


def _unknown(port: SwitchPort, learning: Collection[int]) -> tuple[int, ...]:
    """Tags of the networks in which the port's unknown unicast is rate-limited before it is flooded."""
    if port.limits is None or port.limits.unknown_unicast is None:
        return ()
    return tuple(part.tag for part in port.memberships if part.tag in learning)


def _of_port(port: SwitchPort, counted: Sequence[int]) -> Iterator[Entry]:
    yield from port_flows(port)
    for tag in counted:
        if port.limits is not None:
            yield _LOOKUP_LIMITED(cookie(port.limits.owner), network=tag, port=port.ofport)


def _of_mac(known: KnownMac) -> Iterator[Entry]:
    return _LOOKUP.of(cookie(known.owner), known.tag, known.mac, known.ofport)


def _of_sent_on(one: SentOn) -> Iterator[Flow]:
    yield _LOOKUP_SENT_ON(cookie(one.owner), link=one.link, network=one.tag, mac=one.mac, port=one.ofport)


def _of_hop(hop: NextHop) -> Iterator[Flow]:
    yield _LOOKUP_NEXT_HOP(cookie(hop.owner), network=hop.tag, mac=hop.mac, port=hop.ofport)


def _shared(owner: Owner) -> Iterator[Flow]:
    mark = cookie(owner)
    yield _LOOKUP_GROUP(mark)
    yield _FLOOD_FOUND(mark)


@dataclass(frozen=True, slots=True)
class _Copies:
    """What a flood needs to know of ports. ways: the table where a copy continues, if not output."""

    ways: Mapping[int, Table]
    limited: frozenset[int]
    rejecting: frozenset[int]

    def of(self, ports: Collection[int]) -> _Copies:
        """The part that concerns these ports."""
        ways = {port: self.ways[port] for port in ports if port in self.ways}
        return _Copies(ways, self.limited.intersection(ports), self.rejecting.intersection(ports))


def _copies(ports: Sequence[SwitchPort]) -> _Copies:
    return _Copies(
        {port.ofport: _way(port) for port in ports},
        frozenset(port.ofport for port in ports if port.limits is not None and port.limits.limits_to),
        frozenset(port.ofport for port in ports if port.acl is not None and port.acl.coverage.rejects_in),
    )


def _way(port: SwitchPort) -> Table:
    """The table where a flood's copy for the port continues."""
    if port.acl is not None:
        return CT_TO
    return QOS_TO if port.limits is not None and port.limits.limits_to else OUTPUT


@lru_cache(maxsize=COPIES_KEPT)
def _copy(port: int, by: Table, limited: bool) -> Action:
    """One copy of a flood. limited: by a meter, on this bridge or the next."""
    if limited:
        return apart(load(OUT_PORT, port), resubmit(by))
    layout, sets = _copy_layout(by)
    return Action("copy", (layout.one((port,)),), sets, by)


@cache
def _copy_layout(by: Table) -> tuple[Layout, frozenset[str]]:
    """The actions of a copy with the port as a variable, and what they set."""
    to = load(OUT_PORT, Var("port"))
    return Layout((*to.parts, *resubmit(by).parts), ("port",)), to.sets


def _network(network: SwitchNetwork, copies: _Copies) -> Iterator[Flow]:
    if network.learns:
        yield _LOOKUP_UNKNOWN(cookie(network.owner), network=network.tag)
    yield from _floods(network, network.flood, copies, 0)
    for mesh, ports in network.split:
        yield from _floods(network, ports, copies, mesh)


def _floods(network: SwitchNetwork, to: tuple[int, ...], copies: _Copies, mesh: int) -> Iterator[Flow]:
    """Split horizon: a frame from a member of a mesh goes to no other member, for these have it already."""
    parts = range(0, max(len(to), 1), FLOOD_PORTS) if mesh else range(0, len(to), FLOOD_PORTS)
    for part, start in enumerate(parts):
        ports = to[start : start + FLOOD_PORTS]
        actions = [load(COPIED, 1)] if not copies.rejecting.isdisjoint(ports) else []
        for port in ports:
            limited = port in copies.limited or port in network.apart
            actions.append(_copy(port, copies.ways.get(port, OUTPUT), limited))
        if part < len(parts) - 1:
            actions += [load(OUT_PORT, 0), load(FLOOD_PART, part + 1), resubmit(FLOOD)]
        match: dict[Field | Bits, MatchValue] = {NETWORK: network.tag, OUT_PORT: 0, NO_FLOOD: 0}
        if mesh:
            match[MESH] = mesh
        if part:
            match[FLOOD_PART] = part
        priority = FLOODED + bool(part) + 2 * bool(mesh)
        yield flow(FLOOD, priority, match, actions, cookie=cookie(network.owner))


def copies_to(ports: Sequence[int], tag: int, frame: bytes) -> Iterator[PacketOut]:
    """Send a frame to these ports of a network and no others, with the tags that it has there."""
    for start in range(0, len(ports), FLOOD_PORTS):
        copies = [_copy(port, OUTPUT, limited=False) for port in ports[start : start + FLOOD_PORTS]]
        yield PacketOut(frame, encoded(load(NETWORK, tag), *copies))


@dataclass(frozen=True)
class L2:
    """App: L2 switching. Unknown unicast is flooded only where a network may have undeclared MACs."""

    name: str = "l2"
    tables: tuple[Table, ...] = (CLASSIFY, BOND, L2_LOOKUP, FLOOD, OUTPUT)
    reads: tuple[str, ...] = (
        "owner",
        "ports",
        "macs",
        "networks",
        "next_hops",
        "sent_on",
        "underlay",
        "bond",
    )

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Every flow of one bridge's switching."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """One for each port, network and MAC: a new port changes its own flows and its floods."""
        if switch.underlay is not None:
            yield Part("underlay", (switch.owner, switch.underlay), underlay_flows)
        if switch.bond:
            yield Part("bond", (switch.owner,), bond_flows)
        if switch.networks:
            yield Part("shared", (switch.owner,), _shared)
        learning = {network.tag for network in switch.networks if network.learns}
        yield Parts([port for port in switch.ports if port.limits is None], _port_part)
        for port in switch.ports:
            if port.limits is not None:
                yield Part(("port", port.ofport), (port, _unknown(port, learning)), _of_port)
        copies = _copies(switch.ports)
        for network in switch.networks:
            yield Part(("network", network.tag), (network, copies.of(network.flood)), _network)
        yield from _lookups(switch)


def _port_part(port: SwitchPort) -> Part:
    """A port without limits."""
    return Part(("port", port.ofport), (port, ()), _of_port)


def _mac_part(known: KnownMac) -> Part:
    return Part((known.tag, known.mac), (known,), _of_mac)


def _lookups(switch: Switch) -> Iterator[Part | Parts]:
    """Parts of the lookup of MACs."""
    yield Parts(switch.macs, _mac_part)
    for one in switch.sent_on:
        yield Part(("sent on", one.tag, one.mac), (one,), _of_sent_on)
    for hop in switch.next_hops:
        yield Part(("hop", hop.tag, hop.version, hop.address), (hop,), _of_hop)


APP = L2()
