"""Ask other hosts whether they have applied a topology, and so reply to its VLAN probes."""

from collections.abc import Collection, Mapping
from concurrent.futures import Future, wait
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.cluster.daemons.api_errors import Reply
from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.diagnostics.tracing.hosts import API
from vswitchctl.errors import VswitchctlError
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import PartView
from vswitchctl.runtime.time_scale import scaled

READINESS_TIMEOUT: Final = scaled(0.8)

_PARTS: Final = PeerRequest(f"{API}/topologies:parts", seconds=READINESS_TIMEOUT)


@dataclass(frozen=True, slots=True)
class PeerState:
    """The status of each topology on a remote host. `parts` is empty if the host did not reply."""

    parts: Mapping[str, PartView] = field(default_factory=dict)

    def has_applied(self, stored: Stored) -> bool:
        """Check whether the remote host has installed the topology's flows.

        The status 'pending' counts as installed, because it only means that the host is waiting for a network
        device.
        """
        part = self.parts.get(stored.topology.name)
        return part is not None and (part.generation >= stored.generation or part.status is Status.PENDING)


class PeerReadiness:
    """Asks the daemons of other hosts whether their switches are ready to reply to VLAN probes."""

    def __init__(self, peers: Peers | None) -> None:
        self._peers = peers

    def ask(self, hosts: Collection[str]) -> dict[str, PeerState]:
        """Return each host's readiness for VLAN probes. A host that times out counts as not ready."""
        if self._peers is None:
            return {host: PeerState() for host in hosts}
        parts = self._peers.ask_all(_PARTS, hosts)
        wait(parts.values(), READINESS_TIMEOUT)
        return {host: peer_state(parts[host]) for host in hosts}


def peer_state(parts: Future[Reply]) -> PeerState:
    """Derive a host's readiness for VLAN probes from its API reply. No reply means not ready."""
    try:
        views = map(PartView.model_validate_json, parts.result(timeout=0).lines())
        return PeerState(parts={view.topology: view for view in views})
    except VswitchctlError, TimeoutError:
        return PeerState()
