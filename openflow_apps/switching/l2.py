"""L2 switching: VLAN classification, lookup of declared MACs, flooding, and tagging on output.

Tables classify, l2_lookup, flood and output. A frame that no flow matches is dropped.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache, lru_cache
from itertools import product

from openflow_apps.dhcp.app import from_service, into_service, kept_here
from openflow_apps.lan.bpdus import BRIDGE_GROUP, note_bpdu
from openflow_apps.lan.gateway import lan_flows
from openflow_apps.lan.vlan_probe import probe_flows
from openflow_apps.nat.app import lookup_flows
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import (
    SERVICE,
    KnownMac,
    NextHop,
    SentOn,
    Switch,
    SwitchNat,
    SwitchNetwork,
    SwitchPort,
    Underlay,
    VlanHandover,
)
from vswitchctl.pipeline.actions import (
    OFPP_LOCAL,
    OFPP_NORMAL,
    VID_PRESENT,
    Action,
    apart,
    encoded,
    load,
    output,
    pop_vlan,
    push_vlan,
    resubmit,
    set_field,
    set_vlan,
)
from vswitchctl.pipeline.app import Part, Parts, single
from vswitchctl.pipeline.cookies import LEARNED_RULE, cookie
from vswitchctl.pipeline.encode import MatchValue, Template, TemplateSet, Var, flow
from vswitchctl.pipeline.fields import (
    ETH_DST,
    ETH_TYPE,
    ETH_TYPES_VLAN,
    GROUP_BIT,
    IN_PORT,
    TUN_ID,
    VLAN_VID,
    Field,
)
from vswitchctl.pipeline.layout import Layout
from vswitchctl.pipeline.punt import PacketOut
from vswitchctl.pipeline.registers import FLOOD_PART, LEARN, MESH, NETWORK, NO_FLOOD, OUT_PORT, Bits
from vswitchctl.pipeline.registers import FLOODED as COPIED
from vswitchctl.pipeline.tables import (
    ARP_ND,
    BOND,
    CLASSIFY,
    CT_FROM,
    CT_TO,
    FLOOD,
    L2_LEARNED,
    L2_LOOKUP,
    LAN_FROM,
    LAN_TO,
    NEXT_HOP,
    OUTPUT,
    PORT_SECURITY,
    QOS_FROM,
    QOS_TO,
    UNDERLAY,
    UNKNOWN_STORM,
    Table,
)

NOTED, KNOWN, FLOODED, UNKNOWN, DEFAULT = 110, 100, 90, 10, 0
"""Priorities: BPDUs of uplinks and frames with two tags, declared MACs and ports, broadcast and multicast,
unknown unicast, the rest.

