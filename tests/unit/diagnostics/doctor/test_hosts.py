"""What only shows where hosts are compared: they follow two databases, or their clocks disagree."""

import pytest

from tests.support.releases import PREVIOUS_RELEASE
from vswitchctl.diagnostics.doctor.hosts import (
    compare_hosts,
    describe_split_brain,
    group_hosts_by_cluster,
    problem_texts,
)
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.views.common import Status
from vswitchctl.model.views.inventory import HostView

ONE, OTHER = "1234abcd-0000-4000-8000-000000000001", "ee10abcd-0000-4000-8000-000000000002"


def host(number: int, database: str = ONE, time: float | None = 1000.0) -> HostView:
    return HostView(
        name=f"hv{number}",
        status=Status.IN_SYNC,
        address=f"192.0.2.{number}:6644",
        database=database,
        time=time,
    )


def found(*hosts: HostView) -> list[str]:
    """Of answers that took from 999 to 1002 s by this host's clock."""
    said = list(compare_hosts(hosts, (), 999.0, 1002.0))
    assert all(one.remedy for one in said)
    return [one.found for one in said]


def test_hosts_of_one_database_with_good_clocks_are_no_finding() -> None:
    assert found(host(1), host(2, time=997.0), host(3, time=1006.0), host(4, "ssl:192.0.2.1:6641")) == []
    assert found(host(1, ""), host(2, "", None)) == [], "files of their own, and a host that is silent"


def test_two_databases_are_named_with_the_hosts_that_follow_each() -> None:
    """hv4 has no member: it asks the server of hv2."""
    hosts = (
        host(1),
        host(2, OTHER),
        host(3, OTHER),
        host(4, "ssl:192.0.2.2:6641"),
        host(5, "ssl:192.0.2.9:6641"),
    )
    (said,) = found(*hosts)
    assert "cluster 1234 (hv1), cluster ee10 (hv2, hv3, hv4)" in said


def test_problems_that_only_another_host_knows_are_named_with_it() -> None:
    damaged = [host(number).model_copy(update={"problems": ("member x has failed",)}) for number in (1, 3)]
    (said,) = problem_texts([*damaged, host(2)], "hv1")
    assert said.startswith("host hv3: member x has failed; ") and said.endswith(
        "run 'vswitchctl doctor' on that host"
    )


def test_servers_are_found_by_ipv6_addresses_too() -> None:
    followed = {
        "hv1": (ONE, "[2001:db8::1]:6644"),
        "hv2": (OTHER, "[2001:db8::2]:6644"),
        "hv4": ("ssl:[2001:db8::2]:6641", ""),
    }
    assert group_hosts_by_cluster(followed) == {ONE: ("hv1",), OTHER: ("hv2", "hv4")}
    assert describe_split_brain({"hv1": followed["hv1"]}) == ""


@pytest.mark.parametrize(
    ("off", "said"),
    [
        (3600.0, "3598 seconds ahead of the clock of hv1, hv2"),
        (-60.0, "59 seconds behind the clock of hv1, hv2"),
    ],
)
def test_the_host_whose_clock_is_off_is_named(off: float, said: str) -> None:
    assert found(host(1), host(2), host(3, time=1000 + off)) == [f"the clock of host hv3 is {said}"]
    assert found(host(1, time=1000 - off), host(2, time=1000 - off), host(3))[0].startswith(
        "the clock of host hv3"
    )


def test_a_registered_host_that_is_too_old_is_named_without_a_reply() -> None:
    releases = {"hv1": "0.10.0", "hv2": PREVIOUS_RELEASE.version, "hv3": ""}
    registered = [StoredHost(name, version, "") for name, version in releases.items()]
    (finding,) = compare_hosts((), registered, 0.0, 0.0)
    assert finding.level == "error" and finding.found.startswith(
        "host hv1 runs release 0.10.0, which is too old"
    )
