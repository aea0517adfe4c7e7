"""Rows of a topology's history: reads them from the replica, and makes the operations that add to them."""

from __future__ import annotations

import time
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from vswitchctl.intent.history import GENERATIONS_KEPT, Form, Patch, packed, patched, unpacked
from vswitchctl.intent.operations import Operation
from vswitchctl.intent.tables import GENERATION, HISTORY
from vswitchctl.model.state.intent import Generation, GenerationKind

UNKNOWN = "no details are available, because an older version of vswitchctl stored this generation"
"""Summary of a generation that an older version wrote."""


@dataclass(frozen=True, slots=True)
class Past:
    """A topology's history as stored. latest: the last generation. destroyed: when, in ms; 0 where it is not.

    rows: generation -> its row, ascending and without a gap.
    """

    row: Any
    latest: int
    destroyed: int
    rows: Mapping[int, Any]

    def fits(self, generation: int) -> bool:
        """Whether it leads to this generation, 0 for none. It does not where an older version wrote."""
        return bool(self.destroyed) if generation == 0 else self.latest == generation and not self.destroyed

    def views(self) -> tuple[Generation, ...]:
        return tuple(
            Generation(number, _when(row.time), row.kind, row.summary, row.host, row.by)
            for number, row in self.rows.items()
        )

    def back(self, number: int) -> Patch:
        """The patch from the next generation's document to this one's."""
        return unpacked(self.rows[number].back)

    def form(self, now: Form, number: int) -> Form:
        """The document of a generation. now: that of the last one."""
        for later in range(self.latest - 1, number - 1, -1):
            now = patched(now, self.back(later))
        return now


def past_of(tables: Any, topology: str) -> Past | None:
    """The history of one topology in the replica. Its lock must be held."""
    row = next((row for row in tables[HISTORY].rows.values() if row.topology == topology), None)
    return None if row is None else _past(row)


def all_past(tables: Any) -> dict[str, Past]:
    """The history of each topology in the replica, by name. Its lock must be held."""
    return {row.topology: _past(row) for row in tables[HISTORY].rows.values()}


def _past(row: Any) -> Past:
    rows = sorted(((below.number, below) for below in row.generations), key=lambda pair: pair[0])
    return Past(row, row.latest, row.destroyed, dict(rows))


def _when(milliseconds: int) -> datetime | None:
    return datetime.fromtimestamp(milliseconds / 1000, UTC) if milliseconds else None


@dataclass(frozen=True, slots=True)
class Step:
    """The step from one generation to the next.

    by: as `ACTING` has it. before: the stored generation; 0 where none was, or none that can be read. back:
    patch to the former document.
    """

    topology: str
    before: int
    number: int
    kind: GenerationKind
    summary: str
    host: str
    by: str
    back: Patch


def next_number(generation: int, past: Past | None) -> int:
    """The generation after the stored one: numbers continue after a destroy, so that each is unique."""
    return max(generation, past.latest if past is not None else 0) + 1


def added(step: Step, past: Past | None) -> list[Operation]:
    """Operations that add a step to the history. They fail after a concurrent write."""
    now = time.time_ns() // 1_000_000
    fresh = _insert("next", step.number, now, step.kind, step.summary, step.host, "", step.by)
    known = past is not None and past.fits(step.before)
    made = [fresh]
    if not known and step.before:
        made.append(_insert("former", step.before, 0, "apply", UNKNOWN, "", packed(step.back)))
    refs = [["named-uuid", operation["uuid-name"]] for operation in made]
    columns = {"latest": step.number, "destroyed": now if step.kind == "destroy" else 0}
    if past is None:
        row = {"topology": step.topology, **columns, "generations": ["set", refs]}
        return [*made, {"op": "insert", "table": HISTORY, "row": row}]
    guard = [_on(past.row, HISTORY, "wait", **_latest(past))]
    if not known:
        return [
            *guard,
            *made,
            _on(past.row, HISTORY, "update", row={**columns, "generations": ["set", refs]}),
        ]
    mutations = [["generations", "insert", ["set", refs]]]
    gone = list(past.rows)[: max(0, len(past.rows) + 1 - GENERATIONS_KEPT)]
    if gone:
        mutations.append(["generations", "delete", ["set", [_uuid(past.rows[number]) for number in gone]]])
    return [
        *guard,
        *made,
        _on(past.rows[step.before or past.latest], GENERATION, "update", row={"back": packed(step.back)}),
        _on(past.row, HISTORY, "update", row=columns),
        _on(past.row, HISTORY, "mutate", mutations=mutations),
    ]


def moved(past: Past, back: Patch) -> list[Operation]:
    """Operations for a changed document of the same generation: they replace the patch back from it."""
    former = past.rows.get(past.latest - 1)
    if former is None:
        return []
    guard = _on(past.row, HISTORY, "wait", **_latest(past))
    return [guard, _on(former, GENERATION, "update", row={"back": packed(back)})]


def forgotten(tables: Any, most: int) -> Iterable[Operation]:
    """Operations that delete all but the `most` latest histories of destroyed topologies."""
    rows = [row for row in tables[HISTORY].rows.values() if row.destroyed]
    rows.sort(key=lambda row: row.destroyed)
    for row in rows[: max(0, len(rows) - most)]:
        # One that was applied again meanwhile stays.
        where = [["_uuid", "==", _uuid(row)], ["destroyed", "==", row.destroyed]]
        yield {"op": "delete", "table": HISTORY, "where": where}


def _insert(
    name: str, number: int, when: int, kind: GenerationKind, summary: str, host: str, back: str, by: str = ""
) -> Operation:
    row = {
        "number": number,
        "time": when,
        "kind": kind,
        "summary": summary,
        "host": host,
        "back": back,
        "by": by,
    }
    return {"op": "insert", "table": GENERATION, "uuid-name": name, "row": row}


def _latest(past: Past) -> dict[str, Any]:
    columns = {"latest": past.latest, "destroyed": past.destroyed}
    return {"timeout": 0, "until": "==", "columns": list(columns), "rows": [columns]}


def _on(row: Any, table: str, operation: str, /, **rest: Any) -> Operation:
    return {"op": operation, "table": table, "where": [["_uuid", "==", _uuid(row)]], **rest}


def _uuid(row: Any) -> list[str]:
    return ["uuid", str(row.uuid)]
