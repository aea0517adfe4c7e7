"""Check the local database server periodically for faults such as a full disk, and repair what it left."""

from collections.abc import Callable
from contextlib import suppress

from vswitchctl.cluster.database.faults import find_local_faults
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.model.views.database import FAILED, ClusterView
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

CHECK_INTERVAL = scaled(30.0)
"""The database server is checked at this interval. Each check reads the whole Raft log."""

RETRY_INTERVAL = scaled(3.0)
"""If the database server does not reply, it is checked again after this many seconds."""


REPLY_TIMEOUT = scaled(3.0)
"""The database server must reply to a health check within this many seconds.

Waiting for the reply can delay the daemon's shutdown.
"""


class LocalMemberMonitor(Worker):
    """Checks and maintains this host's database server in the background.

    This class is thread-safe. The method `problems` never waits for the server or its disk.
    """

    def __init__(self, member: Cluster, repair: Callable[[], None] = lambda: None) -> None:
        """Create the monitor. It calls `repair` if the log is damaged or the server has failed."""
        super().__init__("check the database server of this host", self.look)
        self._member = member
        self._repair = repair
        self._problems: tuple[str, ...] = ()

    def problems(self) -> tuple[str, ...]:
        """Return a message for each fault that the last check of the database server found."""
        return self._problems

    def look(self) -> float:
        """Check the database server once, and return the seconds until the next check."""
        self._problems, delay = self._check()
        return delay

    def _check(self) -> tuple[tuple[str, ...], float]:
        try:
            # This host may join the cluster at any time, so do not cache whether it has a database.
            if not self._member.here:
                return (), CHECK_INTERVAL
            view = self._status()
            faults = tuple(fault.reason for fault in find_local_faults(view))
            return faults, self._member.maintain(view) or CHECK_INTERVAL
        except VswitchctlError as error:
            return (error.message,), RETRY_INTERVAL
        except OSError as error:  # Retry later, because the database file may be missing only briefly.
            return (f"cannot read the database file of this host: {error}",), RETRY_INTERVAL

    def _status(self) -> ClusterView:
        with suppress(UserError):
            view = self._member.status()
            if not view.damage and view.state != FAILED:
                return view
        self._repair()
        return self._member.status()
