"""Log file of the last restarts of servers, written by the supervisor and read by the daemon and `doctor`."""

from __future__ import annotations

import json
import logging
import threading
import time
from pathlib import Path
from typing import Final

from vswitchctl.model.state.restarts import Restart
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

KEPT: Final = 100
"""Maximum number of restarts in the file; the oldest are dropped."""


class RestartLog:
    """Written by one process at a time. Thread-safe."""

    def __init__(self, run_dir: Path) -> None:
        self.file = run_dir / "restarts.json"
        self._lock = threading.Lock()

    def add(self, process: str, log: Path | str, failure: str = "") -> None:
        """Record a restart. log: where the process says more.

        A write error is only logged, so that it does not prevent a server's start.
        """
        with self._lock:
            restarts = self.read()[-KEPT + 1 :]
            number = restarts[-1].number + 1 if restarts else 1
            restarts = (*restarts, Restart(number, time.time(), process, str(log), failure))
            try:
                write_private(self.file, json.dumps(restarts).encode())
            except OSError as error:
                LOG.warning("cannot write the restart log %s: %s", self.file, error)

    def read(self) -> tuple[Restart, ...]:
        """The restarts, oldest first; none if the file is unreadable, or of another version."""
        try:
            return tuple(Restart(*fields) for fields in json.loads(self.file.read_bytes()))
        except (OSError, TypeError, ValueError):
            return ()
