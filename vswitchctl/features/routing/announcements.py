"""Gratuitous ARP and unsolicited neighbour advertisements for addresses that an apply gave to another MAC.

Neighbours would send to the former MAC until their ARP cache entry ages out, after 45 s on Linux, and hours
on routers. Each daemon announces to the ports of its own bridges, once their flows are programmed, so no such
frame crosses a link. Only changes are announced. `migration/arrived_vms.py` does it for live migration.

The outer addresses of NAT routers are also announced when they are new, when an uplink gets a link, and when
the daemon starts. On a LAN of several hosts, table lan_to passes only the announcements of the right host.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

from openflow_apps.icmp_arp_tcp_replies import address_announcement
from openflow_apps.switching.l2 import copies_to
from vswitchctl.compiler.wiring import HOST_END
from vswitchctl.features.nat.outer_addresses import Placement, placements
from vswitchctl.features.routing.moved_addresses import Address, Audience, Holder, holders, moved
from vswitchctl.memo import same
from vswitchctl.model.state.host_device import host_port_peer
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import Uplink, link_name
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.topology.queries.nat import sharing_routers
from vswitchctl.worker import Worker

ANNOUNCEMENTS = 2
"""ANNOUNCE_NUM of RFC 5227 section 1.1; RFC 4861 section 7.2.6 allows three."""

ANNOUNCE_INTERVAL = 2.0
"""Seconds between them, of the same section."""

MAX_COPIES = 10_000
"""Rate limit: maximum number of frames sent in one turn; the next one follows after TURN_INTERVAL seconds."""
TURN_INTERVAL = 0.1

MAX_FORMER = 10_000
"""Maximum number of unused addresses of a topology that are kept with their former MAC."""


@dataclass(slots=True)
class _Known:
    """The last examined state of a topology. holders: includes the former ones of unused addresses."""

    stored: Stored
    holders: dict[Address, Holder]


@dataclass(slots=True)
class _Round:
    """Scheduled announcements. due: by time.monotonic(). waiting: in this round. left: further rounds."""

    topology: str
    addresses: tuple[Address, ...]
    due: float
    left: int = ANNOUNCEMENTS - 1
    waiting: list[Address] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.waiting = list(self.addresses)


class AddressAnnouncer(Worker, Watcher):
    """Announces moved addresses after each pass that applied a new generation. Thread-safe."""

    def __init__(self, read: Callable[[], Intent], loop: LoopHandle) -> None:
        super().__init__("announcements of addresses", self._look)
        self._read = read
        self._loop = loop
        self._known: dict[str, _Known] = {}
        self._outer: dict[str, dict[Address, Placement]] = {}
        self._rounds: list[_Round] = []

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        if _generations(before) != _generations(after) or _port_states(before) != _port_states(after):
            self.wake()

    def _look(self) -> float | None:
        """The worker's task: send what is due; returns seconds until the next turn. Raises Unreachable."""
        last = self._loop.snapshot().last_pass
        made, intent, now = _generations(last), self._read(), time.monotonic()
        for name, stored in intent.items():
            if made.get(name) == stored.generation:
                addresses = tuple(dict.fromkeys((*self._moved(name, stored), *self._new_outer(stored, last))))
                if addresses:
                    self._rounds.append(_Round(name, addresses, now))
        for name in self._known.keys() - made.keys():
            del self._known[name]
            self._outer.pop(name, None)
        budget = MAX_COPIES
        for one in self._rounds:
            if one.due <= now and budget > 0:
                budget -= self._announce(one, last, budget)
        self._rounds = [one for one in self._rounds if one.waiting]
        dues = [max(one.due - time.monotonic(), TURN_INTERVAL) for one in self._rounds]
        return min(dues, default=None)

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

    def _announce(self, one: _Round, last: Pass, budget: int) -> int:
        """Send a round's announcements within the budget; returns the number of frames sent."""
        known, copies = self._known.get(one.topology), 0
        if known is None:
            one.waiting.clear()
            return 0
        audience = Audience(known.stored, {**_ports(known.stored, last), **_host_ports(known.stored, last)})
        while one.waiting and copies < budget:
            address = one.waiting.pop()
            holder = known.holders[address]
            tag = known.stored.tags.get(address.network)
            if tag is None or (holder.outer and address not in self._outer.get(one.topology, ())):
                continue
            frame = address_announcement(holder.mac.to_bytes(6, "big"), address.packed, router=holder.router)
            for bridge, ports in audience.of(address.network, holder):
                copies += len(ports)
                self._loop.at(bridge).openflow.send_frames(bridge, copies_to(ports, tag, frame))
        if not one.waiting and one.left:
            one.left -= 1
            one.due, one.waiting = time.monotonic() + ANNOUNCE_INTERVAL, list(one.addresses)
        return copies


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
    """(bridge, end or switch behind a port) -> port number, for the bridges of this host's daemon."""
    numbers = {} if last.ovs is None else last.ovs.ofports
    links = {Owner(stored.topology.name, f"links/{link_name(link)}"): link for link in stored.topology.links}
    return {
        (key.bridge, end): numbers[key]
        for key, spec in last.desired.ovs.ports.items()
        if key in numbers and spec.owner in links
        for end in links[spec.owner].ends
        if end != key.bridge
    }
