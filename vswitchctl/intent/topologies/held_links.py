"""Store which links are held down for a rehearsal.

A hold is a row in table Failed_Tunnel that names its two bridges in descending order, whereas the report of a
failure names them in ascending order. The row belongs to the host of one of the bridges.
"""

from collections.abc import Iterator
from typing import Any

from vswitchctl.intent.client import IntentClient
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.joined_nics.assignments import delete_rows
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.reports.own_rows import is_hold, judge_link_reports
from vswitchctl.intent.reports.status_commands import OwnRowsCommand
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import FAILED_TUNNEL
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite, write_once
from vswitchctl.topology.graph.failed_tunnels import SILENTLY
from vswitchctl.topology.queries.bridge_links import can_fail_silently, has_link


class HeldLinkStore(IntentClient):
    """The base class of `IntentDatabase` for held links. A link is given as its `link_key`."""

    def hold_link(self, topology: str, link: tuple[str, str], host: str, *, silent: bool = False) -> None:
        """Hold a link down in the name of `host`, which must manage one of its bridges.

        Raises Forbidden if this host is not a member. Also raises Unreachable and ApplyError.
        """
        first, second = link
        row = {"host": host, "topology": topology, "a": second, "b": first + SILENTLY if silent else first}
        insert = {"op": "insert", "table": FAILED_TUNNEL, "row": row}
        write_once(self._connection, _FixedWrite([*_delete_holds(topology, link), insert]))

    def release_link(self, topology: str, link: tuple[str, str]) -> None:
        """End the hold of a link, if it has one. Raises the same errors as `hold_link`."""
        write_once(self._connection, _FixedWrite(_delete_holds(topology, link)))

    def end_obsolete_holds(self) -> None:
        """Delete this host's holds of links that it no longer has. Raises Unreachable and ApplyError."""
        command = _EndObsoleteHoldsCommand(self._replica, self.host)
        with self._connection.lock:
            has_holds = any(map(is_hold, self._replica.tables[FAILED_TUNNEL].rows.values()))
        if not has_holds:
            return
        with self._reading():
            is_needed = bool(command.obsolete_rows())
        if is_needed:
            self._connection.execute(command)


class FailureReportsCommand(OwnRowsCommand):
    """Replaces a host's reports of failed links, and keeps its holds."""

    def _stored_rows(self) -> Iterator[Any]:
        return (row for row in super()._stored_rows() if not is_hold(row))


def _delete_holds(topology: str, link: tuple[str, str]) -> list[Operation]:
    first, second = link
    return [delete_rows(FAILED_TUNNEL, topology=topology, a=second, b=b) for b in (first, first + SILENTLY)]


class _FixedWrite(UserWrite):
    def __init__(self, operations: list[Operation]) -> None:
        self._operations = operations

    def build(self, tables: Any) -> Outcome:
        return Outcome(self._operations)


class _EndObsoleteHoldsCommand(IntentCommand):
    def __init__(self, replica: Replica, host: str) -> None:
        self._replica = replica
        self._host = host

    def obsolete_rows(self) -> list[Any]:
        intent = self._replica.intent()
        rows = []
        for row, is_valid in judge_link_reports(self._replica.tables, intent):
            if row.host != self._host or not is_hold(row):
                continue
            exists = can_fail_silently if row.b.endswith(SILENTLY) else has_link
            if not is_valid or not exists(intent[row.topology].topology, row.b.removesuffix(SILENTLY), row.a):
                rows.append(row)
        return rows

    def run_idl(self, txn: Any) -> None:
        for row in self.obsolete_rows():
            row.delete()
