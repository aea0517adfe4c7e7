"""Define the interface of fault detectors, which search a switch for evidence of faults.

The evidence expires, so the daemon polls the detectors and records events. `doctor` also runs the detectors.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.events import NewEvent

FaultKey = tuple[str | int, ...]
"""A `FaultKey` identifies a fault. The first item names the kind of fault, so detectors never share a key."""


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
    """Each event is recorded when its fault appears, and is not repeated while the fault recurs."""
    lasting_faults: Mapping[FaultKey, LastingFault] = field(default_factory=dict)
    findings: Callable[[Sequence[FindingView]], Iterable[FindingView]] = lambda _: ()
    """Return the detector's results for `doctor`. The argument holds the results of the other checks."""
    suspects: frozenset[Hashable] = frozenset()
    """`suspects` holds the locations at which a probe packet is needed to determine the kind of fault."""
    probe: Callable[[], None] = lambda: None
    """Send probe packets to the suspected fault locations.

    The daemon then runs the detector again before it records any event.
    """


FaultDetector = Callable[[], Detection]
"""A detector raises RetryableError if a switch does not reply. Several threads may call it at once."""
