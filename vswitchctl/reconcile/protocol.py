"""Interfaces of the reconcile loop that hosts and remote switches implement each in their own way."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from typing import Protocol

from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_protection import DeviceProtection, ForeignDevices, Repair
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs, PortKey, PortQueue

Progress = Callable[[int], None]
"""Called with the number of changes done since the last call."""

Begin = Callable[[str, int], Progress]
"""Begins a step of a pass, from its name and its number of changes."""


class Netlink(Protocol):
    """The kernel's namespaces and links. `read` is cached until an event invalidates it."""

    def read(self) -> ObservedNetlink: ...

    def ingress_filtered(self) -> frozenset[str]: ...

    def repair_filters(self, foreign: ForeignDevices) -> Repair: ...

    def read_protections(self, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]: ...

    def qdiscs(self) -> Mapping[str, str]: ...

    def speeds(self, names: Collection[str]) -> Mapping[str, int]: ...

    def uses(self, names: Collection[str]) -> Mapping[str, DeviceUse]: ...

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]: ...


class Ovs(Protocol):
    """Open vSwitch's database."""

    @property
    def connected(self) -> bool: ...

    @property
    def version(self) -> str: ...

    def read(self) -> ObservedOvs: ...

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]: ...

    def ofports_of(self, changes: Sequence[Change]) -> Mapping[PortKey, int]: ...

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> Mapping[PortKey, int]: ...

    def wait_applied(self, timeout: float) -> bool: ...

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]]) -> TimeoutResult: ...

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]: ...


class IntentStore(Protocol):
    """The intent database, as far as the loop needs it."""

    def read(self) -> Intent: ...

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """Topology -> last report: generation, status and reason. Raises Unreachable."""

    def report(self, topology: str, generation: int, status: str, reason: str) -> None: ...

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """there: topologies that the host has a part of. failed: others -> why something of them is left."""

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """Report tunnels of this host that carry nothing, as (topology, bridge, bridge)."""
