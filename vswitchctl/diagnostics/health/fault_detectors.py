"""Define the interface of fault detectors, which check a switch for faults such as loops.

A switch keeps the signs of a fault only for a limited time. The daemon therefore runs the detectors
periodically and records each fault as an event. `vswitchctl doctor` runs the same detectors.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.events import NewEvent

FaultKey = tuple[str | int, ...]
"""A `FaultKey` is a tuple that identifies a fault.

The first item names the kind of fault, so the keys of different detectors cannot collide.
"""


class LastingFault(NamedTuple):
    """A fault that causes one event when it starts and another event when it ends.

    `gauge` names a metric whose value is 1 while the fault lasts.
    """

    start_event: NewEvent
    end_event: NewEvent
    gauge: str
    labels: tuple[str, ...]


@dataclass(frozen=True)
class Detection:
    """The result of one run of a fault detector."""

    events: Mapping[FaultKey, NewEvent] = field(default_factory=dict)
    """`events` holds the event to log for each detected fault. The daemon suppresses repeated events."""
    lasting_faults: Mapping[FaultKey, LastingFault] = field(default_factory=dict)
    findings: Callable[[Sequence[FindingView]], Iterable[FindingView]] = lambda _: ()
    """Return the errors and warnings that `vswitchctl doctor` shows for the detected faults.

    The argument holds the errors and warnings that `doctor` has found so far.
    """
    suspects: frozenset[Hashable] = frozenset()
    """`suspects` holds the suspected fault locations, which must be tested with a probe packet."""
    probe: Callable[[], None] = lambda: None
    """Send probe packets to the suspected fault locations.

    The daemon then runs the detector again before it records any event.
    """


FaultDetector = Callable[[], Detection]
"""A `FaultDetector` is a thread-safe function that checks the switches for faults.

The function raises RetryableError if a switch does not reply.
"""
