"""Standby hosts of gateways on physical LANs that cannot take over, as their daemon is stopped.

Open vSwitch sends a host's heartbeats without its daemon, too. So the next hosts in line would wait for it in
vain. They ask the daemon that is to take over, and where it does not answer, the host counts as silent.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Final

from vswitchctl.features.lan.gateway_hosts import lan_gateways, mark
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.topology import Topology
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.reconcile.snapshot import IGNORED_HEARTBEATS
from vswitchctl.time_scale import scaled
from vswitchctl.topology.graph.paths import wires
from vswitchctl.worker import Worker

RECHECK_SECONDS: Final = scaled(3.0)
"""How often a stopped daemon is asked again."""


class StoppedStandbys(Worker, Watcher):
    """Asks after each pass in which other heartbeats were heard than before. Thread-safe."""

    def __init__(
        self, host: str, read: Callable[[], Intent], loop: LoopHandle, answers: Callable[[str], bool]
    ) -> None:
        """host: this one. answers: whether another host's daemon does; may block for some seconds."""
        super().__init__("checks of standby hosts", self._look)
        self._host, self._read, self._loop, self._answers = host, read, loop, answers

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """See `Watcher.passed`."""
        if _heard(before) != _heard(after):
            self.wake()

    def _look(self) -> float | None:
        """The worker's task: returns seconds until the next turn."""
        heard, found = _heard(self._loop.snapshot().last_pass), set[int]()
        for stored in self._read().values() if heard else ():
            if stored.topology.routers:
                found.update(stopped(stored.topology, self._host, heard, self._answers))
        self._loop.submit(IGNORED_HEARTBEATS, frozenset(found))
        return RECHECK_SECONDS if found else None


def _heard(one: Pass) -> frozenset[int]:
    return frozenset() if one.ovs is None else frozenset().union(*one.ovs.heard.values())


def stopped(
    topology: Topology, host: str, heard: Collection[int], answers: Callable[[str], bool]
) -> Iterator[int]:
    """The heartbeats of hosts that should take over a gateway before this one, and have no daemon.

    The first host of an order needs none: it answers as before.
    """
    places, asked = placement(topology), dict[str, bool]()
    for order in lan_gateways(topology, wires(topology)).orders.values():
        hosts = [places.get(uplink, "") for uplink in order]
        before = order[: hosts.index(host)] if host in hosts else ()
        if not before or mark(topology.name, before[0]) in heard:
            continue
        for uplink in before:
            if mark(topology.name, uplink) in heard:
                standby = places[uplink]
                if standby not in asked:
                    asked[standby] = answers(standby)
                if asked[standby]:
                    break
                yield mark(topology.name, uplink)
