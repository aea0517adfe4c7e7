"""Ask other hosts whether they support VLAN probes and have applied the topology.

The version number of an old host does not show whether the host supports probes, so its API is queried.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from concurrent.futures import Future, wait
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Final

from vswitchctl.cluster.api_errors import Reply
from vswitchctl.cluster.peers import Peers
from vswitchctl.diagnostics.tracing.hosts import API
from vswitchctl.errors import NotFound, Unreachable, VswitchctlError
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import PartView
from vswitchctl.runtime.time_scale import scaled

READINESS_TIMEOUT: Final = scaled(0.8)

KNOWN_RELEASE: Final = (0, 3, 0)
"""Every daemon of this release or a later release replies to VLAN probes."""

_HEALTH: Final = PeerRequest(f"{API}/health", (("kind", "uplink"),), seconds=READINESS_TIMEOUT)
_PARTS: Final = PeerRequest(f"{API}/topologies:parts", seconds=READINESS_TIMEOUT)


@dataclass(frozen=True, slots=True)
class PeerState:
    """Describes whether a remote host is ready to reply to VLAN probes.

    `is_older` means that the host is too old to support probes. `parts` maps topology names to their status.
    """

    is_older: bool = False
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

    def find_older(self, hosts: Collection[str]) -> set[str]:
        """Return the hosts whose release does not support VLAN probes."""
        return {host for host, state in self.ask(self._with_unknown_release(hosts)).items() if state.is_older}

    def _with_unknown_release(self, hosts: Collection[str]) -> set[str]:
        uncertain = set(hosts)
        if self._peers is not None and uncertain:
            with suppress(Unreachable):
                registered = self._peers.registered().values()
                uncertain -= {
                    host.name for host in registered if parse_version(host.version) >= KNOWN_RELEASE
                }
        return uncertain

    def ask(self, hosts: Collection[str]) -> dict[str, PeerState]:
        """Return each host's readiness for VLAN probes. A host that times out counts as not ready."""
        if self._peers is None:
            return {host: PeerState() for host in hosts}
        health = self._peers.ask_all(_HEALTH, self._with_unknown_release(hosts))
        parts = self._peers.ask_all(_PARTS, hosts)
        wait([*health.values(), *parts.values()], READINESS_TIMEOUT)
        return {host: peer_state(health.get(host), parts[host]) for host in hosts}


def peer_state(health: Future[Reply] | None, parts: Future[Reply]) -> PeerState:
    """Derive a host's readiness for VLAN probes from its API replies. No reply means not ready."""
    try:
        if health is not None:
            health.result(timeout=0).content.close()  # It only matters whether the route exists.
        views = map(PartView.model_validate_json, parts.result(timeout=0).lines())
        return PeerState(parts={view.topology: view for view in views})
    except NotFound:  # A release without the /health API route does not support VLAN probes.
        return PeerState(is_older=True)
    except (VswitchctlError, TimeoutError):
        return PeerState()
