"""Read the history of a topology from the replica, and build the operations that update the history.

A generation may also store a text, which is the topology file that was applied (see `text_rows.py`).
"""

import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC, datetime
from itertools import pairwise
from typing import Any

from vswitchctl.intent.topologies.history import (
    MAX_GENERATIONS,
    ONLY_TEXT,
    Form,
    Patch,
    apply_patch,
    decode_patch,
    encode_patch,
    skip_text_change,
)
from vswitchctl.intent.topologies.row_diff import Operation
from vswitchctl.intent.topologies.tables import GENERATION, HISTORY
from vswitchctl.model.state.intent import Generation, GenerationKind, Origin
from vswitchctl.runtime.differences import without_keys

UNKNOWN_SUMMARY = "no details are available, because an older version of vswitchctl stored this generation"
"""The placeholder text for a history entry whose details an older vswitchctl did not record."""

NEW_GENERATION = "next"
"""The name by which later operations of a transaction refer to the row of the new generation."""

INDIRECT = "indirect:"
"""The prefix of the digest of a text that was applied by the web UI or by a rollback."""

UNCONFIRMED = "not confirmed in time: "
"""The prefix of a summary, which in all releases is the only stored mark of a timer's rollback."""

_TIMER_SUMMARY = re.compile(rf"{UNCONFIRMED}(to generation (?P<restored>\d+): )?")


@dataclass(frozen=True, slots=True)
class StoredHistory:
    """The stored history of a topology.

    `latest` is the newest version number. `rows` maps each version number to its database row, oldest first.
    It may lack the numbers of old generations that changed only the text.
    `destroyed` is the topology's deletion time in Unix milliseconds, or 0 if the topology still exists.
    """

    row: Any
    latest: int
    destroyed: int
    rows: dict[int, Any]

    def fits(self, generation: int) -> bool:
        """Return whether the history is up to date with the topology's current version, `generation`.

        Pass 0 if the topology does not exist. A history becomes outdated if the topology is changed by an
        older vswitchctl that records no history.
        """
        if generation == 0:
            return bool(self.destroyed)
        return self.latest == generation and not self.destroyed

    def views(self) -> tuple[Generation, ...]:
        timed_out = self._find_timed_out()
        return tuple(
            Generation(
                number,
                _to_datetime(row.time),
                row.kind,
                row.summary,
                row.host,
                row.by,
                has_text=bool(row.text_digest),
                is_from_file=is_file_digest(row.text_digest),
                by_timer=row.summary.startswith(UNCONFIRMED),
                timed_out=number in timed_out,
            )
            for number, row in self.rows.items()
        )

    def _find_timed_out(self) -> set[int]:
        """Return the generations that a timer has undone. It destroys a topology that was never confirmed."""
        timed_out = set[int]()
        last_destroy = 0
        for number, row in self.rows.items():
            if undone := _TIMER_SUMMARY.match(row.summary):
                restored = int(undone["restored"] or last_destroy)
                timed_out.update(earlier for earlier in self.rows if restored < earlier < number)
            if row.kind == "destroy":
                last_destroy = number
        return timed_out

    def last_text_row(self, number: int) -> Any:
        """Return the row with the last text up to a generation, or None if the topology has had none."""
        if number not in self.rows:
            return None
        for row in (self.rows[earlier] for earlier in reversed(self.rows) if earlier <= number):
            if row.kind == "destroy":
                break
            if _has_text(row):
                return row
        return None

    def back(self, number: int) -> Patch:
        """Return the patch that turns the next stored version of the topology back into version `number`."""
        return decode_patch(self.rows[number].back)

    def origin(self, number: int) -> Origin | None:
        """Return the recorded origin of a generation, or None if it has none or is not in the history."""
        has_patch = number in self.rows and self.rows[number].back
        return self.back(number).get("origin") if has_patch else None

    def form(self, now: Form, number: int) -> Form:
        """Reconstruct the topology document of generation `number` from the latest document, `now`."""
        for generation in reversed(self.rows):
            if number <= generation < self.latest:
                now = apply_patch(now, self.back(generation))
        return now


def is_file_digest(digest: str) -> bool:
    """Check whether a digest belongs to a text that a user has applied as a file."""
    return bool(digest) and not digest.startswith(INDIRECT)


def _has_text(row: Any) -> bool:
    return bool(row.text_digest or row.text_size)


