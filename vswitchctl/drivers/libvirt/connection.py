"""Maintain a connection to libvirt, and cache libvirt's domains and networks.

Background threads update the cache, so that readers never wait for libvirt. A libvirt call can block if
libvirtd hangs or, since libvirt 11.0, if the domain is busy with a job.
"""

import logging
import threading
import time
from collections import deque
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Final

import libvirt

from vswitchctl.drivers.libvirt.domain_reader import (
    Listed,
    is_incoming,
    list_domains,
    placeholder_domain,
    read_domain,
)
from vswitchctl.drivers.libvirt.network_reader import NetworkReader
from vswitchctl.drivers.libvirt.reader_pool import ReaderPool
from vswitchctl.errors import Unreachable
from vswitchctl.model.state.domains import Domain, LibvirtNetwork
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.runtime.time_scale import scaled

LOG = logging.getLogger(__name__)

# The keepalive interval, and the number of unanswered probes after which the connection is closed. The values
# are the defaults of virsh.
KEEPALIVE_INTERVAL: Final = int(scaled(5))
KEEPALIVE_COUNT: Final = 3

# The first and the longest delay in seconds between attempts to connect to libvirt. The delay doubles after
# each attempt. Polling is necessary because no event announces a restart of libvirtd.
MIN_RETRY_INTERVAL = 0.25
MAX_RETRY_INTERVAL = 5.0

_CLOSE_REASONS: Final = {
    libvirt.VIR_CONNECT_CLOSE_REASON_EOF: "libvirtd closed the connection",
    libvirt.VIR_CONNECT_CLOSE_REASON_KEEPALIVE: "libvirtd has stopped replying",
}

_PAUSED_FOR_MIGRATION: Final = (
    libvirt.VIR_DOMAIN_EVENT_SUSPENDED,
    libvirt.VIR_DOMAIN_EVENT_SUSPENDED_MIGRATED,
)
"""libvirt sends this event and detail code when it pauses a migrating domain on the source host."""

_STOPPED_BY_MIGRATION: Final = (libvirt.VIR_DOMAIN_EVENT_STOPPED, libvirt.VIR_DOMAIN_EVENT_STOPPED_MIGRATED)
"""libvirt sends this event when a domain has migrated away. It is the only sign if the domain was paused."""

_RUNNING_EVENTS: Final = (libvirt.VIR_DOMAIN_EVENT_STARTED, libvirt.VIR_DOMAIN_EVENT_RESUMED)
"""libvirt sends these events when a domain starts or resumes, for example after a failed migration."""

_DOMAIN_EVENTS: Final = (
    libvirt.VIR_DOMAIN_EVENT_ID_DEVICE_ADDED,
    libvirt.VIR_DOMAIN_EVENT_ID_DEVICE_REMOVED,
    libvirt.VIR_DOMAIN_EVENT_ID_AGENT_LIFECYCLE,
)


@dataclass(frozen=True, slots=True)
class LibvirtState:
    """The cached domains and networks of a libvirt connection, keyed by UUID.

    The field `silent` holds an error message if libvirt is unreachable, and is empty otherwise.
    """

    domains: dict[str, Domain] = field(default_factory=dict)
    networks: dict[str, LibvirtNetwork] = field(default_factory=dict)
    silent: str = ""


def has_resumed(known: Domain | None, answer: Domain) -> bool:
    """Return whether a domain is running again after it was paused for an outgoing migration.

    Callers must ignore the result while a newer libvirt query is pending, because the state may date from
    before the pause.
    """
    return known is not None and known.migration == "out" and answer.runs


