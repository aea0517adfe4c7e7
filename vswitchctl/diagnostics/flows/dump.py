"""Coalesce concurrent flow dumps: callers share the one in flight."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future

from vswitchctl.drivers.openflow.observed import FlowDump


class FlowReads:
    """Nothing is cached once it was handed out: a read that begins later sees the switch as it is then.

    moment: what a read must not be older than. A caller after it has changed begins a read of its own.
    """

    def __init__(self, read: Callable[[str], FlowDump], moment: Callable[[], Hashable]) -> None:
        self._read = read
        self._moment = moment
        self._lock = threading.Lock()
        self._under_way: dict[str, tuple[Hashable, Future[FlowDump]]] = {}

    def __call__(self, bridge: str) -> FlowDump:
        """The bridge's flows. Raises what reading does."""
        moment = self._moment()
        with self._lock:
            under_way = self._under_way.get(bridge)
            if under_way is not None and under_way[0] == moment:
                started = None
            else:
                started = under_way = moment, Future[FlowDump]()
                self._under_way[bridge] = started
        if started is not None:
            self._begin(bridge, started)
        return under_way[1].result()

    def _begin(self, bridge: str, entry: tuple[Hashable, Future[FlowDump]]) -> None:
        try:
            entry[1].set_result(self._read(bridge))
        except BaseException as error:  # noqa: BLE001  # raised by `result`, in all callers that wait
            entry[1].set_exception(error)
        finally:
            with self._lock:
                if self._under_way.get(bridge) is entry:
                    del self._under_way[bridge]
