"""Tell the standby hosts that this host has translated packets, so that they need not ask an idle host."""

from typing import Final

from openflow_apps.lan.vlan_probe import notice
from vswitchctl.features.lan.seats import SEAT_INPUTS, Seat, list_seats
from vswitchctl.model.document.derived_macs import vlan_probe_station
from vswitchctl.pipeline.tables import NAT_IN_DONE, NAT_OUT_DONE
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.workers import PassWorker

COPY_INTERVAL: Final = 5.0
"""NAT connections are copied at this interval, in seconds. A failure loses any newer connections."""

TRAFFIC_TOKEN: Final = b"NAT used"


class TrafficNotices(PassWorker):
    """A thread-safe worker that reads the packet counters of NAT, whose changes cause no event."""

    reads = (*SEAT_INPUTS, "last_pass.ovs.ofports")

    def __init__(self, loop: LoopHandle) -> None:
        super().__init__("notices of NAT traffic", self._notify, loop)
        self._counts: dict[str, tuple[object, object]] = {}
        """The last two readings of each bridge. A notice is sent twice, because it can be lost."""

    def _notify(self) -> float | None:
        snapshot = self._read_inputs()
        ovs = snapshot.last_pass.ovs
        if ovs is None or not snapshot.last_pass.desired.answered:
            return None
        counts: dict[str, tuple[object, object]] = {}
        for seat in list_seats(snapshot.last_pass.views, self._loop.host):
            networks = [network for network in seat.outside if seat.is_active(network, snapshot)]
            bridge = seat.uplink.port.bridge
            ofport = ovs.ofports.get(seat.uplink.port)
            if not networks or ofport is None:
                continue
            older, last = self._counts.get(bridge, (None, None))
            current = self._loop.openflow.counts(bridge, {NAT_OUT_DONE.id, NAT_IN_DONE.id})
            counts[bridge] = last, current
            if not older == last == current:
                self._send(seat, ofport, networks)
        self._counts = counts
        return COPY_INTERVAL if counts else None

    def _send(self, seat: Seat, ofport: int, networks: list[str]) -> None:
        station = vlan_probe_station(*seat.key)
        frames = []
        for network in networks:
            vid = seat.uplink.node.trunk.get(network)
            for peer in seat.peers(network):
                peer_station = vlan_probe_station(seat.uplink.topology, peer.uplink)
                frames.append(notice(ofport, vid, station, peer_station, TRAFFIC_TOKEN))
        self._loop.openflow.send_frames(seat.uplink.port.bridge, frames)
