"""Stand-ins for the netlink and OVSDB drivers: changes apply in memory, and no devices are created."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass, field
from typing import Any

from vswitchctl.drivers.ovsdb.ofports import OfportAllocator
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.resources import (
    NetlinkState,
    ObservedNetlink,
    ObservedOvs,
    OvsState,
    PortKey,
    PortQueue,
)
from vswitchctl.reconcile.remote.switches import NoKernel

BRIDGE = "br0"
"""The name of the only bridge."""


@dataclass
class Devices:
    """The observed state of both drivers."""

    netlink: ObservedNetlink = field(
        default_factory=lambda: ObservedNetlink(NetlinkState(), {}, {}, {}, frozenset())
    )
    ovs: ObservedOvs = field(
        default_factory=lambda: ObservedOvs(OvsState(), {}, {}, {}, frozenset({"netdev"}), ())
    )


class NetlinkStandIn(NoKernel):
    def __init__(self, devices: Devices) -> None:
        self._devices = devices

    def close(self) -> None:
        """Do nothing, because nothing is open."""

    def add_missing_qdiscs(self) -> None:
        """Do nothing, because the simulated devices need no qdiscs."""

    def read(self) -> ObservedNetlink:
        return self._devices.netlink

    def apply(
        self, changes: Iterable[Change], progress: Callable[[int], None] | None = None
    ) -> list[Failure]:
        was = self._devices.netlink
        owned = NetlinkState(dict(was.owned.namespaces), dict(was.owned.linux_bridges), dict(was.owned.veths))
        kinds: dict[Kind, dict[Any, Any]] = {
            Kind.NAMESPACE: owned.namespaces,
            Kind.LINUX_BRIDGE: owned.linux_bridges,
            Kind.VETH: owned.veths,
        }
        for change in changes:
            _make(kinds[change.kind], change)
        self._devices.netlink = ObservedNetlink(owned, {}, {}, {}, frozenset())
        return []


class OvsStandIn:
    version = "private"
    connected = True

    def __init__(self, devices: Devices) -> None:
        self._devices = devices

    def close(self) -> None:
        """Do nothing, because nothing is open."""

    def read(self) -> ObservedOvs:
        return self._devices.ovs

    def apply(
        self, changes: Sequence[Change], progress: Callable[[int], None] | None = None
    ) -> list[Failure]:
        if changes and changes[0].key != BRIDGE and changes[0].kind is Kind.BRIDGE:
            return [Failure(changes[0], "only one bridge is simulated")]  # This prevents a dry run.
        was = self._devices.ovs
        kinds: dict[Kind, dict[Any, Any]] = {
            Kind.BRIDGE: dict(was.owned.bridges),
            Kind.PORT: dict(was.owned.ports),
        }
        for change in changes:
            _make(kinds[change.kind], change)
        owned = OvsState(kinds[Kind.BRIDGE], kinds[Kind.PORT])
        numbering = OfportAllocator(was.ofports)  # Each port gets the number that it requests.
        ofports = {
            key: was.ofports.get(key) or numbering.give(key, one.owner) for key, one in owned.ports.items()
        }
        self._devices.ovs = ObservedOvs(owned, ofports, {}, {}, frozenset({"netdev"}), ())
        return []

    def ofports_of(self, changes: Sequence[Change]) -> dict[PortKey, int]:
        """Return the numbers of the ports that these changes add."""
        numbering = OfportAllocator(self._devices.ovs.ofports)
        new = (one for one in changes if one.kind is Kind.PORT and one.action is Action.ADD)
        return {one.key: numbering.give(one.key, one.desired.owner) for one in new}

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> dict[PortKey, int]:
        """Return at once, because every port has its number from the start."""
        return {key: self._devices.ovs.ofports[key] for key in keys}

    def wait_applied(self, timeout: float) -> bool:
        """Return at once, because changes apply immediately."""
        return True

    def reconfigure(self) -> None:
        """Do nothing, because the simulated switch loses no status."""

    def set_sflow_sources(self, sources: Mapping[str, str]) -> None:
        """Do nothing, because the simulated switch samples no packets."""

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]], instance: str = "") -> TimeoutResult:
        """Do nothing, because the simulated switch tracks no connections."""
        return TimeoutResult()

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]:
        """Return nothing, because the simulated devices have no queues."""
        return ()


def _make(there: dict[Any, Any], change: Change) -> None:
    if change.action is Action.REMOVE:
        del there[change.key]
    else:
        there[change.key] = change.desired
