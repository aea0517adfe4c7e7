"""Note what this member has stored and where the others are, so that it can survive a damaged log.

A follower acknowledges the changes of all hosts, although its daemon replicates only some. The notes are
therefore renewed whenever the file changes, which it does not on an idle site.
"""

import logging
import time
from contextlib import suppress
from typing import Final

from vswitchctl.cluster.database.own_member import REPLY_TIMEOUT
from vswitchctl.cluster.database.status_text import parse_status
from vswitchctl.drivers.folder_watch import FolderWatch
from vswitchctl.drivers.inotify import IN_CREATE, IN_MODIFY, IN_MOVED_TO
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.drivers.processes.rejoin import Membership
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

SETTLE_SECONDS: Final = 0.05
"""The writes of this many seconds share one note, so that its sync does not delay a change."""

MEMBERSHIP_DELAY: Final = 1.0
"""Few writes change the members, so the server is asked for them only when a change is over."""


class LogWatch(Worker):
    """Renews the mark of the Raft log, and the saved addresses of the members."""

    def __init__(self, settings: Settings) -> None:
        super().__init__("note the state of the Raft log", self._note, SETTLE_SECONDS)
        self._server = IntentServer(settings, REPLY_TIMEOUT)
        self._membership_due: float | None = 0.0
        self._is_written = True
        self._is_replaced = True
        # A watch for the writes to all files would wake up for each page of the saved topologies.
        self._watch = FolderWatch(settings.state_dir, IN_CREATE | IN_MOVED_TO, self._notice)

    def close(self) -> None:
        super().close()
        self._watch.close()

    def _notice(self, file: str) -> None:
        if file == self._server.file.name:
            self._is_replaced = True
        elif file:
            return
        self._is_written = True
        self.wake()

    def _note(self) -> float | None:
        if self._is_replaced:
            self._is_replaced = False
            with suppress(FileNotFoundError):
                self._watch.add_file(self._server.file, IN_MODIFY)
        if self._is_written:
            self._is_written = False
            if not self._server.clustered or self._server.daemon.pid is None:
                return None
            self._server.mark.renew_durably()
        now = time.monotonic()
        if self._membership_due is None:
            self._membership_due = now + MEMBERSHIP_DELAY
        if now < self._membership_due:
            return self._membership_due - now
        self._membership_due = None
        # The member's monitor reports a server that does not reply, and its next write repeats this step.
        with suppress(Unreachable, UserError):
            self._save_membership()
        return None

    def _save_membership(self) -> None:
        status = parse_status(self._server.command("cluster/status", DATABASE))
        own = [member.address for member in status.members if member.here]
        if not own:  # The server is joining or leaving.
            return
        others = {member.address for member in status.members} - set(own)
        membership = Membership(status.cluster, own[0], tuple(sorted(others)))
        file = self._server.rejoin.membership
        try:
            if membership != file.read():
                file.store(membership)
        except OSError as error:
            LOG.warning("cannot save the addresses of the members in %s: %s", file.path, error)
