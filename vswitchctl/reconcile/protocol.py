"""Define the driver interfaces that let the reconcile loop manage both hosts and remote switches."""

from collections.abc import Callable, Collection, Mapping, Sequence, Set
from typing import Protocol

from vswitchctl.model.state.changes import Change, Failure
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.counters import FinalCounts
from vswitchctl.model.state.host_device import DeviceUse
from vswitchctl.model.state.host_protection import DeviceProtection, ForeignDevices, Repair
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.resources import ObservedNetlink, ObservedOvs, PortKey, PortQueue

Progress = Callable[[int], None]
"""A progress callback receives the number of changes that were completed since its last call."""

Begin = Callable[[str, int], Progress]
"""A callback that reports the start of a reconcile step, with the step's name and change count."""


class Netlink(Protocol):
    """The interface for reading and changing the kernel's network namespaces and devices.

    The result of `read` is cached until a kernel event invalidates it.
    """

    final_counts: FinalCounts

    def read(self) -> ObservedNetlink: ...

    def ingress_filtered(self) -> frozenset[str]: ...

    def repair_filters(self, foreign: ForeignDevices) -> Repair: ...

    def read_protections(self, foreign: ForeignDevices) -> tuple[DeviceProtection, ...]: ...

    def qdiscs(self) -> Mapping[str, str]: ...

    def has_netem(self) -> bool: ...

    def speeds(self, names: Collection[str]) -> Mapping[str, int]: ...

    def uses(self, names: Collection[str]) -> Mapping[str, DeviceUse]: ...

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]: ...


class Ovs(Protocol):
    """The interface for reading and changing the configuration database of Open vSwitch."""

    @property
    def connected(self) -> bool: ...

    @property
    def version(self) -> str: ...

    def read(self) -> ObservedOvs: ...

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]: ...

    def ofports_of(self, changes: Sequence[Change]) -> Mapping[PortKey, int]: ...

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> Mapping[PortKey, int]: ...

    def wait_applied(self, timeout: float) -> bool: ...

    def reconfigure(self) -> None: ...

    def set_sflow_sources(self, sources: Mapping[str, str]) -> None: ...

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]], instance: str = "") -> TimeoutResult: ...

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]: ...


class IntentStore(Protocol):
    """The interface through which the reconcile loop reads topologies and reports their status."""

    def read(self) -> Intent: ...

    def applied(self) -> Mapping[str, tuple[int, str, str]]:
        """Return the last reported (generation, status, reason) of each topology. Raises Unreachable."""

    def report(self, topology: str, generation: int, status: str, reason: str) -> None: ...

    def report_removed(self, there: Collection[str], failed: Mapping[str, str]) -> None:
        """Report which topologies remain on this host, and which could not be deleted.

        `there` names the remaining topologies. `failed` maps topology names to deletion errors.
        """

    def report_tunnels(self, failed: frozenset[tuple[str, str, str]]) -> None:
        """Report this host's failed tunnels. Each tunnel is given by its topology and its two bridges."""
