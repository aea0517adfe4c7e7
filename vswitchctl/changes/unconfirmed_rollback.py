"""Roll back changes from `apply --confirm` that were not confirmed in time, even after a daemon restart."""

import logging
import math
from collections.abc import Callable, Collection, Sequence
from pathlib import Path
from typing import Protocol

from vswitchctl.changes.rollback_deadlines import RollbackDeadlines
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import Forbidden, NotFound, Outdated, VswitchctlError
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.model.views.interruptions import InterruptionView
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.boot_clock import since_boot
from vswitchctl.runtime.plurals import counted
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

LOOK_INTERVAL = 10.0
"""The maximum number of seconds between checks for changes that were not confirmed in time.

Polling is needed because a change that affects only other hosts does not wake this worker.
"""

RETRY_INTERVAL = scaled(2.0)
"""A failed rollback is retried after this many seconds."""

OTHER_HOSTS_DELAY = scaled(5.0)
"""The extra seconds that a host waits before rolling back another host's unconfirmed change.

Normally, the host that made the change rolls it back. The other hosts step in if that host has lost its
connection.
"""

CATCH_UP_SECONDS = scaled(2.0)
"""A member serves its old rows as soon as it sees a leader, and has the rest within this many seconds."""

MAX_NAMED_INTERRUPTIONS = 20
"""The event of a rollback names this many interruptions, and counts the others."""


class Store(Protocol):
    """The intent database."""

    @property
    def loaded(self) -> bool: ...

    def unconfirmed(self) -> Collection[Unconfirmed]: ...


class UnconfirmedChanges(DatabaseWorker):
    """A background worker that rolls back changes whose confirmation deadline has passed.

    Any host may attempt the rollback, and the database accepts the first attempt.
    """

    def __init__(
        self,
        host: str,
        store: Store,
        roll_back: Callable[[Unconfirmed], object],
        find_interruptions: Callable[[Unconfirmed], Sequence[InterruptionView]],
        journal: Journal,
        run_dir: Path,
    ) -> None:
        """Create the worker, which calls `roll_back` for each expired change.

        `roll_back` must raise NotFound or Outdated if the change has already been confirmed or replaced.
        `find_interruptions` is called just before it, and must return within a few seconds.
        """
        super().__init__("unconfirmed changes", self._look)
        self._host = host
        self._store = store
        self._roll_back = roll_back
        self._find_interruptions = find_interruptions
        self._journal = journal
        self._deadlines = RollbackDeadlines(host, run_dir)
        self._handled: frozenset[Unconfirmed] = frozenset()
        self._last_error = ""
        self._started_at = since_boot()
        self._caught_up_at = math.inf
        self._is_catching_up = True

    def _look(self) -> float:
        """Roll back the expired changes, and return the number of seconds until the next check."""
        now = since_boot()
        if self._store.loaded:
            self._caught_up_at = min(self._caught_up_at, now + CATCH_UP_SECONDS)
        waiting = frozenset(self._store.unconfirmed())
        deadlines = self._deadlines.follow(waiting, is_catching_up=self._is_catching_up)
        self._is_catching_up = now < self._caught_up_at
        self._handled &= waiting
        for change in sorted(waiting - self._handled):
            if self._seconds_until_rollback(change, deadlines[change]) <= 0:
                self._expire(change, is_overdue=deadlines[change] < self._started_at)
        # A change that is due but not handled has failed to roll back, so it is retried after a pause.
        delays = [
            self._seconds_until_rollback(change, deadlines[change]) or RETRY_INTERVAL
            for change in waiting - self._handled
        ]
        if self._is_catching_up:
            delays.append(CATCH_UP_SECONDS)
        return min([LOOK_INTERVAL, *delays])

    def _seconds_until_rollback(self, change: Unconfirmed, deadline: float) -> float:
        """Return the seconds until this host must roll back a change, or 0 if the rollback is due."""
        delay = 0.0 if change.host == self._host else OTHER_HOSTS_DELAY
        return max(0.0, deadline + delay - since_boot())

    def _read_interruptions(self, change: Unconfirmed) -> list[str]:
        try:
            return [interruption.message for interruption in self._find_interruptions(change)]
        except Exception:  # Even a defect in the plan must not keep a harmful change in effect.
            name = change.topology
            LOG.exception("cannot plan the rollback of topology '%s'", name, extra={"topology": name})
            return ["may cut any traffic, because its plan has failed"]

    def _expire(self, change: Unconfirmed, *, is_overdue: bool) -> None:
        # After a boot, the host would put an overdue change into effect while it waits for the plan.
        interruptions = [] if is_overdue else self._read_interruptions(change)
        try:
            self._roll_back(change)
        except (NotFound, Outdated, Forbidden) as error:
            # Skip the rollback if the change has already been confirmed or replaced.
            # A host outside the database cluster also skips the rollback, as it cannot write topologies.
            self._handled |= {change}
            LOG.info(
                (
                    "this host skips the automatic rollback of unconfirmed generation %s of topology %s. "
                    "Reason: %s"
                ),
                change.generation,
                change.topology,
                error,
                extra={"topology": change.topology},
            )
            return
        except VswitchctlError as error:
            if str(error) != self._last_error:
                self._last_error = str(error)
                LOG.warning(
                    "cannot roll back topology '%s' yet: %s",
                    change.topology,
                    error,
                    extra={"topology": change.topology},
                )
            return
        self._handled |= {change}
        outcome = f"rolled back to generation {change.back}" if change.back else "removed"
        message = (
            f"generation {change.generation} of topology {change.topology} was not confirmed in time, "
            f"so the topology is {outcome}"
        )
        if is_overdue:
            message += ". The time had run out before this host's daemon started"
        if interruptions:
            message += f". The rollback {_join_interruptions(interruptions)}"
        LOG.warning("%s", message, extra={"topology": change.topology})
        event = NewEvent(
            EventKind.CONFIRMATION_EXPIRED,
            message,
            change.topology,
            "",
            {"generation": change.generation, "back": change.back, "interruptions": len(interruptions)},
        )
        self._journal.record(event)


def _join_interruptions(messages: Sequence[str]) -> str:
    text = "; ".join(messages[:MAX_NAMED_INTERRUPTIONS])
    omitted = len(messages) - MAX_NAMED_INTERRUPTIONS
    return f"{text}; and causes {counted(omitted, 'more interruption')}" if omitted > 0 else text
