"""The hooks through which a feature adds its own checks to `vswitchctl doctor`."""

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
    """One check of `vswitchctl doctor`. It examines previously collected data and performs no I/O.

    Checks with a lower `order` are reported first. Set `is_covered_by_health` if the daemon's health monitor
    detects the same problems. The check is then skipped while the monitor is available.
    """

    run: Callable[[HostFacts], Iterable[FindingView]]
    order: int = 1000
    is_covered_by_health: bool = False


class RunningHost(NamedTuple):
    """The data that a check needs to inspect the running Open vSwitch of a host.

    `desired` holds the devices and flows that the daemon last compiled for the host.
    """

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
    """These checks query Open vSwitch and may raise Unreachable. They run only inside the daemon."""
    ping_sizes: Callable[[Intent, str], Mapping[str, int]] = lambda _intent, _host: {}
    """This hook returns the addresses that `vswitchctl doctor` should ping, each with a packet size.

    Checks find the ping results in `HostFacts.echoes`.
    """
    protected_bridges: Callable[[Intent, str], Mapping[str, Owner]] = lambda _intent, _host: {}
    """This hook lists Linux bridges, such as libvirt's, through which VMs could reach the host.

    `vswitchctl doctor` checks that each of these bridges has a packet filter.
    """
