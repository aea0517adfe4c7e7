"""Set the maintenance mode of any host, and carry it out on this host."""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterator
from typing import Final

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.health.libvirt import needs_libvirt
from vswitchctl.errors import Unreachable, VswitchctlError
from vswitchctl.features.lan.handover import is_back_in_service, remaining_gateways, wait_for_handover
from vswitchctl.hosts.maintenance.database_member import DatabaseMember
from vswitchctl.hosts.maintenance.transit import find_transit
from vswitchctl.intent.database import IntentDatabase
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Intent, nodes_at
from vswitchctl.model.topology import Namespace, Tun
from vswitchctl.model.views.maintenance import Dependency, MaintenanceView
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.runtime.time_scale import scaled
from vswitchctl.runtime.worker import Worker
from vswitchctl.settings import Settings
from vswitchctl.topology.similar_names import list_some

LOG = logging.getLogger(__name__)

LEADER_INTERVAL: Final = scaled(3.0)
"""A host in maintenance checks this often whether an election has made it the leader again."""

SHUTDOWN_TIMEOUT: Final = scaled(20.0)
"""A shutdown waits this long for the handover. The systemd unit gives the daemon 60 seconds to stop."""


class Maintenance(Worker):
    """The thread-safe service for maintenance. Its worker gives the database's leadership away.

    The gateways need no worker here, because their features read the mode from `Stored.maintenance`.
    """

    def __init__(self, settings: Settings, store: IntentDatabase, loop: LoopHandle, peers: Peers) -> None:
        super().__init__("handover of the database's leadership", self._avoid_leadership)
        self._host = settings.host
        self._store = store
        self._loop = loop
        self._peers = peers
        self._member = DatabaseMember(settings)
        self._next_leader_check = 0.0

    def hosts(self) -> frozenset[str]:
        """Return the hosts that are in maintenance."""
        return self._store.maintenance()

    def set_mode(self, host: str, *, active: bool) -> None:
        """Begin or end the maintenance of a host. Only a member may do this."""
        self._store.set_maintenance(host, active=active)

    def report(self, host: str) -> MaintenanceView:
        """Say what depends on a host, as that host sees it. Raises NotFound for an unknown host."""
        if host == self._host:
            is_active = host in self.hosts()
            dependencies = tuple(self._dependencies())
            return MaintenanceView(
                name=host,
                maintenance=is_active,
                safe=not dependencies,
                dependencies=dependencies,
                is_returning=not is_active and not is_back_in_service(self._loop),
            )
        try:
            (line, *_) = self._peers.ask(host, PeerRequest(f"/api/v1/hosts/{host}/maintenance")).lines()
            return MaintenanceView.model_validate_json(line)
        except Unreachable as error:
            reason = f"{error.message}. If the host still runs, it may have VMs and gateways"
            remedy = f"Start its daemon, or check its VMs and gateways on host {host} itself."
        unchecked = Dependency(kind="unchecked", reason=reason, remedy=remedy)
        return MaintenanceView(
            name=host, maintenance=host in self.hosts(), safe=False, dependencies=(unchecked,)
        )

    def hand_over_for_shutdown(self) -> None:
        """Hand over the gateways and the leadership, and wait for that. No mode is stored."""
        self._store.begin_shutdown()
        try:
            self._member.step_down(self.hosts())
        except VswitchctlError as error:
            LOG.warning("cannot hand over the leadership of the intent database: %s", error)
        try:
            gateways = wait_for_handover(self._loop, SHUTDOWN_TIMEOUT)
        except VswitchctlError as error:
            LOG.warning("the host is shutting down, and cannot check its gateways: %s", error)
            return
        for gateway in gateways:
            LOG.warning("the host is shutting down, although %s", gateway)
        if not gateways:
            LOG.info("the host is shutting down, and no gateway depends on it any more")

    def _avoid_leadership(self) -> float | None:
        maintenance = self.hosts()
        if self._host not in maintenance:
            self._next_leader_check = 0.0
            self._member.forget_handovers()
            return None
        if time.monotonic() >= self._next_leader_check:
            self._next_leader_check = time.monotonic() + LEADER_INTERVAL
            try:
                self._member.step_down(maintenance)
            except Unreachable as error:  # A stopped server leads nothing, and `status` reports it.
                LOG.debug("cannot check which member leads the intent database: %s", error)
        return max(0.0, self._next_leader_check - time.monotonic())

    def _dependencies(self) -> Iterator[Dependency]:
        yield from _checked("VMs", self._vms)
        yield from _checked("topologies", lambda: self._declared(self._store.read()))
        yield from _checked("gateways", self._gateways)
        yield from _checked("database server", lambda: self._member.dependencies(self.hosts()))

    def _gateways(self) -> Iterator[Dependency]:
        is_active = self._host in self.hosts()
        for gateway in remaining_gateways(self._loop):
            reason = f"host {self._host} runs the gateway of network {gateway.topology}/{gateway.network}"
            if is_active:
                reason += f": {gateway.reason}"
            yield Dependency(kind="gateway", reason=reason, is_ending=is_active and gateway.is_moving)

    def _vms(self) -> Iterator[Dependency]:
        if self._loop.domains is None:
            return
        observed = self._loop.domains.read()
        if observed.domains or needs_libvirt(self._store.read()):
            for error in observed.silent.values():
                yield Dependency(
                    kind="unchecked", reason=f"the VMs of host {self._host} are unknown: {error}"
                )
        names = sorted(domain.name for domain in observed.domains if domain.active)
        if names:
            yield Dependency(
                kind="vms",
                reason=f"these VMs run on host {self._host}: {list_some(names)}",
                remedy=f"Shut them down, or migrate them: vswitchctl evacuate {self._host}",
            )

    def _declared(self, intent: Intent) -> Iterator[Dependency]:
        namespaces = []
        for topology, stored in intent.items():
            for name in nodes_at(stored, self._host):
                # A host port is a kind of namespace too, but serves only the host itself.
                if type(stored.topology.nodes[name]) in (Namespace, Tun):
                    namespaces.append(f"{topology}/{name}")
            yield from find_transit(stored, self._host, stored.failed)
        if namespaces:
            yield Dependency(
                kind="namespaces",
                reason=f"these namespaces are on host {self._host}: {list_some(sorted(namespaces))}",
                remedy=f"Move those that have 'movable: true' with: vswitchctl evacuate {self._host}",
            )


def _checked(subject: str, find: Callable[[], Iterator[Dependency]]) -> list[Dependency]:
    """Return the result of a check. A check that fails is a dependency too, because its result is unknown."""
    try:
        return list(find())
    except VswitchctlError as error:
        reason = f"the check of the host's {subject} failed: {error.message}"
        return [Dependency(kind="unchecked", reason=reason, remedy=error.remedy)]
