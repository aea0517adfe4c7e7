"""Check the availability, schema version and file size of the configuration database."""

from collections.abc import Iterator
from functools import partial

from vswitchctl.cluster.database.faults import faults, find_local_faults
from vswitchctl.model.concerns import concerning
from vswitchctl.model.document.releases import parse_version
from vswitchctl.model.faults import Fault
from vswitchctl.model.state.host_facts import DatabaseFacts, HostFacts
from vswitchctl.model.views.health import Health

LARGE_DATABASE_BYTES = 512 * 2**20
"""`vswitchctl doctor` warns if the database file exceeds this size in bytes.

For comparison, 10,000 endpoints need only 3 MiB, because ovsdb-server(1) compacts the file.
"""

_fault = partial(Fault, area="database")


def find_faults(facts: HostFacts) -> Iterator[Fault]:
    database = facts.database
    if database.unknown:  # This is the error if the database could not be read.
        yield _fault(
            check="intent database",
            severity=Health.DOWN,
            reason=database.unknown,
            remedy=database.remedy or "start the intent database: sudo vswitchctl up",
        )
    else:
        yield from _check_readable_database(database)
    for file in facts.files:
        if file.kind == "database" and file.size > LARGE_DATABASE_BYTES:
            yield _fault(
                check="size",
                severity=Health.DEGRADED,
                reason=f"the database file {file.path} has grown to {file.size // 2**20} MiB",
                remedy="compact the database: ovs-appctl -t SOCKET ovsdb-server/compact",
                concern=concerning("file", extent=file.size, margin=file.size / 10),
            )


def _check_readable_database(database: DatabaseFacts) -> Iterator[Fault]:
    """Report the faults of the cluster. Check the schema too, unless the cluster has an error."""
    cluster = database.cluster
    all_faults = () if cluster is None else tuple(faults(cluster, database.listening, database.has_joined))
    shown_faults = all_faults
    if cluster and database.lost_address:
        # This host no longer has its cluster address, so the other members would wrongly appear faulty.
        shown_faults = tuple(find_local_faults(cluster))
    for fault in shown_faults:
        yield fault._replace(area="database", check="cluster")
    if not any(fault.severity is Health.DOWN for fault in all_faults):
        yield _check_schema(database)


def _check_schema(database: DatabaseFacts) -> Fault:
    check = "intent database"
    served = database.served
    wanted = database.wanted
    if served == wanted:
        return _fault(
            check=check,
            severity=Health.OK,
            reason=f"the database replies at {database.remote} (schema {served})",
        )
    if parse_version(served or "0") > parse_version(wanted):  # A missing version counts as the oldest.
        remedy = "upgrade this host to the version of vswitchctl that converted the database"
    elif database.cluster is not None and database.cluster.kind == "remote":
        remedy = (
            "upgrade the running database on a host that is a member of the cluster: sudo vswitchctl db "
            "upgrade"
        )
    else:
        remedy = "upgrade the running database: sudo vswitchctl db upgrade"
    major_version_differs = served.partition(".")[0] != wanted.partition(".")[0]
    return _fault(
        check=check,
        severity=Health.DOWN if major_version_differs else Health.DEGRADED,
        reason=f"the database has schema {served}, but this version of vswitchctl uses schema {wanted}",
        remedy=remedy,
        concern=concerning("schema", served, wanted),
    )
