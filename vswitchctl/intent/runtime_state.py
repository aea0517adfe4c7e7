"""Add the hosts' reports of migrations and failed tunnels to a stored topology."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.topology.graph.failed_tunnels import FailedLinks
from vswitchctl.topology.queries.current_hosts import Relocation


class _Version(NamedTuple):
    declared: Stored
    moves: tuple[Move, ...]
    failed: FailedLinks
    result: Stored


class RuntimeState:
    """Applies VM migrations and tunnel failures to one stored topology. The class is not thread-safe.

    When an expected migration happens, this class returns the same object that `predict` returned earlier.
    The reconcile loop uses that object to look up the flows that it compiled in advance.
    """

    def __init__(self) -> None:
        self._relocate = Relocation()
        self._current: _Version | None = None
        self._predicted: list[_Version] = []

    def __call__(self, stored: Stored, moves: tuple[Move, ...], failed: FailedLinks) -> Stored:
        """Return the topology with migrated VMs on their new hosts and with its failed tunnels marked."""
        self._current = self._version(stored, moves, failed)
        return self._current.result

    def predict(self, expected: Iterable[Move]) -> list[Stored]:
        """For each expected migration, return the topology as it would be after only that migration."""
        if self._current is None:
            return []
        stored, moves, failed, _ = self._current
        self._predicted = [self._version(stored, _with_move(moves, move), failed) for move in expected]
        return [version.result for version in self._predicted]

    def _version(self, stored: Stored, moves: tuple[Move, ...], failed: FailedLinks) -> _Version:
        for known in (self._current, *self._predicted):
            if known and known.declared is stored and (known.moves, known.failed) == (moves, failed):
                return known
        moved = self._relocate(stored, moves)
        return _Version(stored, moves, failed, replace(moved, failed=failed) if failed else moved)


def _with_move(moves: Iterable[Move], new: Move) -> tuple[Move, ...]:
    """Add a migration record. It replaces the source host's earlier record for the same VM."""
    others = (move for move in moves if (move.host, move.node) != (new.host, new.node))
    return tuple(sorted((*others, new)))
