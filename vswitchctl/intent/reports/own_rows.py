"""Read what the hosts report in the database: failed tunnels, VM migrations and VM NICs.

A host cannot change the reports of another host.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Any, NamedTuple

from vswitchctl.drivers.ovsidl import read_decoded
from vswitchctl.intent.topologies.tables import (
    ARRIVAL,
    CLUSTER_RECORD,
    FAILED_TUNNEL,
    MAINTENANCE,
    MEMBER,
    MOVE,
)
from vswitchctl.model.document.placement import daemons, is_here
from vswitchctl.model.state.hosts import TunnelReport
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.model.state.uplink_findings import MissedUplink
from vswitchctl.topology.graph.failed_tunnels import SILENTLY, FailedLinks
from vswitchctl.topology.graph.last_paths import UnrecordedLinks

LinkReport = frozenset[tuple[str, str, str]]
"""All failures that a host reports, each as its topology and its two ends."""


class LocalHandovers(NamedTuple):
    """The VMs that have migrated away from this host, including moves not yet in the database."""

    host: str
    moves: frozenset[Move]


def moves(tables: Any, own: LocalHandovers | None = None) -> Mapping[str, tuple[Move, ...]]:
    """Return the records of VMs that have migrated to another host, grouped by topology name.

    The optional argument `own` holds this host's latest records. They replace this host's database rows,
    which may be outdated.
    """
    by_topology = defaultdict[str, list[Move]](list)
    records = [_decode_move(row) for row in tables[MOVE].rows.values()]
    if own is not None:
        of_other_hosts = [move for move in records if move.host != own.host]
        records = [*own.moves, *of_other_hosts]
    for move in records:
        by_topology[move.topology].append(move)
    return {topology: tuple(sorted(rows)) for topology, rows in by_topology.items()}


def read_arrivals(tables: Any) -> tuple[Arrival, ...]:
    """Return the migrating VMs that have a port on the destination host but do not run there yet."""
    rows = tables[ARRIVAL].rows.values()
    return tuple(sorted(Arrival(*(getattr(row, column) for column in Arrival._fields)) for row in rows))


def read_maintenance(tables: Any) -> frozenset[str]:
    """Return the hosts that are in maintenance."""
    return frozenset(row.name for row in tables[CLUSTER_RECORD].rows.values() if row.kind == MAINTENANCE)


def read_joined_nics(tables: Any) -> Mapping[str, tuple[JoinedNic, ...]]:
    """Return the NICs on all hosts that joined a network through libvirt, by topology name."""
    return read_decoded(tables[MEMBER], decode_joined_nic, group_joined_nics)


def decode_joined_nic(row: Any) -> JoinedNic | None:
    """Return the NIC in a row of table Member.

    Return None for a row without a network, which is a VM ownership record (see `joined_nics/notes.py`).
    """
    return JoinedNic(*[getattr(row, column) for column in JoinedNic._fields]) if row.network else None


def group_joined_nics(nics: Iterable[JoinedNic]) -> Mapping[str, tuple[JoinedNic, ...]]:
    by_topology = defaultdict[str, list[JoinedNic]](list)
    for nic in nics:
        by_topology[nic.topology].append(nic)
    return {topology: tuple(sorted(rows)) for topology, rows in by_topology.items()}


def handover(tables: Any, move: Move) -> str:
    """Return the UUID of the row that records a VM's handover, or '' if there is no such row.

    All hosts use this UUID to identify the handover.
    """
    return move_ids(tables, move.topology).get(move, "")


def move_ids(tables: Any, topology: str) -> Mapping[Move, str]:
    """Map each stored migration of a topology to the UUID of its row."""
    rows = tables[MOVE].rows.items()
    return {_decode_move(row): str(uuid) for uuid, row in rows if row.topology == topology}


def _decode_move(row: Any) -> Move:
    return Move(*(getattr(row, column) for column in Move._fields))


def read_failed_tunnels(tables: Any, intent: Intent) -> Mapping[str, FailedLinks]:
    """Return the links that are held down, or that either side has reported as failed, by topology name.

    A report counts only if its host manages one end of the link. Otherwise, a host could divert the traffic
    between two other hosts through itself.
    """
    by_topology = defaultdict[str, set[tuple[str, str]]](set)
    for row, is_valid in judge_link_reports(tables, intent):
        if not is_valid or MissedUplink.from_ends(row.a, row.b):
            continue
        # A hold names its bridges in descending order, and `FailedLinks` then has both orders too.
        by_topology[row.topology].add((row.a, row.b))
        by_topology[row.topology].add((min(row.a, row.b), max(row.a, row.b)))
    return {topology: frozenset(pairs) for topology, pairs in by_topology.items()}


def find_unrecorded_links(tables: Any, host: str, report: LinkReport | None) -> Mapping[str, UnrecordedLinks]:
    """Compare a host's overdue report with its rows, for the topologies in which a link has recovered."""
    if report is None:
        return {}
    rows = tables[FAILED_TUNNEL].rows.values()
    recorded = frozenset(
        (row.topology, row.a, row.b) for row in rows if row.host == host and not is_hold(row)
    )
    recovered = recorded - report
    return {
        topology: UnrecordedLinks(
            host, _links_in(topology, report - recorded), _links_in(topology, recovered)
        )
        for topology, _, _ in recovered
    }


def _links_in(topology: str, report: LinkReport) -> FailedLinks:
    return frozenset((a, b) for name, a, b in report if name == topology and not MissedUplink.from_ends(a, b))


def read_missed_uplinks(tables: Any, intent: Intent) -> Mapping[str, frozenset[MissedUplink]]:
    """Return the reports of uplinks that do not reply to the probes of other hosts, by topology name."""
    by_topology = defaultdict[str, set[MissedUplink]](set)
    for row, is_valid in judge_link_reports(tables, intent):
        report = MissedUplink.from_ends(row.a, row.b)
        if is_valid and report is not None:
            by_topology[row.topology].add(report)
    return {topology: frozenset(reports) for topology, reports in by_topology.items()}


def is_hold(row: Any) -> bool:
    """Check whether a row of table Failed_Tunnel holds a link down (see `held_links.py`)."""
    return bool(row.a > row.b)


def read_foreign_tunnel_reports(tables: Any, intent: Intent) -> list[TunnelReport]:
    """Return the reports that `read_failed_tunnels` ignores, except those about deleted nodes."""
    reports = []
    for row, is_valid in judge_link_reports(tables, intent):
        if is_valid or row.topology not in intent:
            continue
        nodes = intent[row.topology].topology.nodes
        if row.a in nodes and row.b in nodes:
            reports.append(TunnelReport(row.host, row.topology, row.a, row.b))
    return sorted(reports)


def judge_link_reports(tables: Any, intent: Intent) -> Iterator[tuple[Any, bool]]:
    """Yield each row of table Failed_Tunnel, and whether its host manages one end of the link."""

    @cache
    def daemons_of(name: str) -> Mapping[str, str]:
        return daemons(intent[name].topology)

    for row in tables[FAILED_TUNNEL].rows.values():
        if row.topology not in intent:
            yield row, False
            continue
        managers = daemons_of(row.topology)
        home = intent[row.topology].home
        # The columns `a` and `b` name the two ends of the link.
        ends = row.a, row.b.removesuffix(SILENTLY)
        yield row, any(is_here(managers.get(end), row.host, home) for end in ends)
