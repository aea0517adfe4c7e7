"""Generations that are rolled back unless they are confirmed in time: one row of Confirmation for each.

A row is inserted in the transaction that stores its generation, and deleted in the one that settles it.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any

from vswitchctl.errors import Conflict, NotFound
from vswitchctl.intent.connection import IntentCommand
from vswitchctl.intent.history import GENERATIONS_KEPT
from vswitchctl.intent.operations import Operation
from vswitchctl.intent.replica import Replica
from vswitchctl.intent.tables import CONFIRMATION
from vswitchctl.model.state.intent import Unconfirmed


class ConfirmCommand(IntentCommand):
    """Confirm the stored generation of a topology. result: what was waited for. Raises NotFound."""

    def __init__(self, replica: Replica, name: str) -> None:
        self._replica = replica
        self._name = name

    def run_idl(self, txn: Any) -> None:
        part = self._replica.part(self._name)
        generation = part.columns["generation"] if part is not None else 0
        waiting = unconfirmed_at(self._replica.tables, self._name, generation)
        require_unconfirmed(waiting, self._name)
        self.result = waiting
        for operation in settled(waiting, self._name):
            txn.add_op(operation)


def unconfirmed(tables: Any) -> Iterator[Unconfirmed]:
    """Every generation that awaits its confirmation. The replica's lock must be held."""
    for row in tables[CONFIRMATION].rows.values():
        until = datetime.fromtimestamp(row.until / 1000, UTC)
        yield Unconfirmed(row.topology, row.generation, row.back, until, row.host)


def unconfirmed_at(tables: Any, topology: str, generation: int) -> Unconfirmed | None:
    """The stored generation, if it awaits its confirmation.

    A row of a former one is from before a write by an older version, which settles nothing.
    """
    return next((x for x in unconfirmed(tables) if x[:2] == (topology, generation)), None)


def refuse_unconfirmed(waiting: Unconfirmed | None) -> None:
    """Raise Conflict where a generation awaits its confirmation: another write would settle it unseen."""
    if waiting is not None:
        name, until = waiting.topology, f"{waiting.until.astimezone():%H:%M:%S}"
        raise Conflict(
            (
                f"generation {waiting.generation} of topology '{name}' is not confirmed yet, and will be "
                f"rolled back at {until}"
            ),
            (
                f"first confirm the pending change with 'vswitchctl confirm {name}'. Alternatively, apply "
                "your new change with the option --confirm"
            ),
        )


def require_unconfirmed(waiting: Unconfirmed | None, topology: str) -> None:
    """Raise NotFound where no generation awaits its confirmation."""
    if waiting is None:
        raise NotFound(
            f"topology '{topology}' has no change that is waiting for confirmation",
            f"to see what happened to the last change, run: vswitchctl history {topology}",
        )


def awaited(waiting: Unconfirmed | None, fresh: Unconfirmed, seconds: int) -> list[Operation]:
    """Operations that put a generation under confirmation, in place of `waiting`.

    fresh: `back` is the generation before. The roll-back goes to the last one that was confirmed.
    """
    back = fresh.back if waiting is None else waiting.back
    if back and fresh.generation - back >= GENERATIONS_KEPT:
        refuse_unconfirmed(waiting)  # its document would leave the history
    row = {
        "topology": fresh.topology, "generation": fresh.generation, "back": back, "host": fresh.host,
        "until": int((time.time() + seconds) * 1000),
    }  # fmt: skip
    return [*settled(waiting, fresh.topology), {"op": "insert", "table": CONFIRMATION, "row": row}]


def settled(waiting: Unconfirmed | None, topology: str) -> list[Operation]:
    """Operations that end the wait for a confirmation; they fail where another client was faster."""
    where = [["topology", "==", topology]]
    made: list[Operation] = [{"op": "delete", "table": CONFIRMATION, "where": where}]
    if waiting is None:
        return made
    row = {"generation": waiting.generation}
    guard = {"op": "wait", "table": CONFIRMATION, "where": where, "timeout": 0, "until": "=="}
    return [{**guard, "columns": list(row), "rows": [row]}, *made]