FLOODED + 1 is a further part of a flood; 2 more each is one for frames from an overlay.
"""

FLOOD_PORTS = 900
"""Maximum number of ports in one flow of a flood: 40 to 72 bytes each, and a flow has 64 kB
(ofp_header.length). Open vSwitch ends a packet's way after 4,096 resubmits (ofproto-dpif-xlate.c), the most
that a flood can have."""

COPIES_KEPT = 1 << 14
"""Maximum number of cached copies: a flood is recompiled with every new port, mostly from the same ones."""


def _classify(tagged: bool, learn: bool, flood: bool, goto: Table, tunnel: bool = False) -> Template:
    match: dict[Field | Bits, MatchValue] = {IN_PORT: Var("port"), VLAN_VID: Var("vid")}
    actions: list[Action] = [pop_vlan()] if tagged else []
    actions.append(load(NETWORK, Var("network")))
    if learn:
        actions.append(load(LEARN, 1))
    if not flood:
        actions.append(load(NO_FLOOD, 1))
    if tunnel:
        match[TUN_ID] = Var("vni")
        actions.append(load(MESH, Var("mesh")))
    return Template(CLASSIFY, KNOWN, match, actions, goto=goto)


_CLASSIFY_TUNNEL = {
    shape: _classify(False, *shape, CT_FROM, tunnel=True) for shape in product((False, True), (False, True))
}

_CLASSIFY_TAGGED = Template(
    CLASSIFY, KNOWN, {IN_PORT: Var("device"), VLAN_VID: Var("vid")}, [pop_vlan(), output(Var("far"))]
)
_CLASSIFY_RETURNED = Template(
    CLASSIFY,
    KNOWN,
    {IN_PORT: Var("far"), VLAN_VID: 0},
    [push_vlan(), set_vlan(Var("vid")), output(Var("device"))],
)
# By default Open vSwitch knows one tag of a frame (vlan-limit in ovs-vswitchd.conf.db(5)). A second one is
# its type then, and would lead into another VLAN wherever the frame leaves without a tag of ours.
_TAGGED_TWICE = [Template(CLASSIFY, NOTED, {IN_PORT: Var("port"), ETH_TYPE: tag}) for tag in ETH_TYPES_VLAN]

_BPDU: dict[Field | Bits, MatchValue] = {IN_PORT: Var("port"), VLAN_VID: 0, ETH_DST: BRIDGE_GROUP}
_CLASSIFY_BPDU = {
    (learn, after): Template(
        CLASSIFY,
        NOTED,
        _BPDU,
        [note_bpdu(), load(NETWORK, Var("network")), *([load(LEARN, 1)] if learn else [])],
        goto=after,
    )
    for learn, after in product((False, True), (QOS_FROM, CT_FROM))
}
_BPDU_OF_TRUNK = Template(CLASSIFY, NOTED, _BPDU, [note_bpdu()])

_CLASSIFY_UNDERLAY = Template(CLASSIFY, KNOWN, {IN_PORT: Var("port"), VLAN_VID: 0}, goto=UNDERLAY)
_CLASSIFY_BOND = Template(CLASSIFY, DEFAULT, {}, goto=BOND)
_BOND = Template(BOND, DEFAULT, {}, [output(OFPP_NORMAL)])

_LOOKUP = TemplateSet(
    Template(
        L2_LOOKUP,
        KNOWN,
        {NETWORK: Var("network"), ETH_DST: Var("mac")},
        [load(OUT_PORT, Var("port"))],
        goto=CT_TO,
    )
)
_LOOKUP_SENT_ON = Template(
    L2_LOOKUP,
    KNOWN + 1,
    {IN_PORT: Var("link"), NETWORK: Var("network"), ETH_DST: Var("mac")},
    [load(OUT_PORT, Var("port"))],
    goto=CT_TO,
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
_FLOOD_FOUND = Template(FLOOD, DEFAULT, {}, goto=CT_TO)

_OUTPUT_UNTAGGED = Template(
    OUTPUT, KNOWN, {NETWORK: Var("network"), OUT_PORT: Var("port")}, [output(Var("port"))]
)
# The tag is pushed for this port alone: a flood continues with the untagged frame.
_OUTPUT_TAGGED = Template(
    OUTPUT,
    KNOWN,
    {NETWORK: Var("network"), OUT_PORT: Var("port")},
    [push_vlan(), set_vlan(Var("vid")), output(Var("port")), pop_vlan()],
)


_OUTPUT_TUNNEL = Template(
    OUTPUT,
    KNOWN,
    {NETWORK: Var("network"), OUT_PORT: Var("port")},
    [set_field(TUN_ID, Var("vni")), output(Var("port"))],
)
_OUTPUT_LAN = Template(OUTPUT, KNOWN, {NETWORK: Var("network"), OUT_PORT: Var("port")}, goto=LAN_TO)


@cache
def _member(tagged: bool, learn: bool, flood: bool, after: Table) -> TemplateSet:
    """What a port of a network receives and is sent. after: the table where what it receives continues."""
    sent = _OUTPUT_LAN if after is LAN_FROM else _OUTPUT_TAGGED if tagged else _OUTPUT_UNTAGGED
    return TemplateSet(_classify(tagged, learn, flood, after), sent)


def _after_classify(port: SwitchPort) -> Table:
    """Port security and ARP suppression are for endpoints; frames from links had them at ingress."""
    if port.security is not None:
        return PORT_SECURITY
    if port.endpoint:
        return ARP_ND
    return CT_FROM if port.limits is None else QOS_FROM


def _handed_over(port: SwitchPort, vlan: VlanHandover) -> Iterator[Flow]:
    """Between the port with tagged frames and the VLAN interface's own: through its patch, without a tag."""
    mark, vid = cookie(port.owner), VID_PRESENT | vlan.vid
    yield _CLASSIFY_TAGGED(mark, device=vlan.device, vid=vid, far=vlan.far)
    yield _CLASSIFY_RETURNED(mark, far=vlan.far, vid=vid, device=vlan.device)
    yield from (shape(mark, port=port.ofport) for shape in _TAGGED_TWICE)


def _bpdus(port: SwitchPort) -> Flow:
    """Note the BPDUs of an uplink. They have no tag, so a trunk passes none on."""
    mark, learned = cookie(port.owner), cookie(port.owner, LEARNED_RULE)
    untagged = next((part for part in port.memberships if part.vid is None), None)
    if untagged is None:
        return _BPDU_OF_TRUNK(mark, port=port.ofport, learned=learned)
    shape = _CLASSIFY_BPDU[untagged.learn, _after_classify(port)]
    return shape(mark, port=port.ofport, learned=learned, network=untagged.tag)


