"""Add the hosts' migrations, failed tunnels and maintenance to a stored topology."""

from collections.abc import Iterable
from dataclasses import replace
from typing import NamedTuple

from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.migrated_vms import Move
from vswitchctl.model.state.uplink_findings import MissedUplink
from vswitchctl.topology.graph.failed_tunnels import FailedLinks
from vswitchctl.topology.graph.last_paths import UnrecordedLinks, avoided_links
from vswitchctl.topology.queries.current_hosts import Relocation


class _Reports(NamedTuple):
    moves: tuple[Move, ...]
    failed: FailedLinks
    maintenance: frozenset[str]
    missed: frozenset[MissedUplink]
    unrecorded: UnrecordedLinks | None


class _Version(NamedTuple):
    declared: Stored
    reports: _Reports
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

    def __call__(
        self,
        stored: Stored,
        moves: tuple[Move, ...],
        failed: FailedLinks,
        maintenance: frozenset[str] = frozenset(),
        missed: frozenset[MissedUplink] = frozenset(),
        unrecorded: UnrecordedLinks | None = None,
    ) -> Stored:
        """Return the topology with migrated VMs on their new hosts and with its failed tunnels marked."""
        reports = _Reports(moves, failed, maintenance & stored.hosts, missed, unrecorded)
        self._current = self._find_or_build_version(stored, reports)
        return self._current.result

    def predict(self, expected: Iterable[Move]) -> list[Stored]:
        """For each expected migration, return the topology as it would be after only that migration."""
        if self._current is None:
            return []
        stored, reports, _ = self._current
        self._predicted = [
            self._find_or_build_version(stored, reports._replace(moves=_with_move(reports.moves, move)))
            for move in expected
        ]
        return [version.result for version in self._predicted]

    def _find_or_build_version(self, stored: Stored, reports: _Reports) -> _Version:
        for version in (self._current, *self._predicted):
            if version and version.declared is stored and version.reports == reports:
                return version
        moves, failed, maintenance, missed, unrecorded = reports
        result = self._relocate(stored, moves)
        if failed or maintenance or missed:
            result = replace(result, failed=failed, maintenance=maintenance, missed_uplinks=missed)
        if unrecorded is not None:
            result = replace(result, failed=avoided_links(result, unrecorded), recovered=unrecorded.recovered)
        return _Version(stored, reports, result)


def _with_move(moves: Iterable[Move], new: Move) -> tuple[Move, ...]:
    """Add a migration record. It replaces the source host's earlier record for the same VM."""
    others = (move for move in moves if (move.host, move.node) != (new.host, new.node))
    return tuple(sorted((*others, new)))
