"""Lower the minimum IP fragment size of the userspace datapath, so that ACLs and NAT work with small MTUs.

ovs-vswitchd loses this setting when it exits, and when the last bridge of the datapath is deleted.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from vswitchctl.drivers.conntrack.fragments import allow_small_fragments
from vswitchctl.errors import UserError
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_by_datapath
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

CHECK_INTERVAL = 10.0
"""The interval in seconds at which conntrack's minimum fragment size is set again.

ovs-vswitchd loses the setting when it restarts, and vswitchctl does not notice every restart.
"""


class SmallFragments(Worker, Watcher):
    """A thread-safe worker that configures userspace conntrack to accept small IP fragments."""

    def __init__(self, loop: LoopHandle, appctl: Callable[..., str]) -> None:
        super().__init__("small fragments", self._look)
        self._loop = loop
        self._appctl = appctl
        self._was_needed = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker when a topology starts to use conntrack, or after a full update of the flows."""
        was_needed, self._was_needed = self._was_needed, self._is_needed(after)
        if self._was_needed and (pass_changes.flows or not was_needed):
            self.wake()

    def _is_needed(self, done: Pass) -> bool:
        return bool(self._loop.snapshot().holders.zones) and "netdev" in bridge_by_datapath(
            done.desired.ovs.bridges
        )

    def _look(self) -> float | None:
        """Lower the minimum fragment size if needed, and return the seconds until the next run.

        The worker tries again if this method raises Unreachable.
        """
        last_pass = self._loop.snapshot().last_pass
        if not self._is_needed(last_pass):
            return None
        try:
            allow_small_fragments(self._appctl)
        except UserError as error:  # The datapath is missing if its first bridge does not exist yet.
            log_context = {"bridge": bridge_by_datapath(last_pass.desired.ovs.bridges)["netdev"]}
            LOG.debug(
                "cannot lower the minimum IP fragment size of the userspace datapath: %s",
                error,
                extra=log_context,
            )
        return CHECK_INTERVAL