def read_history(tables: Any, topology: str) -> StoredHistory | None:
    """Return the history of a topology, or None. The caller must hold the replica's lock."""
    row = next((row for row in tables[HISTORY].rows.values() if row.topology == topology), None)
    return None if row is None else _decode_history(row)


def read_histories(tables: Any) -> dict[str, StoredHistory]:
    """Return all histories by topology name. The caller must hold the replica's lock."""
    return {row.topology: _decode_history(row) for row in tables[HISTORY].rows.values()}


def _decode_history(row: Any) -> StoredHistory:
    generations = sorted(row.generations, key=lambda generation: generation.number)
    rows = {generation.number: generation for generation in generations}
    return StoredHistory(row, row.latest, row.destroyed, rows)


def _to_datetime(milliseconds: int) -> datetime | None:
    return datetime.fromtimestamp(milliseconds / 1000, UTC) if milliseconds else None


@dataclass(frozen=True, slots=True)
class Step:
    """A change to a topology, to be recorded in the topology's history.

    - `by` is the user that made the change.
    - `before` is the previous version number, or 0 if no readable version is stored.
    - `back` is the patch that undoes the change.
    """

    topology: str
    before: int
    number: int
    kind: GenerationKind
    summary: str
    host: str
    by: str
    back: Patch
    origin: Origin | None = None


def next_generation(generation: int, past: StoredHistory | None) -> int:
    """Return the next version number of a topology.

    If a topology is deleted and created again, the numbering continues, so numbers are not reused.
    """
    return max(generation, past.latest if past is not None else 0) + 1


def add_generation_operations(step: Step, past: StoredHistory | None) -> list[Operation]:
    """Return the OVSDB operations that add a new version to a topology's history.

    The operations fail if another client has changed the history in the meantime.
    """
    now = time.time_ns() // 1_000_000
    new_generation = _insert(
        NEW_GENERATION,
        step.number,
        when=now,
        kind=step.kind,
        summary=step.summary,
        host=step.host,
        by=step.by,
        back=_newest_patch(step.origin),
    )
    is_continuous = past is not None and past.fits(step.before)
    inserts = [new_generation]
    if not is_continuous and step.before:
        # The history lacks the previous version, so add a placeholder to which the user can roll back.
        back = encode_patch({**step.back, "era": "upgraded"})
        inserts.append(
            _insert("former", step.before, when=0, kind="apply", summary=UNKNOWN_SUMMARY, back=back)
        )
    refs = [["named-uuid", operation["uuid-name"]] for operation in inserts]
    columns = {"latest": step.number, "destroyed": now if step.kind == "destroy" else 0}
    if past is None:  # The topology gets its first history.
        row = {"topology": step.topology, **columns, "generations": ["set", refs]}
        return [*inserts, {"op": "insert", "table": HISTORY, "row": row}]
    guard = _row_operation(past.row, HISTORY, "wait", **_unchanged_condition(past))
    if not is_continuous:  # The old patches do not apply to this version, so the history starts again.
        return [
            guard,
            *inserts,
            _row_operation(past.row, HISTORY, "update", row={**columns, "generations": ["set", refs]}),
        ]
    # Append to the history, and delete the generations above the limit.
    mutations = [["generations", "insert", ["set", refs]]]
    if step.summary.endswith(ONLY_TEXT):
        deleted, repairs = _expire_text_change(past)
    else:
        deleted, repairs = _expire_oldest(past)
    if deleted:
        mutations.append(["generations", "delete", ["set", [_uuid(row) for row in deleted]]])
    previous_row = past.rows[past.latest]  # The history is continuous, so this is the previous version.
    era = "current" if previous_row.back else "upgraded"
    back = _encode_with_origin({**step.back, "era": era}, past.origin(past.latest))
    return [
        guard,
        *inserts,
        *repairs,
        _row_operation(previous_row, GENERATION, "update", row={"back": back}),
        _row_operation(past.row, HISTORY, "update", row=columns),
        _row_operation(past.row, HISTORY, "mutate", mutations=mutations),
    ]


def _newest_patch(origin: Origin | None) -> str:
    """Return the patch of the newest generation, which has nothing to undo and only holds its records."""
    return _encode_with_origin({"merge": {}, "era": "current"}, origin)


def _encode_with_origin(patch: Patch, origin: Origin | None) -> str:
    return encode_patch(patch if origin is None else {**patch, "origin": origin})


