"""The drivers and the reconcile loop of one remote switch, on a machine without a daemon."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from vswitchctl.compiler.compile import Compiler
from vswitchctl.drivers.openflow import Limits, OpenFlowDriver
from vswitchctl.drivers.openflow.listeners import RemoteTransports
from vswitchctl.drivers.openflow.named_ports import NamedPorts
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.state.resources import OvsBridgeSpec
from vswitchctl.pipeline.app import App
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.protocol import IntentStore, Ovs
from vswitchctl.reconcile.remote.known import Parts
from vswitchctl.reconcile.remote.switches import NoKernel, Unreported
from vswitchctl.reconcile.watchdog import HANG_TIMEOUT
from vswitchctl.time_scale import scaled

QUERY_TIMEOUT = scaled(2.0)
"""Seconds that a query of such a switch waits while its loop or another caller uses it."""

LIMITS = Limits(turn=QUERY_TIMEOUT, silence=scaled(5.0), whole=scaled(120.0), octets=256 * 2**20)
"""A million flows are 200 MB, and a switch takes some ten seconds for them."""

SLOW_TIMEOUT = LIMITS.whole + HANG_TIMEOUT
"""Seconds without progress after which the loop hangs. A slow switch first reaches its own limit."""


class SwitchConnections:
    """See `vswitchctl.reconcile.remote.switches.Connections`."""

    def __init__(
        self,
        place: str,
        switch: RemoteSwitch,
        of: Parts,
        intents: IntentStore,
        apps: Sequence[App],
        directory: Path,
        openflow: Callable[..., OpenFlowDriver],
    ) -> None:
        """openflow: makes the driver, from where bridges are reached and the callback for changes."""
        self._doors = RemoteTransports(switch.sessions, directory)
        self._ports: NamedPorts | None = None
        self._ovsdb: OvsdbDriver | None = None
        ovs: Ovs
        made = partial(openflow, self._doors, self._mark, limits=LIMITS)
        if switch.ovsdb:
            self._openflow = made()
            ovs = self._ovsdb = OvsdbDriver(
                switch.ovsdb, on_change=self._mark, topologies=of.keys(), pki_dir=directory
            )
        else:
            self._openflow = made(on_ports=self._mark)
            ovs = self._ports = NamedPorts(self._openflow, tuple(switch.sessions), _bridges(switch, of))
            self._openflow.keep(switch.sessions)
        system_datapath = self._ovsdb.system_datapath if self._ovsdb is not None else lambda: False
        state = HostState(
            NoKernel(), ovs, Compiler(apps), system_datapath, host=place, hang_timeout=SLOW_TIMEOUT
        )
        self.loop = Loop(Unreported(intents.read), state, self._openflow, query_timeout=QUERY_TIMEOUT)

    def reach(self, switch: RemoteSwitch) -> None:
        """See `Connections`."""
        self._doors.sessions = switch.sessions
        if self._ports is not None:
            self._ports.bridges = tuple(switch.sessions)
            self._openflow.keep(switch.sessions)

    def close(self) -> None:
        """See `Connections`."""
        self._openflow.close()
        if self._ovsdb is not None:
            self._ovsdb.close()

    def _mark(self, bridge: str | None = None) -> None:
        """Mark the loop. Drivers may report before there is one, which begins by reading everything."""
        if self._ports is not None and bridge is not None:
            self._ports.forget(bridge)
        loop = getattr(self, "loop", None)
        if loop is not None:
            loop.mark(bridge)


def _bridges(switch: RemoteSwitch, of: Parts) -> dict[str, OvsBridgeSpec]:
    """The switch's bridges as topologies would declare them."""
    owners = {owner.entity.removeprefix("nodes/"): owner for owners in of.values() for owner in owners}
    return {
        bridge: OvsBridgeSpec(owners[bridge], "netdev", listens=parse_server_address(session).passive)
        for bridge, session in switch.sessions.items()
        if bridge in owners
    }
