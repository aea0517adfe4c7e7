"""Decide which reports a host writes to the shared database while a VM migrates.

The hosts coordinate a live or cold migration with two kinds of reports. An `Arrival` says that the
destination host is ready for the VM. A `Move` reassigns the VM to the destination host.

A normal migration has three steps:

- The destination host creates the VM's port and publishes an `Arrival`. The port gets no traffic yet.
- When the VM is paused for the switch-over, the source host publishes a `Move`. All hosts then send the VM's
  traffic to the destination host.
- The destination host withdraws its `Arrival`.

There are three special cases:

- If the destination host notices the VM only when the VM already runs there, it publishes an `Arrival`
  without a port. The source host publishes a `Move` once it no longer runs the VM. The destination host then
  creates the port.
- If the migration fails and the VM resumes on the source host, the source host withdraws its `Move`.
- If the VM's assigned host dies and the VM is restarted elsewhere, the new host publishes an `Arrival`. The
  cluster then publishes the `Move` in place of the dead host (see `vms/recovery/`). It does the same
  for a VM that has left a host whose daemon is stopped.

The reports depend only on the observed state, regardless of which tool started the migration. A daemon that
was down therefore has no unfinished steps to resume or clean up.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from vswitchctl.model.state.migrated_vms import CLUSTER, Arrival, Move
from vswitchctl.topology.queries.current_hosts import find_current_host, find_last_move, next_move_number


class GuestState(Enum):
    """The state of a VM or namespace on this host."""

    ABSENT = "absent"
    RUNNING = "running"
    COMING = "the VM is paused and will resume on this host"
    LEAVING = "the VM is paused and will resume on another host"
    UNKNOWN = "libvirt does not say"


@dataclass(frozen=True, slots=True)
class Guest:
    """The migration state of a VM or namespace, as this host sees it.

    - `home` is the VM's host according to the topology file.
    - `base` is the VM's bridge according to the topology file.
    - `ported` is true if all NICs of the VM have switch ports on this host.
    - `moves` and `arrivals` are the reports that the hosts have published about the VM's migrations.
    - `hosts` are the hosts of the topology.
    """

    topology: str
    node: str
    home: str
    base: str
    state: GuestState
    ported: bool
    moves: tuple[Move, ...] = ()
    arrivals: tuple[Arrival, ...] = ()
    domain: str = ""
    tenant: str = ""
    hosts: Collection[str] = ()

    @property
    def at(self) -> str:
        """Return the host to which the VM or namespace is currently assigned."""
        return find_current_host(self.moves, self.home, self.base) if self.moves else self.home


class DesiredReports(NamedTuple):
    """The database records that announce a host's outgoing and incoming VM migrations."""

    moves: frozenset[Move]
    arrivals: frozenset[Arrival]


def desired_reports(host: str, guests: Iterable[Guest]) -> DesiredReports:
    """Return the records that a host should write to the database to announce its migrations."""
    moves = set[Move]()
    arrivals = set[Arrival]()
    for guest in guests:
        if guest.home == host and not guest.moves and not guest.arrivals:
            continue  # Most VMs have never left their host, and need no report.
        move = _desired_move(host, guest)
        if move is not None:
            moves.add(move)
        if _should_report_arrival(host, guest):
            arrivals.add(
                Arrival(
                    host,
                    guest.topology,
                    guest.node,
                    ported=guest.ported,
                    running=guest.state is GuestState.RUNNING,
                )
            )
    return DesiredReports(frozenset(moves), frozenset(arrivals))


def expected_moves(guests: Iterable[Guest]) -> list[Move]:
    """Return the migration records that the source hosts of migrating VMs are expected to write."""
    moves = []
    for guest in guests:
        move = _desired_move(guest.at, guest)
        if move is not None and move not in guest.moves:
            moves.append(move)
    return moves


def _desired_move(host: str, guest: Guest) -> Move | None:
    """Return the `Move` that `host` should have in the database for a VM, or None if it should have none."""
    own_move = next((move for move in guest.moves if move.host == host and move.base == guest.base), None)
    if guest.state is GuestState.UNKNOWN:
        return own_move
    if host == guest.home and guest.hosts and guest.at not in guest.hosts:
        # The VM is assigned to a host that has left the topology, and that would never hand the VM over.
        return None
    if guest.at == host:
        return _move_of_current_host(host, guest, own_move)
    if own_move is None or _is_obsolete_move(own_move, guest.moves, guest.home):
        return None
    if _may_resume(host, guest) and guest.state is GuestState.RUNNING:
        return None  # The migration has failed and the VM still runs here, so withdraw the handover.
    return own_move


def _move_of_current_host(host: str, guest: Guest, own_move: Move | None) -> Move | None:
    """Return the desired `Move` of the host to which the VM is assigned. `own_move` is its present one."""
    candidates = _destination_candidates(host, guest)
    if guest.state in (GuestState.LEAVING, GuestState.ABSENT) and len(candidates) == 1:
        return Move(
            host=host,
            topology=guest.topology,
            node=guest.node,
            number=next_move_number(guest.moves, guest.home, guest.base),
            to=candidates[0],
            base=guest.base,
        )
    # A VM that is back at home needs no record. However, the record stays while the VM is still paused,
    # because every host would have to process the database write during the VM's downtime.
    if host == guest.home and guest.state is not GuestState.COMING:
        return None
    return own_move


def _may_resume(host: str, guest: Guest) -> bool:
    """Check whether the VM's latest migration started on `host`, and can still fail.

    A VM keeps its ports on the source host until the migration has succeeded. A VM without ports was
    therefore started again, and may be a second copy. A VM for which this host has published an `Arrival` is
    migrating back, and its current host must hand it over.
    """
    if any(arrival.host == host for arrival in guest.arrivals):
        return False
    last_move = find_last_move(guest.moves, guest.home, guest.base)
    return guest.ported and last_move is not None and last_move.host == host


def _destination_candidates(host: str, guest: Guest) -> list[str]:
    """Return the hosts that report that the VM is migrating to them.

    While the VM still exists here, skip hosts without a port for it, because they may be running a clone.

    A report may come from a host that has since crashed. If several hosts remain or the VM is gone from this
    host, return only hosts that already run the VM.
    """
    is_absent = guest.state is GuestState.ABSENT
    arrivals = [arrival for arrival in guest.arrivals if arrival.host != host]
    if is_absent:
        running = [arrival for arrival in arrivals if arrival.running]
        running_with_port = [arrival for arrival in running if arrival.ported]
        candidates = running_with_port or running
    else:
        candidates = [arrival for arrival in arrivals if arrival.ported]
    if len(candidates) > 1:
        candidates = [arrival for arrival in candidates if arrival.running]
    return [arrival.host for arrival in candidates]


def _is_obsolete_move(own_move: Move, moves: Collection[Move], home: str) -> bool:
    """Check whether this host's record of a VM's migration is obsolete.

    All records become obsolete when the VM's original host (`home`) and the cluster have no record.
    """
    return own_move.host != home and not any(move.host in (home, CLUSTER) for move in moves)


def _should_report_arrival(host: str, guest: Guest) -> bool:
    if guest.at == host:
        return False
    if guest.state is GuestState.UNKNOWN:
        return any(arrival.host == host for arrival in guest.arrivals)
    if guest.state is GuestState.COMING:
        return guest.ported
    return guest.state is GuestState.RUNNING and not _may_resume(host, guest)
