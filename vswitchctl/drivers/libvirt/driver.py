"""The libvirt driver, which serves domains and networks from a cache so that reads never block."""

import logging
import threading
import time
from collections.abc import Callable, Collection, Generator, Iterator, Mapping, Sequence
from collections.abc import Set as AbstractSet
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Final

import libvirt

from vswitchctl.drivers.libvirt import calls, events
from vswitchctl.drivers.libvirt.connection import Connection, LibvirtState
from vswitchctl.drivers.libvirt.listening import transport
from vswitchctl.drivers.libvirt.liveness import LivenessCheck
from vswitchctl.drivers.libvirt.migrate import migrate
from vswitchctl.drivers.libvirt.migration_job import abort
from vswitchctl.drivers.libvirt.own_networks import define, remove
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.domains import (
    Addresses,
    Domain,
    LibvirtNetwork,
    ObservedDomains,
    Transport,
    VifKey,
)
from vswitchctl.model.state.joined_nics import ManagedLibvirtNetwork
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

CLOSE_TIMEOUT: Final = scaled(5.0)
"""When a connection is closed, the driver waits this many seconds for a pending libvirt call."""

REFRESH_TIMEOUT: Final = 2.0
"""`refresh` waits this many seconds for libvirt. After that, callers get the cached state."""

MAX_AGENT_QUERIES: Final = 16
"""The maximum number of concurrent guest agent queries.

The limit is below the number of libvirtd's worker threads (max_workers, 20).
"""


@contextmanager
def _translate_errors(domain: Domain) -> Iterator[None]:
    """Turn libvirtError into UserError with libvirt's own message."""
    try:
        yield
    except libvirt.libvirtError as error:
        raise UserError(f"libvirt refused the operation on domain '{domain.name}': {error}") from error


