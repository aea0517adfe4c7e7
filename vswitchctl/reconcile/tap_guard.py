"""Restore the nftables table that isolates the TAP devices of VMs from Linux bridges.

Many firewall scripts begin with `nft flush ruleset`, which also deletes this table. The table is needed while
the daemon is stopped, so the daemon checks the table after every reconcile pass and at shutdown.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher

LOG = logging.getLogger(__name__)


class TapGuard(Watcher):
    """Checks after each reconcile pass that the nftables table for isolating TAP devices exists."""

    def __init__(self, guard: Callable[[], bool]) -> None:
        """Store the function `guard`, which creates the nftables table if the table is missing.

        `guard` returns whether it created the table, and may raise OSError.
        """
        self._guard = guard
        self._plugged = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """After a reconcile pass, restore the nftables table that isolates TAP devices.

        The table is restored only if TAP devices are attached to Open vSwitch. If the result of the pass is
        stale, nothing is restored, because the list of TAP devices may be outdated.
        """
        taps = {} if after.stale or after.netlink is None else after.netlink.owned.taps
        self._plugged = any(not tap.master for tap in taps.values())
        self.restore()

    def restore(self) -> None:
        """Recreate the nftables table if it is missing and TAP devices are attached to Open vSwitch."""
        if not self._plugged:
            return
        try:
            if self._guard():
                LOG.warning(
                    "the nftables table 'bridge vswitchctl' was deleted, and the daemon restored it. "
                    "While the daemon is stopped, this table isolates the TAP devices of VMs from "
                    "Linux bridges"
                )
        # The kernel may lack nftables support for bridges.
        # A warning about missing nftables support was already logged when the TAP device was attached.
        except OSError as error:
            LOG.debug(
                (
                    "cannot restore the nftables table that keeps the TAP devices of VMs out of Linux "
                    "bridges: %s"
                ),
                error,
            )
