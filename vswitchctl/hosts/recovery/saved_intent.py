"""Save this host's topologies to its disk, and restore them if the database does not reply after a start."""

import logging
import time
from collections.abc import Callable
from datetime import datetime
from pathlib import Path
from typing import Final, NamedTuple

from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.copies.saved_rows import RowFile
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Fact
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

FILE_NAME: Final = "intent.db.saved"
"""This name starts with the name of the database file, so that a purge deletes both files."""

DATABASE_TIMEOUT: Final = scaled(10.0)
"""After its start, the daemon waits this many seconds for the database before it uses the saved topologies.

The wait is long enough for a Raft election, so that a host does not apply outdated ACLs after a normal
reboot.
"""

SAVE_INTERVAL: Final = 0.5
"""A change is saved after this many seconds, so that the disk does not delay the change itself."""

RETRY_INTERVAL: Final = 5.0


class SavedState(NamedTuple):
    """The state of the file with the saved topologies.

    If the host uses restored topologies, `restored_from` is the time at which they were saved. `error`
    explains why the file cannot be read or written.
    """

    restored_from: datetime | None = None
    error: str = ""


SAVED_STATE: Final = Fact("the topologies on this host's disk", SavedState())


class SavedIntent(Worker):
    """Keeps the file with this host's topologies up to date, and restores the topologies from the file."""

    def __init__(
        self, store: IntentDatabase, loop: LoopHandle, state_dir: Path, before_restore: Callable[[], None]
    ) -> None:
        super().__init__("saving of the topologies", self._save_or_restore, SAVE_INTERVAL)
        self._store = store
        self._loop = loop
        self._file = RowFile(state_dir / FILE_NAME)
        self._before_restore = before_restore
        self._restore_time = time.monotonic() + DATABASE_TIMEOUT
        self._state = SavedState()
        store.watch_unsaved(self.wake)

    def close(self) -> None:
        """Stop the worker, and save the latest changes."""
        super().close()
        if self._store.connected:
            self._save_or_restore()

    def _save_or_restore(self) -> float | None:
        delay = None
        try:
            if self._store.loaded:
                self._save()
            elif self._state.restored_from is None:
                delay = self._restore()
        except VswitchctlError as error:
            if str(error) != self._state.error:
                LOG.warning("this host cannot boot without the intent database: %s", error)
            self._state = SavedState(error=str(error))
            delay = RETRY_INTERVAL
        self._loop.submit(SAVED_STATE, self._state)
        return delay

    def _save(self) -> None:
        if self._state.restored_from is not None:
            LOG.warning("the intent database has replied, and its topologies replace the saved topologies")
        if self._store.followed:
            self._store.save(self._file)
        else:  # A standalone database is on this host's disk already.
            self._file.delete()
        self._state = SavedState()

    def _restore(self) -> float | None:
        if not self._file.path.exists():
            return None
        delay = self._restore_time - time.monotonic()
        if delay > 0:
            return delay
        saved_at = self._file.saved_at()
        self._before_restore()
        if not self._store.restore(self._file):
            return RETRY_INTERVAL
        self._state = SavedState(saved_at)
        LOG.warning("restored the saved topologies: %s", describe_restored(self._loop.host, saved_at))
        return None


def describe_restored(host: str, saved_at: datetime) -> str:
    return (
        f"host {host} has not reached the intent database since its daemon started, and uses the topologies "
        f"that it saved at {saved_at:%Y-%m-%d %H:%M:%S} UTC. Its networks and their ACLs may be out of date"
    )
