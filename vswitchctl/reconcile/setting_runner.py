"""Compare, apply and retry the settings of the host, and add their state to the sync status."""

import logging
import math
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final, NamedTuple

from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.model.state.resources import Owner, Remark
from vswitchctl.reconcile.backoff import retry_delay
from vswitchctl.reconcile.host_setting import NO_ATTEMPT, Attempt, HostSetting, Problem, SettingInputs, Wanted
from vswitchctl.reconcile.passes import Outcome, Pass, PassChanges, Watcher
from vswitchctl.runtime.differences import new_or_changed, without_keys
from vswitchctl.runtime.logs import about
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

SETTLE_SECONDS: Final = 0.2
"""A change for which no topology waits is applied after this delay, so that a burst is handled once."""

MAX_RETRY_DELAY: Final = 10.0

_Items = Mapping[Any, Wanted[Any]]

_WHOLE_SETTING: Final = None
"""This key stands for a setting as a whole, if the setting has no items or they are unknown."""


class _FailedRemoval(NamedTuple):
    owner: Owner
    reason: str


@dataclass(eq=False)
class _Run:
    """The runner's record of one setting. Times are seconds on the monotonic clock."""

    setting: HostSetting[Any, Any]
    inputs: SettingInputs | None = None
    attempt: Attempt = NO_ATTEMPT
    logged: Mapping[Any, Problem] = field(default_factory=dict)
    """The problems that need no further line in the log."""
    generations: Mapping[str, int] = field(default_factory=dict)
    """The generations of the topologies at the last attempt."""
    unremoved: Mapping[Any, _FailedRemoval] = field(default_factory=dict)
    """The owners of the items that are no longer wanted but could not be removed, with the reasons."""
    started: _Items | None = None
    """The items of the last run, which may have ended without a result."""
    started_for: Mapping[str, int] = field(default_factory=dict)
    """The generations of the topologies when a thread was last started to apply the items."""
    thread: threading.Thread | None = None
    has_drifted: bool = False
    failures: int = 0
    next_check: float = math.inf
    next_poll: float = math.inf

    def schedule_retry(self, now: float) -> None:
        delay = min(retry_delay(self.failures), MAX_RETRY_DELAY, self.setting.check_interval)
        self.failures += 1
        self.next_check = now + delay

    def schedule_check(self, now: float, *, has_items: bool) -> None:
        """Plan the next routine check after a success. A setting without items needs none."""
        self.failures = 0
        self.next_check = (now + self.setting.check_interval) if has_items else math.inf


