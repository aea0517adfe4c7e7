"""Find the standby gateway hosts that cannot take over because their daemon is stopped.

Open vSwitch keeps sending heartbeats without the daemon, so these hosts look alive and would block a
failover. This module therefore contacts their daemons directly.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Final

from vswitchctl.features.lan.failover_order import lan_gateways, mark
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import IGNORED_HEARTBEATS
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker
from vswitchctl.topology.graph.paths import wires

RECHECK_INTERVAL: Final = scaled(3.0)
"""The seconds between two attempts to contact the stopped daemon of a standby host."""


class StoppedStandbys(Worker, Watcher):
    """A thread-safe worker that checks the standby hosts whenever the received heartbeats change."""

    def __init__(
        self, host: str, read: Callable[[], Intent], loop: LoopHandle, answers: Callable[[str], bool]
    ) -> None:
        """Create the worker for the local host, whose name is `host`.

        `answers` checks whether another host's daemon replies, and may block for several seconds.
        """
        super().__init__("checks of standby hosts", self._check_standbys)
        self._host = host
        self._read = read
        self._loop = loop
        self._answers = answers

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Wake the worker if the received heartbeats have changed since the previous reconcile pass."""
        if _received_heartbeat_ids(before) != _received_heartbeat_ids(after):
            self.wake()

    def _check_standbys(self) -> float | None:
        """Make the reconcile loop ignore the heartbeats of standby hosts whose daemon is stopped.

        Return the seconds until the next check, or None if no daemon is stopped.
        """
        received_ids = _received_heartbeat_ids(self._loop.snapshot().last_pass)
        ignored_ids = set[int]()
        if received_ids:
            for stored in self._read().values():
                if stored.topology.routers:
                    stopped = find_stopped_standbys(stored.topology, self._host, received_ids, self._answers)
                    ignored_ids.update(stopped)
        self._loop.submit(IGNORED_HEARTBEATS, frozenset(ignored_ids))
        return RECHECK_INTERVAL if ignored_ids else None


def _received_heartbeat_ids(last_pass: Pass) -> frozenset[int]:
    return frozenset() if last_pass.ovs is None else frozenset().union(*last_pass.ovs.heard.values())


def find_stopped_standbys(
    topology: Topology, host: str, heard: Collection[int], answers: Callable[[str], bool]
) -> Iterator[int]:
    """Yield the heartbeat IDs of standby hosts that rank above `host` but have no running daemon.

    The top-ranked host is not checked, because its gateway works without a daemon.
    """
    places = placement(topology)
    daemon_replies = dict[str, bool]()
    for order in lan_gateways(topology, wires(topology)).orders.values():
        hosts = [places.get(uplink, "") for uplink in order]
        earlier_uplinks = order[: hosts.index(host)] if host in hosts else ()
        if not earlier_uplinks or mark(topology.name, earlier_uplinks[0]) in heard:
            continue
        for uplink in earlier_uplinks:
            if mark(topology.name, uplink) in heard:
                standby = places[uplink]
                if standby not in daemon_replies:
                    daemon_replies[standby] = answers(standby)
                if daemon_replies[standby]:
                    break
                yield mark(topology.name, uplink)
