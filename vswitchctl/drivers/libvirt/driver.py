"""The libvirt driver: merges the cached state of all connections, without waiting for a libvirtd."""

from __future__ import annotations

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
from vswitchctl.drivers.libvirt.migrate import abort, migrate
from vswitchctl.drivers.libvirt.own_networks import define, remove
from vswitchctl.errors import Unreachable, UserError
from vswitchctl.model.state.domains import Addresses, Domain, ObservedDomains, Transport, VifKey
from vswitchctl.model.state.members import OwnNetwork
from vswitchctl.model.views.vms import MigrationProgress, MigrationRequest
from vswitchctl.time_scale import scaled

LOG = logging.getLogger(__name__)

CLOSE_SECONDS: Final = scaled(5.0)
"""Timeout for a running call to end."""

REFRESH_SECONDS: Final = 2.0
"""Timeout of `refresh`, after which the last known state is used."""

AGENTS: Final = 16
"""Maximum number of concurrent guest agent queries: fewer than libvirtd's threads (max_workers, 20)."""


@contextmanager
def _refusals(domain: Domain) -> Iterator[None]:
    """Turn libvirtError into UserError with libvirt's own message."""
    try:
        yield
    except libvirt.libvirtError as error:
        raise UserError(f"libvirt refused the operation on domain '{domain.name}': {error}") from error


