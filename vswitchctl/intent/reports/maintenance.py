"""Store which hosts are in maintenance.

Each such host has a row in table Cluster_Record. Only members of the cluster can write that table, and
restoring a backup leaves it unchanged.
"""

from __future__ import annotations

from typing import Any

from vswitchctl.errors import NotFound
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.reports.own_rows import read_maintenance
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD, HOST, MAINTENANCE
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite, write_once
from vswitchctl.topology.similar_names import suggest_name


class MaintenanceStore(IntentClient):
    """The base class of `IntentDatabase` for the maintenance mode of hosts."""

    def maintenance(self) -> frozenset[str]:
        """Return the hosts that are in maintenance, as far as the replica knows them."""
        with self._connection.lock:
            return read_maintenance(self._replica.tables)

    def set_maintenance(self, host: str, *, active: bool) -> None:
        """Begin or end the maintenance of a host, which need not be running.

        Raises NotFound, and Forbidden if this host is not a member. Also raises Unreachable and ApplyError.
        """
        write_once(self._connection, _SetMaintenanceCommand(host, active))

    def begin_shutdown(self) -> None:
        """Treat this host as in maintenance until the daemon ends. Nothing is stored or sent to others."""
        with self._connection.lock:
            self._replica.begin_shutdown()
        self._connection.call(self._connection.on_change)


class _SetMaintenanceCommand(UserWrite):
    def __init__(self, host: str, active: bool) -> None:
        self._host = host
        self._active = active

    def build(self, tables: Any) -> Outcome:
        current = read_maintenance(tables)
        known = current | {row.name for row in tables[HOST].rows.values()}
        if self._host not in known:
            raise NotFound(f"unknown host '{self._host}'", suggest_name(self._host, known, "the hosts are"))
        if not self._active:
            return Outcome([delete_rows(CLUSTER_RECORD, kind=MAINTENANCE, name=self._host)])
        if self._host in current:
            return Outcome([])
        row = {"kind": MAINTENANCE, "name": self._host, "record": "{}"}
        return Outcome([{"op": "insert", "table": CLUSTER_RECORD, "row": row}])
