"""Rows that only their own host can write: failed tunnels, VMs handed over in live migration, members."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Any, NamedTuple

from vswitchctl.intent.tables import ARRIVAL, FAILED_TUNNEL, MEMBER, MOVE
from vswitchctl.model.state.members import Member
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.topology.graph.failed_tunnels import Failed


class Handed(NamedTuple):
    """VMs that this host has handed over, also before the database has it."""

    host: str
    moves: frozenset[Move]


def moves(tables: Any, own: Handed | None = None) -> Mapping[str, tuple[Move, ...]]:
    """Topology -> hand-overs reported by hosts. own: replaces the rows of that host."""
    found = defaultdict[str, list[Move]](list)
    stored = map(_move, tables[MOVE].rows.values())
    for move in stored if own is None else (*own.moves, *(one for one in stored if one.host != own.host)):
        found[move.topology].append(move)
    return {topology: tuple(sorted(rows)) for topology, rows in found.items()}


def arrivals(tables: Any) -> tuple[Arrival, ...]:
    """VMs with a port at a host that they do not belong to yet."""
    rows = tables[ARRIVAL].rows.values()
    return tuple(sorted(Arrival(*(getattr(row, column) for column in Arrival._fields)) for row in rows))


def members(tables: Any) -> Mapping[str, tuple[Member, ...]]:
    """Topology -> NICs that joined it by the name of a network, as reported by all hosts."""
    found = defaultdict[str, list[Member]](list)
    for row in tables[MEMBER].rows.values():
        if row.network:  # The other rows are notes: see `member_notes.py`.
            found[row.topology].append(Member(*(getattr(row, column) for column in Member._fields)))
    return {topology: tuple(sorted(rows)) for topology, rows in found.items()}


def handover(tables: Any, move: Move) -> str:
    """Identifier of a hand-over, the same for all hosts: its row's UUID. '' where there is none now."""
    return next((str(uuid) for uuid, row in tables[MOVE].rows.items() if _move(row) == move), "")


def _move(row: Any) -> Move:
    return Move(*(getattr(row, column) for column in Move._fields))


def failed(tables: Any) -> Mapping[str, Failed]:
    """Topology -> pairs of its bridges between which a tunnel fails, as reported by either."""
    found = defaultdict[str, set[tuple[str, str]]](set)
    for row in tables[FAILED_TUNNEL].rows.values():
        found[row.topology].add((min(row.a, row.b), max(row.a, row.b)))
    return {topology: frozenset(pairs) for topology, pairs in found.items()}
