"""compile(intent, facts) -> desired state. Pure: the same input gives byte-identical output.

Incremental: stages run again only where the identity of an input changed, for unchanged data stays the same
object in the intent database's replica and in the drivers. So a changed rule costs what the rule costs.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, replace
from functools import partial
from typing import Any, TypeVar

from vswitchctl.compiler.flows import FlowCompiler
from vswitchctl.compiler.gc_pause import without_collecting
from vswitchctl.compiler.kept_ports import CoveredPorts
from vswitchctl.compiler.migration_ports import between_hosts
from vswitchctl.compiler.owners import Owners
from vswitchctl.compiler.switch_plan import Numbered, Site
from vswitchctl.compiler.switching import SwitchCompiler, covered, numbered_ports, unnumbered
from vswitchctl.compiler.wiring import Wiring, WiringCompiler
from vswitchctl.errors import InternalError
from vswitchctl.features.acl.compile import AclSets
from vswitchctl.features.dhcp.compile import ServiceCompiler
from vswitchctl.features.lan.compile import Heard, answered, answering, heard_at_uplinks
from vswitchctl.features.nat.compile import with_missing_modules
from vswitchctl.features.qos.compile_queues import QueueCompiler
from vswitchctl.features.tunnels.compile_underlay import UnderlayCompiler
from vswitchctl.features.tunnels.forged_packets import HostTunnels, host_tunnels, tunnel_guards
from vswitchctl.features.tunnels.underlay_errors import find_culprit
from vswitchctl.memo import Latest, Steady
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.flow import PartedTable
from vswitchctl.model.meter import Meter
from vswitchctl.model.rule_places import Places
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import (
    AnsweredGateway,
    DesiredState,
    Facts,
    NetlinkState,
    OvsState,
    Owner,
    PortKey,
    TunnelEnds,
)
from vswitchctl.model.switch import AclSet, Coverage, PortAcl, Switch, TunnelGuard
from vswitchctl.model.topology import Bridge, Topology, Uplink, Vm
from vswitchctl.pipeline.app import App, MeterApp
from vswitchctl.topology.graph.paths import pair, wires
from vswitchctl.topology.halves import Halves
from vswitchctl.topology.queries.hashed_numbers import set_numbers

State = TypeVar("State", NetlinkState, OvsState)


def compile_topology(
    stored: Stored, facts: Facts, apps: Sequence[App], beside: Iterable[TunnelEnds] = ()
) -> DesiredState:
    """Compile one topology's part of the host. Ports without an ofport have no flows yet, and are `pending`.

    beside: what the tunnels of other topologies need, for they share the underlay.
    """
    return Compiler(apps).compile({stored.topology.name: stored}, facts, beside)


def compile_meters(switch: Switch, apps: Sequence[App]) -> tuple[Meter, ...]:
    """The meters that the flows of one bridge use. Raises InternalError where two have the same id."""
    found = tuple(meter for app in apps if isinstance(app, MeterApp) for meter in app.meters(switch))
    if len({meter.id for meter in found}) != len(found):
        raise InternalError(f"two meters of bridge '{switch.name}' have the same ID")
    return found


def provisional(desired: DesiredState, facts: Facts) -> Facts:
    """Facts with made-up numbers for ports that do not exist yet. For plans only."""
    missing = (key for key in desired.ovs.ports if key not in facts.ofports)
    made_up: dict[PortKey, int] = {key: 0xE000 + index for index, key in enumerate(missing)}
    return replace(facts, ofports={**facts.ofports, **made_up})


NO_TUNNELS = HostTunnels()


class TopologyCompiler:
    """Incremental compiler of one topology.

    Nothing here may be in a reference cycle: large results are exempt from garbage collection
    (`gc_pause.py`).
    """

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = apps
        self._layout_of = Halves()
        self._facts = Latest(_own_facts)
        self._same_facts = Steady[Facts]()
        self._same_tags, self._same_zones = Steady[Mapping[str, int]](), Steady[Mapping[str, int]]()
        self._same_meters, self._same_site = Steady[Mapping[str, int]](), Steady[Site]()
        self._same_places = Steady[Places]()
        self._wiring, self._queues = WiringCompiler(), QueueCompiler()
        self._numbered, self._same_numbered = Latest(numbered_ports), Steady[tuple[Numbered, ...]]()
        self._set_numbers, self._between = Latest(set_numbers), Latest(between_hosts)
        self._switches = Latest(SwitchCompiler().compile)
        self._answering, self._same_heard = Latest(answering), Steady[Heard]()
        self._with_missing_modules = Latest(with_missing_modules)
        self._lan_uplinks = Latest(_lan_uplinks)
        self._acl_sets = AclSets()
        self._coverage = Steady[Mapping[int, Coverage]]()
        self._covered = Latest(partial(covered, CoveredPorts()))
        self._cookies = Latest(Owners), Latest(Owners)
        self._pending, self._tunnels = Latest(_pending), Latest(_tunnels)
        self._bonds, self._guards = Latest(_bonds), Latest(tunnel_guards)
        self._services = ServiceCompiler()
        self._compile_meters = Latest(partial(_meters_of, apps))
        self._flows: dict[str, _BridgeCompiler] = {}

    def ends(self, stored: Stored, facts: Facts) -> TunnelEnds | None:
        """What its tunnels need of the host. `compile` reuses the work."""
        if not stored.topology.hosts:
            return None
        layout, _ = self._layout_of(stored.topology)
        return self._wiring.compile(layout, self._own(layout, stored, facts), stored.home).ends

    def _own(self, layout: Topology, stored: Stored, facts: Facts) -> Facts:
        return self._same_facts(self._facts(layout, stored.home, *_inputs(facts)))

    @without_collecting
    def compile(self, stored: Stored, facts: Facts, tunnels: HostTunnels = NO_TUNNELS) -> DesiredState:
        """The desired state; unchanged parts are the same objects as before."""
        layout, policy = self._layout_of(stored.topology)
        own = self._own(layout, stored, facts)
        meters = self._same_meters(stored.meters)
        wired = self._wiring.compile(layout, own, stored.home)
        wiring = self._queues.compile(wired, layout, own, stored.home, meters)
        ports = self._same_numbered(self._numbered(wiring, own))
        numbers = self._set_numbers(layout)
        tags, zones = self._same_tags(stored.tags), self._same_zones(stored.zones)
        site = self._same_site(self._site(wiring, layout, stored))
        bare = self._switches(layout, tags, zones, meters, numbers, ports, site)
        heard = self._same_heard(heard_at_uplinks(wiring.ovs.ports, wiring.ports, facts))
        bare = self._answering(bare, heard)
        if own.missing_modules and own.system_datapath:
            bare = self._with_missing_modules(bare, wiring.ovs, own.missing_modules)
        acl_sets = self._acl_sets(stored.topology, numbers, stored.places)
        switches = self._covered(bare, self._coverage({s.number: s.coverage for s in acl_sets}))
        metered = self._compile_meters(bare)
        guards = self._guards(tunnels, bare, wiring.ovs, own.ofports)
        places = self._same_places(stored.places)
        of_layout, of_policy = self._cookies
        cookies = [of_layout(layout), of_policy(policy, places)]
        return DesiredState(
            netlink=wiring.netlink,
            ovs=wiring.ovs,
            flows=self._compile_flows([*switches, *self._bonds(wiring)], acl_sets, facts.carried, guards),
            cookies=_chained(cookies),
            pending=self._pending(layout, wiring, own),
            remarks=dict(wiring.remarks),
            tunnels=self._tunnels(layout.name, wiring),
            uplinks=frozenset(one.device for one in wiring.uplinks),
            answered=answered(bare, heard),
            next_hop_probes=tuple(probe for switch in bare for probe in switch.next_hop_probes),
            lan_uplinks=self._lan_uplinks(layout, wiring),
            services=self._services.compile(layout, wiring.services),
            meters={name: {meter.id: meter.value for meter in found} for name, found in metered.items()},
            meter_owners={
                (name, meter.id): meter.owner for name, found in metered.items() for meter in found
            },
        )

    def _site(self, wiring: Wiring, layout: Topology, stored: Stored) -> Site:
        bridges = frozenset(wiring.ovs.bridges) & layout.nodes.keys()
        return Site(bridges, stored.vnis, stored.failed, self._between(layout, wiring, stored.former))

    def _compile_flows(
        self,
        switches: Sequence[tuple[Switch, frozenset[int]]],
        acl_sets: tuple[AclSet, ...],
        carried: frozenset[int],
        guards: Mapping[str, TunnelGuard],
    ) -> dict[str, PartedTable]:
        kept = self._flows
        self._flows = {bare.name: kept.get(bare.name) or _BridgeCompiler(self._apps) for bare, _ in switches}
        return {
            bare.name: self._flows[bare.name].compile(bare, used, acl_sets, carried, guards.get(bare.name))
            for bare, used in switches
        }


def _bonds(wiring: Wiring) -> list[tuple[Switch, frozenset[int]]]:
    """The bridges of bonds, which have no ACLs."""
    names = (key.bridge for key in wiring.bonds.values())
    return [
        (Switch(name, wiring.ovs.bridges[name].owner, (), (), (), bond=True), frozenset()) for name in names
    ]


class _BridgeCompiler:
    """Incremental compiler of one bridge's flows."""

    def __init__(self, apps: Sequence[App]) -> None:
        self._used = Latest(_used)
        self._carried = Steady[tuple[PortAcl, ...]]()
        self._flows = FlowCompiler(apps)

    def compile(
        self,
        bare: Switch,
        used: frozenset[int],
        acl_sets: tuple[AclSet, ...],
        carried: frozenset[int],
        guard: TunnelGuard | None,
    ) -> PartedTable:
        policies = (port.acl for port in bare.ports) if carried else ()
        renewed = self._carried(tuple(acl for acl in policies if acl is not None and acl.zone in carried))
        sets = self._used(used, acl_sets)
        return self._flows.compile(replace(bare, acl_sets=sets, carried=renewed, tunnel_guard=guard))


