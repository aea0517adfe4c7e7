"""Publish the DHCP addresses of running VMs in libvirt, for `virsh domifaddr` and similar tools."""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Callable

from vswitchctl.compiler.vm_nic_facts import names_other_network
from vswitchctl.compiler.vm_nics import running_nics
from vswitchctl.drivers.libvirt.lease_file import Lease, write_leases
from vswitchctl.memo import Latest
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass, PassChanges, Watcher
from vswitchctl.worker import Worker

LOG = logging.getLogger(__name__)

SETTLE_INTERVAL = 0.2
"""The seconds to wait before writing the leases, so that a burst of reconcile passes causes one write."""

RETRY_INTERVAL = 10.0


class LeasePublisher(Worker, Watcher):
    """Updates the DHCP leases in libvirt after each reconcile pass, in a separate thread."""

    def __init__(self, read_intent: Callable[[], Intent], loop: LoopHandle) -> None:
        self._read_intent = read_intent
        self._loop = loop
        self._leases = Latest(_leases)
        self._failures: dict[str, str] = {}
        super().__init__("publish DHCP leases in libvirt", self._publish, SETTLE_INTERVAL)

    def passed(self, before: Pass, after: Pass, pass_changes: PassChanges) -> None:
        if after.domains is not None and after.domains.networks:
            self.wake()

    def _publish(self) -> float | None:
        last_pass = self._loop.snapshot().last_pass
        if last_pass.stale or last_pass.domains is None:
            return None
        leases, failures = self._leases(self._read_intent(), last_pass.domains), dict[str, str]()
        for network in last_pass.domains.networks:
            try:
                write_leases(network, leases.get(network, ()))
            except OSError as error:
                failures[network.name] = str(error)
                if failures[network.name] != self._failures.get(network.name):
                    LOG.warning(
                        "cannot publish the DHCP leases of libvirt network '%s': %s",
                        network.name,
                        error,
                        extra={"bridge": network.bridge},
                    )
        self._failures = failures
        return RETRY_INTERVAL if failures else None


def _leases(intent: Intent, domains: ObservedDomains) -> dict[LibvirtNetwork, list[Lease]]:
    """Return the addresses that DHCP reserves for the running NICs, grouped by libvirt network."""
    leases = defaultdict[LibvirtNetwork, list[Lease]](list)
    for topology in (stored.topology for stored in intent.values()):
        for vm in running_nics(topology, domains):
            interface = vm.node.interfaces.get(vm.nic.mac)
            if vm.own_network is None or interface is None:
                continue
            has_dhcp = topology.networks[interface.network].dhcp is not None
            if has_dhcp and not names_other_network(topology, interface, vm.nic.source):
                addresses = [address.partition("/")[0] for address in interface.ip]
                ipv4 = [address for address in addresses if ":" not in address]
                ipv6 = [address for address in addresses if ":" in address]
                # If an interface has several IPv4 addresses, DHCP assigns only the first address.
                leases[vm.own_network] += [Lease(vm.nic.mac, address) for address in ipv4[:1] + ipv6]
    return leases
