"""Describe the hosts, the invitations and the problems of the cluster."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, Literal

from vswitchctl.cluster.members import Cluster
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.errors import Unreachable
from vswitchctl.membership import decisions
from vswitchctl.membership.coordinator import is_listening
from vswitchctl.membership.credentials import Credentials
from vswitchctl.membership.database_role import DatabaseRole
from vswitchctl.membership.records import Roster
from vswitchctl.membership.store import RosterStore
from vswitchctl.model.views.common import View
from vswitchctl.model.views.database import MemberView
from vswitchctl.settings import Settings

POLL_INTERVAL: Final = 0.3
MAX_CONCURRENT_PROBES: Final = 64


class ClusterHostView(View):
    """A host of the cluster. `state` is 'ready', or says why the host is not ready."""

    name: str
    address: str = ""
    role: Literal["member", "eligible", "host"] = "host"
    state: str


class InvitationView(View):
    name: str
    eligible: bool
    expires: datetime


class MembershipView(View):
    """The cluster as this host sees it. `role` is the role of this host."""

    role: Literal["standalone", "member", "host", "removed"]
    hosts: tuple[ClusterHostView, ...] = ()
    invitations: tuple[InvitationView, ...] = ()
    rotating: bool = False
    problems: tuple[str, ...] = ()
    warnings: tuple[str, ...] = ()


def wait_for(settings: Settings, is_done: Callable[[MembershipView], bool], seconds: float) -> MembershipView:
    """Return the status as soon as `is_done` accepts it, or after the timeout. Raises VswitchctlError."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(Unreachable):  # The database servers restart at the end of a rotation.
            if is_done(view := read_status(settings)):
                return view
        time.sleep(POLL_INTERVAL)
    return read_status(settings)


def read_status(settings: Settings) -> MembershipView:
    """Return the current status. Raises VswitchctlError if this host cannot read its cluster's records."""
    if Credentials(settings.pki_dir).removal_mark.exists():
        return MembershipView(role="removed", problems=("this host was removed from its cluster",))
    if Embedded(settings).intent_is_private:
        return MembershipView(role="standalone")
    database, servers = Cluster(settings), None
    if DatabaseRole(settings).is_member:
        store = RosterStore(settings)
        has_quorum = store.has_quorum()
        servers = {server.address: server for server in database.raft_status().members}
    else:
        store, has_quorum = RosterStore(settings, database.status().remote), True
    with Identity(settings.pki_dir).shown():
        roster, versions = store.read(), store.daemon_versions()
    with ThreadPoolExecutor(MAX_CONCURRENT_PROBES) as threads:
        hosts = list(threads.map(lambda name: _describe_host(roster, name, servers), roster.contacts))
    hosts += [
        ClusterHostView(name=name, state=f"not registered (release {version})")
        for name, version in sorted(versions.items())
        if name not in roster.hosts
    ]
    return MembershipView(
        role="host" if servers is None else "member",
        hosts=tuple(hosts),
        invitations=tuple(
            InvitationView(
                name=name,
                eligible=invitation.eligible,
                expires=datetime.fromtimestamp(invitation.expires, UTC),
            )
            for name, invitation in sorted(roster.invitations.items())
            if not invitation.used_by and invitation.expires > time.time()
        ),
        rotating=bool(roster.cluster.rotation),
        problems=tuple(_find_problems(roster, hosts, has_quorum)),
        warnings=tuple(_find_warnings(roster)),
    )


def _describe_host(roster: Roster, name: str, servers: Mapping[str, MemberView] | None) -> ClusterHostView:
    """Describe a host. `servers` is None if the local host is not a member and so has no Raft status."""
    host, is_member = roster.hosts[name], name in roster.cluster.members
    location = roster.contacts[name].location
    state = "ready"
    if not is_listening(location):
        state = "daemon unreachable"
    elif host.step < roster.cluster.step:
        state = "updating its certificates"
    elif host.serving != is_member:
        state = "becoming a member" if is_member else "leaving the database"
    elif is_member and servers is not None:
        server = servers.get(location.raft)
        state = "ready" if server is not None and server.reachable else "database server unreachable"
    return ClusterHostView(
        name=name,
        address=str(location.ip),
        role="member" if is_member else "eligible" if host.eligible else "host",
        state=state,
    )


def _find_problems(roster: Roster, hosts: list[ClusterHostView], has_quorum: bool) -> Iterator[str]:
    if not has_quorum:
        yield "the database has no majority, so the cluster accepts no changes"
    if roster.cluster.rotation:
        yield "the cluster is replacing a CA, and still accepts the certificates of the old CA"
    if (wanted := decisions.wanted_member_count(roster)) != len(roster.cluster.members):
        yield f"the cluster is changing the number of its members to {wanted}"
    if names := [host.name for host in hosts if host.state != "ready"]:
        yield f"these hosts are not ready: {', '.join(names)}; run 'vswitchctl doctor' on these hosts"


def _find_warnings(roster: Roster) -> Iterator[str]:
    lagging = [name for name in decisions.lagging_hosts(roster) if roster.hosts[name].step]
    if lagging and not roster.cluster.rotation:
        yield f"these hosts accept revoked certificates until their daemons reconnect: {', '.join(lagging)}"
    if decisions.wanted_member_count(roster) < decisions.MEMBER_COUNTS[0]:
        yield (
            "the cluster needs three eligible hosts to survive the loss of a member; to add a host, run: "
            "vswitchctl cluster invite NAME --eligible"
        )
