"""Distinguish a bond that is still negotiating LACP from a bond whose switch does not negotiate."""

from __future__ import annotations

import threading
import time
from collections.abc import Mapping
from math import inf
from typing import Final

from vswitchctl.model.state.bond import BondState
from vswitchctl.model.state.resources import PortKey
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.time_scale import scaled

NEGOTIATION_TIMEOUT: Final = scaled(4.0)
"""A member has this many seconds to find its partner. The short timeout of IEEE 802.1AX is 3 seconds."""


class LacpNegotiations(Watcher):
    """Records when the link of each bond member came up. Every such change starts a reconcile pass."""

    def __init__(self, loop: LoopHandle) -> None:
        self._loop = loop
        self._lock = threading.Lock()
        self._up_since: dict[tuple[PortKey, str], float] = {}

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        remote_loops = () if self._loop.remote is None else self._loop.remote.loops()
        passes = (after, *(loop.snapshot().last_pass for loop in remote_loops))
        self.record({key: bond for done in passes if done.ovs for key, bond in done.ovs.bonds.items()})

    def record(self, bonds: Mapping[PortKey, BondState]) -> None:
        """Record the state of all bonds.

        A member that has already had an LACP partner no longer counts as negotiating.
        """
        now = time.monotonic()
        with self._lock:
            self._up_since = {
                (key, member.name): -inf if member.partner else self._up_since.get((key, member.name), now)
                for key, bond in bonds.items()
                for member in bond.members
                if member.up and member.partner is not None
            }

    def is_negotiating(self, bond: PortKey, member: str) -> bool:
        """Check whether a member without a partner has come up only recently."""
        with self._lock:
            return time.monotonic() < self._up_since.get((bond, member), inf) + NEGOTIATION_TIMEOUT
