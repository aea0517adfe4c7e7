"""Plan changes to remote switches, and query each switch to check that it supports the changes."""

import re
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple

from vswitchctl.changes.budgets import with_budgets
from vswitchctl.changes.host_changes import build_host_plan
from vswitchctl.changes.refuse import refuse_conflicts
from vswitchctl.compiler.compile import compile_topology, with_placeholder_ofports
from vswitchctl.diagnostics.doctor.switch import MIN_OVS_VERSION
from vswitchctl.errors import ApplyError, Conflict, RetryableError, Unreachable
from vswitchctl.model.document.placement import RemoteSwitch, remote_switches
from vswitchctl.model.meter import limits_packet_ins
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import DesiredState, ObservedOvs
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.tokens import acts_for_viewer
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.pipeline.app import App
from vswitchctl.reconcile.diff import diff
from vswitchctl.reconcile.handle import LoopHandle

SwitchConnection = AbstractContextManager[LoopHandle]


class _Target(NamedTuple):
    """A remote switch to plan for. `place` is its name, and entering `connection` provides its loop."""

    place: str
    switch: RemoteSwitch
    connection: SwitchConnection


class RemotePlanner:
    """Computes the plans for remote Open vSwitch instances. The class is thread-safe."""

    def __init__(self, loop: LoopHandle, apps: Sequence[App]) -> None:
        self._loop = loop
        self._apps = apps

    def plan(
        self, candidate: Stored, intent: Intent, *, flows: bool, impact: bool = False
    ) -> tuple[PlanView, ...]:
        """Return the planned changes for each remote switch that is new or managed by this daemon.

        Raises Conflict if a switch cannot implement the topology. An unreachable switch raises Conflict if it
        is new, and otherwise causes a warning.
        """
        stored = intent.get(candidate.topology.name)
        targets = tuple(self._targets(candidate))
        if not targets:
            return ()
        stored_switches = {} if stored is None else remote_switches(stored.topology)
        views = []
        for target in targets:
            is_stored = stored_switches.get(target.place) == target.switch
            if is_stored and not self._manages(target.switch):
                continue
            views.append(
                self._plan(target, candidate, intent, flows=flows, impact=impact, is_stored=is_stored)
            )
        return tuple(views)

    def plan_destroy(self, stored: Stored) -> tuple[PlanView, ...]:
        """Return the plans for removing a topology from the remote switches that this daemon manages."""
        return tuple(
            _plan_removal(target.switch, target.connection, stored)
            for target in self._targets(stored)
            if self._manages(target.switch)
        )

    def _manages(self, switch: RemoteSwitch) -> bool:
        return switch.manager == self._loop.host

    def _targets(self, stored: Stored) -> Iterator[_Target]:
        remote = self._loop.remote
        if remote is not None:
            for place, switch in remote_switches(stored.topology).items():
                yield _Target(place, switch, remote.reached(place, switch))

    def _plan(
        self,
        target: _Target,
        candidate: Stored,
        intent: Intent,
        *,
        flows: bool,
        impact: bool,
        is_stored: bool,
    ) -> PlanView:
        """Plan for one switch. `is_stored` is true if the stored topology has it with the same settings."""
        place, switch, connection = target
        if not is_stored and acts_for_viewer():
            return _unchecked_plan(candidate, switch)
        with connection as switch_loop:
            try:
                ovs = switch_loop.ovs.read()
                netlink = switch_loop.preview.read_netlink(ovs)
                if is_stored:
                    _require_sessions(switch, switch_loop, ovs)
                refuse_conflicts(candidate, intent, netlink, ovs, place)
                facts = switch_loop.preview.facts(ovs, netlink)
                desired = compile_topology(candidate, facts, self._apps)
                if desired.pending:  # New ports have no numbers yet, but their flows must be planned too.
                    desired = compile_topology(
                        candidate, with_placeholder_ofports(desired, facts), self._apps
                    )
                _refuse_incapable(place, switch_loop, ovs, desired, is_stored=is_stored)
                view = build_host_plan(switch_loop, candidate, desired, netlink, ovs, flows=flows)
                return with_budgets(intent, candidate, view, desired) if impact else view
            except (Unreachable, ApplyError) as error:
                if is_stored or not self._manages(switch):
                    return _unreachable_plan(candidate, switch, error)
                raise Conflict(f"nodes/{_first_bridge(switch)}: {error.message}", error.remedy) from error


def _require_sessions(switch: RemoteSwitch, switch_loop: LoopHandle, ovs: ObservedOvs) -> None:
    """Raise Unreachable immediately if a bridge of the remote switch has no OpenFlow session."""
    for bridge in switch.sessions:
        if bridge in ovs.owned.bridges and not switch_loop.openflow.connected(bridge):
            raise Unreachable(f"there is no OpenFlow session with bridge '{bridge}'")


