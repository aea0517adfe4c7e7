"""A guest moves by libvirt's own hand, and its network with it."""

import pytest

from tests.support.migration.guests import GuestLab
from tests.support.migration.records import recorded
from tests.support.waiting import until
from vswitchctl.model.views.migrations import MigrationView, Outcome, Step


def steps(migration: MigrationView) -> set[Step]:
    return {one.step for one in migration.steps}


@pytest.fixture
def lasting_ping(hosts: GuestLab):
    """Keep one connection open. That of a single ping expires after 30 s, which a slow migration exceeds."""
    with hosts.pinging("db"):
        yield


@pytest.mark.both_datapaths
@pytest.mark.usefixtures("lasting_ping")
def test_it_goes_and_comes_back_and_every_host_tells_of_it(hosts: GuestLab) -> None:
    until(lambda: hosts.pinged("db"), "the guest answers")
    hosts.migrate("db", "hv1", "hv2")
    until(lambda: hosts.pinged("db"), "it answers from hv2")
    # Had it come back before, nothing would have been cleared that hv1 could tell of.
    until(lambda: Step.SOURCE_CLEARED in steps(recorded(hosts)[0]), "hv1 told")
    address = hosts.management("hv1")
    said = hosts.run(
        *("hv2", "vswitchctl", "migrate", "db", "--to", "hv1"),
        *("--uri", f"qemu+tcp://{address}/system", "--transfer", f"tcp://{address}"),
    )
    until(lambda: hosts.pinged("db"), "it answers from hv1 again")
    until(lambda: all(Step.SOURCE_CLEARED in steps(one) for one in recorded(hosts)[:2]), "both hosts told")
    back, there, *_ = recorded(hosts)
    for one, way in ((there, ("hv1", "hv2")), (back, ("hv2", "hv1"))):
        assert (one.from_host, one.to_host, one.outcome) == (*way, Outcome.FINISHED)
        assert one.connections and one.flows and one.paused_ms
        assert steps(one) >= set(Step) - {Step.CONNECTIONS_RENEWED}
    assert f"(VM downtime: {back.paused_ms} ms)\n{back.connections} connection" in said
