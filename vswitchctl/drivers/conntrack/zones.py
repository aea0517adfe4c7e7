"""Read, create and delete the conntrack entries of a zone, on the kernel or userspace datapath.

Live migration uses this module to copy a VM's connections to the destination host.
"""

from collections import Counter
from collections.abc import Iterable

from vswitchctl.drivers.conntrack.bulk_packing import can_write
from vswitchctl.drivers.conntrack.kernel import put
from vswitchctl.drivers.conntrack.packets import build_packets
from vswitchctl.drivers.conntrack.select import is_open
from vswitchctl.model.state.conntrack import ENDED, Connection
lazy from vswitchctl.drivers.openflow import OpenFlowDriver
lazy from vswitchctl.drivers.unixctl import Unixctl


class Conntrack:
    """The conntrack table of one datapath.

    `kind` is the datapath type, 'netdev' or 'system'. `bridge` is the name of any bridge on that datapath.
    """

    def __init__(self, kind: str, bridge: str, openflow: OpenFlowDriver, appctl: Unixctl) -> None:
        self._kind = kind
        self._bridge = bridge
        self._openflow = openflow
        self._appctl = appctl

    def read(self, zone: int) -> frozenset[str]:
        """Return one line of text for each connection in the zone.

        A line changes only if its connection changes. Raises Unreachable or UserError if the dump fails.
        """
        datapath = f"{self._kind}@ovs-{self._kind}"
        return frozenset(self._appctl.lines("dpctl/dump-conntrack", "-m", datapath, f"zone={zone}"))

    def inject(self, zone: int, connections: Iterable[Connection]) -> Counter[str]:
        """Create or update conntrack entries in a zone, and count the failures by reason.

        Some failures are silent, so the caller must check the zone afterwards. Raises Unreachable or
        ApplyError.
        """
        if self._kind == "system":
            return put(connections, zone)
        frames, untransferable = build_packets(connections, zone)
        self._openflow.send_packets(self._bridge, frames)
        return untransferable

    def block(self, zone: int, connections: Iterable[Connection]) -> None:
        """Make the ACL flows drop the packets of the given connections, in both directions.

        An open connection keeps its entry and gets the mark `ENDED`. Without an entry, the server's next
        packet would count as a new connection in the other direction. The entries of FTP and TFTP are deleted
        first, because only that removes a helper's expectations (conn_clean__ in lib/conntrack.c), and
        because Open vSwitch never changes the mark of a data connection (set_mark). Raises Unreachable or
        ApplyError.
        """
        deleted = []
        marked = []
        for connection in connections:
            ended = connection._replace(mark=connection.mark | ENDED)
            keeps_entry = is_open(connection) and can_write(ended)
            if keeps_entry:
                marked.append(ended)
            if connection.has_helper or not keeps_entry:
                deleted.append(connection)
        self.end(zone, deleted)
        if self._kind == "system":
            put(marked, zone)
        else:
            frames, _ = build_packets(marked, zone, placeholders=False)
            self._openflow.send_packets(self._bridge, frames)

    def end(self, zone: int, connections: Iterable[Connection]) -> None:
        """Delete the conntrack entries of the given connections.

        The method skips entries that Open vSwitch can delete only by flushing the whole zone. Raises
        Unreachable or ApplyError.
        """
        deletable = [connection._replace(zone=zone) for connection in connections if connection.endable]
        self._openflow.flush_connections(self._bridge, deletable)

    def empty(self, zone: int) -> None:
        """Delete all conntrack entries of a zone. Raises Unreachable or ApplyError."""
        self._openflow.flush_zones(self._bridge, [zone])
