"""Follow what libvirt says about the adopted networks of this host, including their leases."""

import logging
from collections.abc import Callable, Iterator
from ipaddress import ip_address, ip_interface
from typing import Final

from vswitchctl.drivers.folder_watch import FolderWatch
from vswitchctl.drivers.inotify import IN_CREATE, IN_DELETE, IN_MOVED_TO
from vswitchctl.drivers.libvirt import lease_file
from vswitchctl.drivers.vm_probe.address_search import FRESH_SECONDS
from vswitchctl.features.adoption.abandoned_leases import AbandonedLeases
from vswitchctl.model.state.adopted_networks import NO_ADOPTIONS, AdoptedFacts, AdoptedLease, Adoptions
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Intent
from vswitchctl.topology.adopted_facts import find_adopted_facts
from vswitchctl.topology.queries.adopted import adopted_networks

LOG = logging.getLogger(__name__)

_LEASE_FILES: Final = (".status", ".hostsfile")


class AdoptionObserver:
    """Reads the facts of the adopted networks, and calls `wake` when libvirt replaces a file of leases."""

    def __init__(self, host: str, wake: Callable[[], None]) -> None:
        self._host = host
        self._wake = wake
        self._watch: FolderWatch | None = None
        self._abandoned = AbandonedLeases()

    @property
    def read_interval(self) -> float | None:
        """Return the seconds until `read` is due even without an event, or None."""
        return FRESH_SECONDS if self._abandoned.is_waiting else None

    def read(self, intent: Intent, domains: ObservedDomains) -> Adoptions:
        facts = set[tuple[str, AdoptedFacts]]()
        for name, stored in intent.items():
            if adopted_networks(stored.declared) and stored.hosts <= {self._host}:
                present = find_adopted_facts(stored.declared, domains) or stored.adopted
                facts.update((name, entry) for entry in present)
        leases = set[AdoptedLease]()
        for name, entry in facts:
            if entry.libvirt:
                network = domains.network(entry.libvirt) or _remembered_network(entry)
                leases.update(self._read_leases(name, entry, network))
        served = [lease for lease in leases if _is_served_by_libvirt(lease, intent)]
        leases -= self._abandoned.find(served, domains)
        return Adoptions(frozenset(facts), frozenset(leases)) if facts else NO_ADOPTIONS

    def close(self) -> None:
        if self._watch is not None:
            self._watch.close()

    def _read_leases(
        self, topology: str, facts: AdoptedFacts, network: LibvirtNetwork
    ) -> Iterator[AdoptedLease]:
        if not facts.bridge:
            return
        try:
            if self._watch is None and lease_file.DIRECTORY.is_dir():
                self._watch = FolderWatch(
                    lease_file.DIRECTORY, IN_CREATE | IN_DELETE | IN_MOVED_TO, self._note
                )
            leased = lease_file.read_leases(network)
            reserved = lease_file.read_static_hosts(network)
        except OSError as error:
            message = "cannot read the leases of libvirt network '%s': %s"
            LOG.warning(message, network.name, error, extra={"topology": topology})
            return
        taken = {lease.address for lease in leased}
        reserved = [lease for lease in reserved if lease.address not in taken]
        for entries, is_reserved in ((leased, False), (reserved, True)):
            # A guest that has changed its client ID has several leases, of which the latest counts.
            latest = {(mac, ":" in address): address for mac, address in entries}
            for (mac, _), address in latest.items():
                for own in map(ip_interface, facts.addresses):
                    if ip_address(address) in own.network:
                        prefixed = f"{address}/{own.network.prefixlen}"
                        yield AdoptedLease(topology, facts.network, mac, prefixed, is_reserved)

    def _note(self, file: str) -> None:
        if file.endswith(_LEASE_FILES):
            self._wake()


def _is_served_by_libvirt(lease: AdoptedLease, intent: Intent) -> bool:
    network = intent[lease.topology].declared.networks.get(lease.network)
    return network is not None and network.has_libvirt_leases


def _remembered_network(facts: AdoptedFacts) -> LibvirtNetwork:
    """Describe a network while libvirt has not replied yet. Its dnsmasq keeps serving meanwhile."""
    return LibvirtNetwork("qemu:///system", facts.libvirt, uuid="", active=True, bridge=facts.bridge)
