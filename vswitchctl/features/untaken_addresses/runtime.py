"""Ask the dual-stack VMs of this host whether they have taken their IPv6 addresses, and report the others."""

import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple

from vswitchctl.diagnostics.health.vm_expectations import expected_interfaces
from vswitchctl.diagnostics.health.vm_history import is_running
from vswitchctl.diagnostics.health.vm_interfaces import DomainIndex, find_tap_devices
from vswitchctl.errors import ApplyError
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.host_guard import Untaken
from vswitchctl.reconcile.feature_hooks import RuntimeContext, RuntimeHooks
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.time_scale import scaled
lazy from vswitchctl.drivers.vm_probe.probe import ProbeTarget, probe_interfaces

REPLY_TIMEOUT: Final = scaled(0.5)
SETTLE_SECONDS: Final = 0.5
"""The worker waits this long after a change, so that it does not delay the change itself."""

MISSES: Final = 2
"""An address counts as untaken after this many unanswered rounds in a row."""

FASTEST_INTERVAL: Final = 0.5
SLOWEST_INTERVAL: Final = 10.0
"""A guest that is silent in IPv6 is asked again after an eighth of the time since its last change."""
TAKEN_INTERVAL: Final = 60.0


class _Nic(NamedTuple):
    """A dual-stack interface of a running VM. It is asked anew if any of these fields changes."""

    report: Untaken
    device: str
    mac: str
    tag: int
    addresses: tuple[str, ...]


@dataclass
class Answers:
    """What a guest has answered so far, and when to ask it again."""

    misses: int = 0
    versions: frozenset[int] | None = None
    since: float = 0.0
    due: float = 0.0

    @property
    def is_untaken(self) -> bool:
        return self.misses >= MISSES

    def record(self, versions: frozenset[int], now: float) -> None:
        """Note the IP versions in which the guest has just answered."""
        if versions != self.versions:
            self.versions = versions
            self.since = now
        self.misses = self.misses + 1 if versions == {4} else 0
        if 6 in versions:
            self.due = now + TAKEN_INTERVAL
        elif 0 < self.misses < MISSES:
            self.due = now
        else:
            self.due = now + min(max(FASTEST_INTERVAL, (now - self.since) / 8), SLOWEST_INTERVAL)


class UntakenAddresses(DatabaseWorker):
    """A thread-safe worker that keeps this host's report of the untaken addresses."""

    def __init__(self, context: RuntimeContext) -> None:
        super().__init__("the IPv6 addresses of VMs", self._update, SETTLE_SECONDS)
        self._loop = context.loop
        self._store = context.store
        self._answers: dict[_Nic, Answers] = {}

    def _update(self) -> float | None:
        store = self._store
        reported = {report for report in store.untaken_addresses() if report.host == self._loop.host}
        # After a restart of the daemon, one further miss confirms a report.
        self._answers = {
            nic: self._answers.get(nic) or Answers(misses=MISSES - 1 if nic.report in reported else 0)
            for nic in self._list_nics()
        }
        self._ask([nic for nic, answers in self._answers.items() if answers.due <= time.monotonic()])
        untaken = {nic.report for nic, answers in self._answers.items() if answers.is_untaken}
        if untaken != reported:
            store.report_untaken(untaken)
        next_due = min((answers.due for answers in self._answers.values()), default=None)
        return None if next_due is None else max(0.0, next_due - time.monotonic())

    def _list_nics(self) -> Iterator[_Nic]:
        driver = self._loop.domains
        domains = driver.read() if driver else None
        if domains is None or not any(map(is_running, domains.domains)):
            return
        host = self._loop.host
        dual_stack = [stored for stored in self._store.read().values() if _has_dual_stack(stored.topology)]
        parts = [part for stored in dual_stack for part in expected_interfaces(stored, host)]
        for part, device in find_tap_devices(parts, DomainIndex(domains)) if parts else ():
            if len(set(map(_version_of, part.interface.ip))) > 1:
                report = Untaken(host, part.owner.topology, part.name)
                yield _Nic(report, device, part.mac, part.tag, part.interface.ip)

    def _ask(self, nics: list[_Nic]) -> None:
        if not nics:
            return
        targets = [ProbeTarget(nic.device, nic.mac, nic.tag, nic.addresses) for nic in nics]
        try:
            result = probe_interfaces(targets, REPLY_TIMEOUT, max_searches=0)
        except OSError as error:
            raise ApplyError(f"cannot ask the VMs for their addresses: {error}") from error
        for nic in nics:
            versions = _find_versions(nic, result.senders[nic.device])
            is_doubtful = not result.is_complete and 6 not in versions
            self._answers[nic].record(frozenset() if is_doubtful else versions, time.monotonic())


def _has_dual_stack(topology: Topology) -> bool:
    return any(len(set(map(_version_of, network.subnets))) > 1 for network in topology.networks.values())


def _find_versions(nic: _Nic, senders: Mapping[str, str]) -> frozenset[int]:
    return frozenset(_version_of(text) for text in nic.addresses if strip_prefix_length(text) in senders)


def _version_of(address: str) -> int:
    return 6 if ":" in address else 4


HOOKS = RuntimeHooks(workers=lambda context: [UntakenAddresses(context)])
