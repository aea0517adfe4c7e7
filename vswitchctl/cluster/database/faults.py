"""Detect faults in the database cluster that stores the topologies.

The faults include a lost quorum, unreachable or lagging database servers, and a full disk. Both `vswitchctl
doctor` and `vswitchctl db status` print these faults.
"""

from collections.abc import Collection, Iterator
from typing import Final

from vswitchctl.drivers.host_firewall import describe_opening_ports
from vswitchctl.drivers.processes.member_file import REJOIN_CAVEAT
from vswitchctl.model.concerns import concerning
from vswitchctl.model.faults import Fault
from vswitchctl.model.views.database import FAILED, ClusterView
from vswitchctl.model.views.health import Health
from vswitchctl.model.warning_kinds import MEMBER_UNREACHABLE

MAX_LAG_ENTRIES: Final = 100
"""A warning is reported if a database server lags behind the Raft leader by more than this many log entries.

Each log entry is one transaction, which the leader normally sends within milliseconds.
"""


TRANSITION_STATES: Final = ("joining cluster", "leaving cluster")
"""The Raft states in which a database server waits to join or leave its cluster (see ovsdb/raft.c)."""

MIN_FREE_BYTES: Final = 64 * 2**20
"""The disk that holds the database should have at least this many free bytes.

A database with 10,000 endpoints needs 3 MiB, and another 3 MiB during compaction.
"""


def find_local_faults(cluster: ClusterView) -> Iterator[Fault]:
    """Yield the database faults that only this host can detect, such as a full disk or a damaged log."""
    if cluster.free is not None and cluster.free < MIN_FREE_BYTES:
        yield Fault(
            Health.DEGRADED,
            (
                f"only {cluster.free / 2**20:.1f} MiB are free on the disk that holds the database file "
                f"{cluster.file}. If the disk becomes full, this host will be unable to store changes"
            ),
            "free some space on the disk",
            concern=concerning("disk", extent=-cluster.free, margin=cluster.free / 10),
        )
    if cluster.is_rejoining and not cluster.writable:
        yield Fault(
            Health.DOWN,
            (
                f"the database file {cluster.file} has lost changes, so this member does not vote until a "
                "majority of the cluster without it has sent it the database"
            ),
            (
                "start the other members, and this member catches up by itself. If too many of them are "
                "damaged or lost, follow 'Recover from a damaged database' in "
                "docs/how-to/back-up-the-database.md"
            ),
        )
    elif cluster.state == FAILED:
        others = " ".join(member.address for member in cluster.members if not member.here)
        rejoin_command = f"vswitchctl db join --replace --yes {_local_address(cluster)} {others}"
        yield Fault(
            Health.DOWN,
            (
                f"database member {_local_address(cluster)} has failed: its server could not write to the "
                "database log and no longer stores changes"
            ),
            "mend the disk as 'vswitchctl doctor' advises on the member's host, so that its daemon can "
            "restart the server"
            + (f". If it stays failed, run: {rejoin_command}. {REJOIN_CAVEAT}" if others else ""),
        )
    elif cluster.writable and cluster.damage:
        yield Fault(
            Health.DOWN,
            (
                f"the database server of member {_local_address(cluster)} "
                "did not write all changes to its log. If you stopped this server now, it would fail at "
                f"its next start ({cluster.damage})"
            ),
            "mend the disk as 'vswitchctl doctor' advises on the member's host, then rewrite the database "
            "log: vswitchctl db compact",
        )


