"""The layer 2 switching app, which classifies VLANs, looks up MAC addresses, floods and tags frames.

The app fills tables classify, l2_lookup, flood and output. A frame that matches no flow is dropped.

Open vSwitch never sends a frame back through its ingress port, so one flow of table flood serves all ingress
ports. A frame from outside the broadcast tree (`no_flood`) matches no flooding flow. Table output then drops
that frame, because the table has no flow for port 0.

In the datapath, all copies of a flood form one list of actions, and a meter that drops a packet ends that
list. A port that exceeds its limit would therefore block the flood for all later ports. To keep the copies
independent, table flood uses a `clone` for each port with limits, and for each link to a bridge with such
ports.

During a live migration, the VM's port on the destination host already has all its flows except those in
l2_lookup. The destination host has one additional lookup flow with a higher priority. This additional flow
delivers the VM's frames that the source host still receives and forwards over its link.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, replace
from functools import cache

from openflow_apps.switching.ports import bond_flows, port_flows, underlay_flows
from vswitchctl.model.flow import Entry, Flow
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.switch import (
    SERVICE,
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
from vswitchctl.pipeline.app import BuiltFromParts, Part, Parts
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import Match, MatchValue, Template, TemplateSet, Var, flow
from vswitchctl.pipeline.fields import (
    ETH_DST,
    GROUP_BIT,
    IN_PORT,
    Field,
)
from vswitchctl.pipeline.layout import Layout
from vswitchctl.pipeline.punt import PacketOut
from vswitchctl.pipeline.registers import FLOOD_PART, MESH, NETWORK, NO_FLOOD, OUT_PORT, Bits
from vswitchctl.pipeline.registers import FLOODED as FLOODED_BIT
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
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.runtime.memo import function_cache

# The base flow priorities for MAC address lookup and flooding.
# - `MIGRATING` is for a VM that is arriving, and `SHARED` for an address with several equal paths.
# - `KNOWN` is for MAC addresses that the topology declares.
# - `FLOODED` is for broadcast and multicast, and `NARROWLY_FLOODED` for frames that skip some ports.
# - `UNKNOWN` is for unknown unicast.
MIGRATING = 102
SHARED = 101
KNOWN = 100
NARROWLY_FLOODED = 94
FLOODED = 90
UNKNOWN = 10
DEFAULT = 0


_ANY_ORIGIN = 0
"""The mesh ID that stands for the general flood flows, which do not match on a tunnel mesh."""

MAX_PORTS_PER_FLOW = 900
"""The maximum number of output ports in one flow that floods frames.

Each port takes up to 72 bytes, and a flow must fit in 64 kB (ofp_header.length). Even with several flows,
flooding stops after 4,096 resubmits (ofproto-dpif-xlate.c).
"""

MAX_CACHED_FLOOD_ACTIONS = 1 << 14
"""The maximum number of cached OpenFlow actions for flooding.

The cache avoids encoding the actions of all ports again when one port is added.
"""


_LOOKUP = TemplateSet(
    Template(
        L2_LOOKUP,
        KNOWN,
        {NETWORK: Var("network"), ETH_DST: Var("mac")},
        [load(OUT_PORT, Var("port"))],
        goto=NEXT,
    )
)
_LOOKUP_MIGRATING_VM = Template(
    L2_LOOKUP,
    MIGRATING,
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
_SKIP_FLOOD = Template(FLOOD, DEFAULT, {}, goto=NEXT)


def _limited_network_tags(port: SwitchPort, learning: Collection[int]) -> tuple[int, ...]:
    """Return the IDs of the networks in which the port's unknown unicast traffic is rate-limited."""
    if port.limits is None or port.limits.unknown_unicast is None:
        return ()
    return tuple(membership.tag for membership in port.memberships if membership.tag in learning)


def _compile_port(port: SwitchPort, limited_tags: Sequence[int]) -> Iterator[Entry]:
    yield from port_flows(port)
    for tag in limited_tags:
        if port.limits is not None:
            yield _LOOKUP_LIMITED(cookie(port.limits.owner), network=tag, port=port.ofport)


def _mac_flows(known: KnownMac) -> Iterator[Entry]:
    return _LOOKUP.of(cookie(known.owner), known.tag, known.mac, known.ofport)


def _migrating_vm_flows(vm: SentOn) -> Iterator[Flow]:
    yield _LOOKUP_MIGRATING_VM(cookie(vm.owner), link=vm.link, network=vm.tag, mac=vm.mac, port=vm.ofport)


