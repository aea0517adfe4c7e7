"""Existing bridges and ports of a switch without OVSDB access, found by name over OpenFlow."""

from __future__ import annotations

import threading
from collections.abc import Callable, Collection, Mapping, Sequence, Set

from vswitchctl.drivers.openflow.driver import OpenFlowDriver
from vswitchctl.errors import ApplyError, Conflict
from vswitchctl.model.state.changes import Action, Change, Failure, Kind
from vswitchctl.model.state.conntrack import TimeoutResult
from vswitchctl.model.state.resources import (
    ObservedOvs,
    OvsBridgeSpec,
    OvsPortSpec,
    OvsState,
    Owner,
    PortKey,
    PortQueue,
)

Progress = Callable[[int], None]


class NamedPorts:
    """Replaces `OvsdbDriver` for such a switch. Only flows and meters are created there.

    The bridges and ports in use are kept in memory alone. known: bridges that a topology used before the
    daemon started; their flows are deleted once no topology names them.
    """

    version = ""

    def __init__(
        self, openflow: OpenFlowDriver, bridges: Collection[str], known: Mapping[str, OvsBridgeSpec]
    ) -> None:
        self.bridges = bridges
        self._openflow = openflow
        self._lock = threading.Lock()
        self._numbers: dict[str, dict[str, int]] = {}
        self._used = OvsState(dict(known))
        self._observed: ObservedOvs | None = None

    @property
    def connected(self) -> bool:
        """Whether there is a session with each bridge."""
        return all(map(self._openflow.connected, self.bridges))

    def read(self) -> ObservedOvs:
        """Bridges and ports in use; the same object while nothing changes. Raises Unreachable, ApplyError."""
        for bridge in self.bridges:
            self._openflow.reach(bridge)
            if bridge not in self._numbers:
                ports = self._openflow.ports(bridge)
                with self._lock:
                    self._numbers[bridge], self._observed = ports, None
        with self._lock:
            if self._observed is None:
                self._observed = self._look()
            return self._observed

    def forget(self, bridge: str) -> None:
        """Invalidate the port numbers of a bridge."""
        with self._lock:
            self._numbers.pop(bridge, None)

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]:
        """Note ports and bridges as used or unused; clear an unused bridge. Raises Unreachable."""
        failures = []
        for change in sorted(changes, key=lambda one: one.action is not Action.REMOVE):
            try:
                self._change(change)
            except (Conflict, ApplyError) as error:
                failures.append(Failure(change, str(error)))
        with self._lock:
            self._observed = None
        if progress is not None:
            progress(len(changes))
        return failures

    def ofports_of(self, changes: Sequence[Change]) -> dict[PortKey, int]:
        """The OpenFlow numbers of the ports in these changes."""
        return {
            change.key: self._numbers[change.key.bridge][change.key.name]
            for change in changes
            if change.kind is Kind.PORT and change.key.name in self._numbers.get(change.key.bridge, {})
        }

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> dict[PortKey, int]:
        """Returns without waiting: every existing port has a number."""
        ofports = self.read().ofports
        return {key: ofports[key] for key in keys if key in ofports}

    def wait_applied(self, timeout: float) -> bool:
        """Always True: no ovs-vswitchd has to apply database changes."""
        return True

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]]) -> TimeoutResult:
        """Do nothing, because timeouts are configured in OVSDB."""
        return TimeoutResult()

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]:
        """Always empty: queues are configured in OVSDB."""
        return ()

    def _change(self, change: Change) -> None:
        match change:
            case Change(kind=Kind.PORT, action=Action.REMOVE, key=PortKey() as key):
                self._used.ports.pop(key, None)
            case Change(kind=Kind.BRIDGE, action=Action.REMOVE, key=str(name)):
                if name in self.bridges:  # else it has another name by now
                    self._clear(name)
                self._used.bridges.pop(name, None)
            case Change(kind=Kind.BRIDGE, key=str(name), desired=OvsBridgeSpec() as spec):
                self._used.bridges[name] = spec
            case Change(kind=Kind.PORT, key=PortKey() as key, desired=OvsPortSpec() as spec):
                if spec.type:
                    raise Conflict(
                        (
                            f"cannot create a port of type {spec.type} on bridge '{key.bridge}' without "
                            "access to the switch's database"
                        ),
                        "add 'ovsdb:' to the bridge in the topology file",
                    )
                if key.name not in self._numbers.get(key.bridge, {}):
                    raise Conflict(
                        f"bridge '{key.bridge}' has no port '{key.name}'", "add the port on the remote switch"
                    )
                self._used.ports[key] = spec

    def _clear(self, bridge: str) -> None:
        """Delete owned flows and meters, which would otherwise go with a deleted bridge."""
        refused = self._openflow.apply(bridge, {}, list(self._openflow.read(bridge).owned))
        if refused:
            raise ApplyError(
                f"bridge '{bridge}' refused to delete the flows of vswitchctl: {refused[0].message}"
            )
        meters = self._openflow.read_meters(bridge).owned
        self._openflow.apply_meters(bridge, {}, (), sorted(meters))

    def _look(self) -> ObservedOvs:
        """The observed state; call this with the lock held."""
        bridges, ports = dict(self._used.bridges), dict(self._used.ports)
        ofports = {
            PortKey(bridge, name): number
            for bridge, numbers in self._numbers.items()
            for name, number in numbers.items()
            if PortKey(bridge, name) in ports
        }
        names: dict[str, Owner | None] = {name: spec.owner for name, spec in bridges.items()}
        return ObservedOvs(OvsState(bridges, ports), ofports, {}, names, frozenset(), ())
