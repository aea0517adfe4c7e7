"""Record in a file which processes, such as ovs-vswitchd, recently had to be restarted.

The supervisor process writes the file. The vswitchctl daemon and `vswitchctl doctor` read it.
"""

import logging
import threading
import time
from pathlib import Path
from typing import Any, Final

from vswitchctl.drivers.saved_model import PlainSavedModel
from vswitchctl.model.state.restarts import Restart

LOG = logging.getLogger(__name__)

MAX_RECORDED_RESTARTS: Final = 100
"""The restart log holds at most this many entries. The oldest entries are dropped."""


class RestartLog:
    """Reads and writes the restart log.

    The class is thread-safe, but only one process may write at a time.
    """

    def __init__(self, run_dir: Path) -> None:
        self.file = run_dir / "restarts.json"
        self._saved = PlainSavedModel(self.file, _parse_restarts, "the earlier restarts are not reported")
        self._lock = threading.Lock()

    def add(self, process: str, log: Path | str, failure: str = "") -> None:
        """Record the restart of a process. `log` is the location of that process's own log.

        A write error is only logged, so that it does not prevent a server from starting.
        """
        with self._lock:
            restarts = self.read()[-(MAX_RECORDED_RESTARTS - 1) :]  # Leave room for the new entry.
            number = restarts[-1].number + 1 if restarts else 1
            restarts = (*restarts, Restart(number, time.time(), process, str(log), failure))
            try:
                self._saved.store(restarts)
            except OSError as error:
                LOG.warning("cannot write the restart log %s: %s", self.file, error)

    def read(self) -> tuple[Restart, ...]:
        """Return the recorded restarts, oldest first.

        The result is empty if the file is unreadable or has the format of another version.
        """
        return self._saved.read() or ()


def _parse_restarts(rows: list[Any]) -> tuple[Restart, ...]:
    return tuple(Restart(*fields) for fields in rows)
