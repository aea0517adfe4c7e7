"""Half of the members of a real database cluster are not a majority."""

import pytest

from tests.support.database.cluster_hosts import Host, hosts, unite
from tests.support.waiting import until
from vswitchctl.cluster.database.quorum import has_lost_quorum
from vswitchctl.drivers.processes.database_copy import DATABASE
from vswitchctl.hosts.maintenance.database_member import DatabaseMember

pytestmark = pytest.mark.ci


def is_needed_for_the_quorum(host: Host) -> bool:
    dependencies = DatabaseMember(host.settings).dependencies([host.settings.host])
    return any(dependency.kind == "quorum" for dependency in dependencies)


def test_maintenance_can_spare_one_of_three_members_but_not_one_of_two() -> None:
    with hosts(3) as (first, second, third):
        unite(first, second)
        assert is_needed_for_the_quorum(first)
        third.db.join(third.address, [first.address])
        until(lambda: not is_needed_for_the_quorum(first), "the other two members are a majority")


def test_one_of_two_members_has_lost_the_quorum() -> None:
    with hosts(2) as (first, second):
        unite(first, second)
        until(lambda: not has_lost_quorum(first.remote, DATABASE), "the members reach each other")
        second.kill()
        until(lambda: has_lost_quorum(first.remote, DATABASE), "the loss is noticed")
