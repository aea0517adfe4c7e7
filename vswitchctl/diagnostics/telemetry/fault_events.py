"""Check the switches periodically for faults such as loops, and record each fault once as an event."""

import logging
import time
from collections.abc import Callable, Hashable, Mapping, Sequence

from vswitchctl.diagnostics.health.fault_detectors import Detection, EventSpan, FaultDetector, FaultKey
from vswitchctl.diagnostics.telemetry.instruments import Instruments
from vswitchctl.diagnostics.telemetry.journal import Journal
from vswitchctl.errors import RetryableError
from vswitchctl.model.views.events import NewEvent
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

POLL_INTERVAL = scaled(10.0)
"""The fault detectors run at this interval, in seconds.

Polling is cheap, because the detectors read small OpenFlow tables that are mostly empty.
"""
RECURRENCE_TIMEOUT = 600.0
"""A recurring fault is logged again only if it was absent for this many seconds.

Otherwise, an intermittent fault would flood the log. An example is two cloned VMs with the same MAC address.
"""
PROBE_TIMEOUT = scaled(1.0)
"""The daemon waits this many seconds for the result of a probe that confirms a suspected fault."""


class FaultEvents(Worker):
    """A background worker that runs the fault detectors and records their results as events.

    It calls `on_change` when a lasting fault has begun or ended.
    """

    def __init__(
        self,
        detectors: Sequence[FaultDetector],
        journal: Journal,
        instruments: Instruments,
        on_change: Callable[[], None] = lambda: None,
    ) -> None:
        super().__init__("fault detection", self.poll)
        self.detections: Sequence[Detection] = ()
        """The results of the last run. Any thread may read them."""
        self._detectors = detectors
        self._journal = journal
        self._instruments = instruments
        self._on_change = on_change
        self._last_seen: dict[FaultKey, float] = {}
        self._probed = frozenset[Hashable]()
        self._spans: Mapping[FaultKey, EventSpan] = {}

    def poll(self) -> float:
        """Run all detectors once, and return the number of seconds until the next run."""
        try:
            detections = [detect() for detect in self._detectors]
        except RetryableError as error:  # Other code records the event for an unreachable switch.
            LOG.debug("cannot check the switches for faults: %s", error)
            self.detections = ()
            return POLL_INTERVAL
        self.detections = detections
        # A new suspect is probed first. Faults are recorded only by a run that finds no new suspect.
        unprobed = [detection for detection in detections if detection.suspects - self._probed]
        if unprobed:
            for detection in unprobed:
                self._probed |= detection.suspects
                detection.probe()
            return PROBE_TIMEOUT
        self._probed = frozenset()
        self._record_spans({key: span for detection in detections for key, span in detection.spans.items()})
        self._record_new_events(
            {key: event for detection in detections for key, event in detection.events.items()}
        )
        return POLL_INTERVAL

    def _record_new_events(self, events: Mapping[FaultKey, NewEvent]) -> None:
        now = time.monotonic()
        self._journal.record_all(event for key, event in events.items() if key not in self._last_seen)
        recent = {key: seen for key, seen in self._last_seen.items() if now - seen < RECURRENCE_TIMEOUT}
        self._last_seen = recent | dict.fromkeys(events, now)

    def _record_spans(self, spans: Mapping[FaultKey, EventSpan]) -> None:
        previous = self._spans
        for key in sorted(spans.keys() - previous.keys()):
            self._instruments.set_fault_gauge(spans[key].gauge, spans[key].labels, is_present=True)
            self._journal.record(spans[key].start_event)
        for key in sorted(previous.keys() - spans.keys()):
            self._instruments.set_fault_gauge(previous[key].gauge, previous[key].labels, is_present=False)
            self._journal.record(previous[key].end_event)
        self._spans = spans
        if spans.keys() != previous.keys():
            self._on_change()
