"""Start a live migration on request: of one guest, or of all (evacuation).

libvirt moves VMs; their network follows, however the migration was started (`migration/coordinator.py`).
"""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Generator, Mapping

from vswitchctl.cluster.peers import Peers
from vswitchctl.drivers.libvirt.driver import LibvirtDriver
from vswitchctl.errors import Conflict, NotFound, Unreachable, UserError
from vswitchctl.intent.allocation import claims
from vswitchctl.intent.full_replica import Database
from vswitchctl.migration.evacuate import Evacuation
from vswitchctl.migration.evacuation_targets import spread
from vswitchctl.migration.result import with_record
from vswitchctl.model.document.placement import HOME, placement
from vswitchctl.model.state.domains import Domain
from vswitchctl.model.state.hosts import Question
from vswitchctl.model.state.intent import Intent
from vswitchctl.model.topology import Namespace, Topology, Vm
from vswitchctl.model.views.inventory import HostView
from vswitchctl.model.views.vms import (
    EvacuationProgress,
    EvacuationRequest,
    MigrationProgress,
    MigrationRequest,
    MigrationWay,
)
from vswitchctl.topology.nearest import one_of
from vswitchctl.topology.queries.current_hosts import destinations

REMEDY = (
    "on the destination host, run 'systemctl stop libvirtd.socket libvirtd-ro.socket libvirtd-admin.socket "
    "libvirtd.service', then 'systemctl enable --now libvirtd-tls.socket libvirtd.service' (with modular "
    "libvirt daemons: 'systemctl enable --now virtproxyd-tls.socket'). Alternatively, connect over SSH "
    "with --uri qemu+ssh://"
)
"""systemd refuses to start a socket while its service is running (systemd, src/core/socket.c, socket_start).

The sockets are stopped first. Otherwise the daemon's attempt to reconnect can start the service again.
"""


