"""Devices in one pass: bridges, namespaces, links and ports are made, removed, and read back."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import replace

from vswitchctl.logs import about
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.host_device import host_port_peer
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import Owner, PortKey, Remark, whole_topology
from vswitchctl.reconcile.backoff import BackOff
from vswitchctl.reconcile.device_diff import WiringPlan, cuts_off, leaving_first, under_ports
from vswitchctl.reconcile.faulty_topologies import without_held_pairs
from vswitchctl.reconcile.flow_pass import FlowPass
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.passes import Outcome, outcomes
from vswitchctl.reconcile.protocol import Begin, Progress
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

OFPORT_WAIT = scaled(10.0)
"""Seconds a pass waits for Open vSwitch to number new ports; later numbers come as events."""

REMOVAL_WAIT = scaled(60.0)
"""Seconds for Open vSwitch to take ports down: about 14 ms each on the userspace datapath."""

SERVICE_TIMEOUT = scaled(0.5)
"""Seconds that each DHCP service may add to a pass before the pass counts as hanging."""


def split(changes: Iterable[Change], is_first: Callable[[Change], bool]) -> tuple[list[Change], list[Change]]:
    """Changes that satisfy the predicate, and the others."""
    found: tuple[list[Change], list[Change]] = [], []
    for change in changes:
        found[not is_first(change)].append(change)
    return found


@contextmanager
def beside(work: Callable[[], object] | None) -> Iterator[None]:
    """Run this in another thread meanwhile; raises what it raised."""
    if work is None:
        yield
        return
    with ThreadPoolExecutor(1, "beside") as thread:
        running = thread.submit(work)
        yield
        running.result()


def overtaken(attempted: Iterable[Change], after: Iterable[Change]) -> set[Owner]:
    """Owners for which every change left to do differs from those that were tried.

    As for a TAP that came and went: the failed change is obsolete, and the rest need not wait for back-off.
    """
    known = {_what(change) for change in attempted}
    tried = {owner for _, _, _, owner, _ in known}
    left = [change for change in after if change.owner in tried]
    return {change.owner for change in left} - {change.owner for change in left if _what(change) in known}


def _what(change: Change) -> tuple[Kind, Action, object, Owner, object]:
    return change.kind, change.action, change.key, change.owner, change.desired


class DevicePass:
    """Brings the devices of a host to their desired state.

    ovs, netlink, desired: as last read and compiled.
    """

    def __init__(
        self, state: HostState, flows: FlowPass, backoff: BackOff, begin: Begin, intent: Intent
    ) -> None:
        """Read the host, and plan the changes. flows: of the same pass, for bridges with new ports."""
        self.overtaken = set[Owner]()
        """Failed entities that need another change, which the next pass makes."""
        self._state = state
        self._flows = flows
        self._backoff = backoff
        self._begin = begin
        self._intent = intent
        self._failures: dict[Owner, str] = {}
        self._tried: set[Owner] = set()
        self._attempted = flows.pass_changes.changes
        self._before = self._plan()
        flows.pass_changes.found = self.ovs

    def _plan(self) -> WiringPlan:
        # Open vSwitch first: a port that has a number in this read had its device opened before.
        self.ovs = self._state.ovs.read()
        bridges = self.ovs.owned.bridges
        self._flows.replica.read_ahead(
            [name for name in bridges if bridges[name].owner.topology in self._intent]
        )
        self.netlink = self._state.read_netlink(self.ovs)
        self.desired = self._state.compile(self._intent, self.ovs, self.netlink)
        return self._compare()

    def _compare(self) -> WiringPlan:
        plan = self._state.plan(self.desired.netlink, self.desired.ovs, self.netlink, self.ovs)
        return without_held_pairs(plan, self.desired) if self.desired.faults else plan

    def add(self) -> None:
        """Add and change devices, then ports, and let Open vSwitch number them.

        Bridges come first, for Open vSwitch makes them in its own process while we make links; and links are
        read back while it opens the ports.
        """
        plan, ovs, netlink = self._before, self._state.ovs, self._state.netlink
        bridges = [change for change in plan.ovs_up if change.kind is Kind.BRIDGE]
        self._apply("bridges", ovs.apply, [*leaving_first(plan.ovs_down, bridges), *bridges])
        taps, links = split(plan.netlink_up, self._is_free)
        with beside(self._fill(plan) if links else None):
            self._apply("links and namespaces", netlink.apply, links)
        if under_ports(links, self.ovs):
            plan = self._plan()
        stale = self._state.stale_ports(self.netlink, self.ovs)
        if stale:
            self._apply("ports to reopen", ovs.apply, stale)
            ovs.wait_applied(OFPORT_WAIT)
            plan = self._plan()
            self._count_as_gone({change.key for change in stale} - self.ovs.ofports.keys())
        ports = [change for change in plan.ovs_up if change.kind is Kind.PORT]
        ports = [change for change in ports if not cuts_off(change, self.desired.netlink, netlink.read)]
        ahead = ovs.ofports_of(self._backoff.allowed(ports))
        with beside(netlink.read if links else None):
            self._apply("ports", ovs.apply, ports)
        self._flow_ahead(ahead)
        self._apply("TAPs", netlink.apply, taps)
        if ports:
            netlink.read()
            wanted = [key for key in self.desired.ovs.ports if key not in self.ovs.ofports]
            ovs.wait_ofports(wanted, OFPORT_WAIT)
        self._state.protection.follow(self._intent, self.desired)
        self._state.protection.repair()
        if self._tried:
            plan = self._plan()
        self._state.set_uplinks_up(self.netlink, self.ovs)
        underlays = [change for change in plan.underlay_up if not self._awaits(change)]
        self._apply("underlay", self._apply_underlays, underlays)
        hosts = [change for change in plan.host_up if self._is_connected(change)]
        self._apply("addresses of the host", netlink.apply, hosts)
        if underlays or hosts:
            self._plan()
        if self._state.services is not None:
            self._state.lock.progress("starting DHCP services", SERVICE_TIMEOUT * len(self.desired.services))
            self._failures |= self._state.services.bring(self.desired.services, moved=bool(self._tried))

    def _count_as_gone(self, ports: Collection[PortKey]) -> None:
        """Record ports as gone when the pass began. They get the same numbers again, and need their events.

        A port that is deleted between the reads of Open vSwitch and of the kernel is one of these.
        """
        pass_changes = self._flows.pass_changes
        if pass_changes.found is not None:
            left = {key: number for key, number in pass_changes.found.ofports.items() if key not in ports}
            pass_changes.found = replace(pass_changes.found, ofports=left)

    def _is_connected(self, change: Change) -> bool:
        """Whether an uplink and the host's port in its place are ports of the switch: else the host stays."""
        there = {key.name for key in self.ovs.ofports}
        return {change.key, host_port_peer(change.key)} <= there

    def _is_free(self, change: Change) -> bool:
        """Whether a TAP is in no Linux bridge and goes into none: Open vSwitch can open it as it is.

        ovs-vswitchd looks at all of its ports whenever a device changes, so this one is changed meanwhile.
        """
        return change.kind is Kind.TAP and not (
            self.netlink.taps.get(change.key) or change.desired.master or change.desired.former
        )

    def _fill(self, plan: WiringPlan) -> Callable[[], None] | None:
        """What makes the flows of the bridges that are new in this pass; None where there are none.

        They are made by the numbers that the ports request, for Open vSwitch has nothing else to do while the
        kernel makes devices.
        """
        made = (one for one in self._attempted if one.kind is Kind.BRIDGE and one.action is Action.ADD)
        new = {one.key for one in made if one.owner not in self._failures}
        if not new:
            return None
        ports = [one for one in plan.ovs_up if one.kind is Kind.PORT]
        numbers = self._state.ovs.ofports_of(self._backoff.allowed(ports))
        known = replace(self.ovs, ofports={**self.ovs.ofports, **numbers})

        def fill() -> None:
            desired = self._state.compile_ahead(self._intent, known, self.netlink)
            self._flows.fill(desired, new, self.ovs.owned.bridges)

        return fill

    def _flow_ahead(self, ofports: Mapping[PortKey, int]) -> None:
        """Make the flows of ports while Open vSwitch opens them. ofports: the numbers requested for them.

        Only on bridges with correct flows so far, where the cost is that of these ports alone.
        """
        settled = self._flows.replica.settled
        numbers = {key: number for key, number in ofports.items() if settled(key.bridge) is not None}
        if numbers:
            known = replace(self.ovs, ofports={**self.ovs.ofports, **numbers})
            self.desired = self._state.compile_ahead(self._intent, known, self.netlink)
            bridges = sorted({key.bridge for key in numbers})
            self._flows.correct_ahead(self.desired, bridges, self.ovs.owned.bridges)

    def _awaits(self, change: Change) -> bool:
        """Whether a change needs a device that ovs-vswitchd has yet to make, for which there is an event."""
        if change.kind is not Kind.UNDERLAY or change.desired is None:
            return False
        needed = {change.desired.device, *([change.key] if change.desired.has_bridge else [])}
        return not self.netlink.devices.keys() >= needed

    def remove(self) -> None:
        """Remove what is no longer declared: ports and bridges, then links and namespaces."""
        faults, ovs = self.desired.faults, self._state.ovs
        # A topology may fail to compile only after its new ports have received their numbers. Such a topology
        # also keeps its old devices.
        before = self._compare() if faults else self._before
        if self._state.services is not None:
            namespaces = self.desired.netlink.namespaces.items() if faults else ()
            held = (name for name, spec in namespaces if spec.owner.topology in faults)
            self._state.services.retire({*self.desired.services, *held})
        self._apply("underlay to remove", self._apply_underlays, before.underlay_down)
        self._apply("ports and bridges to remove", ovs.apply, before.ovs_down)
        is_held = any(self._is_held(change) for change in before.ovs_down)
        returns = any(
            change.kind is Kind.HOST_PORT or (change.kind is Kind.TAP and change.observed.former)
            for change in before.netlink_down
        )
        if is_held and returns:
            # No device changes to a Linux bridge while it is a port of the kernel's datapath.
            self._await_removals()
        self._apply("links and namespaces to remove", self._state.netlink.apply, before.netlink_down)
        if is_held and not returns:
            # ovs-vswitchd removes its ports meanwhile. A bridge's own device exists until it has.
            self._await_removals()

    def _await_removals(self) -> None:
        self._state.lock.progress("waiting for Open vSwitch to delete ports", REMOVAL_WAIT)
        self._state.ovs.wait_applied(REMOVAL_WAIT)

    def _is_held(self, change: Change) -> bool:
        """Whether ovs-vswitchd has a device to release. A TAP that is gone needs no wait."""
        devices = change.observed.devices(change.key.name) if change.kind is Kind.PORT else ()
        return not devices or not self.netlink.devices.keys().isdisjoint(devices)

    def _apply_underlays(self, changes: Sequence[Change], progress: Progress) -> list[Failure]:
        """Add addresses before routes, remove them after: Open vSwitch needs one for a route."""
        netlink, routes = self._state.netlink, self._state.tunnel_routes
        if routes is None:
            return netlink.apply(changes, progress)
        if changes[0].action is Action.REMOVE:
            return [*routes.apply(changes), *netlink.apply(changes, progress)]
        failures = netlink.apply(changes, progress)
        failed = {id(failure.change) for failure in failures}
        return [*failures, *routes.apply([one for one in changes if id(one) not in failed])]

    def _apply(
        self,
        step: str,
        apply: Callable[[Sequence[Change], Progress], list[Failure]],
        changes: Sequence[Change],
    ) -> None:
        allowed = self._backoff.allowed(changes)
        if not allowed:
            return
        progress = self._begin(step, len(allowed))
        for one in allowed:
            what = f"{one.action} {one.kind} {one.name}"
            LOG.info("%s for %s: %s", what, one.owner.text, one.reason, extra=about(one.owner))
        self._tried.update(change.owner for change in allowed)
        self._attempted.extend(allowed)
        for failure in apply(allowed, progress):
            owner = failure.change.owner
            LOG.warning("%s: %s", owner.text, failure.message, extra=about(owner))
            self._failures[owner] = failure.message

    def outcomes(self, last: Mapping[str, Outcome]) -> dict[str, Outcome]:
        """Read the devices back, and determine the outcome of each topology."""
        unprotected = self._state.protection.repair()
        plan = self._plan() if self._tried else self._before
        after = [*plan, *self._state.stale_ports(self.netlink, self.ovs)]
        awaited, missing = split(after, self._awaits)
        pending = dict(self.desired.pending)
        for one in awaited:
            pending[one.owner] = f"device '{one.name}' or device '{one.desired.device}' does not exist yet"
        errors, ports = self.ovs.errors, self.ovs.owned.ports
        pending |= {ports[key].owner: text for key, text in errors.items() if key in ports}
        failures = {one.owner: f"{one.kind} '{one.name}': {one.reason}" for one in missing}
        # An outside system's reason says more than "not there", also while a retry is due.
        kept = {owner: text for outcome in last.values() for owner, text in outcome.failures.items()}
        failures |= {owner: kept[owner] for owner in failures.keys() & kept.keys() - self._tried}
        faults = {whole_topology(name): reason for name, reason in self.desired.faults.items()}
        wrong = {**self._failures, **self._flows.failures, **faults}
        failures |= wrong
        self.overtaken = overtaken(self._attempted, after) - wrong.keys()
        # Every pass retries the compilation, so a topology's back-off ends when it compiles again.
        tried = self._tried | {whole_topology(name) for name in last}
        self._backoff.note(failures.keys(), tried, self.overtaken)
        bonds = ((ports[key].owner, bond.fault) for key, bond in self.ovs.bonds.items() if key in ports)
        degraded = {owner: Remark("in-sync", "; ".join(fault)) for owner, fault in bonds if fault}
        remarks = {**degraded, **self.desired.remarks, **unprotected}
        return outcomes(self._intent, last, failures, pending, remarks)