class SettingRunner(Watcher):
    """Runs each setting in a thread of its own while it has work, so a blocked one delays no other.

    The class is thread-safe. It calls `request_pass` when the sync status may have changed.
    """

    def __init__(self, settings: Iterable[HostSetting[Any, Any]], request_pass: Callable[[], None]) -> None:
        self._runs = [_Run(setting) for setting in settings]
        self._request_pass = request_pass
        self._lock = threading.Lock()
        self._scheduler = Worker("schedule the settings of the host", self._schedule)
        self._next_comparison = math.inf
        self._is_in_pass = False
        self._awaited = set[_Run]()
        """The settings for which the sync status of some topology is waiting."""
        self._settled_generations: Mapping[str, int] = {}
        """The generation of each topology that waits for no setting."""
        self._leaving = set[str]()
        """The deleted topologies that still had items in the last pass."""

    def start(self) -> None:
        self._scheduler.start()

    def close(self) -> None:
        """Wait for the running settings, and let each prepare for a time without the daemon."""
        self._scheduler.close()
        for run in self._runs:
            thread = run.thread
            if thread is not None:
                thread.join()
            if run.inputs is not None:
                try:
                    run.setting.leave(run.inputs)
                except (VswitchctlError, OSError) as error:
                    LOG.warning("cannot update %s: %s", run.setting.name, error)

    def attempts(self) -> dict[type, Attempt]:
        """Return the last attempt of each setting, by the setting's class."""
        return {type(run.setting): run.attempt for run in self._runs}

    def start_early(self, inputs: SettingInputs) -> None:
        """Start the settings that need only bridges, while the running pass waits for its new ports."""
        with self._lock:
            for run in self._runs:
                if run.setting.needs_only_bridges:
                    run.inputs = inputs
            self._next_comparison = time.monotonic()
        self._scheduler.wake()

    def judge(self, inputs: SettingInputs, outcomes: Mapping[str, Outcome]) -> dict[str, Outcome]:
        """Take the inputs from a reconcile pass, and return its outcomes with the state of the settings.

        A new generation of a topology waits until its items have been applied. If an item changes later,
        for example because a VM starts, it affects the status only if it has a problem.
        """
        generations = _generations(inputs)
        unsettled = new_or_changed(self._settled_generations, generations)
        # Unless a topology is unsettled, only a failing or running setting can affect the status.
        wanted = {
            run: _desired(run.setting, inputs)
            for run in self._runs
            if unsettled or run.attempt.problems or run.thread
        }
        waiting: dict[Owner, Problem] = {}
        known_problems: list[tuple[Owner, Problem]] = []
        with self._lock:
            for run in self._runs:
                run.inputs = inputs
            self._awaited = set()
            for run, items in wanted.items():
                known_problems += _owned_problems(run.attempt, items)
                for owner, reason in _unapplied(run, items, unsettled):
                    waiting.setdefault(owner, Problem("waiting", reason))
                    self._awaited.add(run)
            outcomes = self._with_leftovers(inputs, outcomes)
            unfinished = {owner.topology for owner in waiting}
            self._settled_generations = without_keys(generations, unfinished)
            may_differ = any(run not in wanted or wanted[run] != run.started for run in self._runs)
            if self._awaited or may_differ:
                delay = 0.0 if self._awaited else SETTLE_SECONDS
                self._next_comparison = min(self._next_comparison, time.monotonic() + delay)
        # A warning is a problem that leaves the status 'in-sync'.
        # If an owner has several problems, waiting outranks an error, and an error outranks a warning.
        warnings = {owner: problem for owner, problem in known_problems if problem.status == "in-sync"}
        errors = {owner: problem for owner, problem in known_problems if problem.status != "in-sync"}
        problems = warnings | errors | waiting
        return {name: _with_problems(name, outcome, problems) for name, outcome in outcomes.items()}

    def _with_leftovers(self, inputs: SettingInputs, outcomes: Mapping[str, Outcome]) -> dict[str, Outcome]:
        """Keep each deleted topology in the outcomes until its items are gone. Hold the lock."""
        leftovers = defaultdict[str, dict[Owner, str]](dict)
        failures = defaultdict[str, dict[Owner, str]](dict)
        for run in self._runs:
            if not run.setting.awaits_removal:
                continue
            for item in run.attempt.wanted.values():
                if item.owner is not None and item.owner.topology not in inputs.intent:
                    leftovers[item.owner.topology][item.owner] = run.setting.describe_waiting(item.value)
                    self._awaited.add(run)
            for owner, reason in run.unremoved.values():
                if owner.topology not in inputs.intent:
                    failures[owner.topology][owner] = reason
        # A topology that had items left in the last pass is reported as gone, unless it still has some.
        gone = Outcome(generation=0, verified=True, failures={}, pending={}, gone=True)
        result = {**dict.fromkeys(self._leaving, gone), **outcomes}
        for name, pending in leftovers.items():
            result[name] = replace(result.get(name, gone), verified=False, pending=pending)
        for name, reasons in failures.items():
            outcome = result.get(name, gone)
            result[name] = replace(outcome, verified=False, failures={**reasons, **outcome.failures})
        self._leaving = {*leftovers, *failures}
        return result

    def begins(self) -> None:
        with self._lock:
            self._is_in_pass = True

    def hangs(self) -> None:
        self._release_warnings()

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        self._release_warnings()
        if after.stale:
            return
        drifted = [run for run in self._runs if run.setting.may_have_drifted(before, after, pass_changes)]
        with self._lock:
            for run in drifted:
                run.has_drifted = True
                self._next_comparison = min(self._next_comparison, time.monotonic() + SETTLE_SECONDS)
            has_work = self._next_comparison < math.inf
        if has_work:
            self._scheduler.wake()

    def _schedule(self) -> float | None:
        """Start the settings that have work, and return the seconds until the next one may have some."""
        now = time.monotonic()
        with self._lock:
            is_comparing = now >= self._next_comparison
            if is_comparing:
                self._next_comparison = math.inf
            idle = [(run, run.inputs) for run in self._runs if run.thread is None and run.inputs is not None]
        for run, inputs in idle:
            if now >= run.next_poll:
                run.next_poll = now + run.setting.peek()
            if is_comparing or now >= min(run.next_check, run.next_poll):
                self._start_if_due(run, inputs, now)
        with self._lock:
            times = [min(run.next_check, run.next_poll) for run in self._runs if run.thread is None]
            due = min([self._next_comparison, *times])
        return None if due == math.inf else max(0.0, due - time.monotonic())

    def _start_if_due(self, run: _Run, inputs: SettingInputs, now: float) -> None:
        wanted = _desired(run.setting, inputs)
        with self._lock:
            must_retry = run in self._awaited and run.started_for != _generations(inputs)
            must_apply = wanted != run.started or run.has_drifted or must_retry or now >= run.next_check
            if must_apply or now >= run.next_poll:
                arguments = run, wanted, inputs, must_apply
                thread = threading.Thread(target=self._run, args=arguments, name="host setting", daemon=True)
                thread.start()  # If this fails, the scheduler tries again.
                run.thread = thread
                run.started = wanted
                run.has_drifted = False
                if must_apply:
                    run.started_for = _generations(inputs)

    def _run(self, run: _Run, wanted: _Items, inputs: SettingInputs, must_apply: bool) -> None:
        """Apply a setting, or poll it and apply it if the poll returns no delay. Then record the result."""
        before = run.attempt
        attempt = before
        setting = run.setting
        poll_delay = math.inf
        is_reachable = True
        try:
            if not must_apply:
                poll_delay = setting.poll()
                must_apply = poll_delay == 0
            if must_apply:
                attempt = Attempt(wanted, _converge(setting, wanted, inputs))
                poll_delay = setting.poll()
        except Unreachable as error:
            is_reachable = False
            if not run.failures:
                LOG.warning("cannot update %s: %s", setting.name, error)
        except Exception as error:  # A bug in one setting must not stop the others.
            if not isinstance(error, VswitchctlError | OSError):
                LOG.exception("cannot update %s because of an internal error", setting.name)
            problem = Problem(setting.failure_status, f"cannot update {setting.name}: {error}")
            attempt = Attempt(wanted, dict.fromkeys(wanted or [_WHOLE_SETTING], problem))
        has_new_attempt = attempt is not before
        now = time.monotonic()
        with self._lock:
            if not is_reachable or (has_new_attempt and attempt.problems):
                run.schedule_retry(now)
            elif has_new_attempt:
                run.schedule_check(now, has_items=bool(wanted))
            unremoved_before = run.unremoved
            if has_new_attempt:
                run.unremoved = _find_unremoved(run, attempt)
                run.generations = _generations(inputs)
                run.attempt = attempt
            self._log_new_problems(run)
            run.next_poll = now + poll_delay
            run.thread = None
            if inputs is not run.inputs or run.has_drifted:  # More work may have arrived meanwhile.
                delay = 0 if run in self._awaited else SETTLE_SECONDS
                self._next_comparison = min(self._next_comparison, now + delay)
            affects_status = (run in self._awaited and has_new_attempt) or run.unremoved != unremoved_before
        if affects_status or _owned_problems(attempt, wanted) != _owned_problems(before, before.wanted):
            self._request_pass()
        self._scheduler.wake()

    def _release_warnings(self) -> None:
        with self._lock:
            self._is_in_pass = False
            for run in self._runs:
                self._log_new_problems(run)

    def _log_new_problems(self, run: _Run) -> None:
        """Log the new problems of the last attempt, unless a pass is running. Hold the lock.

        A pass may have deleted the datapath or the device of an item while the setting was working on it.
        Only the inputs from the end of that pass show that the item is obsolete.
        """
        attempt = run.attempt
        if self._is_in_pass or run.inputs is None or attempt.problems == run.logged:
            return
        logged = {problem.reason for problem in run.logged.values()}
        obsolete = attempt.wanted.keys() - _desired(run.setting, run.inputs).keys()
        run.logged = without_keys(attempt.problems, obsolete)
        for key, (status, reason, _) in run.logged.items():
            item = attempt.wanted.get(key)
            if item is not None and item.obstacle:
                continue
            if status != "waiting" and reason not in logged:
                logged.add(reason)
                owner = None if item is None else item.owner
                LOG.warning("%s", reason, extra={} if owner is None else about(owner))


