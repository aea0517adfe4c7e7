"""Compare the hosts to detect separate databases (split brain), clock skew and releases that are too old."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from statistics import median_low
from typing import Final

from vswitchctl import __version__
from vswitchctl.drivers.processes.member_file import REJOIN_CAVEAT
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.ovsdb_addresses import hosts_of
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.faults import Fault
from vswitchctl.model.identifiers import split_socket_address
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.doctor import FindingView
from vswitchctl.model.views.health import Health
from vswitchctl.model.views.inventory import HostView

MAX_CLOCK_SKEW: Final = 5.0
"""Clocks may differ by this many seconds before `doctor` warns.

Synchronised clocks differ only by milliseconds, but a busy host can be slow to reply.
"""

OLDEST_PEER_RELEASE: Final = "0.14.0"
"""The oldest release that works in one cluster with this one, which is the previous release."""

ID_DIGITS: Final = 4
"""Messages show only this many digits of a database cluster's UUID.

ovsdb-server and `vswitchctl db status` abbreviate IDs in the same way.
"""

SPLIT_REMEDY: Final = (
    "choose the database cluster that you want to keep, and apply your topology files on a host of that "
    "cluster. Then run this command on each member of the other cluster: vswitchctl db join --replace "
    f"ADDRESS MEMBER. {REJOIN_CAVEAT}"
)
"""The instructions for merging two database clusters after a split brain.

The user must apply the topology files first, because a joining host deletes all networks that its new cluster
lacks.
"""


def compare_hosts(
    views: Sequence[HostView], registered: Iterable[StoredHost], asked: float, answered: float
) -> tuple[FindingView, ...]:
    """Report split brain and clock skew among `views`, and the `registered` hosts that are too old.

    `asked` and `answered` are timestamps from before and after the hosts were queried.
    """
    faults = (
        *_check_databases(views),
        *_check_clock_skew(views, asked, answered),
        *_check_releases(registered),
    )
    return tuple(fault.as_finding() for fault in faults)


def _check_databases(views: Iterable[HostView]) -> Iterator[Fault]:
    text = describe_split_brain({view.name: (view.database, view.address) for view in views})
    if text:
        yield Fault(
            area="database",
            check="cluster",
            severity=Health.DOWN,
            reason=text,
            remedy=SPLIT_REMEDY,
        )


def _check_releases(hosts: Iterable[StoredHost]) -> Iterator[Fault]:
    """Report the hosts that are too old. A registered release is known even if its host does not reply."""
    for host in hosts:
        if host.version and parse_version(host.version) < parse_version(OLDEST_PEER_RELEASE):
            yield Fault(
                area="database",
                check="cluster",
                severity=Health.DOWN,
                reason=(
                    f"host {host.name} runs release {host.version}, which is too old to work with release "
                    f"{__version__}"
                ),
                remedy=(
                    f"upgrade {host.name} one release at a time, to at least {OLDEST_PEER_RELEASE}. If the "
                    f"host no longer exists, run: vswitchctl cluster remove {host.name}"
                ),
            )


def describe_split_brain(followed: Mapping[str, tuple[str, str]]) -> str:
    """Return an error message if the hosts use separate database clusters, and otherwise ''.

    `followed` maps the name of each host to (the database that the host uses, the host's address).
    """
    clusters = group_hosts_by_cluster(followed)
    if len(clusters) < 2:
        return ""
    parts = (f"cluster {name[:ID_DIGITS]} ({', '.join(hosts)})" for name, hosts in clusters.items())
    return (
        f"the hosts use {len(clusters)} separate databases, which do not share their changes: "
        f"{', '.join(parts)}"
    )


def problem_texts(hosts: Iterable[HostView], here: str) -> Iterator[str]:
    """Yield a message for each process or database problem that a remote host reports."""
    for host in hosts:
        if host.name == here:
            continue
        for problem in host.problems:
            yield f"host {host.name}: {problem}; for a remedy, run 'vswitchctl doctor' on that host"


def group_hosts_by_cluster(followed: Mapping[str, tuple[str, str]]) -> dict[str, tuple[str, ...]]:
    """Group the hosts by the UUID of their database cluster.

    `followed` maps the name of each host to (the database that the host uses, the host's address). A member
    gives the database as its cluster's UUID, and a client as the addresses of its servers. A host whose
    cluster cannot be identified is left out.
    """
    cluster_by_member_ip = {
        _strip_port(address): database
        for database, address in followed.values()
        if _is_cluster_uuid(database)
    }
    hosts_by_cluster = defaultdict(list)
    for host, (database, _) in sorted(followed.items()):
        cluster = _identify_cluster(database, cluster_by_member_ip)
        if cluster:
            hosts_by_cluster[cluster].append(host)
    # The hosts were added in sorted order, so the clusters are ordered by their first host.
    return {cluster: tuple(hosts) for cluster, hosts in hosts_by_cluster.items()}


def _identify_cluster(database: str, cluster_by_member_ip: Mapping[str, str]) -> str | None:
    """Return the UUID of the cluster to which a host's database belongs, or None if it is unknown."""
    if not database:
        return None
    if _is_cluster_uuid(database):
        return database
    first_server_ip = hosts_of(database)[0]
    return cluster_by_member_ip.get(first_server_ip)


def _is_cluster_uuid(database: str) -> bool:
    """Tell the UUID that a cluster member reports from the server address that a client reports."""
    return bool(database) and ":" not in database


def _strip_port(address: str) -> str:
    """Extract the IP address from a string such as '192.0.2.1:6644' or '[2001:db8::1]:6644'."""
    return split_socket_address(address).host.strip("[]")


def _check_clock_skew(views: Iterable[HostView], asked: float, answered: float) -> Iterator[Fault]:
    """Yield a warning for each host whose clock differs from the median of all clocks.

    The comparison allows for the round-trip time of the request.
    """
    offsets = _clock_offsets(views, asked, answered)
    if not offsets:
        return
    median_offset = median_low(offsets.values())
    accurate_hosts = [
        host for host, offset in offsets.items() if abs(offset - median_offset) <= MAX_CLOCK_SKEW
    ]
    for host, offset in offsets.items():
        if host not in accurate_hosts:
            yield _skew_warning(host, offset - median_offset, accurate_hosts)


def _clock_offsets(views: Iterable[HostView], asked: float, answered: float) -> dict[str, float]:
    """Return by how many seconds the clock of each host is ahead of the local clock."""
    offsets = {}
    for view in views:
        if view.time is not None:
            # An accurate clock shows a time between `asked` and `answered`, and gets the offset 0.
            nearest_accurate_time = min(max(view.time, asked), answered)
            offsets[view.name] = view.time - nearest_accurate_time
    return offsets


def _skew_warning(host: str, skew: float, accurate_hosts: Iterable[str]) -> Fault:
    peers = ", ".join(accurate_hosts)
    return Fault(
        area="kernel",
        check="clock",
        severity=Health.DEGRADED,
        reason=(
            f"the clock of host {host} is {abs(skew):.0f} seconds ahead of the clock of {peers}"
            if skew > 0
            else f"the clock of host {host} is {abs(skew):.0f} seconds behind the clock of {peers}"
        ),
        remedy=(
            f"synchronise the clock of host {host} with chrony or 'timedatectl set-ntp true', "
            "because certificates and logs depend on the correct time"
        ),
        concern=concerning("skew", host, extent=abs(skew), margin=MAX_CLOCK_SKEW),
    )
