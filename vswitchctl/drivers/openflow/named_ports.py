"""Look up existing bridges and ports by name over OpenFlow, for a switch without OVSDB access."""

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
from vswitchctl.runtime.differences import look_up_each

Progress = Callable[[int], None]


class NamedPorts:
    """Replaces the OVSDB driver for a switch that offers only OpenFlow.

    OpenFlow cannot create bridges or ports, so this class only tracks the use of existing bridges and ports.

    `known` holds the bridges that the daemon used before it restarted. They may still contain old flows that
    need to be deleted.
    """

    version = ""

    def __init__(
        self, openflow: OpenFlowDriver, bridges: Collection[str], known: Mapping[str, OvsBridgeSpec]
    ) -> None:
        self.bridges = bridges
        self._openflow = openflow
        self._lock = threading.Lock()
        self._port_numbers: dict[str, dict[str, int]] = {}
        self._used = OvsState(dict(known))
        self._observed: ObservedOvs | None = None

    @property
    def connected(self) -> bool:
        """Return whether every bridge has an OpenFlow session."""
        return all(map(self._openflow.connected, self.bridges))

    def read(self) -> ObservedOvs:
        """Return the bridges and ports that vswitchctl is using on the switch.

        The result is cached until a bridge or port changes. Raises Unreachable or ApplyError.
        """
        for bridge in self.bridges:
            self._openflow.reach(bridge)
            if bridge not in self._port_numbers:
                ports = self._openflow.ports(bridge)
                with self._lock:
                    self._port_numbers[bridge] = ports
                    self._observed = None
        with self._lock:
            if self._observed is None:
                self._observed = self._build_observed_state()
            return self._observed

    def forget(self, bridge: str) -> None:
        """Discard the cached port numbers of a bridge."""
        with self._lock:
            self._port_numbers.pop(bridge, None)

    def apply(self, changes: Sequence[Change], progress: Progress | None = None) -> list[Failure]:
        """Mark bridges and ports as used or unused, and return the changes that failed.

        When a bridge becomes unused, vswitchctl deletes its own flows and meters there. Raises Unreachable.
        """
        failures = []
        removals_first = sorted(changes, key=lambda change: change.action is not Action.REMOVE)
        for change in removals_first:
            try:
                self._apply_change(change)
            except (Conflict, ApplyError) as error:
                failures.append(Failure(change, str(error)))
        with self._lock:
            self._observed = None
        if progress is not None:
            progress(len(changes))
        return failures

    def ofports_of(self, changes: Sequence[Change]) -> dict[PortKey, int]:
        """Look up the OpenFlow port number of each port in a list of planned changes."""
        return {
            change.key: self._port_numbers[change.key.bridge][change.key.name]
            for change in changes
            if change.kind is Kind.PORT and change.key.name in self._port_numbers.get(change.key.bridge, {})
        }

    def wait_ofports(self, keys: Collection[PortKey], timeout: float) -> dict[PortKey, int]:
        """Return the OpenFlow port numbers of the given ports.

        This driver never creates ports, so it need not wait for numbers to be assigned.
        """
        ofports = self.read().ofports
        return look_up_each(ofports, keys)

    def wait_applied(self, timeout: float) -> bool:
        """Return True immediately. This driver does not use OVSDB, so it has no transactions to wait for."""
        return True

    def reconfigure(self) -> None:
        """Do nothing, because the port numbers come from the switch itself."""

    def set_sflow_sources(self, sources: Mapping[str, str]) -> None:
        """Do nothing, because sFlow can be configured only through OVSDB."""

    def set_zone_timeouts(self, zones: Mapping[str, Set[int]], instance: str = "") -> TimeoutResult:
        """Do nothing, because conntrack timeouts can be configured only through OVSDB."""
        return TimeoutResult()

    def queues(self, bridges: Collection[str]) -> tuple[PortQueue, ...]:
        """Report no QoS queues, because queues need OVSDB and this switch offers only OpenFlow."""
        return ()

    def _apply_change(self, change: Change) -> None:
        match change:
            case Change(kind=Kind.PORT, action=Action.REMOVE, key=PortKey() as key):
                self._used.ports.pop(key, None)
            case Change(kind=Kind.BRIDGE, action=Action.REMOVE, key=str(name)):
                # Delete vswitchctl's flows only if the driver still knows the bridge by this name.
                if name in self.bridges:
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
                if key.name not in self._port_numbers.get(key.bridge, {}):
                    raise Conflict(
                        f"bridge '{key.bridge}' has no port '{key.name}'", "add the port on the remote switch"
                    )
                self._used.ports[key] = spec

    def _clear(self, bridge: str) -> None:
        """Delete vswitchctl's flows and meters from a bridge. OpenFlow cannot delete the bridge itself."""
        refused = self._openflow.apply(bridge, add={}, remove=list(self._openflow.read(bridge).owned))
        if refused:
            raise ApplyError(
                f"bridge '{bridge}' refused to delete the flows of vswitchctl: {refused[0].message}"
            )
        meters = self._openflow.read_meters(bridge).owned
        self._openflow.apply_meters(bridge, put={}, present=(), remove=sorted(meters))

    def _build_observed_state(self) -> ObservedOvs:
        """Return the bridges and ports in use, with their OpenFlow port numbers.

        The caller must hold `self._lock`.
        """
        bridges = dict(self._used.bridges)
        ports = dict(self._used.ports)
        ofports = {}
        for bridge, numbers in self._port_numbers.items():
            for name, number in numbers.items():
                key = PortKey(bridge, name)
                if key in ports:
                    ofports[key] = number
        names: dict[str, Owner | None] = {name: spec.owner for name, spec in bridges.items()}
        return ObservedOvs(
            owned=OvsState(bridges, ports),
            ofports=ofports,
            errors={},
            names=names,
            datapath_types=frozenset(),
            foreign=(),
        )
