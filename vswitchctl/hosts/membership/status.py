"""Describe the hosts, the invitations and the problems of the cluster."""

import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from functools import partial
from typing import Final, Literal

from vswitchctl.cluster.daemons.ports import describe_ports, is_absent
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.records import Location, Roster
from vswitchctl.drivers.host_firewall import describe_opening_ports
from vswitchctl.drivers.ovsidl import Identity
from vswitchctl.drivers.processes.embedded import Embedded
from vswitchctl.errors import Unreachable
from vswitchctl.hosts.membership import decisions
from vswitchctl.hosts.membership.clocks import CLOCK_REMEDY, MAX_JOIN_SKEW
from vswitchctl.hosts.membership.connectivity import Survey, survey
from vswitchctl.hosts.membership.credentials import Credentials
from vswitchctl.hosts.membership.database_role import DatabaseRole, configured_location
from vswitchctl.hosts.membership.store import RosterStore
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.common import View
from vswitchctl.model.views.database import MemberView
from vswitchctl.model.views.health import Health
from vswitchctl.model.views.membership import ConnectivityView
from vswitchctl.model.views.warnings import WarningView, WithWarnings
from vswitchctl.settings import Settings

POLL_INTERVAL: Final = 0.5

FIREWALL_REMEDY: Final = "check that no firewall blocks the connections"
ADDRESS_REMEDY: Final = (
    "if the host has a new address, run on that host: vswitchctl cluster set-address ADDRESS"
)


class ClusterHostView(View):
    """A host of the cluster. `state` is 'ready', or says why the host is not ready.

    `closed_ports` lists the TCP ports of the host that the other hosts cannot reach. `absent` is true if
    the host is off for maintenance, which is not a problem.
    """

    name: str
    address: str = ""
    role: Literal["member", "eligible", "host"] = "host"
    state: str
    closed_ports: tuple[int, ...] = ()
    maintenance: bool = False
    absent: bool = False


class InvitationView(View):
    name: str
    eligible: bool
    expires: datetime


class MembershipView(WithWarnings):
    """The cluster as this host sees it. `role` is the role of this host."""

    role: Literal["standalone", "member", "host", "removed"]
    hosts: tuple[ClusterHostView, ...] = ()
    invitations: tuple[InvitationView, ...] = ()
    rotating: bool = False
    problems: tuple[str, ...] = ()


_not_ready = partial(Fault, Health.DOWN)
"""Builds the fault of a host. The cause is its state, and a reason is given if `doctor` there has none."""


def wait_for(settings: Settings, is_done: Callable[[MembershipView], bool], seconds: float) -> MembershipView:
    """Return the status as soon as `is_done` accepts it, or after the timeout. Raises VswitchctlError."""
    deadline = time.monotonic() + seconds
    while time.monotonic() < deadline:
        with suppress(Unreachable):  # The database servers restart at the end of a rotation.
            view = read_status(settings)
            if is_done(view):
                return view
        time.sleep(POLL_INTERVAL)
    return read_status(settings)


def read_status(settings: Settings) -> MembershipView:
    """Return the current status. Raises VswitchctlError if this host cannot read its cluster's records."""
    if Credentials(settings.pki_dir).removal_mark.exists():
        return MembershipView(role="removed", problems=("this host was removed from its cluster",))
    if Embedded(settings).intent_is_private:
        return MembershipView(role="standalone")
    database = Cluster(settings)
    servers = None  # Only a member has the Raft status of the database servers.
    if DatabaseRole(settings).is_member:
        store = RosterStore(settings)
        has_quorum = store.has_quorum()
        servers = {server.address: server for server in database.raft_status().members}
    else:
        store = RosterStore(settings, _find_relay(settings))
        has_quorum = True
    with Identity(settings.pki_dir).shown():
        roster = store.read()
        versions = store.daemon_versions()
        maintenance = store.maintenance()
        safe_hosts = store.safe_hosts() if maintenance else frozenset()
    connections = survey(settings, roster)
    faults = {
        name: next(_find_faults(settings, connections, name, servers), None) for name in roster.contacts
    }
    hosts = []
    for name, fault in faults.items():
        host = _describe_host(connections, name, fault, name in maintenance)
        _, daemon_port = roster.contacts[name].location.daemon
        if name in safe_hosts and name != settings.host and daemon_port in host.closed_ports:
            host = host.model_copy(update={"state": "off", "absent": True})
        hosts.append(host)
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
        problems=tuple(_find_problems(roster, hosts, faults, has_quorum)),
        warning_details=tuple(_find_warnings(roster, servers or {})),
    )


def _find_relay(settings: Settings) -> str:
    """Return a database server that this ordinary host can read. Raises Unreachable with the likely cause."""
    try:
        return Cluster(settings).status().remote
    except Unreachable as error:
        if settings.peer_listen:
            ip = str(configured_location(settings).ip)
            if is_absent(ip):
                raise Unreachable(f"this host does not have its address {ip}", ADDRESS_REMEDY) from error
        closed = Credentials(settings.pki_dir).known_members.closed_ports(settings.host)
        if not any(closed.values()):
            raise
        raise Unreachable(
            f"this host cannot read the database, and cannot reach {_describe_unreached(closed)}",
            f"start the members, and {FIREWALL_REMEDY}. If the members have new addresses, run: vswitchctl "
            "cluster set-address ADDRESS --member NAME=ADDRESS",
        ) from error


def _describe_unreached(ports: Mapping[str, tuple[int, ...]]) -> str:
    return ", ".join(f"{host} on {describe_ports(numbers)}" for host, numbers in ports.items() if numbers)


