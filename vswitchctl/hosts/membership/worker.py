"""Run the agent in the daemon of every host, and the service and the coordinator on the members."""

import logging
import math
import threading
import time
from contextlib import suppress
from typing import Final, NamedTuple

from vswitchctl.cluster.database.records import ClusterRecord
from vswitchctl.errors import UserError, VswitchctlError
from vswitchctl.hosts.membership.agent import Agent
from vswitchctl.hosts.membership.announcer import Announcer
from vswitchctl.hosts.membership.coordinator import Coordinator
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.server import MembershipServer
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings

LOG = logging.getLogger(__name__)

WATCH_INTERVAL: Final = 1.0
"""At this interval, the worker checks whether the daemon's copy of the cluster record has changed."""

RENEWAL_INTERVAL: Final = 3600.0
"""If nothing changes, the worker contacts a member at this interval."""

MIN_RETRY_INTERVAL = 0.1
MAX_RETRY_INTERVAL = 5.0

MIN_CLOCK_STEP: Final = 60.0
"""If the clock is set by at least this many seconds, the worker checks the certificates again."""

REPORT_TIMEOUT: Final = scaled(20.0)
"""A failure is reported only after it has lasted this many seconds.

Short failures are normal while the members restart or elect a leader.
"""


class _Observation(NamedTuple):
    """The worker watches these values, and contacts a member again if any of them changes."""

    record_text: str
    is_connected: bool
    hints_stamp: int


class MembershipWorker(Worker):
    def __init__(self, settings: Settings, database: IntentDatabase) -> None:
        super().__init__("manage the cluster membership", self._watch)
        self._settings = settings
        self._database = database
        self._credentials = Credentials(settings.pki_dir)
        self._role = DatabaseRole(settings)
        self._stopping = threading.Event()
        self._roster_changed = threading.Event()
        self._agent = Agent(settings, self._stopping.is_set)
        self._coordinator = Coordinator(settings)
        self._announcer = Announcer(settings)
        self._server: MembershipServer | None = None
        self._observed = _Observation(record_text="", is_connected=False, hints_stamp=0)
        self._is_synced = False
        self._next_attempt_at = 0.0
        self._retry_interval = 0.0
        self._failing_since = math.inf
        self._problem = ""
        self._clock_offset = time.time() - time.monotonic()

    def problems(self) -> tuple[str, ...]:
        return (self._problem,) if self._problem else ()

    def start(self) -> None:
        # Listen before the daemon reports that it is ready. If listening fails, the worker thread tries again
        # and reports the error.
        with suppress(UserError):
            self._update_server()
        super().start()

    def close(self) -> None:
        self._stopping.set()
        super().close()
        self._announcer.close()
        if self._server is not None:
            self._server.close()

    def _watch(self) -> float:
        # Do not treat a download as a lost connection. All hosts download a new topology at the same time,
        # so they would all contact the cluster members while those members are already busy.
        was_connected = self._observed.is_connected
        is_connected = self._database.connected or (was_connected and self._database.is_downloading)
        observed = _Observation(
            self._database.cluster_record(),
            is_connected,
            self._credentials.known_members.hints_stamp(),
        )
        # The interval is RENEWAL_INTERVAL only if the last attempt has left no work.
        is_renewal_due = (
            self._retry_interval == RENEWAL_INTERVAL and time.monotonic() >= self._next_attempt_at
        )
        if observed != self._observed or is_renewal_due or self._was_clock_set():
            self._observed = observed
            self._is_synced = False
            self._next_attempt_at = self._retry_interval = 0.0
        if self._roster_changed.is_set() and self._is_synced:
            self._next_attempt_at = self._retry_interval = 0.0
        if time.monotonic() >= self._next_attempt_at:
            self._roster_changed.clear()
            backoff = min(max(2 * self._retry_interval, MIN_RETRY_INTERVAL), MAX_RETRY_INTERVAL)
            self._retry_interval = RENEWAL_INTERVAL if self._attempt() else backoff
            self._next_attempt_at = time.monotonic() + self._retry_interval
        return min(WATCH_INTERVAL, max(0.0, self._next_attempt_at - time.monotonic()))

    def _was_clock_set(self) -> bool:
        previous = self._clock_offset
        self._clock_offset = time.time() - time.monotonic()
        return abs(self._clock_offset - previous) >= MIN_CLOCK_STEP

    def _attempt(self) -> bool:
        """Do the pending work, report a lasting failure, and return whether the work is done."""
        wrong_address = ""
        try:
            saved = self._credentials.saved_record()
            exclusion = self._describe_exclusion(saved)
            self._update_server()
            is_done = bool(exclusion) or self._role.is_standalone
            if not is_done:
                try:
                    is_done = self._follow_cluster(saved)
                finally:
                    wrong_address = self._agent.describe_wrong_address()
        except (VswitchctlError, OSError) as error:
            self._failing_since = min(self._failing_since, time.monotonic())
            if wrong_address:
                self._report(wrong_address)
            elif time.monotonic() - self._failing_since > REPORT_TIMEOUT:
                self._report(f"cannot update this host's certificates or its role in the cluster: {error}")
            return False
        self._failing_since = math.inf
        self._report(exclusion or wrong_address)
        return is_done

    def _follow_cluster(self, saved: ClusterRecord | None) -> bool:
        """Synchronize with the newest known cluster record, and return whether no work remains."""
        text, is_connected, _ = self._observed
        in_database = ClusterRecord.model_validate_json(text) if text else None
        records = filter(None, (saved, in_database))
        cluster = max(records, key=lambda record: record.revision, default=None)
        if cluster is None:
            return True  # The operator has not run `cluster init`.
        if not self._is_synced:
            # A disconnected host repeats its request, because it may have missed a CA rotation or the
            # promotion of a new member.
            self._is_synced = self._agent.sync(cluster, may_register=is_connected) and is_connected
            self._update_server()
        if self._credentials.removal_mark.exists():
            return False  # The next attempt reports the removal.
        if not self._is_synced:
            return False
        is_member = self._server is not None
        return self._do_member_work() if is_member else True

    def _do_member_work(self) -> bool:
        """Do the work of a member, and return whether none remains."""
        is_announced = self._announcer.run(RosterStore(self._settings).read())
        return self._coordinator.run() and is_announced

    def _describe_exclusion(self, saved: ClusterRecord | None) -> str:
        if self._credentials.removal_mark.exists():
            return (
                "this host was removed from the cluster, so its networks receive no changes; to join again, "
                f"run on a member: vswitchctl cluster invite {self._settings.host}"
            )
        if saved and self._role.is_standalone and saved.members.keys() - {self._settings.host}:
            return (
                "this host has the keys of a cluster, but uses a standalone database; remove the host with "
                "'vswitchctl cluster remove' on a member, and invite it again. If the cluster no longer "
                f"exists, delete the directory {self._credentials.directory} and restart the daemon"
            )
        return ""

    def _update_server(self) -> None:
        should_serve = self._role.is_member and self._credentials.identity_file.exists()
        if should_serve and self._server is None:
            address = configured_location(self._settings).service
            store = RosterStore(self._settings)
            self._server = MembershipServer(address, store, self._credentials, self._on_report)
        elif self._server is not None and not should_serve:
            self._server.close()
            self._server = None

    def _on_report(self) -> None:
        self._roster_changed.set()
        self.wake()

    def _report(self, problem: str) -> None:
        if problem and problem != self._problem:
            LOG.warning("%s", problem)
        self._problem = problem
