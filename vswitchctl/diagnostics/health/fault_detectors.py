"""Define the interface of fault detectors, which check a switch for faults such as loops.

The daemon runs the detectors periodically, because evidence such as learned MAC addresses expires.
"""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.model.faults import Fault
from vswitchctl.model.views.events import NewEvent

FaultKey = tuple[str | int, ...]
"""A `FaultKey` is a tuple that identifies a fault.

The first item names the kind of fault, so the keys of different detectors cannot collide.
"""


class EventSpan(NamedTuple):
    """The events with which the start and the end of a fault are recorded.

    `gauge` is the name of a metric that is 1 while the fault lasts.
    """

    start_event: NewEvent
    end_event: NewEvent
    gauge: str
    labels: tuple[str, ...]


@dataclass(frozen=True)
class Detection:
    """The result of one run of a fault detector."""

    events: Mapping[FaultKey, NewEvent] = field(default_factory=dict)
    """`events` holds the event to log for each detected fault. The daemon skips duplicate events."""
    spans: Mapping[FaultKey, EventSpan] = field(default_factory=dict)
    faults: Callable[[Sequence[Fault]], Iterable[Fault]] = lambda _: ()
    """This callback returns the faults.

    Its argument holds the results of the previous checks.
    """
    suspects: frozenset[Hashable] = frozenset()
    """`suspects` lists the possible faults that a probe packet still has to confirm."""
    probe: Callable[[], None] = lambda: None
    """This callback sends probe packets to confirm suspected faults before the daemon logs them."""


FaultDetector = Callable[[], Detection]
"""A `FaultDetector` is a thread-safe function that checks the switches for faults.

The function raises RetryableError if a switch does not reply.
"""
