"""Commands by which a host reports its status: topologies applied there, failed tunnels, VMs handed over.

Rows are inserted and deleted, never changed: ovsdb-server allows no more to a host without a member of the
database (`drivers/processes/database_access.py: HOST_MAY_WRITE`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

import vswitchctl
from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.operations import Operation, assign
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.tables import APPLIED, HOST, SAID_BY_HOSTS, Value
from vswitchctl.model.views.common import Status
from vswitchctl.topology.nearest import one_of


class ReportCommand(IntentCommand):
    """Report the status of a topology on this host; nothing for a topology that is gone."""

    def __init__(self, replica: Replica, host: str, topology: str, columns: Mapping[str, Value]) -> None:
        self._replica = replica
        self._host = host
        self._topology = topology
        self._columns = columns

    def run_idl(self, txn: Any) -> None:
        if self._replica.part(self._topology) is None:
            return
        row = self._replica.applied(self._host).get(self._topology)
        if row is not None:
            row.delete()
        said = {"host": self._host, "topology": self._topology, **self._columns}
        assign(txn.insert(txn.idl.tables[APPLIED]), said)


class RemovedCommand(IntentCommand):
    """Delete this host's reports on topologies that it has no part of any more.

    Other hosts wait for that (`commands.py: _awaited`). A failed removal is reported instead.
    """

    def __init__(
        self,
        replica: Replica,
        host: str,
        there: Collection[str],
        failed: Mapping[str, str],
    ) -> None:
        """there: topologies with a part on this host. failed: others -> why something is left."""
        self._replica = replica
        self._host = host
        self._there = there
        self._failed = failed

    @property
    def done(self) -> bool:
        """Whether there is nothing to write. The connection's lock must be held."""
        return not list(self._outdated())

    def run_idl(self, txn: Any) -> None:
        for row, said in list(self._outdated()):
            row.delete()
            if said:
                assign(txn.insert(txn.idl.tables[APPLIED]), said)

    def _outdated(self) -> Iterator[tuple[Any, Mapping[str, Value]]]:
        """Outdated rows, each with its replacement, if any."""
        for name, row in self._replica.applied(self._host).items():
            if name in self._there:
                continue
            said: dict[str, Value] = {}
            if name in self._failed:
                said = {"host": self._host, "topology": name, "generation": row.generation}
                said |= {"status": Status.FAILED.value, "reason": self._failed[name]}
            if not said or not _says(row, said):
                yield row, said


class RegisterCommand(IntentCommand):
    """Write this host's own row: the version of its daemon, and its address for other hosts."""

    def __init__(self, replica: Replica, host: str, address: str) -> None:
        self._replica = replica
        self._columns = {"name": host, "version": vswitchctl.__version__, "address": address}

    @property
    def done(self) -> bool:
        """Whether the row is up to date. The connection's lock must be held."""
        return any(_says(row, self._columns) for row in self._replica.hosts())

    def run_idl(self, txn: Any) -> None:
        for row in self._replica.hosts():
            if row.name == self._columns["name"]:
                row.delete()
        assign(txn.insert(txn.idl.tables[HOST]), self._columns)


class ForgetHostCommand(IntentCommand):
    """Delete all reports of a host. Raises NotFound, Conflict where a topology has a part there."""

    def __init__(self, replica: Replica, host: str) -> None:
        self._replica = replica
        self._host = host
        self._tried = False

    def run_idl(self, txn: Any) -> None:
        known = {row.name for row in self._replica.hosts()}
        if self._host not in known and not self._tried:
            raise NotFound(f"unknown host '{self._host}'", one_of(self._host, known, "the hosts are"))
        self._tried = True
        there = [name for name, stored in self._replica.intent().items() if self._host in stored.hosts]
        if there:
            raise Conflict(
                f"host '{self._host}' is still used by these topologies: {', '.join(there)}",
                "remove the host from each topology and apply the change, or destroy the topologies",
            )
        for table, column in SAID_BY_HOSTS.items():
            txn.add_op({"op": "delete", "table": table, "where": [[column, "==", self._host]]})


class OwnRowsCommand(IntentCommand):
    """Replace a host's rows of a table. rows: without their `host`."""

    def __init__(
        self, replica: Replica, host: str, table: str, rows: Collection[Mapping[str, str | int]]
    ) -> None:
        self._replica = replica
        self._host = host
        self._table = table
        self._rows = [{**row, "host": host} for row in rows]

    def run_idl(self, txn: Any) -> None:
        missing = list(self._rows)
        for row in list(self._own()):
            said = next((one for one in missing if _says(row, one)), None)
            if said is None:
                row.delete()
            else:
                missing.remove(said)
        for columns in missing:
            assign(txn.insert(txn.idl.tables[self._table]), columns)

    @property
    def said(self) -> bool:
        """Whether the rows are equal already. The connection's lock must be held."""
        rows = list(self._own())
        return len(rows) == len(self._rows) and all(
            any(_says(row, one) for row in rows) for one in self._rows
        )

    def _own(self) -> Iterator[Any]:
        return (row for row in self._replica.tables[self._table].rows.values() if row.host == self._host)


def _says(row: Any, columns: Mapping[str, Value]) -> bool:
    return all(getattr(row, name) == value for name, value in columns.items())


def await_removal(
    replica: Replica, topology: str, hosts: Collection[str], generation: int
) -> Iterator[Operation]:
    """Yield the operations that insert a status row for each host that must remove its part.

    Each host deletes its row when it has finished. A host on which no daemon has ever run gets no row.
    """
    for host in sorted({row.name for row in replica.hosts()} & set(hosts)):
        where = [["topology", "==", topology], ["host", "==", host]]
        yield {"op": "delete", "table": APPLIED, "where": where}
        row = {"host": host, "topology": topology, "generation": generation, "status": Status.APPLYING.value}
        yield {"op": "insert", "table": APPLIED, "row": row}