def _next_hop_flows(hop: NextHop) -> Iterator[Flow]:
    yield _LOOKUP_NEXT_HOP(cookie(hop.owner), network=hop.tag, mac=hop.mac, port=hop.ofport)


def _shared_flows(owner: Owner) -> Iterator[Flow]:
    flow_cookie = cookie(owner)
    yield _LOOKUP_GROUP(flow_cookie)
    yield _SKIP_FLOOD(flow_cookie)


@dataclass(frozen=True, slots=True)
class FloodPorts:
    """The ACL and rate limit settings of the switch ports that receive flooded frames.

    - `next_tables` maps each port to the OpenFlow table that handles its frames next.
    - `limited` contains the ports with inbound rate limits.
    - `rejecting` contains the ports with inbound ACL reject rules.
    """

    next_tables: Mapping[int, Table]
    limited: frozenset[int]
    rejecting: frozenset[int]

    def restricted_to(self, ports: Collection[int]) -> FloodPorts:
        """Return the flood settings of the given ports only."""
        next_tables = look_up_each(self.next_tables, ports)
        return FloodPorts(next_tables, self.limited.intersection(ports), self.rejecting.intersection(ports))


def collect_flood_ports(ports: Sequence[SwitchPort]) -> FloodPorts:
    return FloodPorts(
        {port.ofport: _table_after_flood(port) for port in ports},
        frozenset(port.ofport for port in ports if port.limits is not None and port.limits.limits_to),
        frozenset(port.ofport for port in ports if port.acl is not None and port.acl.coverage.rejects_in),
    )


def _table_after_flood(port: SwitchPort) -> Table:
    """Return the table that handles this port's copy of a flooded frame."""
    if port.acl is not None:
        return CT_TO
    return QOS_TO if port.limits is not None and port.limits.limits_to else OUTPUT


@function_cache(maxsize=MAX_CACHED_FLOOD_ACTIONS)
def _flood_action(port: int, next_table: Table, limited: bool) -> Action:
    """Return the action that sends a copy of a flooded frame to one port.

    `limited` must be true if a rate limit applies to the copy.
    """
    if limited:
        return apart(load(OUT_PORT, port), resubmit(next_table))
    # This is `load(OUT_PORT, port)` and `resubmit(next_table)` as one action, encoded from a cached layout.
    layout, modified_fields = _copy_layout(next_table)
    wire_format = layout.one((port,))
    return Action("copy", parts=(wire_format,), sets=modified_fields, goes_to=next_table)


@cache
def _copy_layout(next_table: Table) -> tuple[Layout, frozenset[str]]:
    """Return a template for the actions that send a flooded frame to one port.

    Also return the names of the fields that the actions modify.
    """
    load_port = load(OUT_PORT, Var("port"))
    return Layout((*load_port.parts, *resubmit(next_table).parts), ("port",)), load_port.sets


def _network_flows(network: SwitchNetwork, flood_ports: FloodPorts) -> Iterator[Flow]:
    if network.learns:
        yield _LOOKUP_UNKNOWN(cookie(network.owner), network=network.tag)
    yield from _flooding(FLOOD, network, flood_ports, {})


def narrow_flood_part(
    table: Table, network: SwitchNetwork, ports: FloodPorts, receivers: Set[int], frames: Match
) -> Part:
    """Return the part that floods the matching `frames` of a table only to the ports among `receivers`."""

    def narrow(numbers: tuple[int, ...]) -> tuple[int, ...]:
        return tuple(filter(receivers.__contains__, numbers))

    split = tuple((mesh, narrow(numbers)) for mesh, numbers in network.split if mesh != SERVICE)
    narrowed = replace(network, flood=narrow(network.flood), split=split)
    flood_ports = ports.restricted_to(narrowed.flood)
    return Part((table.name, network.tag), (table, narrowed, flood_ports, frames), _flooding)


def _flooding(table: Table, network: SwitchNetwork, flood_ports: FloodPorts, frames: Match) -> Iterator[Flow]:
    yield from _flood_flows(table, network, network.flood, flood_ports, _ANY_ORIGIN, frames)
    # Frames from a tunnel mesh are flooded to a shorter list of ports.
    for mesh, ports in network.split:
        yield from _flood_flows(table, network, ports, flood_ports, mesh, frames)


