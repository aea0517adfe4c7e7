"""Plan (dry run) an apply or a destroy: changes, warnings, and conflicts that refuse it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple, ParamSpec, TypeVar

from vswitchctl.compiler.compile import Compiler
from vswitchctl.compiler.wiring import outer_wiring
from vswitchctl.diagnostics.inventory.declared import find
from vswitchctl.diagnostics.verification.assumptions import external_bridges
from vswitchctl.diagnostics.verification.impact import with_impact
from vswitchctl.feature import load_hooks
from vswitchctl.intent.allocation import allocate_rules
from vswitchctl.memo import Latest, same
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.document.placement import local_part
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import DesiredState, Facts, ObservedNetlink, ObservedOvs, TunnelEnds
from vswitchctl.model.topology import Topology, split_end
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.pipeline.app import App
from vswitchctl.planning.candidate import desired_with, own_part
from vswitchctl.planning.declared.addresses import renumbered_members
from vswitchctl.planning.declared.view import declared_plan
from vswitchctl.planning.feature_hooks import HostCheck, HostPlan, PlanHooks
from vswitchctl.planning.numbers import CandidateNumbers
from vswitchctl.planning.older_hosts import refuse_new_keys
from vswitchctl.planning.refuse import (
    refuse_bypassed,
    refuse_conflicts,
    refuse_in_cluster,
    refuse_invalid,
    refuse_loss_of_tc,
    refuse_taken_nics,
    warnings_of,
)
from vswitchctl.planning.refuse_uplinks import idle_warnings, refuse_used_uplinks
from vswitchctl.planning.remote import RemotePlanner
from vswitchctl.planning.view import machine_view
from vswitchctl.planning.vm_mtus import mtu_warnings
from vswitchctl.planning.vm_protection import lost_members, machine_warnings, refuse_lost_protection
from vswitchctl.reconcile.flow_dry_run import refuse_flows
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.topology.addresses.automatic import changed_addresses, with_chosen_addresses
from vswitchctl.topology.layout_and_policy import LayoutSplitter
from vswitchctl.topology.members import addresses, with_members
from vswitchctl.topology.object_reuse import sharing
from vswitchctl.topology.queries.current_hosts import relocated
from vswitchctl.topology.single_node import change_of
from vswitchctl.topology.standalone_nodes import standalone_nodes, with_standalone_nodes
from vswitchctl.topology.validate import all_checks

P = ParamSpec("P")
T = TypeVar("T")


class _Host(NamedTuple):
    """The state of this host, read once for all that a request checks."""

    ovs: ObservedOvs
    netlink: ObservedNetlink
    facts: Facts


class _Live:
    """Notes whether anything was read that can change without an event."""

    def __init__(self) -> None:
        self.was_read = False

    def read(self, function: Callable[P, T]) -> Callable[P, T]:
        def noted(*args: P.args, **kwargs: P.kwargs) -> T:
            self.was_read = True
            return function(*args, **kwargs)

        return noted


def _placed(candidate: Stored, known: Stored | None) -> Stored:
    """Return the candidate with the members and the migrations of the stored topology."""
    return candidate if known is None else relocated(with_members(candidate, known.members), known.moves)


class Planner:
    """Thread-safe: holds the loop's lock, but not while a remote switch is asked."""

    def __init__(
        self,
        read: Callable[[], Intent],
        loop: LoopHandle,
        apps: Sequence[App],
        hosts: Callable[[], Mapping[str, StoredHost]],
    ) -> None:
        self._read = read
        self._hosts = hosts
        self._loop = loop
        self._apps = apps
        self._features = tuple(load_hooks(PlanHooks).values())
        all_checks()  # The first request should not have to wait for the imports.
        self._remote = RemotePlanner(loop, apps)
        self._halves, self._declared, self._numbers = LayoutSplitter(), LayoutSplitter(), CandidateNumbers()
        self._accepted: tuple[object, ...] = ()
        self._refuse_invalid = Latest(refuse_invalid)

    def check(self, document: TopologyDocument) -> None:
        """Raises InvalidTopology, and Conflict where the host cannot be as the document says."""
        intent = self._read()
        candidate = self._candidate(document, intent)
        with self._loop.paused():
            self._desired(candidate, self._here(document.topology, candidate), intent, self._observed())
        self._remote.plan(candidate, intent, flows=False)

    def check_node(self, topology: str, name: str, document: NodeDocument) -> None:
        """Raise Conflict if a single node needs a foreign device, or if a NIC would lose its protection."""
        intent = self._read()
        stored = find(intent, topology)
        change = change_of(stored.declared, name, document)
        links = change.written("links")
        names = {name, *(split_end(end)[0] for link in links for end in link.ends)}
        all_nodes = {**stored.declared.nodes, **change.entities["nodes"]}
        nodes = {node_name: node for node_name, node in all_nodes.items() if node_name in names}
        reduced = stored.declared.model_copy(update={"nodes": nodes, "links": links})
        candidate = replace(stored, topology=reduced, document=None, members=())
        with self._loop.paused():
            ovs, netlink, facts = self._observed()
        refuse_conflicts(candidate, intent, netlink, ovs, self._loop.host)
        here = self._here(reduced, stored)
        refuse_lost_protection(here, stored.declared, facts.vms)
        refuse_bypassed(here, facts.vms)
        refuse_taken_nics(here, intent, facts.vms)

    def plan(self, document: TopologyDocument, *, flows: bool = False, impact: bool = False) -> PlanView:
        """What an apply of `document` would do now. flows=True gives each flow change as a ChangeView too.

        impact=True says what that means for traffic and for the switch.
        """
        intent = self._read()
        known = intent.get(document.topology.name)
        unjoined = self._without_members(document, intent)
        candidate = _placed(unjoined, known)
        # The hosts give the members new addresses just after the apply, if the old addresses no longer fit.
        members = renumbered_members(known, unjoined.topology) if known is not None else ()
        settled = candidate
        if known is not None and members is not known.members:
            settled = _placed(unjoined, replace(known, members=members))
        declared = self._here(document.topology, candidate)
        with self._loop.paused():
            host = self._observed()
            desired = self._desired(candidate, declared, intent, host)
            view = self._view(candidate, desired, host, flows=flows)
            if impact:
                view = with_impact(intent, settled, view, desired)
        view = view.beside(*self._remote.plan(candidate, intent, flows=flows, impact=impact))
        of_features = [
            text for hooks in self._features for text in hooks.change_warnings(document.topology, known)
        ]
        lost = lost_members(known, settled.topology, settled.refused)
        machines = *machine_warnings(declared, host.facts.vms), *lost
        machines += tuple(mtu_warnings(known, settled, self._domains(), host.netlink.owned.taps))
        warnings = (*view.warnings, *of_features, *machines)
        former = known.declared if known is not None else None
        chosen = changed_addresses(candidate.declared, former)
        kept = () if document.exact else standalone_nodes(document.topology, former)
        difference = declared_plan(known, settled, impact=impact)
        return view.model_copy(
            update={"warnings": warnings, "addresses": chosen, "kept": kept, "declared": difference}
        )

    def _here(self, topology: Topology, candidate: Stored) -> Topology:
        return local_part(topology, self._loop.host, candidate.home)

    def _observed(self) -> _Host:
        ovs = self._loop.ovs.read()
        netlink = self._loop.preview.read_netlink(ovs)
        return _Host(ovs, netlink, self._loop.preview.facts(ovs, netlink))

    def _candidate(self, document: TopologyDocument, intent: Intent) -> Stored:
        """As it would be stored now, with each guest and namespace that migrated where it is.

        Raises InvalidTopology, and Conflict where a host runs too old a release for it.
        """
        return _placed(self._without_members(document, intent), intent.get(document.topology.name))

    def _without_members(self, document: TopologyDocument, intent: Intent) -> Stored:
        """Return the candidate as the file declares it, without members and migrations."""
        topology = document.topology
        self._refuse_invalid(topology, None if document.exact else intent.get(topology.name))
        refuse_in_cluster(topology, intent.get(topology.name), self._hosts)
        stored = intent.get(topology.name) or Stored(topology, 0, {}, home=self._loop.host)
        before = stored.declared if topology.name in intent else None
        refuse_new_keys(topology, stored.home or self._loop.host, self._hosts, before)
        topology = topology if document.exact else with_standalone_nodes(topology, stored.declared)
        addressed = with_chosen_addresses(topology, stored.declared, addresses(stored.members))
        # Choosing addresses creates new objects. Reusing the equal objects of the stored topology saves a
        # comparison in each later step.
        topology = topology if addressed is topology else sharing(addressed, stored.declared)
        home = stored.home or self._loop.host
        tags, zones, meters, vnis = self._numbers(self._declared.layout(topology), stored, home, intent)
        return Stored(
            topology,
            stored.generation,
            tags,
            document.sources,
            zones,
            meters,
            vnis,
            home,
            failed=stored.failed,
            places=allocate_rules(topology, intent.get(topology.name)),
        )

    def _desired(self, candidate: Stored, declared: Topology, intent: Intent, host: _Host) -> DesiredState:
        """This host's desired state with the candidate. Raises Conflict where it cannot be so.

        declared: the part of the document on this host, wherever guests have migrated since.
        """
        known = intent.get(declared.name)
        refuse_lost_protection(declared, None if known is None else known.topology, host.facts.vms)
        self._refuse(candidate, intent, host)
        desired = own_part(desired_with(self._loop, candidate, host.ovs, host.netlink), declared.name)
        refuse_flows(self._loop, candidate, desired, host.ovs)
        return desired

    def _view(self, candidate: Stored, desired: DesiredState, host: _Host, *, flows: bool) -> PlanView:
        topology = candidate.topology
        here = self._here(topology, candidate)
        plan = HostPlan(candidate, desired, self._loop.host, self._domains())
        resources = [hooks.plan_apply(plan) for hooks in self._features]
        changes = [change for resource in resources for change in resource.changes]
        planned_entities = {change.entity for change in changes}
        lacking = (
            f"{one.entity}: {why}"
            for one, why in desired.pending.items()
            if one.topology == topology.name and one.entity not in planned_entities
        )
        warnings = (
            *warnings_of(topology, here, host.netlink, host.facts),
            *idle_warnings(here, host.netlink, host.ovs),
            *(f"{entity}: {text}" for entity, text in external_bridges(topology)),
            *(text for hooks in self._features for text in hooks.host_warnings(plan)),
            *lacking,
        )
        view = machine_view(
            self._loop,
            candidate,
            desired,
            host.netlink,
            host.ovs,
            flows=flows,
            warnings=warnings,
            vms=host.facts.vms,
        )
        warnings = (*view.warnings, *(text for resource in resources for text in resource.warnings))
        return view.model_copy(update={"changes": (*view.changes, *changes), "warnings": warnings})

    def _domains(self) -> ObservedDomains:
        return ObservedDomains() if self._loop.domains is None else self._loop.domains.read()

    def _beside(self, name: str) -> list[TunnelEnds]:
        """What the tunnels of all other topologies need of this host."""
        return [ends for ends in self._loop.snapshot().last_pass.desired.ends if ends.owner.topology != name]

    def _underlay_without(self, name: str, facts: Facts) -> DesiredState:
        """Return the underlay that remains without a topology."""
        try:
            return Compiler(self._apps).compile({}, facts, beside=self._beside(name))
        except Exception:
            if not self._loop.snapshot().last_pass.desired.faults:
                raise
            return DesiredState()  # The loop reports this error, and a destroy may be the remedy.

    def plan_destroy(self, name: str) -> PlanView:
        """What a destroy would do now. Raises NotFound."""
        with self._loop.paused():
            stored = find(self._read(), name)
            host = self._observed()
            left = self._underlay_without(name, host.facts)
            view = machine_view(
                self._loop, stored, left, host.netlink, host.ovs, flows=False, vms=host.facts.vms
            )
        plan = HostPlan(stored, left, self._loop.host, self._domains())
        changes = (
            *view.changes,
            *(change for hooks in self._features for change in hooks.plan_destroy(plan)),
        )
        warnings = (*view.warnings, *lost_members(stored, None))
        view = view.model_copy(
            update={"changes": changes, "warnings": warnings, "declared": declared_plan(stored, None)}
        )
        return view.beside(*self._remote.plan_destroy(stored))

    def _refuse(self, candidate: Stored, intent: Intent, host: _Host) -> None:
        """Raise Conflict where this host cannot be as the document says.

        None of it depends on groups and ACLs, so the layout is examined once while the host is the same.
        Where that takes a look at more of the host, it is examined each time: most changes of that have no
        event.
        """
        others = (one for name, one in intent.items() if name != candidate.topology.name)
        layouts = self._halves.layout(candidate.topology), self._declared.layout(candidate.declared)
        examined = (*layouts, candidate.home, *host, *others)
        if same(self._accepted, examined):
            return
        ovs, netlink, facts = host
        now = _Live()
        refuse_conflicts(candidate, intent, netlink, ovs, self._loop.host)
        here = self._here(candidate.topology, candidate)
        refuse_bypassed(here, facts.vms)
        refuse_taken_nics(here, intent, facts.vms)
        ends, uplinks = outer_wiring(candidate.topology, facts, candidate.home)
        is_port = ends is not None and ends.device and ends.udp_ports
        underlay = (self._loop.host, ends.device) if ends is not None and is_port else None
        devices = self._loop.netlink
        refuse_loss_of_tc(here, ovs, now.read(devices.ingress_filtered), underlay)
        refuse_used_uplinks(candidate, uplinks, ovs, now.read(devices.uses), facts.moved)
        check = HostCheck(
            topology=here,
            facts=facts,
            ovs=ovs,
            read_qdiscs=now.read(devices.qdiscs),
            read_speeds=now.read(devices.speeds),
            read_max_meters=partial(self._most_meters, ovs, now),
        )
        for hooks in self._features:
            hooks.refuse_on_host(check)
        if not now.was_read:
            self._accepted = examined

    def _most_meters(self, ovs: ObservedOvs, now: _Live, kind: str) -> int | None:
        """As of the loop; None is no answer that holds."""
        found = self._loop.max_meter_id(kind, ovs)
        now.was_read |= found is None
        return found
