"""Confirm that the successor of a host in maintenance has all NAT connections of that host."""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.drivers.conntrack.select import select_transferable
from vswitchctl.drivers.conntrack.zones import Conntrack
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.conntrack.transfer import request_connections
from vswitchctl.features.lan.handover import UNCOPIED_NETWORKS
from vswitchctl.features.lan.seats import SEAT_INPUTS
from vswitchctl.features.nat.standby_connections import (
    CATCH_UP_INTERVAL,
    CATCH_UP_TIME,
    LocalRouter,
    list_local_routers,
)
from vswitchctl.model.state.conntrack import Connection
from vswitchctl.model.state.gateways import Standing
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.conntrack_text import parse_connection
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.snapshot import Snapshot
from vswitchctl.reconcile.workers import PassWorker
from vswitchctl.runtime.logs import about
from vswitchctl.runtime.plurals import counted

LOG = logging.getLogger(__name__)

GIVE_UP_TIME: Final = CATCH_UP_TIME
"""The successor copies nothing after this many seconds, so waiting longer would save no connection."""


@dataclass
class _Handover:
    """The connections that the successor has not been seen to have, by protocol and original direction."""

    missing: set[tuple[object, ...]]
    deadline: float


def _identity(connection: Connection) -> tuple[object, ...]:
    return connection.protocol, connection.original


class HandoverCheck(PassWorker):
    """A thread-safe worker that publishes `UNCOPIED_NETWORKS`."""

    reads = SEAT_INPUTS

    def __init__(self, loop: LoopHandle, peers: Peers, find_table: Callable[[], Conntrack | None]) -> None:
        super().__init__("check of handed over NAT connections", self._check, loop)
        self._peers = peers
        self._find_table = find_table
        # A router maps to None while it is active here, and to its progress during a handover.
        self._held: dict[Owner, _Handover | None] = {}

    def _check(self) -> float | None:
        snapshot = self._read_inputs()
        if not snapshot.last_pass.desired.answered and not self._held:
            return None
        held: dict[Owner, _Handover | None] = {}
        networks = set()
        for local in list_local_routers(snapshot.last_pass.views, self._loop.host):
            owner = local.holder.owner
            if local.seat.is_active(local.router.network, snapshot):
                held[owner] = None
            elif owner in self._held and local.seat.state(snapshot).standing is Standing.MAINTENANCE:
                handover = self._held[owner] or self._begin(local)
                if not self._is_finished(local, handover, snapshot):
                    held[owner] = handover
            if owner in held:
                networks.add((owner.topology, local.router.network))
        self._held = held
        self._loop.submit(UNCOPIED_NETWORKS, frozenset(networks))
        return CATCH_UP_INTERVAL if any(held.values()) else None

    def _begin(self, local: LocalRouter) -> _Handover:
        table = self._find_table()
        connections = select_transferable(() if table is None else table.read(local.zone)).connections
        shared = [entry for entry in connections if local.is_shared(entry)]
        return _Handover({_identity(entry) for entry in shared}, time.monotonic() + GIVE_UP_TIME)

    def _is_finished(self, local: LocalRouter, handover: _Handover, snapshot: Snapshot) -> bool:
        successor = local.seat.ranking(local.router.network, snapshot)[0].host
        if handover.missing and successor != self._loop.host:
            try:
                reading, _ = request_connections(self._peers, successor, local.holder, "")
                # A connection that has closed since it was copied counts too.
                handover.missing -= {_identity(parse_connection(line)) for line in reading.lines}
            except VswitchctlError as error:
                LOG.debug("cannot read the NAT connections of host %s: %s", successor, error)
        if handover.missing and time.monotonic() > handover.deadline:
            LOG.warning(
                "host %s has taken over without %s of this host",
                successor,
                counted(len(handover.missing), "NAT connection"),
                extra=about(local.holder.owner),
            )
            return True
        return not handover.missing