def faults(
    cluster: ClusterView, listening: Collection[str] = (), has_joined: bool = False
) -> Iterator[Fault]:
    """Yield all faults of the database cluster.

    A cluster of exactly two servers gets a warning, because it loses its quorum if either server fails.
    `listening` lists the unreachable members whose port accepts connections from this host. `has_joined` is
    true if the `cluster` commands manage the members.
    """
    yield from find_local_faults(cluster)
    if not cluster.writable:
        if cluster.state != FAILED and not cluster.is_rejoining:
            yield _unwritable_fault(cluster)
        return
    unreachable = [member.address for member in cluster.members if not member.reachable]
    silent = [address for address in unreachable if address in listening]
    if silent:
        firewall = describe_opening_ports()
        yield Fault(
            Health.DEGRADED,
            f"this member receives no messages from {', '.join(silent)}, although it can connect there",
            (
                f"check that the firewall of this host accepts connections to {_local_address(cluster)}. To "
                "see the closed ports and the state of each member, run: vswitchctl cluster status"
                + (f". {firewall}" if firewall else "")
            ),
            code=MEMBER_UNREACHABLE,
            members=tuple(silent),
        )
    missing = [address for address in unreachable if address not in listening]
    if missing:
        survivable_failures = (len(cluster.members) - 1) // 2
        spare = survivable_failures - len(unreachable)
        tolerance = (
            f"If more than {spare} of the remaining members fail, the database cluster stops accepting writes"
            if spare
            else "The database will refuse writes if one more member fails"
        )
        removal = (
            "vswitchctl cluster remove HOST" if has_joined else f"vswitchctl db leave --member {missing[0]}"
        )
        yield Fault(
            Health.DEGRADED,
            (
                f"the database cluster cannot reach {len(missing)} of its {len(cluster.members)} "
                f"members ({', '.join(missing)}). {tolerance}"
            ),
            (
                "run 'vswitchctl cluster status' to see whether a port of this host or of the other host is "
                "closed. To start a stopped database server, run 'sudo vswitchctl up' on its host. If the "
                f"host is permanently lost, run: {removal}"
            ),
            code=MEMBER_UNREACHABLE,
            members=tuple(missing),
        )
    if len(cluster.members) == 2 and not unreachable:
        yield Fault(
            Health.DEGRADED,
            "the cluster has only two members, so the database refuses writes if either member fails",
            "to add a third member, run 'vswitchctl cluster invite NAME --eligible'. In a cluster that was "
            "formed with 'db init', run on another host: vswitchctl db join "
            f"ADDRESS {_local_address(cluster)}",
            code="too-few-members",
        )
    for member in cluster.members:
        if member.reachable and member.behind > MAX_LAG_ENTRIES:
            yield Fault(
                Health.DEGRADED,
                f"database member {member.address} is {member.behind} log entries behind the leader",
                (
                    "check the disk load and the network load of the member's host, and run 'vswitchctl "
                    "doctor' on that host"
                ),
                concern=concerning("lag", member.address, extent=member.behind, margin=member.behind / 10),
            )


def _unwritable_fault(cluster: ClusterView) -> Fault:
    if cluster.kind == "remote":
        return Fault(
            Health.DOWN,
            (
                f"the database at {cluster.remote} does not accept writes, because a majority of the "
                "cluster members is not available"
            ),
            "run 'vswitchctl db status' on a host that is a member of the cluster",
        )
    missing = [member.address for member in cluster.members if not member.reachable]
    if cluster.state in TRANSITION_STATES:
        return Fault(
            Health.DOWN,
            (
                "the database does not accept writes while this host's cluster member is in the state "
                f"'{cluster.state}'"
            ),
            "wait until this host has finished joining or leaving the database cluster",
        )
    return Fault(
        Health.DOWN,
        (
            "the database does not accept writes, because this member cannot reach a majority of the "
            f"cluster (unreachable members: {', '.join(missing) or 'none'})"
        ),
        (
            "start the unreachable members with 'sudo vswitchctl up' on their hosts, or repair the "
            "network. A member whose database is damaged counts as unreachable, as 'vswitchctl db status' on "
            "its host says. If the members have new addresses, use 'vswitchctl cluster set-address'. If they "
            "are permanently lost, run 'vswitchctl db init --recover "
            f"{_local_address(cluster)}'. Do not use --recover if the members "
            "can return, because you would get two "
            "separate clusters"
        ),
    )


def _local_address(cluster: ClusterView) -> str:
    return next((member.address for member in cluster.members if member.here), "ADDRESS")
