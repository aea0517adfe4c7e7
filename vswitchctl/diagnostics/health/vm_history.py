"""Record the start time and the previous DHCP addresses of each VM NIC on this host."""

import time
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import ip_address
from math import inf
from typing import NamedTuple

from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.runtime.differences import only_keys


class _NicState(NamedTuple):
    """The settings of a running NIC. If one of them changes, the NIC counts as newly started."""

    domain_uuid: str
    mac: str
    device: str
    source: str
    link_up: bool


def is_running(domain: Domain) -> bool:
    """Check whether a VM is running on this host and can therefore reply to probes."""
    return domain.runs and domain.state in ("running", "blocked")


class VmHistory(Watcher):
    """Stores the start time and the previous DHCP addresses of each VM NIC.

    The reconcile loop writes the data, and any thread may read it.
    """

    def __init__(self) -> None:
        self._started: dict[_NicState, float] = {}
        self._domains: ObservedDomains | None = None
        self._former_addresses: dict[str, tuple[str, ...]] = {}

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        """Update the VM history after a reconcile pass."""
        self.record(before, after)

    def record(self, before: Pass, after: Pass) -> None:
        """Record which NICs became active and which DHCP reservations changed since the previous pass."""
        if after.domains is None:
            return
        if after.domains is not self._domains:
            self._record_starts(after.domains)
        if after.domains.domains and before.desired.services is not after.desired.services:
            self._record_reservations(before, after)

    def age(self, domain: Domain, nic: DomainInterface) -> float:
        """Return for how many seconds a VM's NIC has been active without a configuration change."""
        now = time.monotonic()
        if self._domains is None:
            return inf
        return now - self._started.get(_nic_state(domain, nic), now)

    def former_addresses(self, mac: str) -> tuple[str, ...]:
        """Return the IP addresses that a MAC address had before its DHCP reservation last changed."""
        return self._former_addresses.get(mac, ())

    def _record_starts(self, domains: ObservedDomains) -> None:
        # If a VM is already running when the daemon starts, assume that it booted long ago.
        is_first_reply = self._domains is None or (self._domains.silent and not self._domains.domains)
        now = -inf if is_first_reply else time.monotonic()
        running_nics = []
        for vm in domains.domains:
            if is_running(vm):
                running_nics += [_nic_state(vm, nic) for nic in vm.interfaces]
        self._started = {nic_state: self._started.get(nic_state, now) for nic_state in running_nics}
        self._domains = domains
        macs = {nic_state.mac for nic_state in running_nics} if self._former_addresses else set()
        self._former_addresses = only_keys(self._former_addresses, macs)

    def _record_reservations(self, before: Pass, after: Pass) -> None:
        for namespace, old in before.desired.services.items():
            new = after.desired.services.get(namespace)
            if new is not None and new.reservations != old.reservations:
                for line in set(old.reservations.splitlines()) - set(new.reservations.splitlines()):
                    mac, *fields = line.split(",")
                    self._former_addresses[mac] = tuple(_parse_addresses(fields))


def _nic_state(domain: Domain, nic: DomainInterface) -> _NicState:
    return _NicState(domain.uuid, nic.mac, nic.device, nic.source, nic.link_up)


def _parse_addresses(fields: list[str]) -> Iterator[str]:
    """Yield the IP addresses in a DHCP reservation, and skip its tag and host name fields."""
    for text in fields:
        with suppress(ValueError):
            yield str(ip_address(text.strip("[]")))
