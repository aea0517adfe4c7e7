"""Roll back generations that were not confirmed in time (`apply --confirm`), also after a restart."""

from __future__ import annotations

import logging
from collections.abc import Callable, Collection
from datetime import UTC, datetime, timedelta
from typing import Protocol

from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import Forbidden, NotFound, Outdated, VswitchctlError
from vswitchctl.model.state.intent import Unconfirmed
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.time_scale import scaled
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

LOOK_INTERVAL = 10.0
"""Maximum seconds until rows and clock are read again.

A topology without a part on this host leads to no pass here. The clock may be set, as by NTP after a boot."""

RETRY_INTERVAL = scaled(2.0)
"""Seconds until a roll-back that failed is tried again."""

OTHERS_WAIT = timedelta(seconds=scaled(5.0))
"""Time that other hosts leave to the one where the change was applied: it may be the one that is cut off."""


class Store(Protocol):
    """The intent database."""

    def unconfirmed(self) -> Collection[Unconfirmed]: ...


class UnconfirmedChanges(Worker, Watcher):
    """A `Watcher`: each change of a topology leads to a pass.

    Any host may roll back: one is enough, and the database takes the first.
    """

    def __init__(
        self,
        host: str,
        store: Store,
        roll_back: Callable[[Unconfirmed], object],
        journal: Journal,
    ) -> None:
        """roll_back: raises NotFound or Outdated where it was settled meanwhile."""
        super().__init__("unconfirmed changes", self._look)
        self._host = host
        self._store = store
        self._roll_back = roll_back
        self._journal = journal
        self._settled: frozenset[Unconfirmed] = frozenset()
        self._complaint = ""

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        self.wake()

    def _look(self) -> float:
        """See `Worker`."""
        waiting = frozenset(self._store.unconfirmed())
        self._settled &= waiting
        for one in sorted(waiting - self._settled):
            if self._left(one) <= 0:
                self._expire(one)
        left = [self._left(one) or RETRY_INTERVAL for one in waiting - self._settled]
        return min([LOOK_INTERVAL, *left])

    def _left(self, one: Unconfirmed) -> float:
        """Seconds until this host is to roll back, 0 where it is time."""
        until = one.until if one.host == self._host else one.until + OTHERS_WAIT
        return max(0.0, (until - datetime.now(UTC)).total_seconds())

    def _expire(self, one: Unconfirmed) -> None:
        try:
            self._roll_back(one)
        except (NotFound, Outdated, Forbidden) as error:
            # Settled, or another host's to do: one without a member of the database writes no topology.
            self._settled |= {one}
            LOG.info(
                (
                    "this host skips the automatic rollback of unconfirmed generation %s of topology %s. "
                    "Reason: %s"
                ),
                one.generation,
                one.topology,
                error,
                extra={"topology": one.topology},
            )
            return
        except VswitchctlError as error:
            if str(error) != self._complaint:
                self._complaint = str(error)
                LOG.warning(
                    "cannot roll back topology '%s' yet: %s",
                    one.topology,
                    error,
                    extra={"topology": one.topology},
                )
            return
        self._settled |= {one}
        message = (
            f"generation {one.generation} of topology {one.topology} was not confirmed in time, "
            f"so the topology is rolled back to generation {one.back}"
            if one.back
            else f"generation {one.generation} of topology {one.topology} was not confirmed in time, "
            "so the topology is removed"
        )
        LOG.warning("%s", message, extra={"topology": one.topology})
        event = NewEvent(
            EventKind.CONFIRMATION_EXPIRED,
            message,
            one.topology,
            "",
            {"generation": one.generation, "back": one.back},
        )
        self._journal.record(event)