def _port(port: SwitchPort) -> Iterator[Entry]:
    if port.vlan is not None:
        yield from _handed_over(port, port.vlan)
    mark = cookie(port.owner)
    after = _after_classify(port)
    if port.responder is not None:
        yield from probe_flows(mark, port.ofport, port.responder)
    if port.native is not None:
        yield _CLASSIFY_UNDERLAY(mark, port=port.ofport)
    elif port.outside:
        yield _bpdus(port)
        if any(part.vid is not None for part in port.memberships):
            yield from (shape(mark, port=port.ofport) for shape in _TAGGED_TWICE)
    for part in port.memberships:
        if part.vni is not None:
            yield _CLASSIFY_TUNNEL[part.learn, part.flood](
                mark, port=port.ofport, vid=0, network=part.tag, vni=part.vni, mesh=part.mesh
            )
            yield _OUTPUT_TUNNEL(mark, network=part.tag, port=port.ofport, vni=part.vni)
            continue
        if part.mesh == SERVICE:
            yield from_service(port, part.tag)
            yield into_service(port, part.tag)
            continue
        templates = _member(part.vid is not None, part.learn, part.flood, LAN_FROM if part.gateway else after)
        vid = 0 if part.vid is None else VID_PRESENT | part.vid
        yield from templates.of(mark, port.ofport, vid, part.tag)


def _leads_on(port: SwitchPort) -> bool:
    """Whether the port leads to another Open vSwitch bridge, or outside."""
    return port.outside or any(part.vid is not None or part.vni is not None for part in port.memberships)


def _unknown(port: SwitchPort, learning: Collection[int]) -> tuple[int, ...]:
    """Tags of the networks in which the port's unknown unicast is rate-limited before it is flooded."""
    if port.limits is None or port.limits.unknown_unicast is None:
        return ()
    return tuple(part.tag for part in port.memberships if part.tag in learning)


def _of_port(port: SwitchPort, counted: Sequence[int]) -> Iterator[Entry]:
    yield from _port(port)
    for tag in counted:
        if port.limits is not None:
            yield _LOOKUP_LIMITED(cookie(port.limits.owner), network=tag, port=port.ofport)


def _of_mac(known: KnownMac) -> Iterator[Entry]:
    return _LOOKUP.of(cookie(known.owner), known.tag, known.mac, known.ofport)


def _of_sent_on(one: SentOn) -> Iterator[Flow]:
    yield _LOOKUP_SENT_ON(cookie(one.owner), link=one.link, network=one.tag, mac=one.mac, port=one.ofport)


def _of_hop(hop: NextHop) -> Iterator[Flow]:
    yield _LOOKUP_NEXT_HOP(cookie(hop.owner), network=hop.tag, mac=hop.mac, port=hop.ofport)


def _of_nat(router: SwitchNat) -> Iterator[Flow]:
    return (found for hop in router.hops for found in lookup_flows(router, hop))


def _underlay(owner: Owner, underlay: Underlay) -> Iterator[Flow]:
    for port in (underlay.ofport, OFPP_LOCAL):
        yield _CLASSIFY_UNDERLAY(cookie(owner), port=port)


def _bond(owner: Owner) -> Iterator[Flow]:
    """Only the NORMAL action asks the bond which member sends, and drops what a backup receives."""
    yield _CLASSIFY_BOND(cookie(owner))
    yield _BOND(cookie(owner))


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
    tables: tuple[Table, ...] = (CLASSIFY, BOND, LAN_FROM, L2_LOOKUP, FLOOD, OUTPUT, LAN_TO)
    reads: tuple[str, ...] = (
        *("owner", "ports", "macs", "networks", "next_hops", "sent_on", "underlay", "bond"),
        *("lan_gateways", "lan_watches", "services", "nats"),
    )

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Every flow of one bridge's switching."""
        return (flow for part in single(self.parts(switch)) for flow in part.make(*part.inputs))

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """One for each port, network and MAC: a new port changes its own flows and its floods."""
        if switch.underlay is not None:
            yield Part("underlay", (switch.owner, switch.underlay), _underlay)
        if switch.bond:
            yield Part("bond", (switch.owner,), _bond)
        if switch.networks:
            yield Part("shared", (switch.owner,), _shared)
        learning = {network.tag for network in switch.networks if network.learns}
        yield Parts([port for port in switch.ports if port.limits is None], _port_part)
        for port in switch.ports:
            if port.limits is not None:
                yield Part(("port", port.ofport), (port, _unknown(port, learning)), _of_port)
        lans = tuple(
            dict.fromkeys([port for port in switch.ports for part in port.memberships if part.gateway])
        )
        if lans:
            yield Part("lans", (lans, switch.lan_gateways, switch.lan_watches), lan_flows)
        copies = _copies(switch.ports)
        for network in switch.networks:
            yield Part(("network", network.tag), (network, copies.of(network.flood)), _network)
        yield from _lookups(switch)
        for port in switch.ports if switch.services else ():
            if _leads_on(port):
                yield Part(("kept", port.ofport), (port.owner, port.ofport), kept_here)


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
    for router in switch.nats:
        yield Part(("nat", router.router), (router,), _of_nat)


APP = L2()
