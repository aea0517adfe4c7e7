"""Ask the hosts for faults, such as failed links, so that a trace can report packet loss."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

from vswitchctl.cluster.daemons.peers import MAX_CONCURRENT_REQUESTS, Peers
from vswitchctl.cluster.daemons.silent_host import silent_host
from vswitchctl.errors import Unreachable
from vswitchctl.model.document.nat import FORWARD_RULE
from vswitchctl.model.entity_id import Section
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.resources import Owner
from vswitchctl.model.views.health import Blockage, Health, HealthView, ReadHealth
from vswitchctl.runtime.time_scale import scaled

HEALTH_TIMEOUT: Final = scaled(5.0)
"""A host that does not report its health within this many seconds counts as down."""

_HEALTH_REQUEST: Final = PeerRequest("/api/v1/health", (("faults", "true"),), seconds=HEALTH_TIMEOUT)


class HostDown(Unreachable):
    """A host cannot trace packets, because its daemon or its ovs-vswitchd does not reply."""

    fault: HealthView

    @classmethod
    def from_fault(cls, fault: HealthView) -> HostDown:
        error = cls(fault.reason, fault.remedy)
        error.fault = fault
        return error


class Block(NamedTuple):
    """A fault and the place where it blocks traffic: a switch port, a next hop or a NAT router."""

    fault: HealthView
    blockage: Blockage


def _find_stopped(faults: Iterable[HealthView]) -> HealthView | None:
    """Return the first fault that says that the host or its Open vSwitch is down."""
    for fault in faults:
        if (fault.kind == "host" or fault.is_about_open_vswitch) and fault.health is Health.DOWN:
            return fault
    return None


class HostFaults:
    """The faults of one host, grouped by what they block: a switch port, a next hop or NAT."""

    def __init__(self, views: Sequence[HealthView] = ()) -> None:
        faults = [view for view in views if view.is_fault]
        # Root causes are sorted before their consequences, so that a trace reports the root cause.
        causes = {view.cause for view in faults}
        faults.sort(key=lambda view: not causes.isdisjoint(view.explained_by))
        self.all = faults
        self.stopped = _find_stopped(faults)
        self.at_port = defaultdict[tuple[str, str], list[Block]](list)
        self.at_next_hop: list[Block] = []
        self.at_nat: list[Block] = []
        for fault in faults:
            for blockage in fault.blocks:
                if blockage.next_hop:
                    self.at_next_hop.append(Block(fault, blockage))
                elif blockage.nat_router:
                    self.at_nat.append(Block(fault, blockage))
                else:
                    self.at_port[blockage.bridge, blockage.port].append(Block(fault, blockage))

    @property
    def blocks_packets(self) -> bool:
        return bool(self.at_port or self.at_next_hop or self.at_nat)

    def failed_targets(self, router: Owner, rule: int) -> list[Block]:
        """Return the failed targets of a port forward. `rule` is the rule number in the flow's cookie."""
        return [
            block
            for block in self.at_nat
            if Owner(block.fault.topology, Section.ROUTERS.id(block.blockage.nat_router)) == router
            and block.blockage.forward == rule - FORWARD_RULE
        ]


class SiteFaults:
    """A cache of each host's health faults, used for one packet trace or connectivity check.

    Each host is queried once, when its faults are first needed. Several threads may use the cache if each
    thread queries a different host.
    """

    def __init__(self, host: str, health: ReadHealth = lambda _: (), peers: Peers | None = None) -> None:
        self._host = host
        self._health = health
        self._peers = peers
        self._faults: dict[str, HostFaults] = {}

    @property
    def blocks_packets(self) -> bool:
        """Check whether any host that was queried so far has a fault that causes packet loss."""
        return any(faults.blocks_packets for faults in self._faults.values())

    def of(self, host: str) -> HostFaults:
        """Return the faults of a host."""
        if host not in self._faults:
            self._faults[host] = HostFaults(self._read(host))
        return self._faults[host]

    def of_topology(self, topology: str) -> list[HealthView]:
        """Return the cached faults of a topology, without querying any more hosts."""
        faults = []
        for host in sorted(self._faults):
            faults += [fault for fault in self._faults[host].all if fault.topology == topology]
        return faults

    def read_all(self, hosts: Iterable[str]) -> None:
        """Read the faults of the given hosts concurrently."""
        with ThreadPoolExecutor(MAX_CONCURRENT_REQUESTS) as threads:
            list(threads.map(self.of, set(hosts) - self._faults.keys()))

    def require_running(self, host: str) -> None:
        """Raise HostDown if the host or its switch is down, so that no request has to time out."""
        stopped = self.of(host).stopped
        if stopped is not None:
            raise HostDown.from_fault(stopped)

    def _read(self, host: str) -> Sequence[HealthView]:
        if host == self._host:
            return self._health(())
        if self._peers is None:
            return ()
        try:
            return [
                HealthView.model_validate_json(line)
                for line in self._peers.ask(host, _HEALTH_REQUEST).lines()
            ]
        except Unreachable as error:
            return (silent_host(host, error),)
