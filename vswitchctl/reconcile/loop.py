"""Run the reconcile loop, which applies all changes to the host.

Each pass of the loop reads the host's state, compares it with the topologies and corrects the differences.
Failed changes are reported and retried. Event handlers do no I/O and only request a new pass.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Protocol

from vswitchctl.drivers.openflow import ObservedFlows, ObservedMeters, OpenFlowDriver
from vswitchctl.errors import RetryableError, Unreachable, VswitchctlError
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.changes import Change
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.holders import InstalledHolders
from vswitchctl.model.state.host_protection import DeviceProtection
from vswitchctl.model.state.intent import Intent, Stored, topologies_on
from vswitchctl.model.state.link_verdicts import LinkVerdicts
from vswitchctl.model.state.resources import ObservedOvs, PortKey
from vswitchctl.pipeline.cookies import rules_of
from vswitchctl.reconcile.backoff import BackOff
from vswitchctl.reconcile.blocked_ports import BlockedPorts
from vswitchctl.reconcile.bridge_holders import BridgeNumbers
from vswitchctl.reconcile.device_pass import DevicePass
from vswitchctl.reconcile.flap_damping import ENDED_WAITS, FlapDamping
from vswitchctl.reconcile.flow_pass import FlowPass
from vswitchctl.reconcile.flow_replica import FlowReplica
from vswitchctl.reconcile.handle import LoopHandle, RemoteLoops
from vswitchctl.reconcile.held_reports import HeldReports
from vswitchctl.reconcile.holder_file import HolderFile
from vswitchctl.reconcile.host_setting import HostSetting, SettingInputs
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.host_views import select_views
from vswitchctl.reconcile.left_tunnels import read_left_tunnels
from vswitchctl.reconcile.link_judge import LinkJudge, list_failed_links
from vswitchctl.reconcile.lost_status import LostStatus
from vswitchctl.reconcile.manual_changes import ManualChanges
from vswitchctl.reconcile.outdated_nics import OutdatedNics
from vswitchctl.reconcile.passes import (
    Outcome,
    Pass,
    PassChanges,
    PassStep,
    Watcher,
    parts,
    with_manual_changes,
)
from vswitchctl.reconcile.preview import Preview
from vswitchctl.reconcile.protocol import IntentStore, Progress
from vswitchctl.reconcile.rerouting import Rerouting
from vswitchctl.reconcile.reused_zones import Zones
from vswitchctl.reconcile.setting_runner import SettingRunner
from vswitchctl.reconcile.silent_uplinks import find_lan_uplinks, judge_silent_uplinks, list_missed_uplinks
from vswitchctl.reconcile.snapshot import UPLINK_FINDINGS, Fact, Snapshot
from vswitchctl.reconcile.stale_megaflows import StaleMegaflows
from vswitchctl.reconcile.watchdog import Activity, watchdog
from vswitchctl.runtime.memo import Latest
from vswitchctl.runtime.priority import holding, urgent
from vswitchctl.topology.queries.number_holders import find_host_zones, numbered_graph

LOG = logging.getLogger(__name__)

RETRY_INTERVAL = 2.0
"""The loop retries after this many seconds if a database or Open vSwitch does not reply."""


def _rules_by_cookie(stored: Stored, unless_in: Stored | None = None) -> dict[int, Rule]:
    """Return the ACL rules of a topology, keyed by flow cookie.

    If a second version of the topology is given, the ACLs that both versions share are skipped.
    """
    acls = stored.topology.acls
    if unless_in is not None:
        other_acls = unless_in.topology.acls
        other_places = unless_in.places
        acls = {
            name: rules
            for name, rules in acls.items()
            if other_acls.get(name) is not rules or other_places.get(name) != stored.places.get(name)
        }
    with_selected_acls = stored.topology.model_copy(update={"acls": acls})
    return {entry.cookie: entry.rule for entry in rules_of(with_selected_acls, stored.places)}


def _status_and_reason(outcome: Outcome) -> tuple[str, str]:
    """Return the sync status of a topology, and the first reason why it has failed or is pending."""
    reasons = [*outcome.failures.values(), *outcome.pending.values()]
    reason = reasons[0] if reasons else ""
    if outcome.verified:
        return "in-sync", reason
    if outcome.failures:
        return "failed", reason
    return "pending", reason


def is_switch_over(before: Intent, now: Intent) -> bool:
    """Check whether a VM or namespace migrated, with no topology edit and no change to discovered VMs."""
    return (
        before.keys() == now.keys()
        and all(before[name].generation == now[name].generation for name in now)
        and all(before[name].joined_nics == now[name].joined_nics for name in now)
        and any(before[name].moves != now[name].moves for name in now)
    )


class RemotePasses(RemoteLoops, Protocol):
    """The interface for running the reconcile loops of remote switches and collecting their results."""

    def follow(self, intent: Intent) -> None:
        """Run a reconcile loop for each remote switch that this host manages."""

    def join(self, done: Pass, pass_changes: PassChanges) -> Pass:
        """Add the latest results from the remote switches to the result of this host's reconcile pass."""


