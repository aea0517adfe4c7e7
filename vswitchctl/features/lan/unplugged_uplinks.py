"""Forget the MAC addresses behind an uplink that has lost its carrier, as a physical switch does.

Frames for them are then flooded, and so find a silent machine that has moved to another uplink.
"""

import time
from collections.abc import Iterator
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.underlay_layout import stored_layout
from vswitchctl.diagnostics.inventory.mac_table import learned_port
from vswitchctl.pipeline.tables import L2_LEARNED, OUTER_LEARNED
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker
from vswitchctl.runtime.time_scale import scaled

LATE_LEARNING: Final = scaled(1.0)
"""The switch can learn from a frame this many seconds later, when it reads the datapath's counters."""

_TABLES: Final = frozenset({L2_LEARNED.id, OUTER_LEARNED.id})


class _Unplugged(NamedTuple):
    """An uplink without a carrier. `others` has the further bridges of its topology on this host."""

    bridge: str
    ofport: int
    others: tuple[str, ...]


class UnpluggedUplinks(PassWorker):
    """A worker that deletes the learned flows which lead to an uplink without a carrier."""

    reads = (
        "last_pass.views",
        "last_pass.ovs.down",
        "last_pass.ovs.ofports",
        "last_pass.desired.ovs.bridges",
    )

    def __init__(self, loop: LoopHandle) -> None:
        super().__init__("MAC addresses behind unplugged uplinks", self._update, loop)
        self._noticed_at: dict[_Unplugged, float] = {}
        self._finished = set[_Unplugged]()

    def _update(self) -> float | None:
        now = time.monotonic()
        unplugged = set(_list_unplugged(self._loop.host, self._read_inputs()))
        self._noticed_at = {uplink: self._noticed_at.get(uplink, now) for uplink in unplugged}
        self._finished &= unplugged
        for uplink in unplugged - self._finished:
            self._forget(uplink)
            if now >= self._noticed_at[uplink] + LATE_LEARNING:
                self._finished.add(uplink)
        return LATE_LEARNING if unplugged - self._finished else None

    def _forget(self, uplink: _Unplugged) -> None:
        """Delete the entries. The other bridges have the same ones, which lead towards the uplink."""
        openflow = self._loop.openflow
        if not openflow.connected(uplink.bridge):
            return
        flows = openflow.dump_tables(uplink.bridge, _TABLES)
        keys = {flow.key for flow in flows if learned_port(flow) == uplink.ofport}
        if keys:
            for bridge in filter(openflow.connected, (*uplink.others, uplink.bridge)):
                openflow.apply(bridge, {}, keys)


def _list_unplugged(host: str, snapshot: Snapshot) -> Iterator[_Unplugged]:
    ovs = snapshot.last_pass.ovs
    if ovs is None or not ovs.down:
        return
    bridges = snapshot.last_pass.desired.ovs.bridges
    for name, stored in snapshot.last_pass.views.items():
        for uplink in stored_layout(stored, host).uplinks.values():
            if uplink.place == host and uplink.device_port in ovs.down and uplink.port in ovs.ofports:
                own = {bridge for bridge, spec in bridges.items() if spec.owner.topology == name}
                others = tuple(sorted(own - {uplink.port.bridge}))
                yield _Unplugged(uplink.port.bridge, ovs.ofports[uplink.port], others)
