"""Let concurrent callers share one flow dump of a bridge."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future

from vswitchctl.drivers.openflow.observed import FlowDump


class SharedFlowReader:
    """Reads the flows of a bridge, and lets concurrent callers share one flow dump.

    The callback `moment` returns the current version of the switch's state. Callers share a dump only if they
    see the same version.
    """

    def __init__(self, read: Callable[[str], FlowDump], moment: Callable[[], Hashable]) -> None:
        self._read = read
        self._moment = moment
        self._lock = threading.Lock()
        self._running_dumps: dict[str, tuple[Hashable, Future[FlowDump]]] = {}

    def __call__(self, bridge: str) -> FlowDump:
        """Return the flows of a bridge. If the dump fails, raise its exception."""
        moment = self._moment()
        with self._lock:
            running_dump = self._running_dumps.get(bridge)
            if running_dump is not None and running_dump[0] == moment:
                new_dump = None
            else:
                new_dump = running_dump = moment, Future[FlowDump]()
                self._running_dumps[bridge] = new_dump
        if new_dump is not None:
            self._run_dump(bridge, new_dump)
        return running_dump[1].result()

    def _run_dump(self, bridge: str, entry: tuple[Hashable, Future[FlowDump]]) -> None:
        try:
            entry[1].set_result(self._read(bridge))
        except BaseException as error:  # noqa: BLE001
            # Pass the exception to all threads that are waiting for this flow dump.
            entry[1].set_exception(error)
        finally:
            with self._lock:
                if self._running_dumps.get(bridge) is entry:
                    del self._running_dumps[bridge]