def _plan_removal(switch: RemoteSwitch, connection: SwitchConnection, stored: Stored) -> PlanView:
    with connection as switch_loop:
        try:
            ovs = switch_loop.ovs.read()
            netlink = switch_loop.preview.read_netlink(ovs)
            _require_sessions(switch, switch_loop, ovs)
            return build_host_plan(switch_loop, stored, DesiredState(), netlink, ovs, flows=False)
        except (Unreachable, ApplyError) as error:
            return _unreachable_plan(stored, switch, error)


def _unreachable_plan(stored: Stored, switch: RemoteSwitch, error: RetryableError) -> PlanView:
    """Return the plan for an unreachable switch, which only warns that the changes are unknown."""
    warning = WarningView(
        code="switch-unreachable",
        message=f"the changes for the remote switch of node {_first_bridge(switch)} are unknown: "
        f"{error.message}",
        remedy="run 'vswitchctl plan' again when the switch is reachable",
    )
    return PlanView(
        topology=stored.topology.name, generation=stored.generation, changes=(), warning_details=(warning,)
    )


def _unchecked_plan(stored: Stored, switch: RemoteSwitch) -> PlanView:
    """Return the plan for a switch that is not stored yet, whose address a viewer could choose freely."""
    warning = WarningView(
        code="switch-unchecked",
        message=f"the remote switch of node {_first_bridge(switch)} was not checked, because the daemon "
        "connects to a new address only for an operator",
    )
    return PlanView(
        topology=stored.topology.name, generation=stored.generation, changes=(), warning_details=(warning,)
    )


def _first_bridge(switch: RemoteSwitch) -> str:
    return next(iter(switch.sessions))


def _refuse_incapable(
    place: str, switch_loop: LoopHandle, ovs: ObservedOvs, desired: DesiredState, *, is_stored: bool
) -> None:
    """Raise Conflict if a remote switch lacks the required version, datapath type or meters.

    A newly added switch must also accept the topology's flows in a dry run. Raises Unreachable or ApplyError
    if the switch cannot be queried.
    """
    _refuse_old_version(place, switch_loop.ovs.version)
    for name, spec in desired.ovs.bridges.items():
        if ovs.datapath_types and spec.datapath_type not in ovs.datapath_types:
            offered = ", ".join(sorted(ovs.datapath_types))
            raise Conflict(
                f"nodes/{name}: switch {place} does not support the datapath type '{spec.datapath_type}'",
                f"use one of the datapath types that the switch supports: {offered}",
            )
        if switch_loop.openflow.connected(name):
            _refuse_meters(name, switch_loop, desired)
            if not is_stored:
                _refuse_flows(name, switch_loop, desired)


def _refuse_old_version(place: str, version: str) -> None:
    release = re.match(r"(?P<major>\d+)\.(?P<minor>\d+)", version)
    if release is not None and (int(release["major"]), int(release["minor"])) < MIN_OVS_VERSION:
        wanted = ".".join(map(str, MIN_OVS_VERSION))
        raise Conflict(
            (
                f"switch {place} runs Open vSwitch {release.group()}, but the flows of vswitchctl need "
                f"version {wanted} or later"
            ),
            "upgrade Open vSwitch on the switch",
        )


def _refuse_meters(bridge: str, switch_loop: LoopHandle, desired: DesiredState) -> None:
    meters = [meter for meter in desired.meters.get(bridge, {}) if not limits_packet_ins(meter)]
    if not meters:
        return
    max_meters = switch_loop.meters(bridge).most
    # The highest meter ID determines how many meters the bridge must support.
    if max_meters < max(meters):
        raise Conflict(
            (
                f"nodes/{bridge}: the bridge supports {max_meters or 'no'} meters, but the rate limits "
                f"require support for {max(meters)} meters"
            ),
            "remove the 'storm' limits that apply to this bridge",
        )


def _refuse_flows(bridge: str, switch_loop: LoopHandle, desired: DesiredState) -> None:
    """Test a bridge's new and changed flows on the switch, and raise Conflict if any flow is rejected."""
    delta = diff(desired.flows.get(bridge, {}), switch_loop.flows(bridge).owned)
    changed = {key: wanted for key, (_, wanted) in delta.change.items()}
    flows = {**delta.add, **changed}
    refused = switch_loop.openflow.rehearse(bridge, flows)
    if refused:
        raise Conflict(
            f"nodes/{bridge}: the switch rejects {len(refused)} of {len(flows)} flows: {refused[0].message}",
            (
                "use a switch that supports the OpenFlow extensions of Open vSwitch, or remove the bridge "
                "from the topology"
            ),
        )
