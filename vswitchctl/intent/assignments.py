"""The OVSDB operations with which a member of the cluster assigns a VM or a namespace to a host.

After such an assignment, the rows of the node's earlier hosts no longer count.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator

from vswitchctl.intent.member_notes import DISPUTE, HANDOVER, LOCK
from vswitchctl.intent.row_diff import Operation
from vswitchctl.intent.tables import MEMBER, MOVE
from vswitchctl.model.state.migrated_vms import CLUSTER, Move


def _where(**columns: object) -> list[list[object]]:
    return [[name, "==", value] for name, value in columns.items()]


def delete_rows(table: str, **columns: object) -> Operation:
    return {"op": "delete", "table": table, "where": _where(**columns)}


def guard_column(table: str, column: str, values: Collection[object], **columns: object) -> Operation:
    """Return an operation that aborts the transaction unless the matching rows have exactly these values."""
    return {
        "op": "wait", "table": table, "timeout": 0, "where": _where(**columns),
        "columns": [column], "until": "==", "rows": [{column: value} for value in set(values)],
    }  # fmt: skip


def _end_last_assignment(topology: str, node: str, moves: Collection[Move]) -> Iterator[Operation]:
    yield guard_column(MOVE, "number", [move.number for move in moves], topology=topology, node=node)
    yield delete_rows(MOVE, host=CLUSTER, topology=topology, node=node)


def assign_node(move: Move, moves: Collection[Move]) -> Iterator[Operation]:
    """Store the cluster's record `move`, unless the node has other records than `moves` by now."""
    yield from _end_last_assignment(move.topology, move.node, moves)
    yield {"op": "insert", "table": MOVE, "row": move._asdict()}


def assign_joined_vm(
    new_host: str, topology: str, node: str, domain: str, moves: Collection[Move], hosts: Collection[str]
) -> Iterator[Operation]:
    """Make `new_host` the holder of a VM that joined by name. The locks are never free in between.

    `moves` are the VM's migrations, and `hosts` are the hosts that have rows for its NICs.
    """
    yield from _end_last_assignment(topology, node, moves)
    yield guard_column(MEMBER, "host", hosts, topology=topology, domain=domain)
    for host in set(hosts) - {new_host}:
        yield delete_rows(MEMBER, host=host, topology=topology, domain=domain)
    notes = {"topology": topology, "network": "", "name": domain}
    for kind in (HANDOVER, DISPUTE):
        yield delete_rows(MEMBER, **notes, problem=kind)
    yield {"op": "update", "table": MEMBER, "where": _where(**notes, problem=LOCK), "row": {"host": new_host}}
