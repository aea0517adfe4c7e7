"""The interface of fault detectors, which find the traces that a fault leaves in a switch.

Such traces expire, so the daemon polls the detectors and records events. `doctor` also runs the detectors.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.events import NewEvent

FaultKey = tuple[str | int, ...]
"""The identity of a fault. The first item names the kind of fault, so that the keys of detectors differ."""


class LastingFault(NamedTuple):
    """A fault whose start and end are both events. The named gauge is 1 while the fault lasts."""

    start_event: NewEvent
    end_event: NewEvent
    gauge: str
    labels: tuple[str, ...]


@dataclass(frozen=True)
class Detection:
    """The result of one run of a fault detector."""

    events: Mapping[FaultKey, NewEvent] = field(default_factory=dict)
    """Each event is recorded when its fault appears, and is not repeated while the fault recurs."""
    lasting_faults: Mapping[FaultKey, LastingFault] = field(default_factory=dict)
    findings: Callable[[Sequence[FindingView]], Iterable[FindingView]] = lambda _: ()
    """Return the results for `doctor`. The argument has the results of doctor's other checks."""
    suspects: frozenset[Hashable] = frozenset()
    """The places at which only a probe can show the kind of fault."""
    probe: Callable[[], None] = lambda: None
    """Send probes to the suspects. The daemon then runs the detector again before it records any event."""


FaultDetector = Callable[[], Detection]
"""A detector raises RetryableError if a switch does not reply. Several threads may call it at once."""
