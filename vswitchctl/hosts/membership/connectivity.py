"""Collect what each host can reach, and decide which host causes a failed connection."""

import time
from collections.abc import Mapping
from contextlib import closing
from dataclasses import dataclass, field
from typing import Final

from pydantic import ValidationError

from vswitchctl.cluster.daemons.peers import Peers
from vswitchctl.cluster.daemons.ports import find_closed_ports, member_sockets
from vswitchctl.cluster.database.members import CONNECT_TIMEOUT
from vswitchctl.cluster.database.records import Roster
from vswitchctl.errors import VswitchctlError
from vswitchctl.hosts.membership.announcer import peer_addresses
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

    `probed` is the result of the local probes.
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
        closed_by_observer = {
            name: self._closed_ports_seen_by(name) for name in {*members, self.local} - {host}
        }
        closed = set(self.probed[host] if host == self.local else ())
        reached = set[int]()
        for observer, seen_closed in closed_by_observer.items():
            # The other members probe only members, whereas the local host probes every host.
            if host in seen_closed and (host in members or observer == self.local):
                closed.update(seen_closed[host])
                probed_ports = {port for _, port in _sockets(self.roster, observer, host)}
                reached.update(probed_ports - set(seen_closed[host]))
        return closed - reached

    def unreached_ports(self, host: str) -> ClosedPorts:
        """Return the ports of other hosts that this host cannot reach, although they are not closed."""
        unreached: dict[str, tuple[int, ...]] = {}
        for other, failed_ports in self._closed_ports_seen_by(host).items():
            if not failed_ports or other == host or other not in self.probed:
                continue
            open_to_others = set(failed_ports) - self.closed_ports(other)
            if open_to_others:
                unreached[other] = tuple(sorted(open_to_others))
        return dict(sorted(unreached.items()))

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
            except VswitchctlError as error:
                failures[name] = error.message
            except ValidationError:
                failures[name] = f"the reply of host '{name}' is malformed"
    return Survey(roster, local, probed, reports, failures, time.time())


def _sockets(roster: Roster, source: str, target: str) -> list[tuple[str, int]]:
    location = roster.contacts[target].location
    members = roster.cluster.members
    return member_sockets(location, from_member=source in members) if target in members else [location.daemon]
