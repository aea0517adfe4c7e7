"""Give libvirt its DHCP and DNS service back, and convert the stored adoptions of release 0.13.0."""

import logging
from collections.abc import Callable
from typing import Final

from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.changes.writer import TopologyWriter
from vswitchctl.drivers.libvirt.dhcp_client import request_lease
from vswitchctl.drivers.libvirt.network_definition import read_definition
from vswitchctl.drivers.libvirt.static_hosts import find_clashes, update_static_hosts
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.adoption.conversion import (
    convert_document,
    find_ended_names,
    list_takeovers,
    needs_own_service,
)
from vswitchctl.features.adoption.fixed_addresses import list_fixed_addresses
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.dhcp import host_name
from vswitchctl.topology.resolved.endpoints import endpoints_in

LOG = logging.getLogger(__name__)

RETRY_INTERVAL: Final = scaled(30.0)
"""The upgrade of another host need not wake the worker, so it tries again after this many seconds."""


class TakeoverConverter(DatabaseWorker):
    """Converts this host's topologies. The write is refused until all hosts can read its result."""

    def __init__(
        self,
        store: IntentDatabase,
        loop: LoopHandle,
        writer: TopologyWriter,
        read_document: Callable[[str, int], TopologyDocument],
    ) -> None:
        super().__init__("the conversion of adopted networks", self._convert_all)
        self._store = store
        self._loop = loop
        self._writer = writer
        self._read_document = read_document

    def _convert_all(self) -> float | None:
        domains = ObservedDomains() if self._loop.domains is None else self._loop.domains.read()
        must_retry = False
        for name, stored in self._store.read().items():
            if not stored.hosts <= {self._loop.host} or not any(list_takeovers(stored.declared, domains)):
                continue
            try:
                self._convert(stored, domains)
            except (VswitchctlError, OSError) as error:
                LOG.info(
                    "topology '%s' keeps its DHCP and DNS service for now: %s",
                    name,
                    error,
                    extra={"topology": name},
                )
                must_retry = True
        return RETRY_INTERVAL if must_retry else None

    def _convert(self, stored: Stored, domains: ObservedDomains) -> None:
        name = stored.topology.name
        if any(change.topology == name for change in self._store.unconfirmed()):
            return  # The conversion must not count as its confirmation.
        keep_service = set()
        for network, defined in list_takeovers(stored.declared, domains):
            if not _hand_over_addresses(stored, network, defined, domains):
                keep_service.add(network)
        document = convert_document(self._read_document(name, stored.generation), domains, keep_service)
        ACTING.set("the upgrade to 0.14.0")
        self._writer.apply(DocumentRequest(document, is_edit=True), expected_generation=stored.generation)
        LOG.info("topology '%s' has given libvirt's services back", name, extra={"topology": name})
        for finding in find_ended_names(stored.declared, document.topology):
            LOG.warning(
                "topology '%s': %s; %s", name, finding.message, finding.remedy, extra={"topology": name}
            )


def _hand_over_addresses(
    stored: Stored, name: str, defined: LibvirtNetwork, domains: ObservedDomains
) -> bool:
    """Teach libvirt the addresses and names of the VMs, because its DHCP server has forgotten them.

    Return False if libvirt cannot serve the network as the topology does.
    """
    if stored.declared.networks[name].dhcp is None:
        return True
    if needs_own_service(stored.declared, name, read_definition(defined)):
        return False
    addresses = [fixed._replace(is_needed=True) for fixed in list_fixed_addresses(stored, name, domains)]
    if any(clash.fixed.mac for clash in find_clashes(defined, addresses)):
        return False
    update_static_hosts(defined, addresses, with_names=True)
    # dnsmasq resolves a name only during a lease, which also keeps an automatic address for its VM.
    for endpoint in endpoints_in(stored.topology, name):
        ipv4 = [address for address in endpoint.interface.bare_ips if ":" not in address]
        if endpoint.is_vm and ipv4:
            request_lease(defined, endpoint.mac, ipv4[0], host_name(endpoint.node_name))
    return True