class Loop:
    """The reconcile loop, which keeps one host's network configuration in its desired state.

    The methods that other threads may call are documented in `LoopHandle`.
    """

    def __init__(
        self,
        store: IntentStore,
        state: HostState,
        openflow: OpenFlowDriver,
        remote: RemotePasses | None = None,
        query_timeout: float = -1,
        replica: FlowReplica | None = None,
        holders_dir: Path | None = None,
        appctl: Callable[..., str] | None = None,
        *,
        keeps_manual_changes: bool = False,
    ) -> None:
        """Create the reconcile loop of a host or a remote switch.

        - `remote` runs the loops of the remote switches that this host manages.
        - `query_timeout` is how many seconds a query waits for a running pass, or -1 for no limit.
        - `replica` is an existing flow cache to reuse, which may already be loading flows.
        - `holders_dir` is the directory that keeps the holders of numbers across restarts.
        - `appctl` lists connections, so that a router's zone can be flushed in part, and empties the
          cache of an older userspace datapath.
        - `keeps_manual_changes` postpones the repair of drift until a topology is applied again.
        """
        self.store = store
        self.state = state
        self.host = state.host
        self.netlink = state.netlink
        self.ovs = state.ovs
        self.domains = state.domains
        self.openflow = openflow
        self.remote = remote
        self.zones = Zones(HolderFile(holders_dir, "zones"), appctl)
        self._stale_megaflows = StaleMegaflows(appctl)
        self._declared_zones = Latest(find_host_zones)
        self._numbers = BridgeNumbers(HolderFile(holders_dir, "bridges"))
        self.replica = replica or FlowReplica(openflow)
        self.preview = Preview(state, self.replica)
        self.lock = state.lock
        self._query_timeout = query_timeout
        self._wake = threading.Condition()
        self._dirty = True
        self._stopping = False
        self._backoff = BackOff()
        self._link_judge = LinkJudge()
        self._flap_damping = FlapDamping()
        self._verdicts = LinkVerdicts()
        self._lost_status = LostStatus(state.ovs)
        self._held_reports = HeldReports()
        self._outdated_nics = OutdatedNics(state.host)
        self._blocked_ports = BlockedPorts(openflow)
        self._manual = ManualChanges(is_enabled=keeps_manual_changes)
        self._rerouting = Rerouting(openflow)
        self._last_intent: Intent = {}
        self._edited_while_stopped = frozenset[str]()
        self._step = PassStep()
        self._changed_at = 0.0
        self._pass = Pass()
        self._hanging: Pass | None = None
        """The result to report while the reconcile loop hangs: its last result, marked as outdated."""
        self._outcomes: Mapping[str, Outcome] = {}
        self._begun = 0
        self._watchers: tuple[Watcher, ...] = ()
        self._settings: SettingRunner | None = None

    def keep_settings(self, settings: Iterable[HostSetting[Any, Any]]) -> SettingRunner:
        """Include host settings in the sync status, and return their runner. Call this before `run`."""
        self._settings = SettingRunner(settings, self.mark)
        self.watch(self._settings)
        return self._settings

    # Other threads may call the following methods.

    def mark(self, bridge: str | None = None) -> None:
        if bridge is not None:
            self.replica.changed(bridge)
            self._blocked_ports.suspect(bridge)
        with self._wake:
            self._dirty = True
            self._wake.notify_all()

    def undo_manual_changes(self, topology: str) -> None:
        self._manual.release(topology)

    def watch(self, watcher: Watcher) -> None:
        with self._wake:
            self._watchers += (watcher,)

    def stop(self) -> None:
        """Ask the reconcile loop to stop after the current pass."""
        with self._wake:
            self._stopping = True
            self._wake.notify_all()

    @property
    def stopping(self) -> bool:
        return self._stopping

    def snapshot(self) -> Snapshot:
        with self._wake:
            return Snapshot(
                last_pass=self._hanging or self._pass,
                step=self._step,
                facts=self.state.submitted,
                verdicts=self._verdicts,
                rerouted=self._rerouting.times,
                holders=InstalledHolders(self.zones.holders, self._numbers.holders),
                settings={} if self._settings is None else self._settings.attempts(),
                dirty_bridges=self.replica.dirty(),
                hang=self.lock.hang(),
            )

    def submit[Value](self, fact: Fact[Value], value: Value) -> None:
        with self._wake:
            if fact.value_in(self.state.submitted) != value:
                self.state.submitted = {**self.state.submitted, fact: value}
                self.mark()

    def begun(self) -> int:
        with self._wake:
            return self._begun

    def wait(self, seen: Snapshot, timeout: float) -> Snapshot:
        def has_changed() -> bool:
            last_pass = self._hanging or self._pass
            return (last_pass, self._step) != (seen.last_pass, seen.step) or self._stopping

        with self._wake:
            self._wake.wait_for(has_changed, timeout)
            return self.snapshot()

    def at(self, bridge: str) -> LoopHandle:
        if self.remote is None:
            return self
        return self.remote.at(bridge) or self

    def hangs(self) -> dict[str, Activity]:
        loops: list[LoopHandle] = [self]
        if self.remote is not None:
            loops += self.remote.loops()
        hangs = {}
        for loop in loops:
            hang = loop.snapshot().hang
            if hang is not None:
                hangs[loop.host] = hang
        return hangs

    def ofports(self) -> Mapping[PortKey, int]:
        local = self.ovs.read().ofports
        last_ovs = self.snapshot().last_pass.ovs
        if self.remote is None or last_ovs is None or not self.remote.loops():
            return local
        remote = {key: number for key, number in last_ovs.ofports.items() if self.remote.at(key.bridge)}
        # Avoid copying the port numbers, because callers treat a new object as a change.
        return (local | remote) if remote else local

    def read_intent(self) -> Intent:
        return self.store.read()

    def read_protections(self) -> tuple[DeviceProtection, ...]:
        return self.state.protection.report()

    def give_up(self, reason: str) -> None:
        """Discard the cached flows, and mark the last reconcile result as outdated because of `reason`."""
        self.replica.forget_all()
        self._publish(replace(self._pass, stale=reason, changes=0))

    @contextmanager
    def paused(self) -> Iterator[None]:
        with self.try_pause(self._query_timeout) as is_paused:
            if not is_paused:
                raise Unreachable(f"host {self.host} is busy applying changes", "try again later")
            yield

    def try_pause(self, timeout: float) -> AbstractContextManager[bool]:
        return holding(self.lock, timeout)

    def flows(self, bridge: str) -> ObservedFlows:
        with self.paused():
            self.lock.progress()
            return self.replica.flows(bridge)

    def meters(self, bridge: str) -> ObservedMeters:
        with self.paused():
            return self.replica.meters(bridge)

    def max_meter_id(self, datapath: str, ovs: ObservedOvs) -> int | None:
        for name, spec in sorted(ovs.owned.bridges.items()):
            if spec.datapath_type == datapath:
                with suppress(RetryableError):
                    return self.meters(name).most
        return None

    def finish(self, seconds: float) -> Pass:
        """Run reconcile passes until no work is pending, or until `seconds` have elapsed.

        Do not call this method while the loop is already running through `run`.
        """
        deadline = time.monotonic() + seconds
        done = self.reconcile()
        while any(outcome.pending for outcome in done.outcomes.values()) and time.monotonic() < deadline:
            with self._wake:
                self._wake.wait_for(lambda: self._dirty, deadline - time.monotonic())
                self._dirty = False
            done = self.reconcile()
        return done

    # The following methods implement the reconcile loop itself.

    def run(self) -> None:
        """Run reconcile passes until `stop` is called. Call this method in a dedicated thread."""
        with watchdog(self.lock, self.host, self._report_hang):
            while self._await_work():
                with urgent():
                    self.reconcile()

    def _report_hang(self, reason: str) -> None:
        """Report all topologies as failed because the loop hangs.

        An empty `reason` means that the hang has ended.
        """
        with self._wake:
            last = self._pass
            self._hanging = replace(last, stale=reason) if reason else None
            self._wake.notify_all()
        if not reason:
            self.mark()  # The hang is over, so request a reconcile pass to refresh the status.
            return
        for name, outcome in last.outcomes.items():
            if not outcome.gone:
                self.store.report(name, outcome.generation, "failed", reason)
        for watcher in self._watchers:
            watcher.hangs()

    def _await_work(self) -> bool:
        with self._wake:
            deadlines = (
                self._backoff.next_due(),
                self._link_judge.next_due,
                self._flap_damping.next_due,
                self.state.uses.next_due,
                self._lost_status.next_due,
                self._held_reports.next_due,
            )
            due = min((deadline for deadline in deadlines if deadline is not None), default=None)
            # If the host's state could not be read, try again after RETRY_INTERVAL seconds.
            if self._pass.stale:
                due = time.monotonic() + RETRY_INTERVAL
            timeout = None if due is None else max(0.0, due - time.monotonic())
            self._wake.wait_for(lambda: self._dirty or self._stopping, timeout)
            self._dirty = False
            return not self._stopping

    def reconcile(self) -> Pass:
        """Run one reconcile pass and return its result.

        If an external system fails, the error is returned in the result's `stale` field instead of being
        raised.
        """
        started = time.monotonic()
        self.lock.acquire(outlast_hang=True)
        try:
            with self._wake:
                self._begun = self._pass.number + 1
            for watcher in self._watchers:
                watcher.begins()
            done, pass_changes = self._pass_once()
            self.state.remember(done.desired)
        except VswitchctlError as error:
            LOG.warning("cannot reconcile now: %s", error)
            self._manual.abort_pass()
            # Repair the host's packet filters even if the database or Open vSwitch is unavailable.
            with suppress(RetryableError):
                self.state.protection.repair()
            done = replace(self._pass, stale=str(error), changes=0)
            pass_changes = PassChanges()
        finally:
            self.lock.release()
        before = self._pass
        self._publish(replace(done, seconds=time.monotonic() - started))
        with self.lock.watching("reporting the result of the latest changes"):
            for watcher in self._watchers:
                watcher.passed(before, self._pass, pass_changes)
        return self._pass

    def _pass_once(self) -> tuple[Pass, PassChanges]:
        try:
            full_intent = self.store.read()
        except Unreachable:  # The daemon has not reached the topology database since it started.
            with suppress(RetryableError):  # If releasing the uplinks fails, the next pass tries again.
                self.state.release_uplinks()
            raise
        intent = topologies_on(self.host, full_intent)
        edited = self._edited_topologies(intent)
        if edited:
            for watcher in self._watchers:
                watcher.before_edit()
        for name in edited:
            self._backoff.forget(name)  # Retry the failed changes of an edited topology immediately.
        if self.remote is not None:
            self.remote.follow(full_intent)
        self._manual.begin_pass(edited)
        flows = FlowPass(
            self.openflow, self.replica, self.zones, self._begin, self.lock.progress, self._manual
        )
        switch_over = self.state.find_switch_over(intent)
        if switch_over is not None:  # The VM is paused, and reading the host takes longer with every VM.
            flows.switch_over(switch_over.before, switch_over.after)
        devices = DevicePass(self.state, flows, self._backoff, self._begin, intent)
        declared_zones = self._declared_zones(self.host, *map(numbered_graph, intent.values()))
        self.zones.follow(declared_zones, set(devices.desired.faults))
        if self._settings is not None and edited and devices.adds_only_ports:
            self._settings.start_early(SettingInputs(self.host, intent, devices.desired, devices.netlink))
        kept_ports = self._apply_changes(intent, devices, flows)
        self._record_intent(intent)
        outcomes = devices.outcomes(self._outcomes)
        self._outcomes = with_manual_changes(outcomes, self._manual.describe([*devices.kept, *kept_ports]))
        self._manual.end_pass(intent, devices.desired, devices.unfinished, flows.failures)
        self._lost_status.repair(devices.netlink, devices.ovs)
        if devices.overtaken:  # Some nodes or links now need a different change than the one just tried.
            self.mark()
        done = Pass(
            outcomes=self._outcomes,
            desired=devices.desired,
            ovs=devices.ovs,
            netlink=devices.netlink,
            domains=None if self.domains is None else self.domains.read(),
            foreign_flows=self.replica.count_foreign(),
            intent=full_intent,
            views=select_views(full_intent, devices.desired, self._pass),
            edited_while_stopped=self._edited_while_stopped,
        )
        if self.remote is not None:
            done = self.remote.join(done, flows.pass_changes)
        link_reports = self._judge_links(done, full_intent)
        if self._settings is not None:
            domains = done.domains or ObservedDomains()
            inputs = SettingInputs(self.host, intent, devices.desired, devices.netlink, domains)
            done = replace(done, outcomes=self._settings.judge(inputs, done.outcomes))
        if done.domains is not None:
            done = replace(done, outcomes=self._outdated_nics.judge(intent, done.domains, done.outcomes))
        self._report_status(done, full_intent)
        self.store.report_tunnels(link_reports)
        self.state.prepare_switch_overs(intent, devices.ovs, devices.netlink)
        return done, flows.pass_changes

    def _apply_changes(self, intent: Intent, devices: DevicePass, flows: FlowPass) -> list[Change]:
        """Add devices, update the services and flows, and then remove or hand over what is obsolete.

        Return the repairs of the ports that a user has blocked, and that stay so.
        """
        devices.add()
        self._rerouting.leave_trees(self._pass.desired, devices.desired, devices.ovs.owned.bridges, flows)
        # dnsmasq is normally updated before the flows, but a migrating VM must not wait for it.
        if is_switch_over(self._last_intent, intent):
            try:
                flows.correct(devices.desired, devices.ovs.owned.bridges)
            finally:
                devices.update_services()
        else:
            devices.update_services()
            flows.correct(devices.desired, devices.ovs.owned.bridges)
        self._rerouting.forget_addresses(intent, devices.desired, flows)
        kept_ports = self._blocked_ports.repair(devices.desired, devices.ovs, flows)
        devices.remove()
        self._numbers.hand_over(
            intent, devices.desired, devices.ovs.ofports, flows.updated_bridges(), flows.clear_released_state
        )
        flows.open_zones(self.ovs)
        self._stale_megaflows.flush(self.ovs, devices.ovs, flows)
        return kept_ports

    def _report_status(self, done: Pass, full_intent: Intent) -> None:
        """Write the status of the topologies to the database."""
        held = self._held_reports.update(self._pass.outcomes, done.outcomes, time.monotonic())
        for name, outcome in done.outcomes.items():
            if name in full_intent and not outcome.gone and name not in held:
                status, reason = _status_and_reason(outcome)
                self.store.report(name, outcome.generation, status, reason)
        remaining, undeleted = parts(done.outcomes)
        self.store.report_removed(remaining, undeleted)

    def _judge_links(self, done: Pass, full_intent: Intent) -> frozenset[tuple[str, str, str]]:
        """Update the verdicts on this host's links, and return what the other hosts must know."""
        facts = self.state.submitted
        findings = UPLINK_FINDINGS.value_in(facts)
        uplinks = find_lan_uplinks(full_intent, done.desired)
        down = {} if done.ovs is None else done.ovs.down
        verdicts = self._link_judge.judge(down, judge_silent_uplinks(findings, uplinks), time.monotonic())
        self._flap_damping.forget(ENDED_WAITS.value_in(facts))
        self._verdicts = self._flap_damping.extend(verdicts, full_intent, done, time.monotonic())
        failed = list_failed_links(self._verdicts, done.desired, uplinks)
        left_tunnels = read_left_tunnels(facts, self.host, full_intent, done)
        return failed.union(left_tunnels, list_missed_uplinks(findings, uplinks))

    def _edited_topologies(self, intent: Intent) -> set[str]:
        """Return the names of the topologies that were added, deleted or updated since the last pass."""
        before = {name: stored.generation for name, stored in self._last_intent.items()}
        now = {name: stored.generation for name, stored in intent.items()}
        return {name for name in before.keys() | now.keys() if before.get(name) != now.get(name)}

    def _record_intent(self, intent: Intent) -> None:
        """Remember the applied topologies, and reset the hit counts of changed or deleted ACL rules."""
        self._reset_counts_of_edited_rules(intent)
        self._compare_unseen_topologies(intent)
        self._last_intent = intent

    def _reset_counts_of_edited_rules(self, intent: Intent) -> None:
        for name in self._edited_topologies(intent) & self._last_intent.keys():
            old = self._last_intent[name]
            new = intent.get(name)
            new_rules = {} if new is None else _rules_by_cookie(new, unless_in=old)
            old_rules = _rules_by_cookie(old, unless_in=new)
            self.openflow.forget_counts(
                cookie for cookie, rule in old_rules.items() if new_rules.get(cookie) != rule
            )

    def _compare_unseen_topologies(self, intent: Intent) -> None:
        """Compare each topology that is new to this daemon with the host's last report."""
        unseen = intent.keys() - self._last_intent.keys()
        applied = self.store.applied() if unseen else {}
        applied_generations = {name: generation for name, (generation, _status, _reason) in applied.items()}
        # Reset a topology's ACL hit counts if this host has not yet applied its current version.
        # The old hit counts may belong to rules that were edited while the daemon was stopped.
        for name in unseen:
            if applied_generations.get(name) != intent[name].generation:
                self.openflow.forget_counts(_rules_by_cookie(intent[name]))
                if name in applied_generations:
                    self._edited_while_stopped |= {name}

    def _publish(self, done: Pass) -> None:
        with self._wake:
            changes = self._step.total + done.changes
            self._pass = replace(
                done, number=self._pass.number + 1, changes=changes, changed_at=self._changed_at
            )
            self._hanging = None
            self._step = PassStep()
            self._wake.notify_all()

    def _begin(self, name: str, change_count: int) -> Progress:
        self.lock.progress(f"applying changes ({name})")
        with self._wake:
            step = PassStep(self._step.done, self._step.total + change_count, name)
            self._step = step
            self._wake.notify_all()
        for watcher in self._watchers:
            watcher.step(step)
        return self._advance

    def _advance(self, count: int) -> None:
        self.lock.progress()
        with self._wake:
            if count and not self._step.done:
                self._changed_at = time.time()
            self._step = PassStep(self._step.done + count, self._step.total, self._step.name)
            self._wake.notify_all()
