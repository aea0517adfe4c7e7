"""RARP announcement (as gratuitous ARP) of guests after a live migration.

Our own bridges follow the reports of hosts, for MACs that the topology declares. Linux bridges and switches
behind uplinks learn the new port from the frame; so do all bridges, for MACs learned behind a guest's port.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from openflow_apps.switching.learning import announcement
from vswitchctl.cluster.peers import Peers
from vswitchctl.compiler.endpoints import mac_number
from vswitchctl.compiler.learning import learn_limit
from vswitchctl.drivers.conntrack.select import REFRESH
from vswitchctl.errors import VswitchctlError
from vswitchctl.logs import about
from vswitchctl.migration.state_machine import Guest, GuestState
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.topology import links_of, split_end
from vswitchctl.model.views.connections import MacView
from vswitchctl.reconcile.announcer import (
    Frames,
    announce_now,
    link_ports,
)
from vswitchctl.reconcile.handle import LoopHandle

LOG = logging.getLogger(__name__)

MACS = "/api/v1/macs"

HERE = (GuestState.RUNNING, GuestState.COMING)
"""States in which a guest that was handed over to this host is announced. Until then physical switches send
to its former host, where all that is sent during the pause would be lost."""

_Key = tuple[str, str]
"""Topology and node of a guest."""


@dataclass(slots=True)
class _Behind:
    """MACs learned behind a guest on its source host, by interface. read: when, by time.monotonic()."""

    macs: dict[str, list[int]]
    read: float


@dataclass(slots=True)
class ArrivedVms:
    """Finds the VMs to announce. Only the thread of the migration coordinator may use this object.

    The frames are sent in that thread, because any delay would add to the downtime of the VM.
    """

    host: str
    loop: LoopHandle
    peers: Peers
    _behind: dict[_Key, _Behind] = field(default_factory=dict)
    _known: set[_Key] | None = None

    @property
    def waiting(self) -> bool:
        """Whether guests may come with others nested in them."""
        return bool(self._behind)

    def announce_new(self, guests: Iterable[Guest], intent: Intent) -> Mapping[_Key, int]:
        """Announce guests that came to this host; returns the number of learned MACs behind each."""
        guests, announced = tuple(guests), {}
        if self._known is None:  # guests that never migrated need no announcement
            self._known = {_key(guest) for guest in guests if guest.at == self.host and not guest.moves}
        for guest in guests:
            stored, key = intent.get(guest.topology), _key(guest)
            if guest.at != self.host:
                self._known.discard(key)
                if stored is not None and guest.state in (GuestState.COMING, GuestState.RUNNING):
                    self._look_behind(guest, stored)
                else:
                    self._behind.pop(key, None)
            elif stored and guest.ported and guest.state in HERE and key not in self._known:
                self._known.add(key)
                announced[key] = self._announce(guest, stored)
        return announced

    def _look_behind(self, guest: Guest, stored: Stored) -> None:
        """Ask the source host for the MACs learned behind a guest."""
        ends = {end: learn_limit(stored.topology, end) for end in _ends(guest, stored)}
        remembered, now = self._behind.get(_key(guest)), time.monotonic()
        if not any(ends.values()) or (remembered is not None and now - remembered.read < REFRESH):
            return
        query = (("topology", guest.topology), ("kind", "learned"))
        try:
            lines = self.peers.ask(guest.at, Question(MACS, query)).lines()
            views = [MacView.model_validate_json(line) for line in lines]
            learned = [(view.port, mac_number(view.mac)) for view in views]
        except (VswitchctlError, ValueError) as error:
            LOG.warning(
                (
                    "the source host did not provide the learned MAC addresses of node '%s'. This host "
                    "will ask again. The error is: %s"
                ),
                guest.node, error, extra=about(Owner(guest.topology, f"nodes/{guest.node}")),
            )  # fmt: skip
            return
        macs = {
            end: [mac for port, mac in learned if port == end and mac >> 48 == 0][:ends_of_port]
            for end, ends_of_port in ends.items()
        }
        self._behind[_key(guest)] = _Behind(macs, now)

    def _announce(self, guest: Guest, stored: Stored) -> int:
        """Its ports have accepted frames since before it ran here."""
        behind = self._behind.pop(_key(guest), _Behind({}, 0.0)).macs
        announce_now(self.loop, self._build_frames(guest, stored, behind))
        return sum(map(len, behind.values()))

    def _build_frames(
        self, guest: Guest, stored: Stored, learned_macs: Mapping[str, list[int]]
    ) -> Iterator[Frames]:
        topology = stored.topology
        links = {
            endpoint: link
            for endpoint, _, link in links_of(topology, guest.node)
            if topology.interface(endpoint) is not None
        }
        last_pass = self.loop.snapshot().last_pass
        for bridge, endpoint, port in link_ports(guest.topology, links.values(), last_pass):
            if endpoint in links:
                tag = stored.tags[topology.endpoints()[endpoint].network]
                macs = (mac_number(topology.endpoint_mac(endpoint)), *learned_macs.get(endpoint, ()))
                yield Frames(bridge, [announcement(mac, tag, port) for mac in macs])


def _key(guest: Guest) -> _Key:
    return guest.topology, guest.node


def _ends(guest: Guest, stored: Stored) -> Iterator[str]:
    return (end for end in stored.topology.endpoints() if split_end(end)[0] == guest.node)
