"""Records of live migrations that hosts keep: rows <-> the model."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from pydantic import ValidationError

from vswitchctl.intent.tables import DEPARTURE, MIGRATION
from vswitchctl.model.views.migrations import Departure, MigrationView


class MigrationRows(NamedTuple):
    """Snapshot of the rows. came: host, id and record. left: by host and hand-over."""

    came: tuple[tuple[str, str, str], ...]
    left: Mapping[tuple[str, str], Departure]

    @classmethod
    def of(cls, tables: Any, host: str = "") -> MigrationRows:
        """Rows of VMs that came to a host, or to any. The replica's lock must be held, and for no longer."""
        came = (row for row in tables[MIGRATION].rows.values() if host in ("", row.host))
        return cls(
            tuple((row.host, row.id, row.record) for row in came),
            {
                (row.host, row.handover): Departure(*(getattr(row, column) for column in Departure._fields))
                for row in tables[DEPARTURE].rows.values()
            },
        )

    def migrations(self) -> tuple[MigrationView, ...]:
        """Migrations, the latest last, completed with the reports of the source hosts."""
        return tuple(self._told(record) for record in self.records())

    def records(self) -> list[MigrationView]:
        """Records as the destination hosts keep them; without those that this version cannot read."""
        return sorted(self._read(), key=lambda one: (one.began, one.id))

    def _read(self) -> Iterator[MigrationView]:
        for host, number, text in self.came:
            try:
                record = MigrationView.model_validate_json(text)
            except ValidationError:
                continue
            # id and host are the row's own: only that host could write it.
            yield record.model_copy(update={"id": number, "to_host": host})

    def _told(self, record: MigrationView) -> MigrationView:
        source = self.left.get((record.from_host, record.handover or record.id))
        return record if source is None else record.told(source)


def records_as_rows(kept: Collection[MigrationView]) -> list[Mapping[str, str | int]]:
    """Records as rows without their host."""
    return [{"id": one.id, "record": one.model_dump_json(exclude_defaults=True)} for one in kept]
