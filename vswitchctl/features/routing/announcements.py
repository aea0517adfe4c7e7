"""Gratuitous ARP and unsolicited neighbour advertisements for addresses that an apply gave to another MAC.

Neighbours would send to the former MAC until their ARP cache entry ages out, after 45 s on Linux, and hours
on routers. Each daemon announces to the ports of its own bridges, once their flows are programmed, so no such
frame crosses a link. Only changes are announced. `migration/arrived_vms.py` does it for live migration.

The outer addresses of NAT routers are also announced when they are new, when an uplink gets a link, and when
the daemon starts. On a LAN of several hosts, table lan_to passes only the announcements of the right host.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from functools import cache, partial

from openflow_apps.icmp_arp_tcp_replies import address_announcement
from openflow_apps.switching.l2 import copies_to
from vswitchctl.compiler.wiring_builder import HOST_END
from vswitchctl.features.nat.outer_addresses import Placement, placements
from vswitchctl.features.routing.moved_addresses import Address, Audience, Holder, holders, moved
from vswitchctl.memo import same
from vswitchctl.model.state.host_device import host_port_peer
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.topology import Uplink
from vswitchctl.reconcile.announcer import (
    ANNOUNCE_INTERVAL,
    Announcement,
    AnnouncementSource,
    FrameBuilder,
    Frames,
    link_ports,
)
from vswitchctl.reconcile.passes import Pass
from vswitchctl.topology.queries.nat import sharing_routers

MAX_FORMER = 10_000
"""Maximum number of unused addresses of a topology that are kept with their former MAC."""


@dataclass(slots=True)
class _Known:
    """The last examined state of a topology. holders: includes the former ones of unused addresses."""

    stored: Stored
    holders: dict[Address, Holder]


TopologyAddress = tuple[str, Address]


class MovedAddresses(AnnouncementSource[TopologyAddress]):
    """Finds the addresses that have moved, after each pass that applied a new generation."""

    name = "announcements of addresses"
    is_rate_limited = True

    def __init__(self, read_intent: Callable[[], Intent]) -> None:
        self._read_intent = read_intent
        self._known: dict[str, _Known] = {}
        self._outer: dict[str, dict[Address, Placement]] = {}

    def is_affected(self, before: Pass, after: Pass) -> bool:
        return _generations(before) != _generations(after) or _port_states(before) != _port_states(after)

    def find_new(self, last_pass: Pass) -> Iterator[Announcement[TopologyAddress]]:
        applied = _generations(last_pass)
        for name, stored in self._read_intent().items():
            if applied.get(name) == stored.generation:
                addresses = dict.fromkeys((*self._moved(name, stored), *self._new_outer(stored, last_pass)))
                if addresses:
                    yield Announcement(
                        subjects=[(name, address) for address in addresses],
                        intervals=(ANNOUNCE_INTERVAL,),
                        is_wanted=partial(self._exists, name),
                    )
        for name in self._known.keys() - applied.keys():
            del self._known[name]
            self._outer.pop(name, None)

    def frame_builder(self, last_pass: Pass) -> FrameBuilder[TopologyAddress]:
        @cache
        def audience_in(topology: str) -> Audience:
            stored = self._known[topology].stored
            return Audience(stored, {**_ports(stored, last_pass), **_host_ports(stored, last_pass)})

        def build_frames(subject: TopologyAddress) -> Iterator[Frames]:
            topology, address = subject
            holder = self._known[topology].holders[address]
            tag = self._known[topology].stored.tags.get(address.network)
            if tag is None or (holder.outer and address not in self._outer.get(topology, ())):
                return
            frame = address_announcement(holder.mac.to_bytes(6, "big"), address.packed, router=holder.router)
            for bridge, ports in audience_in(topology).of(address.network, holder):
                yield Frames(bridge, copies_to(ports, tag, frame), copies=len(ports))

        return build_frames

    def _exists(self, topology: str) -> bool:
        return topology in self._known

    def _moved(self, name: str, stored: Stored) -> Iterator[Address]:
        """Addresses that an apply gave to another machine; none for a topology that is new here.

        A migration keeps the generation. It is noted, too: a repeated announcement from the former host
        would draw the machine's traffic back there.
        """
        known = self._known.get(name)
        if known is not None and _same_machines(known.stored, stored):
            known.stored = stored
            return
        now = holders(stored.topology)
        former = {} if known is None else known.holders
        if known is not None and known.stored.generation != stored.generation:
            yield from moved(former, now)
        gone = [(address, holder) for address, holder in former.items() if address not in now]
        self._known[name] = _Known(stored, {**dict(gone[-MAX_FORMER:]), **now})

    def _new_outer(self, stored: Stored, last: Pass) -> list[Address]:
        """Return the outer addresses whose placement has changed since the previous call."""
        topology = stored.topology
        former = self._outer.pop(topology.name, {})
        if last.ovs is None or not sharing_routers(topology):
            return []
        down = {(key.bridge, last.ovs.ofports.get(key)) for key in last.ovs.down}
        ports = {at: port for at, port in _ports(stored, last).items() if (at[0], port) not in down}
        current = self._outer[topology.name] = placements(topology, ports)
        return [address for address, placement in current.items() if former.get(address) != placement]


def _generations(last: Pass) -> dict[str, int]:
    """Topology -> generation of its programmed flows, even if parts failed."""
    return {name: one.generation for name, one in last.outcomes.items() if not one.gone}


def _port_states(last: Pass) -> object:
    """Return a value that changes when a port is numbered, or gains or loses its link."""
    return last.ovs and (last.ovs.ofports, last.ovs.down)


def _host_ports(stored: Stored, last: Pass) -> Mapping[tuple[str, str], int]:
    """Return the numbers of the ports through which the host shares uplinks, in the format of `_ports`."""
    numbers = {} if last.ovs is None else last.ovs.ofports
    return {
        (key.bridge, HOST_END.format(name)): number
        for name, node in stored.topology.nodes.items()
        if isinstance(node, Uplink) and node.shared_with_host
        for device in map(host_port_peer, node.interfaces)
        for key, number in numbers.items()
        if key.name == device
    }


def _same_machines(before: Stored, now: Stored) -> bool:
    """Whether only policy changed, by the identity of the other parts."""
    some, others = (
        (one.topology.nodes, one.topology.links, one.topology.networks, one.topology.routers)
        for one in (before, now)
    )
    return same(some, others)


def _ports(stored: Stored, last: Pass) -> Mapping[tuple[str, str], int]:
    """Return the port numbers of this daemon's bridges, by bridge and by the endpoint behind the port."""
    ports = link_ports(stored.topology.name, stored.topology.links, last)
    return {(bridge, endpoint): number for bridge, endpoint, number in ports}
