"""Collect what each host can reach, and decide to which host a failed connection is due."""

from __future__ import annotations

import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from pydantic import ValidationError

from vswitchctl.cluster.members import CONNECT_TIMEOUT
from vswitchctl.cluster.peers import Peers
from vswitchctl.cluster.ports import find_closed_ports, member_sockets
from vswitchctl.cluster.records import Roster
from vswitchctl.errors import NotFound, VswitchctlError
from vswitchctl.membership.announcer import peer_addresses
from vswitchctl.model.state.hosts import PeerRequest
from vswitchctl.model.views.membership import ConnectivityView
from vswitchctl.pki.directory import Directory
from vswitchctl.settings import Settings

REQUEST: Final = PeerRequest("/api/v1/hosts:connectivity", seconds=3 * CONNECT_TIMEOUT)

ClosedPorts = Mapping[str, tuple[int, ...]]
"""The ports of each probed host that one host cannot reach."""


@dataclass(frozen=True)
class Survey:
    """The connections of a cluster, as the host `local` has collected them at the time `time`.

    `probed` is the result of the local probes. A daemon before release 0.9.0 has no report and no failure.
    """

    roster: Roster
    local: str
    probed: ClosedPorts
    reports: Mapping[str, ConnectivityView] = field(default_factory=dict)
    failures: Mapping[str, str] = field(default_factory=dict)
    time: float = 0.0

    def closed_ports(self, host: str) -> set[int]:
        """Return the ports of a host that neither the local host nor any member can reach.

        The reports of ordinary hosts do not count, because such a host may state facts only about itself.
        """
        members = self.roster.cluster.members
        views = {name: self._closed_ports_seen_by(name) for name in {*members, self.local} - {host}}
        closed = set(self.probed[host] if host == self.local else ())
        reached = set[int]()
        for name, view in views.items():
            # The other members probe only members, whereas the local host probes every host.
            if host in view and (host in members or name == self.local):
                closed.update(view[host])
                probed_ports = {port for _, port in _sockets(self.roster, name, host)}
                reached.update(probed_ports - set(view[host]))
        return closed - reached

    def unreached_ports(self, host: str) -> ClosedPorts:
        """Return the ports of other hosts that this host cannot reach, although they are not closed."""
        unreached = {
            other: tuple(sorted(set(ports) - self.closed_ports(other)))
            for other, ports in self._closed_ports_seen_by(host).items()
            if ports and other != host and other in self.probed
        }
        return {other: ports for other, ports in sorted(unreached.items()) if ports}

    def _closed_ports_seen_by(self, host: str) -> ClosedPorts:
        reported = self.reports[host].closed_ports if host in self.reports else {}
        return self.probed if host == self.local else reported


def survey(settings: Settings, roster: Roster) -> Survey:
    """Probe the ports of all hosts, and ask each daemon what it can reach."""
    local = settings.host
    addresses = peer_addresses(roster)
    reports = {}
    failures = {}
    with closing(Peers(local, lambda: addresses, Directory(settings.pki_dir))) as peers:
        replies = peers.ask_all(REQUEST, addresses)
        probed = find_closed_ports({name: _sockets(roster, local, name) for name in addresses})
        for name, reply in replies.items():
            try:
                reports[name] = ConnectivityView.model_validate_json(b"".join(reply.result().lines()))
            except NotFound:
                continue
            except VswitchctlError as error:
                failures[name] = error.message
            except ValidationError:
                failures[name] = f"the reply of host '{name}' is malformed"
    return Survey(roster, local, probed, reports, failures, time.time())


def _sockets(roster: Roster, source: str, target: str) -> list[tuple[str, int]]:
    location = roster.contacts[target].location
    members = roster.cluster.members
    return member_sockets(location, from_member=source in members) if target in members else [location.daemon]
