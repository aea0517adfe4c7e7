"""Gratuitous ARP and unsolicited neighbour advertisements of gateways that this host answers for on a LAN.

Neighbours have the MAC of the host that answered them. So the host that answers now announces itself whenever
it takes over, and whenever another host comes or goes, as some neighbours may still send to that one.

What other hosts have it translate (NAT) is sent to MACs from which no packet comes. Physical switches flood
to MACs that they have not seen, so RARP announcements repeat where these are.
"""

from __future__ import annotations

import time
from collections.abc import Collection
from typing import Final

from openflow_apps.icmp_arp_tcp_replies import address_announcement
from openflow_apps.switching.l2 import copies_to
from openflow_apps.switching.learning import rarp_announcement
from vswitchctl.model.state.resources import AnsweredGateway
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.worker import Worker

ANNOUNCEMENTS: Final = (0.0, 1.0, 3.0)
"""Seconds after a change at which the gateways are announced: RFC 5227 section 1.1 has two, 2 s apart."""


REPEATED = 60.0
"""Interval in seconds: physical switches forget a MAC after 300 s, the default of IEEE 802.1Q (8.8.3)."""


class GatewayAnnouncer(Worker, Watcher):
    """Announces after each pass that changed what this host answers for. Thread-safe."""

    def __init__(self, loop: LoopHandle) -> None:
        super().__init__("announcements of gateways", self._look)
        self._loop = loop
        self._known = frozenset[AnsweredGateway]()
        self._dues: list[tuple[float, AnsweredGateway]] = []

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        if before.desired.answered != after.desired.answered:
            self.wake()

    def _look(self) -> float | None:
        """The worker's task: send what is due; returns seconds until the next turn."""
        answered, now = self._loop.snapshot().last_pass.desired.answered, time.monotonic()
        self._dues = [(due, gateway) for due, gateway in self._dues if gateway in answered]
        self._dues += [(now + wait, gateway) for gateway in answered - self._known for wait in ANNOUNCEMENTS]
        self._known = answered
        due_now = [gateway for due, gateway in self._dues if due <= now]
        self._announce(due_now)
        self._dues = [(due, gateway) for due, gateway in self._dues if due > now]
        waiting = {gateway for _, gateway in self._dues}
        self._dues += [(now + REPEATED, one) for one in {*due_now} - waiting if one.macs]
        return min((due - now for due, _ in self._dues), default=None)

    def _announce(self, gateways: Collection[AnsweredGateway]) -> None:
        for gateway in gateways:
            openflow, mac = self._loop.at(gateway.bridge).openflow, gateway.mac.to_bytes(6, "big")
            for version, address in gateway.addresses:
                packed = address.to_bytes(4 if version == 4 else 16, "big")
                frame = address_announcement(mac, packed, router=True)
                openflow.send_frames(gateway.bridge, copies_to([gateway.ofport], gateway.tag, frame))
            for hop in gateway.macs:
                frame = rarp_announcement(hop)
                openflow.send_frames(gateway.bridge, copies_to([gateway.ofport], gateway.tag, frame))