class LibvirtDriver:
    """Domains and networks of these URIs, e.g. 'qemu:///system'. Changes them only on a user's request.

    on_change is called, by a thread of the driver, whenever the result of `read` changes. A libvirtd may be
    absent or restart at any time: its URI is `silent` meanwhile, and its last known state is kept.
    on_leaving is called before it where a domain pauses for its migration to another host: what hands it over
    is not to wait for all else that follows a change.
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
        self._kept: tuple[tuple[LibvirtState, ...], ObservedDomains] = ((), ObservedDomains())
        notify = on_change or (lambda: None)
        self._connections = [Connection(uri, notify, on_leaving) for uri in dict.fromkeys(uris)]
        self.liveness = LivenessCheck(self._connections)

    def read(self) -> ObservedDomains:
        """The observed domains; the same object as last time if nothing changed. Never blocks or raises."""
        states = tuple(connection.told for connection in self._connections)
        with self._lock:
            # Compared by identity: each change creates another object.
            if len(states) != len(self._kept[0]) or any(
                a is not b for a, b in zip(states, self._kept[0], strict=True)
            ):
                self._kept = (states, self._assemble(states))
            return self._kept[1]

    def _assemble(self, states: Sequence[LibvirtState]) -> ObservedDomains:
        uris = [connection.uri for connection in self._connections]
        return ObservedDomains(
            tuple(domain for state in states for _, domain in sorted(state.domains.items())),
            tuple(network for state in states for _, network in sorted(state.networks.items())),
            {uri: state.silent for uri, state in zip(uris, states, strict=True) if state.silent},
        )

    @property
    def uris(self) -> tuple[str, ...]:
        """The libvirts that are followed."""
        return tuple(connection.uri for connection in self._connections)

    def look_again(self, uuids: AbstractSet[str]) -> None:
        """Read these domains, and newly started ones, soon: the kernel's TAPs contradict libvirt's events.

        Does not block.
        """
        for connection in self._connections:
            connection.look_again(uuids & connection.told.domains.keys())

    def ask_incoming(self, domain: Domain) -> None:
        """Have `read` report early that a domain which starts comes from another host. Does not block."""
        self._connection(domain).ask_incoming(domain.uuid)

    def refresh(self, uuids: AbstractSet[str] | None = None, timeout: float = REFRESH_SECONDS) -> None:
        """Read the domains in `uuids` again, because some changes cause no event.

        Without `uuids`, read everything. The call blocks for at most `timeout` seconds.
        """
        until = time.monotonic() + timeout
        for connection in self._connections:
            own_uuids = None if uuids is None else uuids & connection.told.domains.keys()
            if own_uuids is None or own_uuids:
                connection.refresh(max(0.0, until - time.monotonic()), own_uuids)

    # -- calls in the caller's thread, which may block for as long as libvirtd does ------------------------

    def addresses(self) -> dict[VifKey, Addresses]:
        """IP addresses of the NICs of running domains, as far as known.

        libvirt waits five seconds for a guest agent that hangs (VIR_DOMAIN_QEMU_AGENT_COMMAND_DEFAULT).
        """
        running = [domain for domain in self.read().domains if domain.active]
        agents = [domain for domain in running if domain.agent]
        leases = {domain.uuid: self._addresses(domain) for domain in running if not domain.agent}
        if agents:
            with ThreadPoolExecutor(min(len(agents), AGENTS), "agents") as threads:
                answers = threads.map(self._addresses, agents)
                leases |= {domain.uuid: addresses for domain, addresses in zip(agents, answers, strict=True)}
        return {
            VifKey(uuid, mac): lease for uuid, addresses in leases.items() for mac, lease in addresses.items()
        }

    def _addresses(self, domain: Domain) -> Mapping[str, Addresses]:
        """Addresses of a domain by MAC address."""
        try:
            if domain.agent:  # libvirt refuses agent queries on read-only connections
                with calls.writable(domain) as own:
                    return calls.addresses(own, agent=True)
            return calls.addresses(self._connection(domain).find(domain.uuid), agent=False)
        except (libvirt.libvirtError, Unreachable) as error:
            LOG.debug("cannot read the IP addresses of domain %s: %s", domain.name, error)
            return {}

    def attach(self, name: str, mac: str, model: str, *, config: bool, checksums: bool, mtu: int) -> None:
        """Attach a NIC of type ethernet to the domain of this name or UUID: see `calls.attach`.

        Raises NotFound, UserError, Unreachable.
        """
        domain = calls.sole(self.read().domains, name)
        with _refusals(domain), calls.writable(domain) as handle:
            calls.attach(handle, domain, mac, model, config=config, checksums=checksums, mtu=mtu)

    def detach(self, name: str, mac: str, *, config: bool) -> None:
        """Detach a NIC from the domain of this name or UUID: see `calls.detach`. Raises as `attach`."""
        domain = calls.sole(self.read().domains, name)
        with _refusals(domain), calls.writable(domain) as handle:
            calls.detach(handle, domain, mac, config=config)

    def define_network(self, uri: str, network: OwnNetwork) -> None:
        """Define a network of ours: see `own_networks.define`. Raises Conflict, UserError."""
        define(uri, network)

    def remove_networks(self, uri: str, uuids: Collection[str]) -> None:
        """Remove networks of ours. Raises UserError."""
        remove(uri, uuids)

    def migrate(self, name: str, uri: str, request: MigrationRequest) -> Generator[MigrationProgress]:
        """Migrate the domain of this name or UUID: see `migrate.migrate`. Raises as `attach`."""
        domain = calls.sole(self.read().domains, name)
        with _refusals(domain), calls.writable(domain) as handle:
            try:
                yield from migrate(handle, uri, request)
            finally:  # there is no event for a domain that its migration undefines
                self._connection(domain).look_again((domain.uuid,))

    def abort(self, name: str) -> None:
        """Abort the migration of the domain of this name or UUID: see `migrate.abort`. Raises as `attach`."""
        domain = calls.sole(self.read().domains, name)
        with _refusals(domain), calls.writable(domain) as handle:
            abort(handle)

    @property
    def transport(self) -> Transport:
        """How libvirts of other hosts reach this one, '' where they do not."""
        return transport()

    def paused(self, name: str, since: float) -> int | None:
        """Downtime in ms of the domain's last migration away from this host. Does not block.

        since: by time.monotonic(); None where it has not left since then, or libvirt has not reported it yet.
        """
        times = (connection.paused.get(name) for connection in self._connections)
        return next((moment[1] for moment in times if moment is not None and moment[0] >= since), None)

    def has_left(self, uuid: str) -> bool:
        """Whether a domain last stopped here for a live migration to another host. Does not block."""
        return any(uuid in connection.left for connection in self._connections)

    def _connection(self, domain: Domain) -> Connection:
        return next(connection for connection in self._connections if connection.uri == domain.uri)

    def close(self) -> None:
        """End every connection and its thread."""
        for connection in self._connections:
            connection.close(CLOSE_SECONDS)
