"""The OVSDB operations with which a member of the cluster assigns a VM or a namespace to a host.

After such an assignment, the rows of the node's earlier hosts no longer count.
"""

from collections.abc import Collection, Iterator, Sequence

from vswitchctl.intent.joined_nics.notes import DISPUTE, HANDOVER, lock_subjects, lock_transfer
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import MEMBER, MOVE
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.migrated_vms import CLUSTER, Move


def _where(**columns: object) -> list[list[object]]:
    return [[name, "==", value] for name, value in columns.items()]


def delete_rows(table: str, **columns: object) -> Operation:
    return {"op": "delete", "table": table, "where": _where(**columns)}


def guard_column(table: str, column: str, values: Collection[object], **columns: object) -> Operation:
    """Return an operation that aborts the transaction unless the matching rows have exactly these values."""
    return {
        "op": "wait",
        "table": table,
        "timeout": 0,
        "where": _where(**columns),
        "columns": [column],
        "until": "==",
        "rows": [{column: value} for value in set(values)],
    }


def _end_last_assignment(topology: str, node: str, moves: Collection[Move]) -> Iterator[Operation]:
    yield guard_column(MOVE, "number", [move.number for move in moves], topology=topology, node=node)
    yield delete_rows(MOVE, host=CLUSTER, topology=topology, node=node)


def assign_node(move: Move, moves: Collection[Move]) -> Iterator[Operation]:
    """Store the cluster's record `move`. The transaction fails if the node's records differ from `moves`."""
    yield from _end_last_assignment(move.topology, move.node, moves)
    yield {"op": "insert", "table": MOVE, "row": move._asdict()}


def assign_joined_vm(
    new_host: str, node: str, rows: Sequence[JoinedNic], moves: Collection[Move]
) -> Iterator[Operation]:
    """Make `new_host` the holder of a VM that joined by name. Its locks are never free in between.

    `rows` are the rows of all hosts for the VM's NICs, and `moves` are its migrations.
    """
    topology = rows[0].topology
    domain = rows[0].domain
    hosts = {row.host for row in rows}
    yield from _end_last_assignment(topology, node, moves)
    yield guard_column(MEMBER, "host", hosts, topology=topology, domain=domain)
    for host in hosts - {new_host}:
        yield delete_rows(MEMBER, host=host, topology=topology, domain=domain)
    # Only the needed locks are transferred, because a forged one could collide with a row of the new host.
    subjects = set[str]()
    for row in rows:
        if row.host == new_host:
            subjects.update(lock_subjects(row))
    for subject in sorted(subjects):
        yield lock_transfer(topology, subject, domain, new_host)
    # The notes about a VM are the rows without a network (see `notes.py`). Only the new host's
    # notes stay, except for its handovers and disputes.
    notes = {"topology": topology, "network": "", "name": domain}
    yield {"op": "delete", "table": MEMBER, "where": [*_where(**notes), ["host", "!=", new_host]]}
    for kind in (HANDOVER, DISPUTE):
        yield delete_rows(MEMBER, **notes, problem=kind)
