"""Decide what a host reports about a VM in each state of a live or cold migration.

The reports depend only on the observed state. The result is the same regardless of which tool started the
migration, and of which daemon was down in the meantime. A daemon therefore has no unfinished steps to resume
or clean up.

An `Arrival` says that a host is ready for a VM, and a `Move` hands the VM over. The rules are:

- When the VM's port exists on the destination host, that host publishes an `Arrival`. The port gets no
  traffic yet.
- When the VM is paused for the switch-over, the source host publishes a `Move`. All hosts then send the VM's
  traffic to the destination host.
- If the VM runs on the destination host without having been seen to arrive, that host publishes an `Arrival`
  without a port. Once the VM no longer runs on the source host, the source host publishes a `Move`, and the
  destination host creates the port.
- After the handover, the destination host withdraws its `Arrival`.
- If the VM runs on the source host again, the migration has failed, and the source host withdraws its `Move`.
- If the VM's assigned host is dead and the VM runs on the host that the topology file names, the named host
  withdraws its `Move`.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from enum import Enum
from typing import NamedTuple

from vswitchctl.model.state.migrated_vms import Arrival, Move
from vswitchctl.topology.queries.current_hosts import find_current_host


class GuestState(Enum):
    """The state of a VM or namespace on this host."""

    ABSENT = "absent"
    RUNNING = "running"
    COMING = "the VM is paused and will resume on this host"
    LEAVING = "the VM is paused and will resume on another host"
    UNKNOWN = "libvirt does not say"


@dataclass(frozen=True, slots=True)
class Guest:
    """A VM or namespace of a multi-host topology, as this host sees it.

    `home`, `base` and `domain` are the host, the bridge and the libvirt domain that the topology file
    declares. `ported` is true if all NICs of the VM have ports on this host. `moves` and `arrivals` are the
    migration reports of all hosts about the VM. `lost` is true if the VM's assigned host no longer replies.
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
    lost: bool = False

    @property
    def at(self) -> str:
        """Return the host to which the VM or namespace is currently assigned."""
        return find_current_host(self.moves, self.home, self.base)


class DesiredReports(NamedTuple):
    """The `Move` and `Arrival` reports that a host should have in the intent database."""

    moves: frozenset[Move]
    arrivals: frozenset[Arrival]


def desired_reports(host: str, guests: Iterable[Guest]) -> DesiredReports:
    """Return the migration reports that a host should publish for the given VMs and namespaces."""
    moves, arrivals = set[Move](), set[Arrival]()
    for guest in guests:
        move = _desired_move(host, guest)
        if move is not None:
            moves.add(move)
        if _should_report_arrival(host, guest):
            arrivals.add(
                Arrival(host, guest.topology, guest.node, guest.ported, guest.state is GuestState.RUNNING)
            )
    return DesiredReports(frozenset(moves), frozenset(arrivals))


def _desired_move(host: str, guest: Guest) -> Move | None:
    own_move = next((move for move in guest.moves if move.host == host and move.base == guest.base), None)
    if guest.state is GuestState.UNKNOWN:
        return own_move
    if guest.at == host:
        candidates = _destination_candidates(host, guest)
        if guest.state in (GuestState.LEAVING, GuestState.ABSENT) and len(candidates) == 1:
            number = 1 + max((move.number for move in guest.moves), default=0)
            return Move(host, guest.topology, guest.node, number, candidates[0], guest.base)
        # Keep an obsolete `Move` report while the VM is paused. Deleting the report would wake every host
        # during the VM's downtime.
        return None if host == guest.home and guest.state is not GuestState.COMING else own_move
    if own_move is None or _is_obsolete_move(own_move, guest.moves, guest.home):
        return None
    # All `Move` reports of a VM depend on the first report, which comes from the VM's declared host. That
    # host can therefore take the VM back from a dead host by withdrawing its own report.
    takes_back = _made_last_handover(host, guest) or (guest.lost and host == guest.home)
    return None if takes_back and guest.state is GuestState.RUNNING else own_move


def _made_last_handover(host: str, guest: Guest) -> bool:
    """Return whether `host` made the latest handover of the VM.

    If the VM nevertheless runs on `host`, that migration has failed.
    """
    last_number = max((move.number for move in guest.moves), default=0)
    return any(
        move.host == host and move.to == guest.at and move.number == last_number for move in guest.moves
    )


def _destination_candidates(host: str, guest: Guest) -> list[str]:
    """Return the hosts to which the VM may be migrating.

    A host without a port for the VM may only be running a clone. Such a host counts only after the VM has
    left the source host.

    The reports of a dead host stay in the database. If the VM is shut off here, or if several hosts expect
    the VM, a host therefore counts only when the VM runs on it.
    """
    is_absent = guest.state is GuestState.ABSENT
    arrivals = [
        arrival for arrival in guest.arrivals if arrival.host != host and (arrival.running or not is_absent)
    ]
    with_port = [arrival for arrival in arrivals if arrival.ported]
    candidates = with_port if with_port or not is_absent else arrivals
    return [arrival.host for arrival in candidates if arrival.running or len(candidates) == 1]


def _is_obsolete_move(own_move: Move, moves: Collection[Move], home: str) -> bool:
    """Return whether a `Move` report has no effect.

    A VM stays assigned to its declared host `home` unless that host has published a `Move` too.
    """
    return own_move.host != home and not any(move.host == home for move in moves)


def _should_report_arrival(host: str, guest: Guest) -> bool:
    if guest.at == host:
        return False
    if guest.state is GuestState.UNKNOWN:
        return any(arrival.host == host for arrival in guest.arrivals)
    return (guest.state is GuestState.COMING and guest.ported) or (
        guest.state is GuestState.RUNNING and not _made_last_handover(host, guest)
    )
