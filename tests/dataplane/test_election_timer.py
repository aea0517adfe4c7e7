"""The election timer of a running cluster follows the size of its database, or the setting."""

import time

import pytest

from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.waiting import until
from vswitchctl.cluster.database.election_timer import CELLS_PER_SECOND
from vswitchctl.cluster.database.members import Cluster
from vswitchctl.cluster.database.own_member import LocalMemberMonitor
from vswitchctl.drivers.processes.database_copy import DATABASE, read_schema, transact


def settle(members: list[Host], expected_ms: int, **settings: int) -> None:
    """Run the check of each member's daemon until all servers have this timer, and check that it stays."""
    monitors = [LocalMemberMonitor(Cluster(host.settings.model_copy(update=settings))) for host in members]

    def has_the_timer() -> bool:
        for monitor in monitors:
            monitor.look()
        return all(host.db.raft_status().election_timer_ms == expected_ms for host in members)

    until(has_the_timer, f"the timer is {expected_ms} ms")
    assert has_the_timer() and has_the_timer()


@pytest.mark.ci
def test_the_timer_grows_with_the_database_and_shrinks_only_by_the_setting() -> None:
    with hosts(3) as members:
        unite(*members)
        settle(members, 1000)

        remote = members[0].remote
        columns = len(read_schema(remote, DATABASE)["tables"]["Topology"]["columns"]) + 2  # _uuid, _version
        rows = (
            {"name": f"t{n}", "generation": 1, "revision": 1}
            for n in range(int(2.5 * CELLS_PER_SECOND / columns))
        )
        transact(remote, DATABASE, [{"op": "insert", "table": "Topology", "row": row} for row in rows])
        settle(members, 3000)
        transact(remote, DATABASE, [{"op": "delete", "table": "Topology", "where": []}])
        settle(members, 3000)
        settle(members, 1000, election_timer=1)


def test_a_leader_may_stall_for_less_than_the_configured_timer() -> None:
    with hosts(3) as members:
        unite(*members)
        settle(members, 20_000, election_timer=20)
        leader = next(host for host in members if host.db.raft_status().role == "leader")
        term = leader.db.raft_status().term
        leader.freeze()
        time.sleep(3)
        leader.thaw()
        assert [host.db.raft_status().term for host in members] == [term] * 3
