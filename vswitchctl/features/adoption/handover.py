"""Give libvirt its DHCP and DNS service back, and convert the stored adoptions of release 0.13.0."""

import logging
import socket
from collections.abc import Callable
from typing import Final

from vswitchctl import frames
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.changes.writer import TopologyWriter
from vswitchctl.drivers.libvirt.network_definition import KnownHost, add_static_hosts, read_definition
from vswitchctl.errors import VswitchctlError
from vswitchctl.features.adoption.conversion import convert_document, list_takeovers, needs_own_service
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.document.nodes import Vm
from vswitchctl.model.identifiers import split_end
from vswitchctl.model.state.domains import LibvirtNetwork, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.api_requests import ACTING
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.workers import DatabaseWorker
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.topology.queries.dhcp import host_name

LOG = logging.getLogger(__name__)

RETRY_INTERVAL: Final = scaled(30.0)
"""The upgrade of another host need not wake the worker, so it tries again after this many seconds."""

_DHCP_SERVER_PORT: Final = 67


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
        for network, defined in list_takeovers(stored.declared, domains):
            _hand_over_addresses(stored, network, defined, domains)
        document = convert_document(self._read_document(name, stored.generation), domains)
        ACTING.set("the upgrade to 0.14.0")
        self._writer.apply(DocumentRequest(document, is_edit=True), expected_generation=stored.generation)
        LOG.info("topology '%s' has given libvirt's services back", name, extra={"topology": name})


def _hand_over_addresses(
    stored: Stored, name: str, defined: LibvirtNetwork, domains: ObservedDomains
) -> None:
    """Teach libvirt the addresses and names of the VMs, because its DHCP server has forgotten them."""
    network = stored.declared.networks[name]
    server = network.host_ip
    if server is None or network.dhcp is None:
        return
    if needs_own_service(stored.declared, name, read_definition(defined)):
        return
    hosts = []
    for end, nic in stored.topology.endpoints().items():
        node, mac = split_end(end)
        ipv4 = [address for address in nic.bare_ips if ":" not in address]
        if nic.network == name and ipv4 and type(stored.topology.nodes[node]) is Vm:
            hosts.append(KnownHost(mac, host_name(node), ipv4[0]))
    add_static_hosts(defined, hosts)
    running = {nic.mac for domain in domains.domains if domain.active for nic in domain.interfaces}
    # dnsmasq resolves a name only during a lease, so request each one in place of its VM. The server takes
    # such a message from the host itself, as it does from dhcp_release(1). Unlike a renewal, it also replaces
    # a lease of another address (the case SELECTING in dnsmasq's src/rfc2131.c).
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sender:
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, defined.bridge.encode())
        for host in hosts:
            if host.mac in running:
                request = frames.dhcp_request(host.mac, host.ip, host.name, server)
                sender.sendto(request, (server, _DHCP_SERVER_PORT))
