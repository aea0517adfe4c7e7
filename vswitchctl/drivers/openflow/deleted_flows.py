"""Store the counters of deleted flows, so that the hit counts of ACL rules never decrease."""

from __future__ import annotations

import json
import logging
import threading
from collections import defaultdict
from collections.abc import Iterable
from functools import partial
from pathlib import Path

from vswitchctl.drivers.full_disk import RetriedWrite
from vswitchctl.model.flow import CountedFlow, cookie
from vswitchctl.pki.private_file import write_private

LOG = logging.getLogger(__name__)

Counts = dict[int, tuple[int, int]]
"""A mapping from a flow cookie to a packet count and a byte count."""


class DeletedFlowCounts:
    """A thread-safe store for the counters of deleted flows.

    `file` preserves the counters across restarts. The file is written only when the stored counters change.
    """

    def __init__(self, file: Path | None = None) -> None:
        self._file = file
        self._write_with_retry = RetriedWrite(
            file, "the hit counts of some ACL rules will be lost when the daemon restarts"
        )
        self._lock = threading.Lock()
        stored = {} if file is None else _read(file)
        self._bridges: defaultdict[str, Counts] = defaultdict(dict, stored)

    def of(self, bridge: str) -> Counts:
        """Return a copy of the counters of a bridge's deleted flows."""
        with self._lock:
            return dict(self._bridges.get(bridge, {}))

    def add(self, bridge: str, flows: Iterable[CountedFlow]) -> None:
        """Add the final counters of deleted flows to the totals of their bridge."""
        with self._lock:
            counts = self._bridges[bridge]
            previous_counts = dict(self._bridges[bridge])
            for flow in flows:
                packets, byte_count = counts.get(cookie(flow.value), (0, 0))
                counts[cookie(flow.value)] = packets + flow.packets, byte_count + flow.octets
            if counts != previous_counts:
                self._write()

    def forget(self, cookies: Iterable[int]) -> None:
        """Discard the counters of these cookies on all bridges."""
        with self._lock:
            has_changed = False
            for forgotten in cookies:
                for counts in self._bridges.values():
                    if counts.pop(forgotten, None):
                        has_changed = True
            if has_changed:
                self._write()

    def _write(self) -> None:
        if self._file is None:
            return
        self._write_with_retry(partial(write_private, self._file, json.dumps(self._bridges).encode()))


def _read(file: Path) -> dict[str, Counts]:
    """Load the counters of deleted flows from a file.

    The result is empty if the file is missing or damaged.
    """
    try:
        stored = json.loads(file.read_text(encoding="utf-8"))
        return {
            bridge: {
                int(cookie_text): (int(packets), int(byte_count))
                for cookie_text, (packets, byte_count) in counts.items()
            }
            for bridge, counts in stored.items()
        }
    except FileNotFoundError:
        return {}
    except (OSError, ValueError, TypeError, AttributeError) as error:
        LOG.warning(
            "cannot read the file %s, so the earlier hit counts of some ACL rules are lost: %s", file, error
        )
        return {}
