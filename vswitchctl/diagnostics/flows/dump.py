"""Let concurrent callers share one flow dump of a bridge."""

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from typing import NamedTuple

from vswitchctl.drivers.openflow.observed import FlowDump


class _RunningDump(NamedTuple):
    moment: Hashable
    flows: Future[FlowDump]


class SharedFlowReader:
    """Reads the flows of a bridge, and lets concurrent callers share one flow dump.

    The callback `moment` returns the current version of the switch's state. Callers share a dump only if they
    see the same version.
    """

    def __init__(self, read: Callable[[str], FlowDump], moment: Callable[[], Hashable]) -> None:
        self._read = read
        self._moment = moment
        self._lock = threading.Lock()
        self._running_dumps: dict[str, _RunningDump] = {}

    def __call__(self, bridge: str) -> FlowDump:
        """Return the flows of a bridge. If the dump fails, raise its exception."""
        moment = self._moment()
        with self._lock:
            running_dump = self._running_dumps.get(bridge)
            is_new = False
            if running_dump is None or running_dump.moment != moment:
                running_dump = _RunningDump(moment, Future())
                self._running_dumps[bridge] = running_dump
                is_new = True
        if is_new:
            self._run_dump(bridge, running_dump)
        return running_dump.flows.result()

    def _run_dump(self, bridge: str, entry: _RunningDump) -> None:
        try:
            entry.flows.set_result(self._read(bridge))
        except BaseException as error:  # noqa: BLE001
            # Pass the exception to all threads that are waiting for this flow dump.
            entry.flows.set_exception(error)
        finally:
            with self._lock:
                if self._running_dumps.get(bridge) is entry:
                    del self._running_dumps[bridge]