class LibvirtDriver:
    """Tracks libvirt's domains and networks, and changes them only at a user's request.

    While libvirtd is down, the driver serves the last known state.

    A background thread calls `on_change` after each change. When a VM pauses to migrate away, the thread
    first calls `on_leaving`, so that traffic can be redirected quickly.
    """

    def __init__(
        self,
        uris: Sequence[str],
        on_change: Callable[[], None] | None = None,
        on_leaving: Callable[[], None] | None = None,
    ) -> None:
        if uris:
            events.ensure_running()
        self._lock = threading.Lock()
        self._observed = ObservedDomains()
        self._assembled_from: tuple[LibvirtState, ...] = ()
        notify = on_change or (lambda: None)
        self._connections = [Connection(uri, notify, on_leaving) for uri in dict.fromkeys(uris)]
        self.liveness = LivenessCheck(self._connections)

    def read(self) -> ObservedDomains:
        """Return the cached domains and networks, without blocking or raising an error.

        If nothing has changed, the result is the same object as in the previous call.
        """
        states = tuple(connection.cache for connection in self._connections)
        with self._lock:
            cached_states = self._assembled_from
            # Comparing with `is` is enough, because each change in libvirt creates a new LibvirtState object.
            is_current = len(states) == len(cached_states) and all(
                state is cached for state, cached in zip(states, cached_states, strict=True)
            )
            if not is_current:
                self._observed = self._assemble(states)
                self._assembled_from = states
            return self._observed

    def _assemble(self, states: Sequence[LibvirtState]) -> ObservedDomains:
        uris = [connection.uri for connection in self._connections]
        domains: list[Domain] = []
        networks: list[LibvirtNetwork] = []
        for state in states:
            domains += [state.domains[uuid] for uuid in sorted(state.domains)]
            networks += [state.networks[uuid] for uuid in sorted(state.networks)]
        silent = {uri: state.silent for uri, state in zip(uris, states, strict=True) if state.silent}
        return ObservedDomains(tuple(domains), tuple(networks), silent)

    @property
    def uris(self) -> tuple[str, ...]:
        """Return the URIs of the libvirt connections."""
        return tuple(connection.uri for connection in self._connections)

    def look_again(self, uuids: AbstractSet[str]) -> None:
        """Schedule a cache update for the given domains and for any newly started domains.

        Call this method if the host's TAP devices do not match the cached domains.
        """
        for connection in self._connections:
            connection.look_again(uuids & connection.cache.domains.keys())

    def ask_incoming(self, domain: Domain) -> None:
        """Check in the background whether a starting domain is migrating from another host.

        The check lets the driver detect an incoming migration before libvirt sends an event for it.
        """
        self._connection(domain).ask_incoming(domain.uuid)

    def refresh(self, uuids: AbstractSet[str] | None = None, timeout: float = REFRESH_TIMEOUT) -> None:
        """Reload the given domains, because libvirt sends no event for some changes.

        If `uuids` is None, reload all domains and networks. The call blocks for at most `timeout` seconds.
        """
        deadline = time.monotonic() + timeout
        for connection in self._connections:
            own_uuids = None if uuids is None else uuids & connection.cache.domains.keys()
            is_affected = own_uuids is None or len(own_uuids) > 0
            if is_affected:
                connection.refresh(max(0.0, deadline - time.monotonic()), own_uuids)

    # The following methods call libvirt in the caller's thread, and may block while libvirtd hangs.

    def addresses(self) -> dict[VifKey, Addresses]:
        """Return the IP addresses that libvirt knows for the NICs of running domains.

        libvirt waits five seconds for a guest agent that hangs (VIR_DOMAIN_QEMU_AGENT_COMMAND_DEFAULT).
        """
        running = [domain for domain in self.read().domains if domain.active]
        with_agent = [domain for domain in running if domain.agent]
        by_domain = {domain.uuid: self._addresses(domain) for domain in running if not domain.agent}
        if with_agent:
            with ThreadPoolExecutor(min(len(with_agent), MAX_AGENT_QUERIES), "agents") as threads:
                answers = threads.map(self._addresses, with_agent)
                by_domain |= {
                    domain.uuid: addresses for domain, addresses in zip(with_agent, answers, strict=True)
                }
        return {
            VifKey(uuid, mac): nic_addresses
            for uuid, addresses in by_domain.items()
            for mac, nic_addresses in addresses.items()
        }

    def _addresses(self, domain: Domain) -> Mapping[str, Addresses]:
        """Return the IP addresses of a domain, keyed by MAC address."""
        macs = {nic.mac for nic in domain.interfaces}
        try:
            if domain.agent:  # Querying the guest agent requires a read-write libvirt connection.
                with calls.open_writable_domain(domain) as handle:
                    return calls.addresses(handle, macs, agent=True)
            return calls.addresses(self._connection(domain).find(domain.uuid), macs, agent=False)
        except (libvirt.libvirtError, Unreachable) as error:
            LOG.debug("cannot read the IP addresses of domain %s: %s", domain.name, error)
            return {}

    def attach(self, name: str, mac: str, model: str, *, config: bool, checksums: bool, mtu: int) -> None:
        """Attach a NIC of type 'ethernet' to the domain with the given name or UUID.

        If `config` is true, the NIC is added to the persistent XML too. If `checksums` is true, the VM may
        offload checksums to the host. Raises NotFound, UserError or Unreachable.
        """
        domain = calls.find_domain(self.read().domains, name)
        with _translate_errors(domain), calls.open_writable_domain(domain) as handle:
            calls.attach(handle, domain, mac, model, config=config, checksums=checksums, mtu=mtu)

    def detach(self, name: str, mac: str, *, config: bool) -> None:
        """Detach a NIC from the domain with the given name or UUID.

        Raises NotFound, UserError or Unreachable.
        """
        domain = calls.find_domain(self.read().domains, name)
        with _translate_errors(domain), calls.open_writable_domain(domain) as handle:
            calls.detach(handle, domain, mac, config=config)

    def define_network(self, uri: str, network: ManagedLibvirtNetwork) -> None:
        """Define and start a libvirt network that vswitchctl manages. Raises Conflict or UserError."""
        define(uri, network)

    def remove_networks(self, uri: str, uuids: Collection[str]) -> None:
        """Delete the given libvirt networks if vswitchctl created them. Raises UserError."""
        remove(uri, uuids)

    def migrate(self, name: str, uri: str, request: MigrationRequest) -> Generator[MigrationProgress]:
        """Migrate the domain with the given name or UUID to `uri`, and yield the progress.

        See `migrate.migrate` for details. Raises NotFound, UserError or Unreachable.
        """
        domain = calls.find_domain(self.read().domains, name)
        with _translate_errors(domain), calls.open_writable_domain(domain) as handle:
            try:
                yield from migrate(handle, uri, request)
            finally:  # Reload the domain, because a migration removes it without a libvirt event.
                self._connection(domain).look_again((domain.uuid,))

    def abort(self, name: str) -> None:
        """Abort the migration of the domain with the given name or UUID.

        Raises NotFound, UserError or Unreachable.
        """
        domain = calls.find_domain(self.read().domains, name)
        with _translate_errors(domain), calls.open_writable_domain(domain) as handle:
            abort(handle)

    @property
    def transport(self) -> Transport:
        """Return how other hosts can connect to this host's libvirt: 'tls', 'tcp', or '' for not at all."""
        return transport()

    def paused(self, name: str, since: float) -> int | None:
        """Return the downtime in ms of the domain's last outgoing migration, without blocking.

        Return None if no migration has finished after `since`, which is a `time.monotonic` timestamp.
        """
        for connection in self._connections:
            record = connection.paused.get(name)
            if record is not None:
                finished_at, downtime_ms = record
                if finished_at >= since:
                    return downtime_ms
        return None

    def has_left(self, uuid: str) -> bool:
        """Return whether a domain has migrated to another host, or is paused in order to do so."""
        return any(uuid in connection.left for connection in self._connections)

    def _connection(self, domain: Domain) -> Connection:
        return next(connection for connection in self._connections if connection.uri == domain.uri)

    def close(self) -> None:
        """Close all libvirt connections and stop their threads."""
        for connection in self._connections:
            connection.close(CLOSE_TIMEOUT)
