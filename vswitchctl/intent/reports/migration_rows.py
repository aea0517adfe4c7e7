"""Convert the records of live migrations between database rows and model objects."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, NamedTuple

from pydantic import ValidationError

from vswitchctl.intent.topologies.tables import DEPARTURE, MIGRATION
from vswitchctl.model.views.migrations import Departure, MigrationView


class MigrationRows(NamedTuple):
    """A snapshot of the database rows that record live migrations.

    - `came` holds the reports of the destination hosts, as (host, migration ID, JSON record).
    - `left` holds the reports of the source hosts, keyed by (host, handover ID).
    """

    came: tuple[tuple[str, str, str], ...]
    left: Mapping[tuple[str, str], Departure]

    @classmethod
    def of(cls, tables: Any, host: str = "") -> MigrationRows:
        """Copy the rows of the migrations to `host`, or of all migrations if `host` is empty.

        The caller must hold the replica's lock during this call, and should release the lock before decoding
        the rows.
        """
        incoming_rows = (row for row in tables[MIGRATION].rows.values() if host in ("", row.host))
        return cls(
            tuple((row.host, row.id, row.record) for row in incoming_rows),
            {
                (row.host, row.handover): Departure(*(getattr(row, column) for column in Departure._fields))
                for row in tables[DEPARTURE].rows.values()
            },
        )

    def migrations(self) -> tuple[MigrationView, ...]:
        """Return the migrations, oldest first, including the details that their source hosts reported."""
        return tuple(self._with_departure(record) for record in self.records())

    def records(self) -> list[MigrationView]:
        """Return the migration records of the destination hosts, skipping records that cannot be parsed."""
        return sorted(self._read(), key=lambda record: (record.began, record.id))

    def _read(self) -> Iterator[MigrationView]:
        for host, migration_id, text in self.came:
            try:
                record = MigrationView.model_validate_json(text)
            except ValidationError:
                continue
            if record.began.tzinfo is None:  # No daemon writes such a time, and it cannot be sorted.
                continue
            # Prefer the row's `id` and `host` columns to the values in the JSON text.
            # A host cannot forge the `host` column, because it may write only rows with its own name.
            yield record.model_copy(update={"id": migration_id, "to_host": host})

    def _with_departure(self, record: MigrationView) -> MigrationView:
        source = self.left.get((record.from_host, record.handover or record.id))
        return record if source is None else record.told(source)


def records_as_rows(kept: Collection[MigrationView]) -> list[Mapping[str, str | int]]:
    """Convert migration records to database rows, without the column `host`."""
    return [{"id": record.id, "record": record.model_dump_json(exclude_defaults=True)} for record in kept]