def _find_unremoved(run: _Run, attempt: Attempt) -> dict[Any, _FailedRemoval]:
    """Return the items of earlier attempts that a new attempt has failed to remove."""
    if not run.setting.awaits_removal:
        return {}
    owners = {key: removal.owner for key, removal in run.unremoved.items()}
    for key, item in run.attempt.wanted.items():
        if item.owner is not None:
            owners[key] = item.owner
    unremoved = {}
    for key, owner in owners.items():
        problem = attempt.problems.get(key) or attempt.problems.get(_WHOLE_SETTING)
        if problem and key not in attempt.wanted:
            unremoved[key] = _FailedRemoval(owner, problem.reason)
    return unremoved


def _desired(setting: HostSetting[Any, Any], inputs: SettingInputs) -> _Items:
    """Return the items of a setting. A topology that the compiler has refused may make the setting fail."""
    try:
        return setting.desired(inputs)
    except Exception as error:  # noqa: BLE001  # The error is raised again when the setting runs.
        return _Unknown(error)


class _Unknown(dict[Any, Wanted[Any]]):
    """Stands for the items of a setting whose `desired` has failed. Nothing may be removed in that case."""

    def __init__(self, error: Exception) -> None:
        super().__init__({_WHOLE_SETTING: Wanted(repr(error), owner=None)})
        self.error = error


