"""Read the data on which a change depends from the replica of the intent database."""

from collections.abc import Collection, Mapping

from vswitchctl.intent.connection import IntentIdl
from vswitchctl.intent.joined_nics.notes import NO_NOTES, read_notes
from vswitchctl.intent.reports.own_rows import read_joined_nics
from vswitchctl.intent.topologies.device_claims import Claims
from vswitchctl.intent.topologies.freed_numbers import Freed, read_freed
from vswitchctl.intent.topologies.prepared import Basis, absent
from vswitchctl.intent.topologies.row_decoding import numbers_only, refuse_unknown_keys
from vswitchctl.intent.topologies.rows import Part
from vswitchctl.intent.topologies.tables import CLAIMS, CONFIRMATION, HOST, MEMBER
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.reservations import Reservation
from vswitchctl.runtime.memo import Latest, Steady


class BasisReader:
    """Builds a `Basis` whose unchanged parts are the same objects as before, because caches compare them.

    Callers must hold the connection's lock.
    """

    def __init__(self, idl: IntentIdl, host: str) -> None:
        self._idl = idl
        self._host = host
        self._claims = Latest(Claims.of)
        self._same_absent = Steady[Stored]()
        self._same_freed = Steady[tuple[Freed, ...]]()
        self._same_hosts = Steady[Mapping[str, StoredHost]]()
        self._joined_nics: Mapping[str, tuple[JoinedNic, ...]] = {}
        self._same_reservations = Steady[tuple[Reservation, ...]]()
        self._joined_nics_version = (0, 0)

    def __call__(
        self, name: str, stored: Stored | None, rows: Part | None, others: Collection[Part]
    ) -> Basis:
        """Return the basis for a topology. `stored` is None if its `rows` are missing or unreadable.

        `others` holds the rows of all other topologies.

        Raises InvalidTopology if a change would erase a key that only a newer release knows.
        """
        tables = self._idl.tables
        if stored is None and rows is not None:
            refuse_unknown_keys(rows)
            stored = numbers_only(rows)
        # Compare the row count too, because no deletions are reported when the database is replaced.
        version = self._idl.member_changes, len(tables[MEMBER].rows)
        if version != self._joined_nics_version:
            self._joined_nics = read_joined_nics(tables)
            self._joined_nics_version = version
        reservations = read_notes(tables).get(name, NO_NOTES).reservations
        hosts = {row.name: StoredHost(row.name, row.version) for row in tables[HOST].rows.values()}
        unconfirmed = {(row.topology, row.generation) for row in tables[CONFIRMATION].rows.values()}
        return Basis(
            stored=stored or self._same_absent(absent(name)),
            claims=self._claims(*[part.parts[CLAIMS] for part in others]),
            freed=self._same_freed(read_freed(tables)),
            joined_nics=self._joined_nics,
            hosts=self._same_hosts(hosts),
            receiver=self._host,
            is_unconfirmed=stored is not None and (name, stored.generation) in unconfirmed,
            reservations=self._same_reservations(reservations),
        )
