"""Track the topology changes that are rolled back unless the user confirms them in time.

Each pending change has a row in the table Confirmation. The transactions that apply, confirm or roll back the
change also insert or delete that row, and the change's timer in the table Cluster_Record.

The row has the deadline and the last confirmed
generation. Both the confirmation and the rollback delete that row, so only one of them can succeed.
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
        yield Unconfirmed(row.topology, row.generation, row.back, until, row.host, _find_timer(tables, row))


def _find_timer(tables: Any, confirmation: Any) -> RollbackTimer | None:
    """Return the timer of a confirmation. The deadline must match, because a restore leaves timers behind."""
    for row in tables[CLUSTER_RECORD].rows.values():
        if row.kind == ROLLBACK_TIMER and row.name == confirmation.topology:
            with suppress(
                ValueError, TypeError, KeyError
            ):  # Without its timer, a change expires by the date.
                record = json.loads(row.record)
                if record["until"] == confirmation.until:
                    return RollbackTimer(int(record["seconds"]), str(record["boot"]), float(record["due"]))
    return None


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
    # `back` is the generation that a rollback restores, or 0 if the rollback destroys the topology.
    back = fresh.back if waiting is None else waiting.back
    if back and fresh.generation - back >= MAX_GENERATIONS:
        refuse_unconfirmed(waiting)  # The history is too short to roll back one more change.
    until = int((time.time() + seconds) * 1000)
    row = {
        "topology": fresh.topology,
        "generation": fresh.generation,
        "back": back,
        "host": fresh.host,
        "until": until,
    }
    timer = RollbackTimer(seconds, boot_id(), since_boot() + seconds)
    record = json.dumps({"until": until, **timer._asdict()})
    timer_row = {"kind": ROLLBACK_TIMER, "name": fresh.topology, "record": record}
    return [
        *end_confirmation_operations(waiting, fresh.topology),
        {"op": "insert", "table": CONFIRMATION, "row": row},
        {"op": "insert", "table": CLUSTER_RECORD, "row": timer_row},
    ]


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
