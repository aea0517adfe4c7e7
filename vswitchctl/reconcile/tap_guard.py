"""Restores the nftables table that keeps plugged TAPs out of Linux bridges, where it was deleted.

`nft flush ruleset`, with which many firewall scripts begin, deletes it like all others. It is needed while
the daemon is away, so it is looked for after each pass, the first included, and when the daemon ends.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher

LOG = logging.getLogger(__name__)


class TapGuard(Watcher):
    """A watcher of the loop."""

    def __init__(self, guard: Callable[[], bool]) -> None:
        """guard: creates the table if it is missing, and returns whether it was. Raises OSError."""
        self._guard = guard
        self._plugged = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`. A stale pass does not know whether TAPs are plugged any more."""
        taps = {} if after.stale or after.netlink is None else after.netlink.owned.taps
        self._plugged = any(not tap.master for tap in taps.values())
        self.restore()

    def restore(self) -> None:
        """Create the table again if it is missing, and TAPs were plugged after the last pass."""
        if not self._plugged:
            return
        try:
            if self._guard():
                LOG.warning(
                    "the nftables table 'bridge vswitchctl' was deleted, and the daemon restored it. "
                    "While the daemon is stopped, this table isolates the TAP devices of VMs from "
                    "Linux bridges"
                )
        except OSError as error:  # as where the kernel has no nftables for bridges: plugging a TAP warned
            LOG.debug(
                (
                    "cannot restore the nftables table that keeps the TAP devices of VMs out of Linux "
                    "bridges: %s"
                ),
                error,
            )
