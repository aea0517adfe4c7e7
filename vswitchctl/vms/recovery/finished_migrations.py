"""Seal the migrations that can no longer fail.

A seal is the cluster's own record of a host's handover of a VM. `intent/joined_nics/seals.py` explains its
purpose.
"""

import logging
from collections.abc import Callable, Mapping, Set
from typing import Final

from vswitchctl.errors import ApplyError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import Database
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

SEAL_INTERVAL: Final = scaled(60.0)
"""A handover is sealed when two checks that lie this many seconds apart have both found it."""

SETTLE_INTERVAL: Final = 0.3
"""A released VM is sealed after this many seconds, so that its hosts finish their own writes first."""


class ReleasedVms(DatabaseWorker):
    """Seals a joined VM's move once the former host has deleted its rows, and so declared the move final.

    The worker does nothing unless this host is a member. It sees only the topologies of this host, and leaves
    the others to `FinishedMigrations`.
    """

    def __init__(self, store: IntentDatabase, is_member: Callable[[], bool]) -> None:
        super().__init__("sealing of released VMs", self.seal, SETTLE_INTERVAL)
        self._store = store
        self._is_member = is_member

    def seal(self) -> None:
        if not self._store.connected:
            return
        topologies = self._store.topologies_with_released_vms()
        if topologies and self._is_member():
            for topology in topologies:
                _seal(self._store, topology, old_rows=frozenset())


class FinishedMigrations(Worker):
    """Seals old handovers. The worker does nothing unless this host is a member."""

    def __init__(
        self, local_store: IntentDatabase, site_store: Database, is_member: Callable[[], bool]
    ) -> None:
        super().__init__("sealing of finished migrations", self.seal)
        self._local_store = local_store
        self._site_store = site_store
        self._is_member = is_member
        self._seen: Mapping[str, Set[str]] = {}

    def seal(self) -> float:
        """Seal the handovers that the previous call has seen, and return the seconds until the next call."""
        # `_seen` stays empty if this call fails. The retry comes early, and would seal handovers too soon.
        before = self._seen
        self._seen = {}
        if not (self._local_store.connected and self._is_member()):
            return SEAL_INTERVAL
        open_handovers = self._local_store.open_handovers()
        for topology in sorted(open_handovers.keys() & before.keys()):
            store = self._local_store if topology in self._local_store.read() else self._site_store
            _seal(store, topology, open_handovers[topology] & before[topology])
        self._seen = open_handovers
        return SEAL_INTERVAL


def _seal(store: Database, topology: str, old_rows: Set[str]) -> None:
    try:
        store.seal_handovers(topology, old_rows)
    except ApplyError as error:
        LOG.warning(
            "topology '%s': cannot seal the finished migrations: %s",
            topology,
            error,
            extra={"topology": topology},
        )
