"""Connect a restarted VM to its network if the VM's previous host is dead.

A host that runs a VM of another host publishes an `Arrival`. Normally, the other host then hands the VM over.
If the other host is dead, a member of the database cluster writes the handover.
"""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor, wait
from typing import Final

from vswitchctl.features.recovery.dead_hosts import DeadHosts
from vswitchctl.features.recovery.signs_of_life import Witness
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.document.placement import placement
from vswitchctl.model.state.migrated_vms import Arrival
from vswitchctl.model.views.events import EventKind, NewEvent
from vswitchctl.time_scale import scaled
from vswitchctl.topology.queries.current_hosts import find_destination_hosts
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

SETTLE_INTERVAL: Final = 0.3
"""The worker waits this many seconds after a change, so that it does not delay a normal handover."""

RECHECK_INTERVAL: Final = scaled(1.0)

QUICK_REPLY_TIMEOUT: Final = scaled(0.3)
"""If a host shows no sign of life within this many seconds, the other members are asked too."""

PRUNE_INTERVAL: Final = 60.0
"""Obsolete rows are deleted at most this often, because the search reads the NICs of all VMs."""


class RestartedVms(Worker):
    """Reassigns the restarted VMs of dead hosts. The worker does nothing unless this host is a member."""

    def __init__(
        self,
        local_store: IntentDatabase,
        site_store: Database,
        witness: Witness,
        dead_hosts: DeadHosts,
        record_event: Callable[[NewEvent], object],
    ) -> None:
        super().__init__("recovery of restarted VMs", self._reassign_vms, SETTLE_INTERVAL)
        self._local_store = local_store
        self._site_store = site_store
        self._witness = witness
        self._dead_hosts = dead_hosts
        self._record_event = record_event
        self._undecided: set[str] = set()
        self._prune_time = 0.0

    def _reassign_vms(self) -> float | None:
        if not (self._local_store.loaded and self._dead_hosts.is_member):
            return None
        waiting, next_round = self._waiting_vms(), time.monotonic() + RECHECK_INTERVAL
        self._undecided &= waiting.keys()
        for host in waiting:
            # Skipping the host is safe: if a majority of the members cannot see the host, one of those
            # members reassigns the VMs.
            if self._is_seen_at_once(host):
                continue
            is_dead, reason = self._dead_hosts.judge(host)
            if is_dead:
                self._reassign(self._waiting_vms().get(host, ()), host, reason)
            elif host not in self._undecided:
                self._undecided.add(host)
                LOG.warning("host %s keeps its VMs, because it does not count as dead: %s", host, reason)
        if waiting:
            return max(0.0, next_round - time.monotonic())
        if (delay := self._prune_time - time.monotonic()) > 0:
            return delay
        self._prune_time = time.monotonic() + PRUNE_INTERVAL
        self._local_store.prune_recoveries()
        return None

    def _is_seen_at_once(self, host: str) -> bool:
        """Return whether this member sees a sign of life from `host` within QUICK_REPLY_TIMEOUT.

        A check that takes longer continues in the background.
        """
        thread = ThreadPoolExecutor(1, "liveness")
        observation = thread.submit(self._witness.observe, host)
        thread.shutdown(wait=False)
        return bool(wait([observation], QUICK_REPLY_TIMEOUT).done) and observation.result().seen

    def _waiting_vms(self) -> dict[str, list[Arrival]]:
        """Return the arrivals of VMs that run outside their assigned host, grouped by the assigned host."""
        waiting = defaultdict[str, list[Arrival]](list)
        for arrival in self._local_store.guests_on_their_way()[1]:
            stored = self._store_of(arrival).read().get(arrival.topology) if arrival.running else None
            host = None if stored is None else placement(stored.topology).get(arrival.node)
            if host and host != arrival.host and stored is not None and arrival.host in stored.hosts:
                waiting[host].append(arrival)
        return waiting

    def _store_of(self, arrival: Arrival) -> Database:
        return self._local_store if arrival.topology in self._local_store.read() else self._site_store

    def _reassign(self, arrivals: Iterable[Arrival], dead_host: str, reason: str) -> None:
        for arrival in arrivals:
            store = self._store_of(arrival)
            stored = store.read().get(arrival.topology)
            if (
                stored is not None
                and arrival.host in find_destination_hosts(stored.topology, arrival.node)
                and self._witness.observe(arrival.host).seen  # The reporting host may have died too.
                and store.reassign_vm(arrival, dead_host)
            ):
                message = (
                    f"VM {arrival.node} now belongs to host {arrival.host}, because host {dead_host} is "
                    f"dead: {reason}"
                )
                LOG.warning("%s", message, extra={"topology": arrival.topology})
                entity = f"nodes/{arrival.node}"
                self._record_event(NewEvent(EventKind.DOMAIN_RECOVERED, message, arrival.topology, entity))
