"""Limit a daemon's database replica to the topologies that use the daemon's host.

ovsdb-server filters the rows for each client (`monitor_cond_change` in ovsdb-server(7)). The filter uses two
columns:
- In table Topology, the column `on` lists the topology's hosts.
- In tables such as Network and Link, the column `scope` holds the topology's name.

Older versions of vswitchctl leave both columns empty. A row with an empty column is sent to all hosts until
the row is written again.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from vswitchctl.intent.topologies.tables import (
    ACCEPTED_WARNING,
    APPLIED,
    ARRIVAL,
    CLAIM,
    CLUSTER_RECORD,
    DEPARTURE,
    FAILED_TUNNEL,
    FREED_NUMBERS,
    GENERATION,
    HISTORY,
    MAINTENANCE,
    MEMBER,
    MIGRATION,
    MOVE,
    PERMISSIONS,
    ROLES,
    TOPOLOGY,
    UNSCOPED_TABLES,
    Table,
)
from vswitchctl.model.state.intent import ROLLBACK_TIMER

Condition = list[Any]
"""A list of OVSDB clauses (RFC 7047 section 5.1). A row is replicated if it matches any clause."""

NO_ROWS: Condition = [False]


class Scope:
    """Keeps the OVSDB monitor conditions up to date, so that a host receives only its own topologies."""

    def __init__(self, replica: Any, host: str) -> None:
        """Set the initial monitor conditions on `replica`, an `ovs.db.idl.Idl` that has not connected yet."""
        self._replica = replica
        self._host = host
        self._topologies = frozenset[str]()
        self._is_waiting = True
        self._request_rows()

    def follow(self) -> bool:
        """Subscribe to the database rows of new topologies. Return True while rows are still missing.

        At first, the server sends only a topology's main row. Its networks, nodes and links arrive after the
        subscription.
        """
        topologies = frozenset(row.name for row in self._replica.tables[TOPOLOGY.name].rows.values())
        if topologies != self._topologies:
            self._topologies = topologies
            self._request_rows()
        # Once the server has acknowledged the conditions, they need no further check. Even a reconnect does
        # not reset them (Idl.sync_conditions in ovs/db/idl.py).
        if self._is_waiting:
            states = (table.condition_state for table in self._replica.tables.values())
            self._is_waiting = any(state.new is not None or state.requested is not None for state in states)
        return self._is_waiting

    def _request_rows(self) -> None:
        self._is_waiting = True
        for table, condition in monitor_conditions(self._host, self._topologies).items():
            self._replica.cond_change(table, condition)


def monitor_conditions(host: str, topologies: Collection[str]) -> Mapping[str, Condition]:
    """Return the monitor condition for each table that is only partly replicated.

    `topologies` contains the names of the topologies that use `host`.
    """
    names = sorted(topologies)
    own_reports: Condition = [["host", "==", host]]
    scoped: Condition = [["scope", "==", name] for name in ("", *names)]
    relevant_reports: Condition = [*own_reports, *(["topology", "==", name] for name in names)]
    return {
        TOPOLOGY.name: [["on", "includes", host], ["on", "==", ["set", []]]],
        CLUSTER_RECORD: [
            *(["kind", "==", kind] for kind in ("cluster", MAINTENANCE, ACCEPTED_WARNING, ROLLBACK_TIMER)),
            ["name", "==", host],
        ],
        APPLIED: own_reports,
        MIGRATION: own_reports,
        DEPARTURE: own_reports,
        FAILED_TUNNEL: relevant_reports,
        MOVE: relevant_reports,
        # The cluster members must see every restarted VM, even in a topology of other hosts.
        ARRIVAL: [*relevant_reports, ["running", "==", True]],
        MEMBER: relevant_reports,
        **dict.fromkeys(SCOPED_TABLES, scoped),
        **dict.fromkeys((CLAIM.name, FREED_NUMBERS, HISTORY, GENERATION, ROLES, PERMISSIONS), NO_ROWS),
    }


def _walk_tables(table: Table) -> Iterator[Table]:
    yield table
    for held in table.holds:
        yield from _walk_tables(held.table)


SCOPED_TABLES = frozenset(table.name for table in _walk_tables(TOPOLOGY) if table not in UNSCOPED_TABLES)
"""The tables whose rows name their topology in the column `scope`, for selective replication."""
