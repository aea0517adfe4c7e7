"""Announce a gateway on a physical LAN to the endpoints of this host.

The active gateway host announces the gateway with a MAC address of its own. The other hosts keep that from
their endpoints, but only for the IP addresses that they know. An endpoint of a host that applies a change
late can therefore learn it, and then bypasses the router on its own bridge, which translates its floating IP.

The endpoint need not ever ask again, because any working TCP connection confirms its entry (`dst_confirm` in
Linux, and RFC 4861 section 7.3.1). Each host therefore corrects its endpoints once it knows the address.
"""

from collections.abc import Iterator
from functools import cache, partial

from openflow_apps.icmp_arp_tcp_replies import address_announcement
from openflow_apps.switching.l2 import send_to_ports
from vswitchctl.features.routing.announcements import endpoint_audience
from vswitchctl.features.routing.moved_addresses import AnnouncementPorts, Holder
from vswitchctl.model.state.resources import SharedGateway
from vswitchctl.reconcile.announcer import (
    ANNOUNCE_INTERVAL,
    Announcement,
    AnnouncementSource,
    FrameBuilder,
    Frames,
)
from vswitchctl.reconcile.passes import Pass


class LocalGateways(AnnouncementSource[SharedGateway]):
    """Finds the gateway addresses that are new to this host. After the daemon's start, all of them are."""

    name = "announcements of gateways to endpoints"
    reads = ("last_pass.desired.shared_gateways",)
    is_rate_limited = True

    def __init__(self) -> None:
        self._announced = set[SharedGateway]()

    def forget_outdated(self, before: Pass, after: Pass) -> bool:
        former = before.desired.shared_gateways
        current = after.desired.shared_gateways
        if former == current:
            return False
        # Forget addresses here, because the announcer's thread can miss a pass that a rollback follows.
        self._announced.difference_update(former ^ current)
        return True

    def find_new(self, last_pass: Pass) -> Iterator[Announcement[SharedGateway]]:
        for gateway in last_pass.desired.shared_gateways - self._announced:
            self._announced.add(gateway)
            yield Announcement([gateway], (ANNOUNCE_INTERVAL,), partial(self._is_current, gateway))

    def frame_builder(self, last_pass: Pass) -> FrameBuilder[SharedGateway]:
        @cache
        def audience_in(topology: str) -> AnnouncementPorts:
            return endpoint_audience(last_pass.intent[topology], last_pass)

        def build_frames(gateway: SharedGateway) -> Iterator[Frames]:
            stored = last_pass.intent.get(gateway.topology)
            if stored is None or gateway.network not in stored.topology.networks:
                return
            if gateway not in last_pass.desired.shared_gateways:
                return
            holder = Holder(gateway.mac, switch="", end="", router=True)
            frame = address_announcement(gateway.mac.to_bytes(6, "big"), gateway.packed_ip, router=True)
            tag = stored.tags[gateway.network]
            for bridge, ports in audience_in(gateway.topology).of(gateway.network, holder):
                yield Frames(bridge, send_to_ports(ports, tag, frame), copies=len(ports))

        return build_frames

    def _is_current(self, gateway: SharedGateway) -> bool:
        return gateway in self._announced