def _meters_of(apps: Sequence[App], switches: Sequence[Switch]) -> dict[str, tuple[Meter, ...]]:
    return {switch.name: compile_meters(switch, apps) for switch in switches}


def _used(numbers: frozenset[int], acl_sets: tuple[AclSet, ...]) -> tuple[AclSet, ...]:
    return tuple(acl_set for acl_set in acl_sets if acl_set.number in numbers)


def _inputs(facts: Facts) -> tuple[object, ...]:
    return tuple(getattr(facts, spec.name) for spec in fields(Facts))


def _own_facts(layout: Topology, home: str, *host: Any) -> Facts:
    """The facts that concern this topology. host: all fields of `Facts`."""
    facts = Facts(*host)
    nodes = local_part(layout, facts.host, home).nodes
    bridges = {name for name, node in nodes.items() if type(node) is Bridge}
    all_uplinks = [node for node in nodes.values() if type(node) is Uplink]
    uplinks = {device for node in all_uplinks for device in node.interfaces}
    shared = {device for node in all_uplinks if node.shared_with_host for device in node.interfaces}
    guests = layout.nodes if layout.hosts else nodes  # a VM may migrate here
    domains = frozenset(node.domain for node in guests.values() if type(node) is Vm)
    return replace(
        facts,
        ofports={key: number for key, number in facts.ofports.items() if key.bridge in bridges},
        vms=facts.vms.of(domains),
        linux_bridges=facts.linux_bridges & layout.nodes.keys(),
        devices={
            name: facts.devices[name]._replace(up=True, addresses=frozenset(), given=frozenset())
            for name in shared & facts.devices.keys()
        },
        moved=facts.moved & uplinks,
        carried=frozenset(),  # affects flows alone
        heard={},  # likewise
        used={device: use for device, use in facts.used.items() if device in uplinks},
    )


