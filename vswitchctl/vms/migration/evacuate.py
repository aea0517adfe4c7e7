"""Evacuate (drain) a host by migrating all of its VMs and movable namespaces, a few at a time."""

import threading
from collections.abc import Callable, Generator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from queue import Queue

from vswitchctl.errors import VswitchctlError
from vswitchctl.model.views.vms import (
    EvacuationProgress,
    EvacuationRequest,
    MigrationProgress,
    MigrationRequest,
)

NO_DESTINATION_MESSAGE = (
    "vswitchctl found no allowed destination host that has a bridge for this VM or namespace; choose a "
    "destination with --to HOST"
)

FORCE_REMEDY = "repair what 'vswitchctl status' reports, or accept the risk with --force"


class Evacuation:
    """Migrates all VMs and movable namespaces off a host.

    Call `run` only once. Any thread may call `stop`.
    """

    def __init__(
        self,
        migrate: Callable[[str, MigrationRequest], Generator[MigrationProgress]],
        abort: Callable[[str], None],
        goals: Mapping[str, str],
        request: EvacuationRequest,
        skipped: Mapping[str, Sequence[str]],
    ) -> None:
        """Prepare the evacuation of a host.

        `goals` maps each VM or namespace to its destination host, or to '' if no host is suitable. `skipped`
        says for each of them why hosts were found unfit.
        """
        self._migrate = migrate
        self._abort = abort
        self._destinations = goals
        self._request = request
        self._skipped = skipped
        self._stopping = threading.Event()
        self._progress: Queue[EvacuationProgress | None] = Queue()
        """The progress of all migrations. Each migration adds None when it has ended."""

    def stop(self) -> None:
        """Abort the running migrations, and start no further migrations. This method does not block."""
        self._stopping.set()

    def run(self) -> Generator[EvacuationProgress]:
        """Run the evacuation, and yield the destination, progress and result of each migration.

        Closing the generator aborts the evacuation.
        """
        for guest, to in self._destinations.items():
            skipped = "; ".join(self._skipped[guest])
            warning = f"skipping unfit hosts: {skipped}" if to and skipped else ""
            yield EvacuationProgress(guest=guest, to=to, phase="waiting", warning=warning)
        with ThreadPoolExecutor(self._request.parallel, "evacuation") as threads:
            futures = [threads.submit(self._move, guest, to) for guest, to in self._destinations.items()]
            for future in futures:
                future.add_done_callback(lambda _: self._progress.put(None))
            try:
                # Each round yields progress up to the next None, which marks the end of one migration.
                for _ in futures:
                    yield from iter(self._progress.get, None)
            finally:
                self.stop()
        for future in futures:
            future.result()

    def _move(self, guest: str, to: str) -> None:
        try:
            if not to and self._skipped[guest]:
                reasons = "; ".join(self._skipped[guest])
                self._report_failure(guest, to, f"no destination is fit: {reasons}; {FORCE_REMEDY}")
            elif not to:
                self._report_failure(guest, to, NO_DESTINATION_MESSAGE)
            elif self._stopping.is_set():
                self._report_failure(guest, to, "the evacuation was aborted before this migration started")
            else:
                self._follow(guest, to)
        except VswitchctlError as error:
            self._report_failure(guest, to, str(error))

    def _report_failure(self, guest: str, to: str, reason: str) -> None:
        self._report_progress(guest, to, MigrationProgress(phase="failed", error=reason))

    def _follow(self, guest: str, to: str) -> None:
        request = MigrationRequest(to=to, **self._request.way())
        for step in self._migrate(guest, request):
            self._report_progress(guest, to, step)
            # Repeat the abort request, because it is ignored if the migration has not started yet.
            if self._stopping.is_set() and step.phase != "done":
                self._abort(guest)

    def _report_progress(self, guest: str, to: str, step: MigrationProgress) -> None:
        self._progress.put(EvacuationProgress(guest=guest, to=to, **dict(step)))
