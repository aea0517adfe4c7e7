"""Create the drivers and the reconcile loop for a remote switch, which runs no vswitchctl daemon."""

from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from urllib.parse import quote

from vswitchctl.compiler.compile import Compiler
from vswitchctl.drivers.openflow import Limits, OpenFlowDriver
from vswitchctl.drivers.openflow.listeners import RemoteTransports
from vswitchctl.drivers.openflow.named_ports import NamedPorts
from vswitchctl.drivers.ovsdb.driver import OvsdbDriver
from vswitchctl.model.document.ovsdb_addresses import parse_server_address
from vswitchctl.model.document.placement import RemoteSwitch
from vswitchctl.model.entity_id import Section
from vswitchctl.model.helper_policy import HelperPolicy
from vswitchctl.model.state.resources import OvsBridgeSpec
from vswitchctl.pipeline.app import App
from vswitchctl.reconcile.host_state import HostState
from vswitchctl.reconcile.loop import Loop
from vswitchctl.reconcile.protocol import IntentStore, Ovs
from vswitchctl.reconcile.remote.switch_list_file import BridgesByTopology
from vswitchctl.reconcile.remote.switches import NoKernel, ReadOnlyIntentStore
from vswitchctl.reconcile.watchdog import HANG_TIMEOUT
from vswitchctl.runtime.time_scale import scaled

QUERY_TIMEOUT = scaled(2.0)
"""The maximum number of seconds that a query waits for a busy connection to a remote switch."""

LIMITS = Limits(turn=QUERY_TIMEOUT, silence=scaled(5.0), whole=scaled(120.0), octets=256 * 2**20)
"""The timeouts and the size limit for OpenFlow replies from a remote switch.

The limits allow a dump of a million flows, which is 200 MB and takes about ten seconds.
"""

REMOTE_HANG_TIMEOUT = LIMITS.whole + HANG_TIMEOUT
"""A remote switch's reconcile loop is considered stuck after this many seconds without progress.

The value is longer than the OpenFlow reply timeout, so that waiting for a slow switch is not mistaken for a
hang.
"""


class SwitchConnections:
    """Holds the OpenFlow driver, the OVSDB driver and the reconcile loop of one remote switch."""

    def __init__(
        self,
        place: str,
        switch: RemoteSwitch,
        bridges_by_topology: BridgesByTopology,
        intents: IntentStore,
        apps: Sequence[App],
        directory: Path,
        openflow: Callable[..., OpenFlowDriver],
        holders_dir: Path | None = None,
        helper_policy: HelperPolicy = "on",
    ) -> None:
        """Create the drivers and the reconcile loop for a remote switch.

        `openflow` is a function that creates the OpenFlow driver. It takes the same arguments as
        `OpenFlowDriver`.
        """
        self._transports = RemoteTransports(switch.sessions, directory)
        self._ports: NamedPorts | None = None
        self._ovsdb: OvsdbDriver | None = None
        ovs: Ovs
        create_driver = partial(openflow, self._transports, self._mark, limits=LIMITS)
        if switch.ovsdb:
            self._openflow = create_driver()
            self._ovsdb = OvsdbDriver(
                switch.ovsdb, on_change=self._mark, topologies=bridges_by_topology.keys(), pki_dir=directory
            )
            ovs = self._ovsdb
        else:
            self._openflow = create_driver(on_ports=self._mark)
            self._ports = NamedPorts(
                self._openflow, tuple(switch.sessions), _bridge_specs(switch, bridges_by_topology)
            )
            ovs = self._ports
            self._openflow.keep(switch.sessions)
        system_datapath = self._ovsdb.system_datapath if self._ovsdb is not None else lambda: False
        if self._ovsdb is None and helper_policy == "auto":  # OpenFlow alone does not reveal the datapath.
            helper_policy = "on"
        state = HostState(
            NoKernel(),
            ovs,
            Compiler(apps),
            system_datapath,
            host=place,
            hang_timeout=REMOTE_HANG_TIMEOUT,
            helper_policy=helper_policy,
        )
        self.loop = Loop(
            ReadOnlyIntentStore(intents.read),
            state,
            self._openflow,
            query_timeout=QUERY_TIMEOUT,
            holders_dir=None if holders_dir is None else holders_dir / quote(place, safe=""),
        )

    def reach(self, switch: RemoteSwitch) -> None:
        """Update the list of the remote switch's bridges and their OpenFlow addresses."""
        self._transports.sessions = switch.sessions
        if self._ports is not None:
            self._ports.bridges = tuple(switch.sessions)
            self._openflow.keep(switch.sessions)

    def close(self) -> None:
        """Close the OpenFlow and OVSDB connections. This may block for several seconds."""
        self._openflow.close()
        if self._ovsdb is not None:
            self._ovsdb.close()

    def _mark(self, bridge: str | None = None) -> None:
        """Ask the reconcile loop to run again, because something has changed on the switch.

        During startup, the loop may not exist yet. Skipping the request is then safe, because the loop begins
        by reading the whole switch.
        """
        if self._ports is not None and bridge is not None:
            self._ports.forget(bridge)
        loop = getattr(self, "loop", None)
        if loop is not None:
            loop.mark(bridge)


def _bridge_specs(switch: RemoteSwitch, bridges_by_topology: BridgesByTopology) -> dict[str, OvsBridgeSpec]:
    """Return the desired configuration of each bridge that a topology declares on a remote switch."""
    owners = {}
    for bridges in bridges_by_topology.values():
        for owner in bridges:
            owners[Section.NODES.name_of(owner.entity)] = owner
    return {
        bridge: OvsBridgeSpec(owners[bridge], "netdev", listens=parse_server_address(session).passive)
        for bridge, session in switch.sessions.items()
        if bridge in owners
    }
