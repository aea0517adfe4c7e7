"""Restore the nftables table that isolates the TAP devices of VMs from Linux bridges.

Many firewall scripts delete the table by running `nft flush ruleset`. The daemon therefore checks the table
after every reconcile pass. The daemon also checks at shutdown, because the table must protect the VMs while
the daemon is stopped.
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
        """After a reconcile pass, recreate the nftables table for TAP isolation if it is missing.

        The table is needed only if TAP devices are attached to Open vSwitch. Do nothing if the pass's result
        is stale, because its list of TAP devices may be outdated.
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
        # Restoring the table fails if the kernel lacks nftables support for bridges.
        # A debug message is enough, because attaching the TAP device already logged a warning.
        except OSError as error:
            LOG.debug(
                (
                    "cannot restore the nftables table that keeps the TAP devices of VMs out of Linux "
                    "bridges: %s"
                ),
                error,
            )
