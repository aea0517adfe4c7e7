"""Let ACLs and NAT on the userspace datapath pass the fragments of a path with a small MTU.

ovs-vswitchd forgets the setting when it ends, and with the datapath's last bridge.
"""

from __future__ import annotations

import logging
from collections.abc import Callable

from vswitchctl.drivers.conntrack.fragments import allow_small_fragments
from vswitchctl.errors import UserError
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.reused_zones import bridge_of_each
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

CHECK_INTERVAL = 10.0
"""Seconds: an ovs-vswitchd that is restarted with its flows, as ovs-ctl does it, causes no change."""


class SmallFragments(Worker, Watcher):
    """Keeps the setting while conntrack zones are in use. Thread-safe."""

    def __init__(self, loop: LoopHandle, appctl: Callable[..., str]) -> None:
        super().__init__("small fragments", self._look)
        self._loop = loop
        self._appctl = appctl
        self._was_needed = False

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Look after a bridge has got all of its flows, and after the first ACL."""
        was_needed, self._was_needed = self._was_needed, self._is_needed(after)
        if self._was_needed and (pass_changes.flows or not was_needed):
            self.wake()

    def _is_needed(self, done: Pass) -> bool:
        return bool(self._loop.snapshot().zone_users) and "netdev" in bridge_of_each(done.desired.ovs.bridges)

    def _look(self) -> float | None:
        """Raises Unreachable to be retried."""
        last = self._loop.snapshot().last_pass
        if not self._is_needed(last):
            return None
        try:
            allow_small_fragments(self._appctl)
        except UserError as error:  # its first bridge is not made yet, or its last one is gone
            about = {"bridge": bridge_of_each(last.desired.ovs.bridges)["netdev"]}
            LOG.debug(
                "cannot lower the minimum IP fragment size of the userspace datapath: %s", error, extra=about
            )
        return CHECK_INTERVAL
