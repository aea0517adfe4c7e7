"""Read and change the cluster's records through the database server of this member."""

import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from vswitchctl.cluster.database.records import ClusterRecord, HostRecord, Invitation, Record, Roster
from vswitchctl.drivers.ovsdb.select import select
from vswitchctl.drivers.processes.database_copy import DATABASE, send_request
from vswitchctl.drivers.processes.intent_server import IntentServer
from vswitchctl.errors import ApplyError, NotFound, Unreachable
from vswitchctl.intent.reports.acceptances import end_stored_acceptances
from vswitchctl.intent.reports.maintenance import select_safe_hosts
from vswitchctl.intent.topologies.tables import (
    ACCEPTED_WARNING,
    CLUSTER_RECORD,
    HOST,
    MAINTENANCE,
    REVOCATION,
    SET_ASIDE,
    TUNNEL_KEY,
)
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.settings import Settings

DATABASE_TIMEOUT: Final = scaled(5.0)
MAX_ATTEMPTS: Final = 10
RETRY_INTERVAL: Final = 0.05

RowKey = tuple[str, str]
"""The kind and the name of a record."""

CLUSTER_KEY: Final[RowKey] = ("cluster", "")


class RosterStore:
    """A thread-safe client for the table Cluster_Record. All methods may raise Unreachable."""

    def __init__(self, settings: Settings, relay: str = "") -> None:
        """Create the client. A host that is not a member can read the records from the address `relay`."""
        self._server = IntentServer(settings, DATABASE_TIMEOUT)
        self._remote = relay or self._server.remote

    def exists(self) -> bool:
        return CLUSTER_KEY in self._read_rows()

    def read(self) -> Roster:
        """Return the records, which may be outdated if this member has no quorum. Raises NotFound."""
        return _decode(self._read_rows())

    def maintenance(self) -> set[str]:
        """Return the hosts that are in maintenance."""
        return {name for kind, name in self._read_rows() if kind == MAINTENANCE}

    def safe_hosts(self) -> frozenset[str]:
        return select_safe_hosts((*key, record) for key, record in self._read_rows().items())

    def has_quorum(self) -> bool:
        return self._server.wait(0, "==", {"connected": True})

    def check_quorum(self) -> None:
        if not self._server.wait(DATABASE_TIMEOUT, "==", {"connected": True}):
            raise Unreachable(
                "the cluster accepts no changes, because a majority of its members cannot be reached",
                "to see which members are missing, run on a member: vswitchctl cluster status",
            )

    def daemon_versions(self) -> dict[str, str]:
        """Return the release of each host whose daemon has connected to the database."""
        rows = select(self._remote, DATABASE, {HOST: ("name", "version")})[HOST]
        return {row["name"]: row["version"] for row in rows}

    def create(self, roster: Roster) -> Roster:
        """Store the first records of a cluster. Raises ApplyError if another host has done that first."""
        roster = _with_next_revision(roster)
        if not self._commit([_insert(key, record) for key, record in _records(roster).items()]):
            raise ApplyError("another host has initialized the cluster at the same time")
        return roster

    def clear(self) -> None:
        """Delete the records of a cluster that no longer exists."""
        where = [["kind", "!=", kept] for kept in (ACCEPTED_WARNING, REVOCATION, SET_ASIDE)]
        self._commit([{"op": "delete", "table": CLUSTER_RECORD, "where": where}])

    def update(self, change: Callable[[Roster], Roster]) -> Roster:
        """Apply `change` atomically, and return the result.

        `change` is called again if another client first changes the cluster record or an affected record.
        """
        for attempt in range(MAX_ATTEMPTS):
            rows = self._read_rows()
            before = _decode(rows)
            after = change(before)
            if after == before:
                return after
            if after.cluster != before.cluster:
                after = _with_next_revision(after)
            self.check_quorum()
            if self._commit(list(_operations(rows, before, after))):
                return after
            time.sleep(attempt * RETRY_INTERVAL)
        raise ApplyError("other members kept changing the cluster at the same time", "try again")

    def _read_rows(self) -> dict[RowKey, str]:
        columns = {CLUSTER_RECORD: ("kind", "name", "record")}
        rows = select(self._remote, DATABASE, columns, DATABASE_TIMEOUT)[CLUSTER_RECORD]
        return {(row["kind"], row["name"]): row["record"] for row in rows}

    def _commit(self, operations: list[dict[str, Any]]) -> bool:
        """Run a transaction, and return False if it conflicts with another transaction."""
        results = send_request(self._remote, "transact", [DATABASE, *operations], DATABASE_TIMEOUT)
        error = next((result for result in results if result and "error" in result), None)
        # A failed `wait` reports "timed out" (RFC 7047 section 5.2.6).
        if error and error["error"] not in ("timed out", "constraint violation"):
            raise ApplyError(f"the intent database refused a change of the cluster: {error}")
        return error is None


