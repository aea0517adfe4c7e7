"""Store which hosts are in maintenance.

Each such host has a row in table Cluster_Record. Only members of the cluster can write that table, and
restoring a backup leaves it unchanged. The row also says whether the host was found safe to switch off.
"""

from collections.abc import Iterable
from typing import Any, Final

from vswitchctl.errors import NotFound
from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.reports.own_rows import read_maintenance
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD, HOST, MAINTENANCE
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite, write_once
from vswitchctl.topology.similar_names import suggest_name

UNCHECKED_RECORD: Final = "{}"
SAFE_RECORD: Final = '{"safe": true}'
"""The two values of the column `record`."""


def select_safe_hosts(rows: Iterable[tuple[str, str, str]]) -> frozenset[str]:
    """Return the hosts that were found safe to switch off, given the kind, name and record of each row."""
    return frozenset(name for kind, name, record in rows if (kind, record) == (MAINTENANCE, SAFE_RECORD))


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

    def safe_hosts(self) -> frozenset[str]:
        """Return the hosts in maintenance that were found safe to switch off."""
        with self._connection.lock:
            rows = self._replica.tables[CLUSTER_RECORD].rows.values()
            return select_safe_hosts((row.kind, row.name, row.record) for row in rows)

    def set_safe(self, host: str, *, safe: bool) -> None:
        """Record whether a host is safe to switch off. This has no effect unless it is in maintenance.

        Raises Forbidden if this host is not a member. Also raises Unreachable and ApplyError.
        """
        write_once(self._connection, _SetSafeCommand(host, safe))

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
        row = {"kind": MAINTENANCE, "name": self._host, "record": UNCHECKED_RECORD}
        return Outcome([{"op": "insert", "table": CLUSTER_RECORD, "row": row}])


class _SetSafeCommand(UserWrite):
    def __init__(self, host: str, safe: bool) -> None:
        self._host = host
        self._safe = safe

    def build(self, tables: Any) -> Outcome:
        where = [["kind", "==", MAINTENANCE], ["name", "==", self._host]]
        row = {"record": SAFE_RECORD if self._safe else UNCHECKED_RECORD}
        return Outcome([{"op": "update", "table": CLUSTER_RECORD, "where": where, "row": row}])