class Connection:
    """A connection to one libvirt URI, with a thread that caches libvirt's domains and networks.

    The thread calls `on_change` when the cache changes, and `on_leaving` as soon as a domain pauses to
    migrate to another host.

    - The attribute `cache` holds the last known state of libvirt.
    - The attribute `paused` has the monotonic time and the downtime (ms) of each domain's last migration.
      Each record is stored under both the name and the UUID of the domain.
    - The attribute `left` has the UUIDs of the domains that are paused to migrate away, or have done so.
    """

    def __init__(
        self, uri: str, on_change: Callable[[], None], on_leaving: Callable[[], None] | None = None
    ) -> None:
        self.uri = uri
        self.cache = LibvirtState(silent=f"libvirt at {uri} has not answered yet")
        self.failure = ""
        """The reason why the connection last failed."""
        self.paused: dict[str, tuple[float, int]] = {}
        self.left: set[str] = set()
        self.attempted = threading.Event()
        """This event is set when the first attempt to connect has succeeded or failed."""
        self._on_change = on_change
        self._on_leaving = on_leaving or on_change
        self._wake = threading.Condition()
        self._dirty: set[str] = set()  # These domains must be read again.
        self._listed: dict[str, Listed] = {}
        self._leaving: set[str] = set()  # These domains have paused to migrate, but the cache lags behind.
        self._asked: set[str] = set()  # `ask_incoming` was called for these starting domains.
        self._coming: set[str] = set()  # `ask_incoming` has found these domains to be migrating here.
        self._check_queue = deque[str]()
        self._is_checking = False
        self._all_dirty = True
        self._must_find_started = False
        self._close_reason: int | None = None
        self._closing = False
        self._reconnect_delay = 0.0
        self._connection: Any = None
        self._readers: ReaderPool[Domain | None] | None = None
        self._networks: NetworkReader | None = None
        self._unsubscribers: list[Callable[[], object]] = []
        self._refreshes_requested = 0
        self._refreshes_completed = 0
        self._answered = False  # The reader pool has a result to collect.
        self._failing = frozenset[str]()  # The last read of these domains has failed.
        self._thread = threading.Thread(target=self._follow, name=f"libvirt {uri}", daemon=True)
        self._thread.start()

    def close(self, timeout: float) -> None:
        """Stop the connection's thread, and wait at most `timeout` seconds for a pending libvirt call."""
        with self._wake:
            self._closing = True
            self._wake.notify_all()
        self._thread.join(timeout)

    @property
    def handle(self) -> Any:
        """Return libvirt's connection object, or None while there is no connection."""
        return self._connection

    def find(self, uuid: str) -> Any:
        """Return libvirt's object for a domain, for use in the caller's thread.

        Raises Unreachable if there is no connection to libvirt.
        """
        connection = self._connection
        if connection is None:
            raise Unreachable(self.cache.silent or f"vswitchctl is not connected to libvirt at {self.uri}")
        return connection.lookupByUUIDString(uuid)

    def look_again(self, uuids: Collection[str]) -> None:
        """Schedule a cache update for the given domains and for any newly started domains."""
        with self._wake:
            self._dirty.update(uuids)
            self._must_find_started = True
            self._wake.notify_all()

    def ask_incoming(self, uuid: str) -> None:
        """Check in the background whether a starting domain is migrating from another host."""
        with self._wake:
            if uuid in self._asked:
                return
            self._asked.add(uuid)
            self._check_queue.append(uuid)
            was_checking = self._is_checking
            self._is_checking = True
        if not was_checking:
            threading.Thread(
                target=self._check_queued_domains, name=f"incoming {self.uri}", daemon=True
            ).start()

    def _check_queued_domains(self) -> None:
        """Check for each queued domain whether it is migrating to this host.

        The checks can block, and libvirtd limits concurrent requests, so only one check runs at a time.
        """
        while True:
            with self._wake:
                # Skip the queued domains that have already finished starting.
                while self._check_queue and self._check_queue[0] not in self._asked:
                    self._check_queue.popleft()
                if not self._check_queue:
                    self._is_checking = False
                    return
                uuid = self._check_queue.popleft()
            self._check_incoming(uuid)

    def _check_incoming(self, uuid: str) -> None:
        try:
            is_migrating_here = is_incoming(self.find(uuid))
        except (libvirt.libvirtError, Unreachable) as error:
            LOG.debug("cannot find out whether domain %s is migrating to this host: %s", uuid, error)
            return
        if is_migrating_here:
            with self._wake:
                self._coming.add(uuid)
            self._mark_dirty(uuid)

    def refresh(self, timeout: float, uuids: Collection[str] | None = None) -> None:
        """Reload the given domains from libvirt, and wait until the cache is updated.

        If `uuids` is None, reload all domains and networks. Reloading is necessary because libvirt sends no
        event for some changes, such as a new link state.
        """
        with self._wake:
            self._refreshes_requested += 1
            refresh_number = self._refreshes_requested
            self._all_dirty |= uuids is None
            self._dirty.update(uuids or ())
            self._wake.notify_all()
            self._wake.wait_for(
                lambda: self._refreshes_completed >= refresh_number or self._connection is None, timeout
            )

    # The following event callbacks run in libvirt's event thread, and must not send requests to libvirtd.

    def _domain_event(self, _connection: Any, domain: Any, *_: Any) -> None:
        self._mark_dirty(domain.UUIDString())

    def _job_event(self, _connection: Any, domain: Any, stats: dict[str, Any], _opaque: Any) -> None:
        """Record the VM's downtime after a migration has completed.

        Prefer libvirt's `downtime_net` value, which stays correct even if the clocks of the two hosts differ.
        """
        gross_downtime_ms = stats.get(libvirt.VIR_DOMAIN_JOB_DOWNTIME)
        downtime_ms = stats.get(libvirt.VIR_DOMAIN_JOB_DOWNTIME_NET, gross_downtime_ms)
        if downtime_ms is not None:
            keys = domain.name(), domain.UUIDString()
            record = time.monotonic(), downtime_ms
            self.paused |= dict.fromkeys(keys, record)

    def _life_event(self, _connection: Any, domain: Any, event: int, detail: int, _: Any) -> None:
        """Schedule a cache update for a domain after a libvirt lifecycle event.

        If the VM has paused to migrate away, record that immediately, so that its traffic can be redirected
        without delay.
        """
        uuid = domain.UUIDString()
        with self._wake:
            if (event, detail) == _PAUSED_FOR_MIGRATION:
                self._leaving.add(uuid)
                self.left.add(uuid)
            else:
                self._leaving.discard(uuid)
            if (event, detail) == _STOPPED_BY_MIGRATION:
                self.left.add(uuid)
            elif event in _RUNNING_EVENTS:
                self.left.discard(uuid)
            self._asked.discard(uuid)
            self._coming.discard(uuid)
        self._mark_dirty(uuid)

    def _closed(self, _connection: Any, reason: int, _opaque: Any) -> None:
        with self._wake:
            self._close_reason = reason
            self._wake.notify_all()

    def _mark_dirty(self, uuid: str | None) -> None:
        """Schedule a read of one domain, or of all domains and networks if `uuid` is None."""
        with self._wake:
            if uuid is None:
                self._all_dirty = True
            else:
                self._dirty.add(uuid)
            self._wake.notify_all()

    def _on_read_finished(self) -> None:
        """Wake the thread that updates the cache, because a reply from libvirt has arrived."""
        with self._wake:
            self._answered = True
            self._wake.notify_all()

    # The following methods run in the connection's own thread.

    def _follow(self) -> None:
        while self._await_work():
            try:
                self._work()
            except libvirt.libvirtError as error:
                self._fail(str(error))
        self._disconnect()

    def _await_work(self) -> bool:
        """Wait until a read or a reconnection is due. Return False if the connection is being closed."""
        # No event announces that a stopped virtnetworkd is back.
        lacks_networks = bool(self.cache.networks and self._networks and self._networks.is_unavailable)
        retry_interval = MAX_RETRY_INTERVAL if self._failing or lacks_networks else None
        with self._wake:
            if self._connection is None:
                self._wake.wait_for(lambda: self._closing, self._reconnect_delay)
                self._reconnect_delay = min(
                    max(self._reconnect_delay * 2, MIN_RETRY_INTERVAL), MAX_RETRY_INTERVAL
                )
            elif not self._wake.wait_for(self._has_work, retry_interval):
                # The wait has timed out, so repeat the reads that failed.
                self._dirty |= self._failing
                self._all_dirty = lacks_networks
            return not self._closing

    def _has_work(self) -> bool:
        return bool(
            self._closing
            or self._all_dirty
            or self._dirty
            or self._must_find_started
            or self._close_reason is not None
            or self._answered
        )

    def _work(self) -> None:
        with self._wake:
            reason = self._close_reason
            self._close_reason = None
        if reason is not None:
            # libvirtd may be restarting, or the host shutting down. The problem monitor warns if it lasts.
            level = logging.INFO if reason == libvirt.VIR_CONNECT_CLOSE_REASON_EOF else logging.WARNING
            self._fail(_CLOSE_REASONS.get(reason, "the connection was lost"), level)
            return
        if self._connection is None:
            self._connect()
        with self._wake:
            read_all = self._all_dirty
            dirty = self._dirty
            must_find_started = self._must_find_started
            leaving = self._leaving
            refresh_number = self._refreshes_requested
            self._all_dirty = False
            self._dirty = set()
            self._must_find_started = False
            self._leaving = set()
            self._answered = False
        has_left = self._announce_leaving(leaving)
        if read_all:
            self._reload_all(force_notify=has_left)
        else:
            if must_find_started:
                dirty = dirty | self._find_started_domains()
            self._publish(self._read(dirty, all_names=None), force_notify=has_left)
        with self._wake:
            self._refreshes_completed = refresh_number
            self._wake.notify_all()
        self._reconnect_delay = 0.0

    def _reload_all(self, *, force_notify: bool) -> None:
        """Read all domains and networks, and publish the result."""
        self._listed = list_domains(self._connection)
        names = {uuid: listed.handle.name() for uuid, listed in self._listed.items()}
        try:
            state = self._read(names, all_names=names)
        finally:
            # Drop the handles, because they cache the domains' names and keep the connection open.
            self._listed = {}
        self._publish(replace(state, networks=self._read_networks()), force_notify=force_notify)
        with self._wake:
            # Forget deleted domains, in case a deletion event was missed during a lost connection.
            self._asked.intersection_update(names)
            self._coming.intersection_update(names)

    def _connect(self) -> None:
        connection = libvirt.openReadOnly(self.uri)
        self._connection = connection
        self._readers = ReaderPool(
            f"libvirt {self.uri}", partial(self._domain, connection), self._on_read_finished
        )
        try:
            connection.setKeepAlive(KEEPALIVE_INTERVAL, KEEPALIVE_COUNT)
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_NO_SUPPORT:
                raise
        connection.registerCloseCallback(self._closed, None)
        self._unsubscribers.append(connection.unregisterCloseCallback)
        callbacks = {
            libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE: self._life_event,
            **dict.fromkeys(_DOMAIN_EVENTS, self._domain_event),
            libvirt.VIR_DOMAIN_EVENT_ID_JOB_COMPLETED: self._job_event,
        }
        for event, callback in callbacks.items():
            subscription = connection.domainEventRegisterAny(None, event, callback, None)
            self._unsubscribers.append(partial(connection.domainEventDeregisterAny, subscription))
        self._networks = NetworkReader(connection, self.uri, partial(self._mark_dirty, None))
        self._unsubscribers.append(self._networks.close)
        with self._wake:
            self._all_dirty = True
        self.attempted.set()
        LOG.info("connected to libvirt at %s", self.uri)

    def _fail(self, why: str, level: int = logging.WARNING) -> None:
        self.failure = why
        if not self.cache.silent:
            LOG.log(level, "libvirt at %s: %s", self.uri, why)
        self._disconnect()
        self._publish(
            LibvirtState(
                self.cache.domains, self.cache.networks, f"libvirt at {self.uri} does not answer: {why}"
            )
        )
        self.attempted.set()

    def _disconnect(self) -> None:
        connection = self._connection
        self._connection = None
        readers = self._readers
        self._readers = None
        if readers is not None:
            readers.close()
        # A callback keeps its connection open, even after `close`.
        unsubscribers = self._unsubscribers
        self._unsubscribers = []
        self._networks = None
        steps = [] if connection is None else [*unsubscribers, connection.close]
        for step in steps:
            try:
                step()
            except libvirt.libvirtError as error:
                LOG.debug("libvirt at %s: %s", self.uri, error)
        with self._wake:
            self._close_reason = None

    def _publish(self, state: LibvirtState, *, force_notify: bool = False) -> None:
        """Update the cache of libvirt's state, and call `on_change` if the state has changed.

        With `force_notify=True`, always call `on_change`.
        """
        if force_notify or state != self.cache:
            self.cache = state
            self._on_change()

    def _announce_leaving(self, leaving: Collection[str]) -> bool:
        """Mark the given running domains as paused for migration in the cache, and call `on_leaving`.

        Return whether there was any such domain.
        """
        paused_domains = {
            uuid: replace(domain, state="paused", migration="out")
            for uuid, domain in self.cache.domains.items()
            if uuid in leaving and domain.runs
        }
        if not paused_domains:
            return False
        self.cache = replace(self.cache, domains={**self.cache.domains, **paused_domains})
        self._on_leaving()
        return True

    def _read(self, uuids: Collection[str], all_names: Mapping[str, str] | None) -> LibvirtState:
        """Read the given domains from libvirt, and return an updated copy of the cache.

        For a full reload, `all_names` has the names of all domains by UUID, and any other domain is removed
        from the cache. For a partial reload, it is None.
        """
        cached = self.cache.domains
        domains = dict(cached) if all_names is None else look_up_each(cached, all_names)
        if self._readers is None:
            return self.cache
        results, pending = self._readers.read(uuids)
        for uuid, name in (all_names or {}).items():
            if uuid in pending and uuid not in domains:
                domains[uuid] = placeholder_domain(self.uri, uuid, name)
        for uuid, domain in results.items():
            if domain is None:
                domains.pop(uuid, None)
                continue
            # While a newer read is pending, a result that says "running" may date from before the pause.
            may_be_stale = uuid in pending and has_resumed(domains.get(uuid), domain)
            if not may_be_stale:
                domains[uuid] = domain
        self._failing = frozenset(uuid for uuid, domain in domains.items() if domain.unread) - pending
        return LibvirtState(domains, self.cache.networks)

    def _domain(self, connection: Any, uuid: str) -> Domain | None:
        """Read one domain from libvirt. This method runs in a thread of the reader pool."""
        former = self.cache.domains.get(uuid)
        listed = self._listed.get(uuid)
        domain = read_domain(connection, self.uri, uuid, former, self._coming, listed)
        # Clear the "incoming migration" state of a domain that is neither starting nor migrating.
        # A failed domain start must be detected here, because libvirt sends no event for it.
        if domain is None or not (domain.starting or domain.migration):
            with self._wake:
                self._asked.discard(uuid)
                self._coming.discard(uuid)
        return domain

    def _find_started_domains(self) -> set[str]:
        """Return the UUIDs of the domains that have started since they were last read."""
        running = self._connection.listAllDomains(libvirt.VIR_CONNECT_LIST_DOMAINS_ACTIVE)
        running_now = {handle.UUIDString() for handle in running}
        known_to_run = {domain.uuid for domain in self.cache.domains.values() if domain.active}
        return running_now - known_to_run

    def _read_networks(self) -> dict[str, LibvirtNetwork]:
        """Read libvirt's networks, or return the cached networks if libvirt cannot list them."""
        networks = self._networks.read() if self._networks else None
        return self.cache.networks if networks is None else networks