class MigrationStarter:
    """Thread-safe."""

    def __init__(
        self,
        host: str,
        read: Callable[[], Intent],
        domains: Callable[[], LibvirtDriver],
        store: Database,
        peers: Peers | None,
        hand_over: Callable[[str, str, str], None],
        aborted: Callable[[str], None],
    ) -> None:
        """read: topologies with a part here. domains: raises UserError where no libvirt is followed.

        hand_over: a namespace, by topology and node, to a host. aborted: see `MigrationCoordinator.aborted`.
        """
        self._host = host
        self._read = read
        self._domains = domains
        self._store = store
        self._peers = peers
        self._hand_over = hand_over
        self._aborted = aborted
        self._evacuating = threading.Lock()
        self._evacuation: Evacuation | None = None

    def migrate(self, domain: str, request: MigrationRequest) -> Generator[MigrationProgress]:
        """Migrate a domain to another host. Raises NotFound, UserError, Unreachable."""
        _check_way(request)
        hosts = self._store.hosts()
        if request.to not in hosts:
            raise NotFound(f"unknown host '{request.to}'", one_of(request.to, hosts, "the hosts are:"))
        topology = self._namespaces().get(domain)
        if topology is not None:
            return self._send(topology, domain, request.to)
        domains = self._domains()
        guest = next(
            (candidate for candidate in domains.read().domains if domain in (candidate.name, candidate.uuid)),
            None,
        )
        if guest is None or not guest.active:
            self._check_here(domain)
        if request.to == self._host:
            raise UserError(
                f"VM '{domain}' is already on host '{request.to}'",
                "to see the host of each VM, run: vswitchctl vm list",
            )
        allowed = None if guest is None else self._allowed(guest)
        if allowed is not None and request.to not in allowed:
            raise _no_bridge(request.to, domain, allowed - {self._host})
        uri, transfer = self._way(request, hosts[request.to].address.rpartition(":")[0])
        steps = domains.migrate(domain, uri, request.model_copy(update={"transfer": transfer}))
        if guest is None or not guest.active:  # it arrives once it is started
            return steps
        return with_record(steps, self._store, request.to, {guest.name, guest.uuid}, self._aborted)

    def _check_here(self, guest: str) -> None:
        """Raises UserError where another host has it: only that one can hand it over."""
        for stored in self._read().values():
            for name, host in placement(stored.topology).items():
                node = stored.topology.nodes[name]
                if guest != (node.domain if isinstance(node, Vm) else name):
                    continue
                if host not in (HOME, self._host):
                    raise UserError(
                        f"the VM or namespace '{guest}' is on host '{host}', not on this host",
                        f"send the request directly to the daemon of host '{host}'",
                    )
                if isinstance(node, Namespace):
                    raise UserError(
                        f"namespace '{guest}' cannot move to another host",
                        "set 'movable: true' for the namespace in the topology file",
                    )

    def _namespaces(self) -> Mapping[str, Topology]:
        """Movable namespaces of this host, with their topologies."""
        return {
            name: stored.topology
            for stored in self._read().values()
            for name, host in placement(stored.topology).items()
            if host == self._host and stored.topology.hosts
            for node in (stored.topology.nodes[name],)
            if isinstance(node, Namespace) and node.movable
        }

    def _send(self, topology: Topology, node: str, to: str) -> Generator[MigrationProgress]:
        """Move a namespace's network alone: processes stay behind, in a namespace without a name."""
        if to == self._host:
            raise UserError(
                f"namespace '{node}' is already on host '{to}'",
                "to see where the namespace is attached, run: vswitchctl show links",
            )
        if to not in destinations(topology, node):
            raise _no_bridge(to, node, destinations(topology, node) - {self._host})
        for name, stored in self._store.read().items():
            if name != topology.name and (to, f"netns:{node}") in {
                claim[:2] for claim in claims(stored.topology)
            }:
                raise Conflict(
                    f"topology '{name}' already has a namespace named '{node}' on host '{to}'",
                    "rename one of the two namespaces",
                )
        began = time.monotonic()
        yield MigrationProgress(phase="starting")
        self._hand_over(topology.name, node, to)
        yield MigrationProgress(phase="done", seconds=time.monotonic() - began)

    def abort(self, domain: str) -> None:
        """Abort a domain's migration, however it was started. Raises NotFound, UserError, Unreachable."""
        self._domains().abort(domain)

    def _way(self, request: MigrationRequest, address: str) -> tuple[str, str | None]:
        """URIs of the destination's libvirt, and for memory. address: of that host's daemon, or ''."""
        transfer = request.transfer
        if transfer is None and address and not request.tunnelled:
            transfer = f"tcp://{address}"
        if request.uri is not None:
            return request.uri, transfer
        if self._peers is None or not address:
            raise UserError(
                f"the address of host '{request.to}' is unknown",
                "give the libvirt URI of the destination host: --uri qemu+tls://HOST/system",
            )
        # The host itself names the transport: blocking port 16514 must not force memory into the clear.
        try:
            (line, *_) = self._peers.ask(request.to, Question("/api/v1/hosts")).lines()
        except Unreachable as error:
            raise Unreachable(
                error.message,
                f"give the libvirt URI of the destination host: --uri qemu+tls://{address}/system",
            ) from error
        transport = HostView.model_validate_json(line).libvirt
        if not transport:
            raise UserError(
                f"libvirt on host '{request.to}' does not accept remote connections", REMEDY + "..."
            )
        return f"qemu+{transport}://{address}/system", transfer

    def _allowed(self, domain: Domain) -> frozenset[str] | None:
        """Hosts with bridges for its NICs; None for any, where no topology has it."""
        allowed = [
            destinations(stored.topology, name)
            for stored in self._read().values()
            for name, node in stored.topology.nodes.items()
            if isinstance(node, Vm) and node.domain in (domain.name, domain.uuid)
        ]
        return frozenset.intersection(*allowed) if allowed else None

    # -- evacuation --------------------------------------------------------------------------------------

    def evacuate(self, request: EvacuationRequest) -> Generator[EvacuationProgress]:
        """Migrate all guests to other hosts. Raises NotFound, Conflict, Unreachable."""
        _check_way(request)
        others = sorted(self._store.hosts().keys() - {self._host})
        for host in request.to:
            if host not in others:
                raise NotFound(
                    f"the destination '{host}' is unknown or is the host that you are evacuating",
                    one_of(host, others, "the other hosts are:"),
                )
        if not self._evacuating.acquire(blocking=False):
            raise Conflict(
                f"host '{self._host}' is already being evacuated",
                "wait until the current evacuation has finished",
            )
        try:
            guests = self._guests()
            goals = spread(
                {name: self._goals(domain, request.to) for name, domain in guests.items()}
                | {
                    name: _wanted(destinations(topology, name), request.to) - {self._host}
                    for name, topology in self._namespaces().items()
                }
            )
            self._evacuation = Evacuation(self.migrate, self.abort, goals, request)
            yield from self._evacuation.run()
        finally:
            self._evacuation = None
            self._evacuating.release()

    def abort_evacuation(self) -> None:
        """Abort the migrations in progress, and start no more. Raises NotFound."""
        evacuation = self._evacuation
        if evacuation is None:
            raise NotFound(f"host '{self._host}' is not being evacuated")
        evacuation.stop()

    def _guests(self) -> Mapping[str, Domain]:
        """By name, or UUID where names clash; without what is left here of guests on other hosts."""
        domains = self._domains().read().domains
        names = [domain.name for domain in domains]
        elsewhere = {
            node.domain
            for stored in self._read().values()
            for name, host in placement(stored.topology).items()
            if stored.topology.hosts and host != self._host
            for node in (stored.topology.nodes[name],)
            if isinstance(node, Vm)
        }
        return {
            domain.name if names.count(domain.name) == 1 else domain.uuid: domain
            for domain in domains
            if domain.active or elsewhere.isdisjoint((domain.name, domain.uuid))
        }

    def _goals(self, domain: Domain, wanted: Collection[str]) -> frozenset[str]:
        allowed = self._allowed(domain)
        if allowed is None:
            return frozenset(wanted)
        return _wanted(allowed, wanted) - {self._host}


def _check_way(way: MigrationWay) -> None:
    """Raises UserError for options that libvirt refuses only once it has begun."""
    if way.tunnelled and way.post_copy:
        raise UserError(
            "libvirt does not support post-copy in a tunnelled migration", "omit --post-copy or --tunnelled"
        )
    if way.tunnelled and isinstance(way, MigrationRequest) and way.transfer is not None:
        raise UserError(
            "a tunnelled migration cannot use a separate URI for the memory transfer",
            "omit --transfer or --tunnelled",
        )


def _wanted(allowed: frozenset[str], wanted: Collection[str]) -> frozenset[str]:
    return allowed & frozenset(wanted) if wanted else allowed


def _no_bridge(host: str, guest: str, others: Collection[str]) -> UserError:
    """others: hosts that have one."""
    remedy = (
        one_of(host, sorted(others), "choose one of these hosts:")
        or "link a bridge on the destination host to the same overlay as the bridge on the source host"
    )
    return UserError(f"host '{host}' has no bridge for the VM or namespace '{guest}'", remedy)
