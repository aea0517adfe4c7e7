"""Track the topology changes that are rolled back unless the user confirms them in time.

Each pending change has a row in the table Confirmation. The transactions that apply, confirm or roll back the
change also insert or delete that row, and the change's timer in the table Cluster_Record.

The row has the deadline and the last confirmed generation. Both the confirmation and the rollback delete that
row, so only one of them can succeed.
"""

import json
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import UTC, datetime
from typing import Any

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.topologies.concurrent_writes import refuse_outdated
from vswitchctl.intent.topologies.history import MAX_GENERATIONS
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import CLUSTER_RECORD, CONFIRMATION
from vswitchctl.intent.topologies.write_log import Outcome, UserWrite
from vswitchctl.model.state.intent import ROLLBACK_TIMER, RollbackTimer, Unconfirmed
from vswitchctl.runtime.boot_clock import boot_id, since_boot


class ConfirmCommand(UserWrite):
    """A database command that confirms a topology change, which cancels its automatic rollback.

    The command returns the confirmed change, or raises NotFound if no change is pending. It raises Outdated
    if the pending change is not `expected_generation`.
    """

    def __init__(self, replica: Replica, name: str, expected_generation: int | None = None) -> None:
        self._replica = replica
        self._name = name
        self._expected_generation = expected_generation

    def build(self, tables: Any) -> Outcome:
        part = self._replica.part(self._name)
        generation = part.columns["generation"] if part is not None else 0
        waiting = unconfirmed_at(tables, self._name, generation)
        require_unconfirmed(waiting, self._name)
        refuse_outdated(self._name, self._expected_generation, generation)
        return Outcome(end_confirmation_operations(waiting, self._name), waiting)


def unconfirmed(tables: Any) -> Iterator[Unconfirmed]:
    """Yield every unconfirmed topology change. The caller must hold the database replica's lock."""
    for row in tables[CONFIRMATION].rows.values():
        until = datetime.fromtimestamp(row.until / 1000, UTC)
        change = Unconfirmed(row.topology, row.generation, row.back, until, row.host)
        yield _with_timer(tables, change, row.until)


def _with_timer(tables: Any, change: Unconfirmed, until: int) -> Unconfirmed:
    """Add the record of a change's timer. The deadline must match, because a restore leaves timers behind."""
    for row in tables[CLUSTER_RECORD].rows.values():
        if row.kind == ROLLBACK_TIMER and row.name == change.topology:
            # Without its timer, a change expires by the date.
            with suppress(ValueError, TypeError, KeyError):
                record = json.loads(row.record)
                if record["until"] == until:
                    timer = RollbackTimer(int(record["seconds"]), str(record["boot"]), float(record["due"]))
                    keys = tuple((str(client), str(key)) for client, key in record.get("vpn_keys", ()))
                    return change._replace(timer=timer, vpn_keys=keys)
    return change


def unconfirmed_at(tables: Any, topology: str, generation: int) -> Unconfirmed | None:
    """Return the pending confirmation for the given version of a topology, or None.

    The version must match, because older releases of vswitchctl leave stale confirmation rows behind.
    """
    for pending in unconfirmed(tables):
        if pending.topology == topology and pending.generation == generation:
            return pending
    return None


def read_with_unconfirmed[T](
    read: Callable[[], T], list_unconfirmed: Callable[[], Iterable[Unconfirmed]]
) -> tuple[T, tuple[Unconfirmed, ...]]:
    """Return the result of `read`, and the changes that were unconfirmed just before or just after it.

    A change can be stored or rolled back at any time, so with only one list it could look confirmed.
    """
    earlier = list_unconfirmed()
    result = read()
    return result, (*earlier, *list_unconfirmed())


def refuse_unconfirmed(waiting: Unconfirmed | None) -> None:
    """Raise Conflict if an earlier topology change is still waiting for the user's confirmation.

    Without this check, a new write would silently make the earlier change permanent.
    """
    if waiting is not None:
        name = waiting.topology
        until = f"{waiting.until.astimezone():%H:%M:%S}"
        raise Conflict(
            (
                f"generation {waiting.generation} of topology '{name}' is not confirmed yet, and will be "
                f"rolled back at {until}"
            ),
            (
                f"first confirm the pending change with 'vswitchctl confirm {name}'. Alternatively, put "
                "your new change into the topology file, and apply the file with the option --confirm"
            ),
        )


def require_unconfirmed(waiting: Unconfirmed | None, topology: str) -> None:
    """Raise NotFound if no change to the topology is waiting for confirmation."""
    if waiting is None:
        raise NotFound(
            f"topology '{topology}' has no change that is waiting for confirmation",
            f"to see what happened to the last change, run: vswitchctl history {topology}",
        )


def start_confirmation_operations(
    waiting: Unconfirmed | None, fresh: Unconfirmed, seconds: int
) -> list[Operation]:
    """Return the OVSDB operations that start the rollback timer for a topology change.

    If an earlier change (`waiting`) is still unconfirmed, the new timer covers both changes.
    """
    if waiting is not None:
        fresh = fresh._replace(back=waiting.back, vpn_keys=waiting.vpn_keys + fresh.vpn_keys)
    until = datetime.fromtimestamp(time.time() + seconds, UTC)
    timer = RollbackTimer(seconds, boot_id(), since_boot() + seconds)
    return _replace_operations(waiting, fresh._replace(until=until, timer=timer))


def revocation_operations(
    waiting: Unconfirmed, generation: int, client: str, revoked: str | None
) -> list[Operation]:
    """Return the operations that keep a timer running in a generation that revokes a VPN client's key.

    The timer then restores neither an earlier key of the client, nor its key under an earlier name.
    """
    keys = tuple((name, key) for name, key in waiting.vpn_keys if name != client and key != revoked)
    return _replace_operations(waiting, waiting._replace(generation=generation, vpn_keys=keys))


def _replace_operations(waiting: Unconfirmed | None, change: Unconfirmed) -> list[Operation]:
    if change.back and change.generation - change.back >= MAX_GENERATIONS:
        refuse_unconfirmed(waiting)  # The history is too short to roll back one more change.
    until = round(change.until.timestamp() * 1000)
    row = {
        "topology": change.topology,
        "generation": change.generation,
        "back": change.back,
        "host": change.host,
        "until": until,
    }
    operations = end_confirmation_operations(waiting, change.topology)
    operations.append({"op": "insert", "table": CONFIRMATION, "row": row})
    if change.timer is not None:
        record = json.dumps({"until": until, **change.timer._asdict(), "vpn_keys": change.vpn_keys})
        timer_row = {"kind": ROLLBACK_TIMER, "name": change.topology, "record": record}
        operations.append({"op": "insert", "table": CLUSTER_RECORD, "row": timer_row})
    return operations


def end_confirmation_operations(waiting: Unconfirmed | None, topology: str) -> list[Operation]:
    """Return the OVSDB operations that delete the record of an unconfirmed topology change.

    The operations fail if another client has modified the record in the meantime.
    """
    where = [["topology", "==", topology]]
    operations: list[Operation] = [
        {"op": "delete", "table": CONFIRMATION, "where": where},
        {
            "op": "delete",
            "table": CLUSTER_RECORD,
            "where": [["kind", "==", ROLLBACK_TIMER], ["name", "==", topology]],
        },
    ]
    if waiting is None:
        return operations
    row = {"generation": waiting.generation}
    guard = {"op": "wait", "table": CONFIRMATION, "where": where, "timeout": 0, "until": "=="}
    return [{**guard, "columns": list(row), "rows": [row]}, *operations]