def _flood_flows(
    table: Table,
    network: SwitchNetwork,
    receivers: tuple[int, ...],
    flood_ports: FloodPorts,
    mesh: int,
    frames: Match,
) -> Iterator[Flow]:
    """Yield the flows that flood a network's frames, or only the matching `frames`, to `receivers`.

    Unless `mesh` is `_ANY_ORIGIN`, match only frames from the tunnel mesh with that ID. To avoid duplicates,
    `receivers` must then exclude the tunnels of that mesh (split horizon).

    A long list of ports is split into batches, each of which has its own flow.
    """
    from_mesh = mesh != _ANY_ORIGIN
    starts = list(range(0, len(receivers), MAX_PORTS_PER_FLOW))
    if (from_mesh or frames) and not receivers:
        # These frames need a flow even without ports, because they would otherwise match the general flow.
        starts = [0]
    for batch, start in enumerate(starts):
        ports = receivers[start : start + MAX_PORTS_PER_FLOW]
        # Mark the frame as flooded, so that a reject rule drops it without a reply.
        any_port_rejects = not flood_ports.rejecting.isdisjoint(ports)
        actions = [load(FLOODED_BIT, 1)] if any_port_rejects else []
        for port in ports:
            # `network.apart` lists the ports behind which another bridge applies a rate limit.
            limited = port in flood_ports.limited or port in network.apart
            actions.append(_flood_action(port, flood_ports.next_tables.get(port, OUTPUT), limited))
        if batch < len(starts) - 1:
            # Continue with the flow for the next batch.
            actions += [load(OUT_PORT, 0), load(FLOOD_PART, batch + 1), resubmit(table)]
        match: dict[Field | Bits, MatchValue] = {NETWORK: network.tag, OUT_PORT: 0, NO_FLOOD: 0, **frames}
        # The more specific flow wins: a later batch overrides the first, and a mesh overrides both.
        priority = NARROWLY_FLOODED if frames else FLOODED
        if from_mesh:
            match[MESH] = mesh
            priority += 2
        if batch > 0:
            match[FLOOD_PART] = batch
            priority += 1
        yield flow(table, priority, match, actions, cookie=cookie(network.owner))


def send_to_ports(ports: Sequence[int], tag: int, frame: bytes) -> Iterator[PacketOut]:
    """Send a frame to only the given ports of a network, with the VLAN tag that each port needs."""
    for start in range(0, len(ports), MAX_PORTS_PER_FLOW):
        actions = [
            _flood_action(port, OUTPUT, limited=False) for port in ports[start : start + MAX_PORTS_PER_FLOW]
        ]
        yield PacketOut(frame, encoded(load(NETWORK, tag), *actions))


@dataclass(frozen=True)
class L2(BuiltFromParts):
    """The layer 2 switching app. It floods unknown unicast only in networks that use MAC learning."""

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

    def parts(self, switch: Switch) -> Iterator[Part | Parts]:
        """Yield a group of flows for each port, network and MAC address.

        A new port therefore recompiles only its own flows and the flooding flows of its networks.
        """
        if switch.underlay is not None:
            yield Part("underlay", (switch.owner, switch.underlay), underlay_flows)
        if switch.bond:
            yield Part("bond", (switch.owner,), bond_flows)
        if switch.networks:
            yield Part("shared", (switch.owner,), _shared_flows)
        learning = {network.tag for network in switch.networks if network.learns}
        # `Parts` caches by the port alone. The flows of a port with limits also depend on `learning`.
        yield Parts([port for port in switch.ports if port.limits is None], _port_part)
        for port in switch.ports:
            if port.limits is not None:
                limited_tags = _limited_network_tags(port, learning)
                yield Part(("port", port.ofport), (port, limited_tags), _compile_port)
        flood_ports = collect_flood_ports(switch.ports)
        for network in switch.networks:
            yield Part(
                ("network", network.tag), (network, flood_ports.restricted_to(network.flood)), _network_flows
            )
        yield from _lookup_parts(switch)


def _port_part(port: SwitchPort) -> Part:
    """Return the `Part` that compiles the switching flows of a port. The port must have no rate limits."""
    return Part(("port", port.ofport), (port, ()), _compile_port)


def _mac_part(known: KnownMac) -> Part:
    return Part((known.tag, known.mac), (known,), _mac_flows)


def _lookup_parts(switch: Switch) -> Iterator[Part | Parts]:
    """Yield the groups of flows that look up destination MAC addresses."""
    yield Parts(switch.macs, _mac_part)
    for migrating_vm in switch.sent_on:
        name = "sent on", migrating_vm.tag, migrating_vm.mac, migrating_vm.link
        yield Part(name, (migrating_vm,), _migrating_vm_flows)
    for hop in switch.next_hops:
        yield Part(("hop", hop.tag, hop.version, hop.address), (hop,), _next_hop_flows)


APP = L2()
