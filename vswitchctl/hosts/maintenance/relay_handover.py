"""Make other hosts forward the traffic that passes through this host while it is in maintenance.

The host reports the tunnels of that traffic as failed, so all hosts choose the same paths around it.
"""

import time
from collections.abc import Iterator, Set
from typing import Final

from vswitchctl.cluster.daemons.liveness import is_host_silent
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.hosts.maintenance.transit import choose_tunnels_to_leave, find_transit
from vswitchctl.model.document.placement import daemons
from vswitchctl.model.state.intent import Intent, Stored
from vswitchctl.model.views.maintenance import Dependency
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.left_tunnels import LEFT_TUNNELS, read_left_tunnels
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker, query
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.graph.paths import Hop
from vswitchctl.topology.graph.splits import is_last_path

RETRY_INTERVAL: Final = scaled(3.0)
"""A handover that waits for the daemon of another host is tried again after this many seconds."""


@query
def _in_maintenance(loop: LoopHandle, snapshot: Snapshot) -> Intent:
    """Return the topologies in which this host is in maintenance."""
    return {
        name: stored for name, stored in snapshot.last_pass.intent.items() if loop.host in stored.maintenance
    }


class RelayHandover(PassWorker):
    """Chooses the tunnels that this host leaves, and publishes them to the reconcile loop."""

    reads = (
        "last_pass.stale",
        "last_pass.desired.tunnels",
        "last_pass.ovs.down",
        LEFT_TUNNELS,
        _in_maintenance,
    )

    def __init__(self, loop: LoopHandle, peers: Peers) -> None:
        super().__init__("handover of relayed traffic", self._update, loop)
        self._peers = peers
        self._stalled = frozenset[str]()
        """The topologies in which a host could not follow the handover, because its daemon is silent."""

    def dependencies(self, stored: Stored) -> Iterator[Dependency]:
        """Yield how other hosts depend on this host's forwarding in a topology."""
        leaving = frozenset[Hop]()
        if self._loop.host in stored.maintenance and stored.topology.name not in self._stalled:
            leaving = choose_tunnels_to_leave(stored.topology, stored.maintenance, stored.failed)
        return find_transit(stored, self._loop.host, stored.failed, leaving)

    def wait(self, loop: LoopHandle, deadline: float) -> None:
        """Wait until no relay is moving, or until a monotonic time. Raises Unreachable."""
        while time.monotonic() < deadline and not loop.stopping:
            seen = loop.snapshot()
            if not any(map(self._is_moving, loop.read_intent().values())):
                return
            loop.wait(seen, min(RETRY_INTERVAL, deadline - time.monotonic()))

    def _is_moving(self, stored: Stored) -> bool:
        return any(dependency.is_ending for dependency in self.dependencies(stored))

    def _update(self) -> float | None:
        snapshot = self._read_inputs()
        last_pass = snapshot.last_pass
        if last_pass.ovs is None or last_pass.stale:
            return None
        intent = snapshot.fact(_in_maintenance)
        former = read_left_tunnels(snapshot.facts, self._loop.host, intent, last_pass)
        left = set[tuple[str, str, str]]()
        stalled = set[str]()
        for name, stored in intent.items():
            own = {(a, b) for topology, a, b in last_pass.desired.tunnels.values() if topology == name}
            kept = _keep_spare_tunnels(stored, {(a, b) for a, b in own if (name, a, b) in former})
            new = own & choose_tunnels_to_leave(stored.topology, stored.maintenance, stored.failed | kept)
            if new and self._has_silent_peer(stored, own - stored.failed):
                stalled.add(name)
                new = set()
            left.update((name, a, b) for a, b in kept | new)
        self._stalled = frozenset(stalled)
        self._loop.submit(LEFT_TUNNELS, frozenset(left))
        return RETRY_INTERVAL if stalled else None

    def _has_silent_peer(self, stored: Stored, working: Set[Hop]) -> bool:
        """Check whether a host at the end of a working tunnel would keep sending along the former paths."""
        daemon_of = daemons(stored.topology)
        hosts = {daemon_of[bridge] for tunnel in working for bridge in tunnel} - {self._loop.host}
        return any(is_host_silent(self._peers, host) for host in sorted(hosts))


def _keep_spare_tunnels(stored: Stored, left: Set[Hop]) -> frozenset[Hop]:
    """Return the tunnels that stay unused. A host that was called safe takes traffic back only if it must."""
    kept = frozenset(left)
    for tunnel in sorted(left):
        if is_last_path(stored.topology, (stored.failed - left) | kept, tunnel):
            kept -= {tunnel}
    return kept
