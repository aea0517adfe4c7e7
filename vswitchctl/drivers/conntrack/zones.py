"""Read, create and delete the conntrack entries of a zone, on either datapath.

A live migration reads the zone on the source host (`read`), selects connections to transfer, or changes since
(`drivers.conntrack.select`), creates them on the destination (`inject`), and reads back the result.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

from vswitchctl.drivers.conntrack.kernel import put
from vswitchctl.drivers.conntrack.packets import packets
from vswitchctl.model.state.conntrack import Connection

if TYPE_CHECKING:
    from vswitchctl.drivers.openflow import OpenFlowDriver
    from vswitchctl.drivers.processes.unixctl import Unixctl


class Conntrack:
    """Conntrack of one datapath. kind: 'netdev' or 'system'. bridge: any on this datapath."""

    def __init__(self, kind: str, bridge: str, openflow: OpenFlowDriver, appctl: Unixctl) -> None:
        self._kind = kind
        self._bridge = bridge
        self._openflow = openflow
        self._appctl = appctl

    def read(self, zone: int) -> frozenset[str]:
        """A line for each connection, equal as long as that is unchanged. Raises Unreachable, UserError."""
        datapath = f"{self._kind}@ovs-{self._kind}"
        return frozenset(self._appctl.lines("dpctl/dump-conntrack", "-m", datapath, f"zone={zone}"))

    def inject(self, zone: int, connections: Iterable[Connection]) -> Counter[str]:
        """Create entries, or set their marks; reason -> number of failures. Raises Unreachable, ApplyError.

        Open vSwitch does not report other errors: see `drivers.conntrack.select.missing`.
        """
        if self._kind == "system":
            return put(connections, zone)
        frames, untransferable = packets(connections, zone)
        self._openflow.send_packets(self._bridge, frames)
        return untransferable

    def end(self, zone: int, connections: Iterable[Connection]) -> None:
        """Delete entries, except those that Open vSwitch can delete only with their zone.

        Raises Unreachable, ApplyError.
        """
        endable = [connection._replace(zone=zone) for connection in connections if connection.endable]
        self._openflow.flush_connections(self._bridge, endable)

    def empty(self, zone: int) -> None:
        """Delete all entries of a zone. Raises Unreachable, ApplyError."""
        self._openflow.flush_zones(self._bridge, [zone])
