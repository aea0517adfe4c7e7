"""The interface between the health monitor and the code that observes one kind of part."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Final

from vswitchctl.model.state.intent import Intent
from vswitchctl.model.views.health import HealthView, PartKind
from vswitchctl.reconcile.passes import Pass
from vswitchctl.time_scale import scaled

PROBE_TIMEOUT: Final = scaled(1.0)
"""An observer waits this many seconds for the replies to its probes. It repeats the probes meanwhile."""


@dataclass(frozen=True, slots=True)
class HealthSnapshot:
    """The topologies that have a part on this host, and the result of the last reconcile pass."""

    host: str
    intent: Intent
    last_pass: Pass


@dataclass(frozen=True, slots=True)
class Observer:
    """A function that returns the health of all parts of some kinds on this host.

    The monitor calls `observe` in a thread of its own, and never twice at the same time. The function may
    raise VswitchctlError or OSError. If the host has no such parts, the function must not do any I/O.
    """

    kinds: tuple[PartKind, ...]
    observe: Callable[[HealthSnapshot], Iterable[HealthView]]
    is_cached: bool = True
    order: int = 1000
    """The monitor returns the results of observers with a lower number first."""
