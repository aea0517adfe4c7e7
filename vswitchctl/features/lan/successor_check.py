"""Check that the next gateway host can copy the NAT connections, before a maintenance hands them over."""

from vswitchctl.cluster.daemons.liveness import is_cut_off, is_daemon_working
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.features.lan.handover import CUT_OFF_SUCCESSORS
from vswitchctl.features.lan.seats import SEAT_INPUTS, Seat, list_seats
from vswitchctl.features.lan.stopped_standbys import RECHECK_INTERVAL
from vswitchctl.model.state.gateways import Standing
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker


class SuccessorCheck(PassWorker):
    """A thread-safe worker that publishes `CUT_OFF_SUCCESSORS`."""

    reads = SEAT_INPUTS

    def __init__(self, loop: LoopHandle, peers: Peers) -> None:
        super().__init__("check of the next gateway host", self._check, loop)
        self._peers = peers

    def _check(self) -> float | None:
        snapshot = self._read_inputs()
        host = self._loop.host
        views = snapshot.last_pass.views
        in_maintenance = {name: stored for name, stored in views.items() if host in stored.maintenance}
        successors = {}
        for seat in list_seats(in_maintenance, host):
            if seat.state(snapshot).standing is not Standing.MAINTENANCE:
                successors[seat.key] = self._find_cut_off(seat, snapshot)
        self._loop.submit(CUT_OFF_SUCCESSORS, successors)
        return RECHECK_INTERVAL if any(successors.values()) else None

    def _find_cut_off(self, seat: Seat, snapshot: Snapshot) -> str:
        """Return a successor that is cut off, or ''. A host with a stopped daemon is passed over."""
        for network in sorted(seat.outside):
            if not seat.is_active(network, snapshot):
                continue
            for candidate in seat.ranking(network, snapshot):
                if candidate.host == seat.uplink.host:
                    continue
                if is_daemon_working(self._peers, candidate.host):
                    break
                if is_cut_off(self._peers, candidate.host):
                    return candidate.host
        return ""