def record_file_operations(past: StoredHistory) -> list[Operation]:
    """Return the operations which record that a user's file has matched the newest generation."""
    if past.origin(past.latest) in (None, "file"):
        return []
    return [_row_operation(past.rows[past.latest], GENERATION, "update", row={"back": _newest_patch("file")})]


def _is_text_change(row: Any) -> bool:
    return bool(row.summary.endswith(ONLY_TEXT))


def _expire_text_change(past: StoredHistory) -> tuple[list[Any], list[Operation]]:
    """Return the row to delete for a further change of the text, and the operation that closes the gap.

    A text stays while the next generation needs it, so that each change of the topology keeps its text.
    """
    text_changes = [row for row in past.rows.values() if _is_text_change(row)]
    surplus = text_changes[: max(0, len(text_changes) + 1 - MAX_GENERATIONS)]
    following = dict(pairwise(past.rows))
    preceding = {later: earlier for earlier, later in following.items()}
    for row in surplus:
        if not _has_text(past.rows[following[row.number]]):
            continue
        earlier = preceding.get(row.number)
        if earlier is None:
            return [row], []
        back = encode_patch(skip_text_change(past.back(row.number), past.back(earlier)))
        return [row], [_row_operation(past.rows[earlier], GENERATION, "update", row={"back": back})]
    return [], []


def _expire_oldest(past: StoredHistory) -> tuple[list[Any], list[Operation]]:
    """Return the rows to delete for the oldest generations, and the operations that preserve their text.

    Later generations without a text of their own still need that text. Its row therefore stays and becomes
    the row of the oldest remaining generation, so that the text is neither read nor written.
    """
    changes = [row for row in past.rows.values() if not _is_text_change(row)]
    if len(changes) < MAX_GENERATIONS:
        return [], []
    last_expired = changes[-MAX_GENERATIONS].number
    rows = [row for row in past.rows.values() if row.number <= last_expired]
    oldest_kept = list(past.rows.values())[len(rows)]
    text_row = past.last_text_row(oldest_kept.number)
    if text_row is None or text_row is oldest_kept or not text_row.text_size:
        return rows, []  # No text that is still needed would be deleted.
    names = ("number", "time", "kind", "summary", "host", "by", "back")
    # The digest is cleared, because the generation that takes over the row has no text of its own.
    columns = {name: getattr(oldest_kept, name) for name in names} | {"text_digest": ""}
    deleted = [row for row in (*rows, oldest_kept) if row is not text_row]
    return deleted, [_row_operation(text_row, GENERATION, "update", row=columns)]


def replace_patch_operations(past: StoredHistory, back: Patch) -> list[Operation]:
    """Return the OVSDB operations that replace the newest undo patch in a topology's history.

    That patch applies to the current version, so it must be replaced when the current version is edited in
    place.
    """
    former = past.rows.get(past.latest - 1)
    if former is None:
        return []
    guard = _row_operation(past.row, HISTORY, "wait", **_unchanged_condition(past))
    # The other entries describe the generation to which the patch leads, and that has not changed.
    back = without_keys(decode_patch(former.back), {"merge": None, "order": None}) | back
    return [guard, _row_operation(former, GENERATION, "update", row={"back": encode_patch(back)})]


def prune_history_operations(tables: Any, most: int) -> Iterable[Operation]:
    """Yield the operations that delete the oldest histories of destroyed topologies.

    `most` is the number of histories to keep.
    """
    rows = [row for row in tables[HISTORY].rows.values() if row.destroyed]
    rows.sort(key=lambda row: row.destroyed)
    for row in rows[: max(0, len(rows) - most)]:
        # Delete the history only if no other client has recreated the topology in the meantime.
        where = [["_uuid", "==", _uuid(row)], ["destroyed", "==", row.destroyed]]
        yield {"op": "delete", "table": HISTORY, "where": where}


def _insert(
    name: str,
    number: int,
    *,
    when: int,
    kind: GenerationKind,
    summary: str,
    host: str = "",
    back: str = "",
    by: str = "",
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


def _unchanged_condition(past: StoredHistory) -> dict[str, Any]:
    columns = {"latest": past.latest, "destroyed": past.destroyed}
    return {"timeout": 0, "until": "==", "columns": list(columns), "rows": [columns]}


def _row_operation(row: Any, table: str, operation: str, /, **rest: Any) -> Operation:
    return {"op": operation, "table": table, "where": [["_uuid", "==", _uuid(row)]], **rest}


def _uuid(row: Any) -> list[str]:
    return ["uuid", str(row.uuid)]