def _converge(setting: HostSetting[Any, Any], wanted: _Items, inputs: SettingInputs) -> Mapping[Any, Problem]:
    """Apply the items that differ, read them back, and return the problems that remain."""
    if isinstance(wanted, _Unknown):
        raise wanted.error
    values = {key: item.value for key, item in wanted.items()}
    observed = setting.read(values, inputs)
    if observed is None:
        return setting.apply(values, inputs)
    difference = new_or_changed(observed, values)
    # The value None asks the setting to remove a leftover item.
    difference |= dict.fromkeys(observed.keys() - values.keys())
    if not difference:
        return {}
    problems = setting.apply(difference, inputs)
    observed = setting.read(values, inputs) or {}
    missing = {
        key: Problem("waiting", setting.describe_waiting(value))
        for key, value in values.items()
        if observed.get(key) != value
    }
    return {**missing, **problems}


def _generations(inputs: SettingInputs) -> dict[str, int]:
    return {name: stored.generation for name, stored in inputs.intent.items()}


def _unapplied(run: _Run, wanted: _Items, generations: Mapping[str, int]) -> Iterator[tuple[Owner, str]]:
    """Yield the items for which the given generations wait. An edit also gives a failed item a new chance."""
    for key, item in wanted.items():
        if item.owner is None or item.owner.topology not in generations or item.obstacle:
            continue
        problem = run.attempt.problems.get(key)
        topology = item.owner.topology
        has_failed = problem is not None and problem.status == "failed"
        is_edited = run.generations.get(topology) != generations[topology]
        if not run.attempt.covers(key, item) or (has_failed and is_edited):
            yield item.owner, run.setting.describe_waiting(item.value)


def _owned_problems(attempt: Attempt, wanted: _Items) -> list[tuple[Owner, Problem]]:
    """Return the problems of the items that are still wanted and have an owner."""
    problems = []
    for key, item in wanted.items():
        if item.owner is None:
            continue
        problem = item.obstacle or attempt.problems.get(key)
        if problem:
            problems.append((item.owner, problem))
    return problems


def _with_problems(topology: str, outcome: Outcome, problems: Mapping[Owner, Problem]) -> Outcome:
    """Add the problems of a topology's items to its outcome. What the pass says about an owner prevails."""
    topology_problems = {owner: problem for owner, problem in problems.items() if owner.topology == topology}
    if outcome.gone or not topology_problems:
        return outcome
    failures = dict(outcome.failures)
    pending = dict(outcome.pending)
    remarks = dict(outcome.remarks)
    for owner, (status, reason, _) in topology_problems.items():
        if status == "failed":
            failures.setdefault(owner, reason)
        elif status == "waiting":
            if owner not in failures:
                pending.setdefault(owner, reason)
        else:
            remarks.setdefault(owner, Remark(status, reason))
    verified = not failures and not pending
    return replace(
        outcome,
        verified=verified,
        failures=failures,
        pending=pending,
        remarks=remarks,
        lacks_only_settings=outcome.verified and not verified,
    )
