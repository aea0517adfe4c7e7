"""The hooks with which a feature's `doctor.py` checks the configuration of a host."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import ClassVar, NamedTuple

from vswitchctl.drivers.processes.unixctl import Unixctl
from vswitchctl.feature import Hooks
from vswitchctl.model.state.host_facts import HostFacts
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import DesiredState, Owner
from vswitchctl.model.views.doctor import FindingView


class HostCheck(NamedTuple):
    """A check that evaluates the collected facts about a host and performs no I/O.

    Checks with a lower `order` are reported first. If `is_covered_by_health` is set, the check runs only if
    the daemon's health monitor is not available.
    """

    run: Callable[[HostFacts], Iterable[FindingView]]
    order: int = 1000
    is_covered_by_health: bool = False


class RunningHost(NamedTuple):
    """A host whose daemon and switch are running. `desired` is the result of the last reconcile pass."""

    name: str
    intent: Intent
    desired: DesiredState
    appctl: Unixctl


@dataclass(frozen=True)
class DoctorHooks(Hooks):
    """The checks that a feature adds to `vswitchctl doctor`."""

    module: ClassVar[str] = "doctor"

    checks: tuple[HostCheck, ...] = ()
    switch_checks: tuple[Callable[[RunningHost], Iterable[FindingView]], ...] = ()
    """`switch_checks` query the running switch, run only in the daemon, and may raise Unreachable."""
    ping_sizes: Callable[[Intent, str], Mapping[str, int]] = lambda _intent, _host: {}
    """Return the packet size for each address that a host should ping. `HostFacts.echoes` has the results."""
    protected_bridges: Callable[[Intent, str], Mapping[str, Owner]] = lambda _intent, _host: {}
    """Return the Linux bridges of other programs that need a filter to protect the host."""