def _pending(layout: Topology, wiring: Wiring, facts: Facts) -> dict[Owner, str]:
    waiting = "Open vSwitch has not assigned an OpenFlow port number to port '{}' of bridge '{}'"
    numberless = {
        wiring.ovs.ports[key].owner: waiting.format(key.name, key.bridge) for key in unnumbered(wiring, facts)
    }
    return {**numberless, **wiring.refused}


def _tunnels(topology: str, wiring: Wiring) -> dict[PortKey, tuple[str, str, str]]:
    return {
        key: (topology, *pair(bridge, towards))
        for (bridge, towards), key in wiring.ports.items()
        if wiring.ovs.ports[key].tunnel is not None
    }


def _lan_uplinks(topology: Topology, wiring: Wiring) -> dict[PortKey, tuple[str, str, str]]:
    """The uplinks to LANs of several hosts that are ports here."""
    uplinks = {name for name, node in topology.nodes.items() if type(node) is Uplink}
    if not uplinks:
        return {}
    here = {
        end: (bridge, wiring.bonds.get((bridge, end), key))
        for (bridge, end), key in wiring.ports.items()
        if end in uplinks
    }
    lans = wires(topology).lans.values() if here else ()
    shared = {uplink for uplinks in lans for uplink in uplinks}
    return {key: (topology.name, *pair(bridge, end)) for end, (bridge, key) in here.items() if end in shared}