def _find_faults(
    settings: Settings, connections: Survey, name: str, servers: Mapping[str, MemberView] | None
) -> Iterator[Fault]:
    """Yield why a host is not ready, causes before effects. Only a member has the Raft status `servers`."""
    roster = connections.roster
    host = roster.hosts[name]
    location = roster.contacts[name].location
    is_member = name in roster.cluster.members
    if name == settings.host:
        lost = [ip for ip in map(str, location.ips) if is_absent(ip)]
        if lost:
            yield _not_ready(
                f"host {name} does not have its address {lost[0]}", ADDRESS_REMEDY, cause="address is gone"
            )
    closed = connections.closed_ports(name)
    if closed:
        yield _closed_ports_fault(settings, name, location, closed)
    unreached = connections.unreached_ports(name)
    if unreached:
        state = f"cannot reach {_describe_unreached(unreached)}"
        yield _not_ready(f"host {name} {state}", f"{FIREWALL_REMEDY} on either host", cause=state)
    failure = connections.failures.get(name)
    if failure:
        yield _not_ready(failure, cause="daemon does not reply")
    report = connections.reports.get(name)
    if report:
        yield from _find_reported_faults(name, report, connections.time)
    if host.step < roster.cluster.step:
        yield _not_ready(cause="updating its certificates")
    if host.serving != is_member:
        yield _not_ready(cause="becoming a member" if is_member else "leaving the database")
    # If a port of the local host is closed, its Raft status may list working members as unreachable.
    if is_member and servers is not None and not connections.closed_ports(settings.host):
        server = servers.get(location.raft)
        if server is None or not server.reachable:
            yield _not_ready(cause="database server unreachable")


def _find_reported_faults(name: str, report: ConnectivityView, local_time: float) -> Iterator[Fault]:
    skew = report.time - local_time
    if abs(skew) > MAX_JOIN_SKEW:
        difference = f"{abs(skew) / 60:.0f} minutes {'ahead of' if skew > 0 else 'behind'}"
        yield _not_ready(
            f"the clock of host {name} is {difference} this host's", CLOCK_REMEDY, cause="clock differs"
        )
    if not report.connected:
        yield _not_ready(cause="disconnected from the database")


def _closed_ports_fault(settings: Settings, name: str, location: Location, closed: set[int]) -> Fault:
    ports = describe_ports(closed)
    port_or_ports = "ports" if len(closed) > 1 else "port"
    remedy = f"check that its daemon runs and that its firewall allows the {port_or_ports}"
    firewall = describe_opening_ports(name) if name == settings.host else ""
    if location.peer_port in closed:
        remedy += f"; {ADDRESS_REMEDY}"
    if firewall:
        remedy += f". {firewall}"
    return _not_ready(
        f"host {name} accepts no connections on TCP {ports}", remedy, cause=f"unreachable on {ports}"
    )


def _describe_host(connections: Survey, name: str, fault: Fault | None, maintenance: bool) -> ClusterHostView:
    roster = connections.roster
    return ClusterHostView(
        name=name,
        address=str(roster.contacts[name].location.ip),
        role=_role_of(roster, name),
        state=fault.cause if fault else "ready",
        closed_ports=tuple(sorted(connections.closed_ports(name))),
        maintenance=maintenance,
    )


def _role_of(roster: Roster, name: str) -> Literal["member", "eligible", "host"]:
    if name in roster.cluster.members:
        return "member"
    return "eligible" if roster.hosts[name].eligible else "host"


def _find_problems(
    roster: Roster, hosts: list[ClusterHostView], faults: Mapping[str, Fault | None], has_quorum: bool
) -> Iterator[str]:
    if not has_quorum:
        yield "the database has no majority, so the cluster accepts no changes"
    if roster.cluster.rotation:
        yield "the cluster is replacing a CA, and still accepts the certificates of the old CA"
    wanted = decisions.wanted_member_count(roster)
    if wanted != len(roster.cluster.members):
        yield f"the cluster is changing the number of its members to {wanted}"
    unready = [host.name for host in hosts if host.state != "ready" and not host.absent]
    explained = {
        name: fault.text for name, fault in faults.items() if name in unready and fault and fault.reason
    }
    yield from explained.values()
    names = [name for name in unready if name not in explained]
    if names:
        yield f"these hosts are not ready: {', '.join(names)}; run 'vswitchctl doctor' on these hosts"


def _find_warnings(roster: Roster, servers: Mapping[str, MemberView]) -> Iterator[WarningView]:
    known = {contact.location.raft for contact in roster.contacts.values()}
    has_surplus_servers = len(servers) > len(roster.cluster.members)
    for address, server in servers.items():
        if address not in known and not server.reachable and has_surplus_servers:
            yield WarningView(
                code="server-without-host",
                message=f"the database server {address} belongs to no host, but counts for the majority",
                remedy=f"to remove it, run: vswitchctl db leave --member {address}",
            )
    # A host at step 0 has only just joined, and has not reported a step yet.
    lagging = [name for name in decisions.lagging_hosts(roster) if roster.hosts[name].step]
    if lagging and not roster.cluster.rotation:
        yield WarningView(
            code="revocation-pending",
            message="these hosts accept revoked certificates until their daemons reconnect: "
            f"{', '.join(lagging)}",
        )
    if decisions.wanted_member_count(roster) < decisions.MEMBER_COUNTS[0]:
        yield WarningView(
            code="too-few-members",
            message="the cluster needs three eligible hosts to survive the loss of a member",
            remedy="to add a host, run: vswitchctl cluster invite NAME --eligible",
        )