def _with_next_revision(roster: Roster) -> Roster:
    """Return the roster with a higher revision.

    The revision is based on the current time, so it increases even after a recovery from an older database.
    """
    return roster.with_cluster(revision=max(roster.cluster.revision + 1, int(time.time() * 1000)))


def _decode(rows: Mapping[RowKey, str]) -> Roster:
    if CLUSTER_KEY not in rows:
        raise NotFound(
            "this cluster was set up with the 'pki' and 'db' commands, and does not manage its hosts yet",
            "run 'vswitchctl cluster init' on the member that has the CA keys",
        )
    hosts = {}
    invitations = {}
    for (kind, name), text in rows.items():
        if kind == "host":
            hosts[name] = HostRecord.model_validate_json(text)
        elif kind == "invitation":
            invitations[name] = Invitation.model_validate_json(text)
    return Roster(ClusterRecord.model_validate_json(rows[CLUSTER_KEY]), hosts, invitations)


def _records(roster: Roster) -> dict[RowKey, Record]:
    return {
        CLUSTER_KEY: roster.cluster,
        **{("host", name): host for name, host in roster.hosts.items()},
        **{("invitation", name): invitation for name, invitation in roster.invitations.items()},
    }


def _operations(rows: Mapping[RowKey, str], before: Roster, after: Roster) -> Iterator[dict[str, Any]]:
    old = _records(before)
    new = _records(after)
    changed = {key for key in old.keys() | new.keys() if old.get(key) != new.get(key)}
    # Each `wait` aborts the transaction if another client has changed the row since it was read.
    for key in changed | {CLUSTER_KEY}:
        expected = [{"record": rows[key]}] if key in rows else []
        yield {**_on_row("wait", key), "timeout": 0, "columns": ["record"], "until": "==", "rows": expected}
    for key in changed:
        yield _on_row("delete", key)
        if key in new:
            yield _insert(key, new[key])
    for name in before.contacts.keys() - after.contacts.keys():
        yield _on_row("delete", (MAINTENANCE, name))  # The next host of this name must not inherit the mode.
        accepted = (record for (kind, _), record in rows.items() if kind == ACCEPTED_WARNING)
        yield from end_stored_acceptances(accepted, host=name)
    if after.cluster.rotation != before.cluster.rotation:
        # A removed host can publish its WireGuard key again until the last step of the rotation.
        for name in after.hosts.keys() - after.contacts.keys():
            yield {"op": "delete", "table": TUNNEL_KEY, "where": [["host", "==", name]]}


def _on_row(operation: str, key: RowKey) -> dict[str, Any]:
    kind, name = key
    return {"op": operation, "table": CLUSTER_RECORD, "where": [["kind", "==", kind], ["name", "==", name]]}


def _insert(key: RowKey, record: Record) -> dict[str, Any]:
    kind, name = key
    row = {"kind": kind, "name": name, "record": record.model_dump_json()}
    return {"op": "insert", "table": CLUSTER_RECORD, "row": row}