class Compiler:
    """Compiles every topology of an intent."""

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = apps
        self._compilers: dict[str, TopologyCompiler] = {}
        self._netlink, self._ovs = Latest(partial(_united, NetlinkState)), Latest(partial(_united, OvsState))
        self._underlays = UnderlayCompiler(apps)
        self._same_ends, self._same_tunnels = Steady[tuple[TunnelEnds, ...]](), Steady[HostTunnels]()
        self._tunnels = Latest(host_tunnels)
        self._ends: tuple[TunnelEnds, ...] = ()

    def find_culprit(self, facts: Facts, age: Callable[[TunnelEnds], tuple[bool, ...]]) -> str | None:
        """Return the topology that made the last `compile` fail in the shared underlay, or None."""
        return find_culprit(self._apps, self._ends, facts, age)

    @without_collecting
    def compile(
        self,
        intent: Intent,
        facts: Facts,
        beside: Iterable[TunnelEnds] = (),
        keep: str = "",
        begin: Callable[[str], None] = lambda _: None,
        with_underlay: bool = True,
    ) -> DesiredState:
        """Return the host's desired state: the union of its topologies, and the underlay of their tunnels.

        Two topologies cannot claim the same device. `beside` contains the tunnels of additional topologies.
        `keep` names a topology that may return to the intent, and whose flows stay cached until then. `begin`
        is called with the name of each topology before that topology is compiled. It is called with an empty
        name before the parts that all topologies share are compiled.
        """
        self._compilers = {
            name: self._compilers.get(name) or TopologyCompiler(self._apps)
            for name in sorted({*intent, *({keep} & self._compilers.keys())})
        }

        def topologies() -> Iterator[tuple[TopologyCompiler, Stored]]:
            for name, compiler in self._compilers.items():
                if name in intent:
                    begin(name)
                    yield compiler, intent[name]
            begin("")

        needed = (compiler.ends(stored, facts) for compiler, stored in topologies())
        self._ends = ends = self._same_ends(tuple(sorted([*beside, *filter(None, needed)])))
        tunnels = self._same_tunnels(self._tunnels(ends, facts.devices))
        parts = [compiler.compile(stored, facts, tunnels) for compiler, stored in topologies()]
        if ends and with_underlay:
            parts.append(self._underlays.compile(ends, facts))
        return DesiredState(
            netlink=self._netlink(*(part.netlink for part in parts)),
            ovs=self._ovs(*(part.ovs for part in parts)),
            flows={bridge: flows for part in parts for bridge, flows in part.flows.items()},
            meters={bridge: meters for part in parts for bridge, meters in part.meters.items()},
            meter_owners={key: owner for part in parts for key, owner in part.meter_owners.items()},
            cookies=_chained(part.cookies for part in parts),
            pending={owner: why for part in parts for owner, why in part.pending.items()},
            remarks={owner: remark for part in parts for owner, remark in part.remarks.items()},
            tunnels={key: pair for part in parts for key, pair in part.tunnels.items()},
            ends=ends,
            uplinks=frozenset[str]().union(*(part.uplinks for part in parts)),
            answered=frozenset[AnsweredGateway]().union(*(part.answered for part in parts)),
            next_hop_probes=tuple(probe for part in parts for probe in part.next_hop_probes),
            lan_uplinks={key: pair for part in parts for key, pair in part.lan_uplinks.items()},
            services={name: spec for part in parts for name, spec in part.services.items()},
        )


def _chained(maps: Iterable[Mapping[int, Owner]]) -> Mapping[int, Owner]:
    """A view of their union, without copying."""
    return ChainMap(*maps)  # type: ignore[arg-type]  # read-only


def _united(kind: Callable[[], State], *parts: State) -> State:
    """The union of states of one kind, with disjoint keys."""
    if len(parts) == 1:
        return parts[0]
    whole = kind()
    for part in parts:
        for spec in fields(part):
            getattr(whole, spec.name).update(getattr(part, spec.name))
    return whole
