"""Announce this host's active gateways on a physical LAN.

A failover changes the gateway's MAC address. The active host therefore sends gratuitous ARP and neighbour
advertisements whenever a gateway host appears or disappears.

Some MAC addresses only receive NAT traffic and never send. The host announces them regularly with RARP, so
that physical switches send their traffic here.
"""

from collections.abc import Iterator
from functools import partial
from typing import Final

from openflow_apps.icmp_arp_tcp_replies import address_announcement
from openflow_apps.switching.l2 import send_to_ports
from openflow_apps.switching.learning import rarp_announcement
from vswitchctl.features.lan.uplink_timers import PROBATION_TIME
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import AnsweredGateway
from vswitchctl.reconcile.announcer import (
    ANNOUNCE_INTERVAL,
    Announcement,
    AnnouncementSource,
    FrameBuilder,
    Frames,
)
from vswitchctl.reconcile.passes import Pass
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.failed_tunnels import FailedLinks

REPEAT_INTERVALS: Final = (1.0, ANNOUNCE_INTERVAL)
"""A gateway is announced immediately after a failover change, and again after 1 and 3 seconds."""

NAT_REPEAT_INTERVALS: Final = (*[0.1] * 10, ANNOUNCE_INTERVAL)
"""A gateway that performs NAT repeats its first announcement ten times within a second.

Its former host stays active until it notices this host's heartbeats, which takes up to 700 ms. One of its
announcements in that time draws the traffic back, and the traffic is then lost until the next one from here.
"""

REFRESH_INTERVAL: Final = 60.0
"""The seconds between two announcements of the IP addresses of a gateway that performs NAT."""

MAC_REFRESH_INTERVAL: Final = 2.0
"""The seconds between two announcements of the MAC addresses that NAT uses.

A standby host that was active for a moment may have drawn these addresses to itself, and this host need not
have noticed. The advertisements of a VRRP master repair the same damage (RFC 5798 section 2.4).
"""

BEFORE_TAKEOVER_INTERVALS: Final = (*NAT_REPEAT_INTERVALS, *[MAC_REFRESH_INTERVAL] * 2, PROBATION_TIME)
"""The refreshes pause around the end of an earlier host's probation, or one would draw its traffic back."""

DOUBT_DELAY: Final = scaled(2.0)
"""A host that receives no heartbeats waits this many seconds before it announces the MAC addresses of NAT.

After a restart, Open vSwitch needs up to 700 ms to report the heartbeats of the active host. An announcement
in that time would draw the NAT traffic of all standby hosts away from the active host.
"""


class ActiveGateways(AnnouncementSource[AnsweredGateway]):
    """Finds the gateways that have become active on this host, or whose standby hosts have changed.

    A failed link counts too, because a host on a detour has missed the announcements that used its uplink.
    """

    name = "announcements of gateways"
    reads = ("last_pass.desired.answered", "last_pass.views")

    def __init__(self) -> None:
        self._active = frozenset[AnsweredGateway]()
        self._failed: dict[str, FailedLinks] = {}

    def find_new(self, last_pass: Pass) -> Iterator[Announcement[AnsweredGateway]]:
        failed = {name: stored.failed for name, stored in last_pass.views.items()}
        rerouted = {name for name in failed if failed[name] != self._failed.get(name)}
        self._failed = failed
        previous = self._active
        self._active = frozenset(gateway for gateway in last_pass.desired.answered if not gateway.is_leaving)
        for gateway in self._active & previous:
            if gateway.macs and gateway.owner.topology in rerouted and not gateway.is_in_doubt:
                macs_only = gateway._replace(addresses=())
                yield Announcement([macs_only], NAT_REPEAT_INTERVALS, partial(self._is_active, gateway))
        for gateway in self._active - previous:
            is_wanted = partial(self._is_active, gateway)
            if not gateway.macs:
                yield Announcement([gateway], REPEAT_INTERVALS, is_wanted)
                continue
            # The IP addresses and the MAC addresses of NAT have different schedules.
            addresses_only = gateway._replace(macs=())
            yield Announcement([addresses_only], NAT_REPEAT_INTERVALS, is_wanted, REFRESH_INTERVAL)
            macs_only = gateway._replace(addresses=())
            delay = DOUBT_DELAY if gateway.is_in_doubt else 0.0
            intervals = BEFORE_TAKEOVER_INTERVALS if gateway.expects_takeover else NAT_REPEAT_INTERVALS
            yield Announcement([macs_only], intervals, is_wanted, MAC_REFRESH_INTERVAL, delay)

    def frame_builder(self, last_pass: Pass) -> FrameBuilder[AnsweredGateway]:
        return _build_frames

    def _is_active(self, gateway: AnsweredGateway) -> bool:
        return gateway in self._active


def floating_ip_frames(last_pass: Pass) -> Iterator[Frames]:
    """Yield a gratuitous ARP for each floating IP that this host translates."""
    for gateway in last_pass.desired.answered:
        if Section.ROUTERS.has(gateway.owner.entity):
            yield from _build_frames(gateway)


def _build_frames(gateway: AnsweredGateway) -> Iterator[Frames]:
    mac = gateway.mac.to_bytes(6, "big")
    for version, address in gateway.addresses:
        frame = address_announcement(mac, address.to_bytes(4 if version == 4 else 16, "big"), router=True)
        yield Frames(gateway.bridge, send_to_ports([gateway.ofport], gateway.tag, frame))
    for silent_mac in gateway.macs:
        yield Frames(
            gateway.bridge, send_to_ports([gateway.ofport], gateway.tag, rarp_announcement(silent_mac))
        )
