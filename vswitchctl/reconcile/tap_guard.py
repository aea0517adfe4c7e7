"""Restore the nftables table that isolates the TAP devices of VMs from Linux bridges.

Many firewall scripts delete the table by running `nft flush ruleset`. The daemon therefore checks the table
after every reconcile pass. The daemon also checks at shutdown, because the table must protect the VMs while
the daemon is stopped.
"""

import logging
from collections.abc import Callable

from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher

LOG = logging.getLogger(__name__)


def has_plugged_taps(done: Pass) -> bool:
    return done.netlink is not None and any(not tap.master for tap in done.netlink.owned.taps.values())


class TapGuard(Watcher):
    """Checks after each reconcile pass that the nftables table for isolating TAP devices exists."""

    def __init__(self, guard: Callable[[], bool]) -> None:
        """Store the callback `guard`, which must create the nftables table for TAP isolation if needed.

        The callback returns True if the table was missing. It may raise OSError.
        """
        self._guard = guard
        self._plugged = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Restore the nftables table after a reconcile pass, if any TAP device needs the table.

        If the pass could not read the host's devices, assume that the TAP devices have not changed.
        """
        if not after.stale and after.netlink is not None:
            self._plugged = has_plugged_taps(after)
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
        # Creating the nftables table fails if the kernel does not support nftables for bridges.
        # Log the failure at debug level, because a warning was logged when the TAP device was attached.
        except OSError as error:
            LOG.debug(
                (
                    "cannot restore the nftables table that keeps the TAP devices of VMs out of Linux "
                    "bridges: %s"
                ),
                error,
            )
