"""Define the hooks that a feature implements in its `health.py` to add health checks."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import ClassVar

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.flows.names import HostNames
from vswitchctl.diagnostics.health.check import Check
from vswitchctl.diagnostics.health.fault_detectors import FaultDetector
from vswitchctl.diagnostics.inventory.mac_table import MacTableService
from vswitchctl.drivers.unixctl import Unixctl
from vswitchctl.feature import Hooks
from vswitchctl.model.health_parts import PartKind
from vswitchctl.model.state.acceptances import Acceptances
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.settings import Settings


@dataclass(frozen=True, slots=True)
class HealthSources:
    """The drivers and services from which health checks read the state of the host."""

    settings: Callable[[], Settings]
    loop: LoopHandle
    appctl: Unixctl
    peers: Peers | None
    read_intent: Callable[[], Intent]
    read_names: Callable[[], HostNames]
    mac_table: MacTableService
    read_acceptances: Callable[[], Acceptances] = dict


@dataclass(frozen=True, slots=True)
class FeatureHealth:
    """The checks that one feature adds. They may share state."""

    checks: tuple[Check, ...] = ()
    fault_detectors: tuple[FaultDetector, ...] = ()


@dataclass(frozen=True)
class HealthHooks(Hooks):
    """The hook that creates a feature's health checks.

    `create` is called once, also by `doctor` while the daemon is stopped, and must not perform I/O.
    """

    module: ClassVar[str] = "health"

    create: Callable[[HealthSources], FeatureHealth]
    declared_parts: Callable[[Stored, str], Iterable[tuple[PartKind, int]]] = lambda _stored, _host: ()
    """Yields how many parts of each kind a host reports for a topology, so that a dead host's parts count."""
