"""Ask the hosts of a changed topology for their receipts, and store these in one commit.

A change then takes two commits, whatever the number of hosts. `receipts.py` describes the side of the hosts.

The writer is a member, and checks a receipt as the filter checks a write: it is stored under the name from
the host's certificate, and a host may send only as many receipts as it was asked for.

An operation shows a host's progress as soon as the receipt has arrived, but ends only when the reports are
stored. So no read after it finds an older report, and a writer that dies has promised nothing.
"""

import logging
import threading
import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass, field

from vswitchctl.cluster.daemons.channels import Channel, Channels
from vswitchctl.errors import VswitchctlError
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.intent.full_replica import FullReplica
from vswitchctl.intent.reports.receipts import (
    CHANNEL_NAME,
    HOLD_SECONDS,
    Receipt,
    ReceiptRequest,
    ReceiptSender,
)
from vswitchctl.model.state.intent import Stored
from vswitchctl.pki.directory import Directory
from vswitchctl.runtime.worker import Worker

LOG = logging.getLogger(__name__)

BATCH_SECONDS = HOLD_SECONDS / 3
"""The first receipt waits at most this long for the others."""

RECHECK_SECONDS = 0.05
"""While receipts wait, the writer checks this often whether the missing hosts have reported by themselves."""


@dataclass(slots=True)
class _Batch:
    """The receipts for one topology that are not stored yet, by host."""

    deadline: float = field(default_factory=lambda: time.monotonic() + BATCH_SECONDS)
    receipts: dict[str, Receipt] = field(default_factory=dict)


class ReceiptCollector:
    """Collects and stores the receipts for this daemon's changes. The class is thread-safe."""

    def __init__(self, own: IntentDatabase, site: FullReplica, sender: ReceiptSender, pki: Directory) -> None:
        """`sender` sends the receipts of this host, which needs no channel to itself."""
        self._own = own
        self._site = site
        self._sender = sender
        self._own_channel = _OwnChannel(self, own.host)
        self._lock = threading.Lock()
        self._owed = Counter[tuple[str, str]]()
        """The number of unanswered requests, by topology and host."""
        self._asked: dict[str, frozenset[str]] = {}
        """The hosts that were asked about the latest change of each topology."""
        self._batches: dict[str, _Batch] = {}
        self._channels = Channels(CHANNEL_NAME, pki, self)
        self._worker = Worker("receipts", self._store_batches)
        self._worker.start()

    def ask(self, stored: Stored) -> None:
        """Ask the hosts for receipts for a generation that is about to be stored, without waiting."""
        host = self._own.host
        if self._own.is_filtered or not self._own.loaded:
            return
        addresses = self._find_addresses(stored.hosts - {host})
        if not addresses:
            return
        name = stored.topology.name
        asked = stored.hosts & {host, *addresses}
        with self._lock:
            self._asked[name] = asked
            self._owed.update((name, one) for one in asked)
        line = ReceiptRequest(topology=name, generation=stored.generation).model_dump_json().encode()
        self._channels.send(addresses, line)
        if host in asked:
            self._sender.receive(self._own_channel, line)

    def _find_addresses(self, hosts: frozenset[str]) -> dict[str, str]:
        """Return the addresses of the hosts to ask. No change waits for a host that may be switched off."""
        registered = self._own.hosts()
        addresses = {}
        for name in (hosts & registered.keys()) - self._own.safe_hosts():
            # Allowance for 0.14.0: It has no channels, so each change would try a handshake in vain.
            if registered[name].address and not registered[name].version.startswith("0.14."):
                addresses[name] = registered[name].address
        return addresses

    def receive(self, channel: Channel | _OwnChannel, line: bytes) -> None:
        """Take a host's receipt. Raises ValueError."""
        receipt = Receipt.model_validate_json(line)
        with self._lock:
            if not self._owed[receipt.topology, channel.host]:
                raise ValueError("no receipt was requested")
            self._owed[receipt.topology, channel.host] -= 1
            self._batches.setdefault(receipt.topology, _Batch()).receipts[channel.host] = receipt
        self._worker.wake()

    def forget(self, channel: Channel) -> None:
        self._worker.wake()

    def close(self) -> None:
        """Close the channels, after which the hosts write their unstored reports by themselves."""
        self._own_channel.is_open = False
        self._channels.close()
        self._worker.close()

    def _store_batches(self) -> float | None:
        with self._lock:
            topologies = list(self._batches)
        for topology in topologies:
            try:
                self._store_if_due(topology)
            except VswitchctlError as error:
                LOG.info(
                    "the hosts of topology '%s' must store their reports themselves: %s", topology, error
                )
                with self._lock:
                    self._batches.pop(topology, None)
        return RECHECK_SECONDS if self._batches else None

    def _store_if_due(self, topology: str) -> None:
        with self._lock:
            batch = self._batches[topology]
            receipts = dict(batch.receipts)
        if time.monotonic() < batch.deadline and self._expects_more(topology, receipts):
            self._site.show_receipts(topology, receipts)
            return
        with self._lock:
            del self._batches[topology]
        self._site.store_receipts(topology, batch.receipts)

    def _expects_more(self, topology: str, receipts: Mapping[str, Receipt]) -> bool:
        """Check whether another host is about to send a receipt.

        A host that has missed an earlier change is not waited for, so a paused host delays only one commit.
        """
        missing = self._asked[topology] - receipts.keys()
        connected = [host for host in missing if host == self._own.host or self._channels.is_open(host)]
        if not connected:
            return False
        stored = Counter({host: one.stored for host, one in self._site.reports(topology).items()})
        before = min(stored[host] for host in receipts)
        after = min(receipt.generation for receipt in receipts.values())
        return any(before <= stored[host] < after for host in connected)


class _OwnChannel:
    """Passes the receipts of the writer's own host to its collector."""

    def __init__(self, collector: ReceiptCollector, host: str) -> None:
        self.host = host
        self.is_open = True
        self._collector = collector

    def send(self, line: bytes) -> None:
        self._collector.receive(self, line)
