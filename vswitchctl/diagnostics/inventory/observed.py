"""Build the API responses that describe this host, its bridges and its ports."""

from collections import Counter
from collections.abc import Callable

import vswitchctl
from vswitchctl.cluster.daemons.liveness import is_daemon_running, is_host_silent
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.inventory.bridges import ovs_bridge_views
from vswitchctl.diagnostics.inventory.caller_parts import concerns_caller
from vswitchctl.diagnostics.inventory.declared import DeclaredService
from vswitchctl.diagnostics.inventory.host_parts import REPLY_TIMEOUT, active_gateways
from vswitchctl.diagnostics.inventory.views import State, Statuses
from vswitchctl.drivers.kernel_modules import has_module
from vswitchctl.errors import Conflict, RetryableError
from vswitchctl.intent.full_replica import Database
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.resources import ObservedOvs
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import BridgeView, HostView, PortView
from vswitchctl.reconcile.first_pass import wait_for_first_pass
from vswitchctl.reconcile.handle import LoopHandle
from vswitchctl.reconcile.passes import Pass

PASS_TIMEOUT = 0.2
"""A query for the host's state waits this many seconds for the current reconcile pass to end.

The wait is limited, because the pass may be blocked by a switch that does not reply.
"""


class ObservedService(DeclaredService):
    """Serves queries about this host, its bridges and its ports.

    The class is thread-safe, because it holds the reconcile loop's lock while it reads the switch.
    """

    def __init__(
        self,
        host: str,
        store: Database,
        loop: LoopHandle,
        here: Database,
        peers: Peers | None = None,
        problems: Callable[[], tuple[str, ...]] = lambda: (),
    ) -> None:
        """Create the service that reports the state of this host.

        - `here` is the database that supplies this host's topologies.
        - `problems` returns messages about local failures, such as a process that keeps exiting.
        """
        super().__init__(store, loop, peers, here)
        self._host = host
        self._problems = problems

    def is_silent(self, host: str) -> bool:
        """Check whether the daemon of a remote host fails to reply."""
        return self._peers is not None and is_host_silent(self._peers, host)

    def hosts(self) -> tuple[HostView, ...]:
        """Return the status, the datapath type and the Open vSwitch version of this host."""
        last_pass = self._loop.snapshot().last_pass
        status, reason = _sync_status(last_pass)
        datapath = ""
        version = ""
        try:
            ovs = self._read_switch(last_pass.ovs)
            datapath = "system" if self._loop.preview.system_datapath(ovs) else "netdev"
            version = self._loop.ovs.version
        except RetryableError as error:
            status = Status.STALE
            reason = str(error)
        problems = self._problems()
        reasons = [reason, *problems] if reason else problems
        return (
            HostView(
                name=self._host,
                status=status,
                reason="; ".join(reasons),
                problems=problems,
                gateways=tuple(f"{topology}/{network}" for topology, network in active_gateways(last_pass)),
                version=vswitchctl.__version__,
                applied={
                    name: outcome.generation
                    for name, outcome in last_pass.outcomes.items()
                    if outcome.verified
                },
                datapath=datapath,
                can_encrypt=(datapath == "system" and has_module("wireguard")) if datapath else None,
                ovs_version=version,
                topologies=sum(
                    stored.concerns(self._host) for stored in self._local_database.read().values()
                ),
                flows=sum(len(table) for table in last_pass.desired.flows.values()),
                last_sync_seconds=last_pass.seconds,
                libvirt="" if self._loop.domains is None else self._loop.domains.transport,
            ),
        )

    def _read_switch(self, last_state: ObservedOvs | None) -> ObservedOvs:
        """Read the Open vSwitch database. If a reconcile pass blocks the read, return the cached state."""
        timeout = -1 if last_state is None else PASS_TIMEOUT  # Without a cached state, wait indefinitely.
        with self._loop.try_pause(timeout) as is_paused:
            if is_paused or last_state is None:
                return self._loop.ovs.read()
            return last_state

    def forget_host(self, name: str) -> None:
        """Delete the record of a host that no longer exists.

        Raise NotFound if the host is unknown. Raise Conflict if its daemon still replies or a topology still
        uses the host.
        """
        if name == self._host or self._daemon_replies(name):
            raise Conflict(
                f"cannot forget host '{name}', because its daemon still replies",
                "first stop the daemon on that host with: vswitchctl down",
            )
        self._database.forget_host(name)

    def _daemon_replies(self, host: str) -> bool:
        """Check whether a host's daemon replies. Raise NotFound if the host is unknown."""
        return self._peers is not None and is_daemon_running(self._peers, host, REPLY_TIMEOUT)

    def bridges(self) -> tuple[BridgeView, ...]:
        """Return the Open vSwitch bridges and Linux bridges that the topologies have on this host."""
        last_pass = wait_for_first_pass(self._loop)
        states = Statuses(last_pass)
        port_counts = Counter(
            end.master
            for veth in last_pass.desired.netlink.veths.values()
            for end in (veth.a, veth.b)
            if end.master
        )
        views = list(ovs_bridge_views(self._loop))
        for name, linux in sorted(last_pass.desired.netlink.linux_bridges.items()):
            if Section.LINKS.has(linux.owner.entity):  # Skip helper bridges that were created for links.
                continue
            status, reason = states.of(linux.owner)
            views.append(
                BridgeView(
                    name=name,
                    kind="linux-bridge",
                    topology=linux.owner.topology,
                    ports=port_counts[name],
                    status=status,
                    reason=reason,
                )
            )
        return tuple(views)

    def ports(self) -> tuple[PortView, ...]:
        """Return the ports of the managed Open vSwitch bridges on this host."""
        last_pass = wait_for_first_pass(self._loop)
        states = Statuses(last_pass)
        bonds = {} if last_pass.ovs is None else last_pass.ovs.bonds
        with self._loop.paused():
            ofports = self._loop.ofports()
        views = []
        hidden_topologies = {
            name
            for name, stored in self._local_database.read().items()
            if not concerns_caller(stored.topology)
        }
        ports = last_pass.desired.ovs.ports.items()
        visible = [(key, port) for key, port in ports if port.owner.topology not in hidden_topologies]
        for key, port in sorted(visible):
            status, reason = states.of(port.owner)
            views.append(
                PortView(
                    bridge=key.bridge,
                    name=key.name,
                    ofport=ofports.get(key),
                    type="bond" if port.bond is not None else (port.type or "system"),
                    members=bonds[key].text if key in bonds else "",
                    towards=last_pass.desired.towards.get(key, ""),
                    topology=port.owner.topology,
                    entity=port.owner.entity,
                    status=status,
                    reason=reason,
                )
            )
        return tuple(views)


def _sync_status(last_pass: Pass) -> State:
    """Return the status of this host after a reconcile pass, with its reason."""
    if last_pass.stale:
        return Status.STALE, last_pass.stale
    failed = [name for name, outcome in last_pass.outcomes.items() if not outcome.verified]
    if failed:
        return Status.FAILED, f"number of topologies that are not in sync: {len(failed)}"
    return Status.IN_SYNC, ""
