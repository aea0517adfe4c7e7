"""The plans for hosts and VLANs name what real traffic suffers. `tests/support/routine` is the judge."""

from dataclasses import replace

import pytest

from tests.support.routine import layout
from tests.support.routine.changes import body_of, change, plan, try_and_let_expire
from tests.support.routine.layout import GUEST, SPARE_HOST, TOPOLOGY, Layout
from tests.support.routine.site import Site, running_site
from tests.support.soak.journal import Journal
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

pytestmark = [pytest.mark.alone, pytest.mark.timeout(scaled(300))]

WITHOUT_SPARE_HOST = Layout(has_spare_host=False)


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    with running_site(tmp_path_factory.mktemp("interruptions"), Journal(seed=1)) as running:
        yield running


def change_hosts(site: Site, after: Layout) -> int:
    """Require that a change only moves the announced gateways, and return their number."""
    before = site.layout
    expected = site.active_gateways()
    announcement = change(site, after)
    assert {entry["kind"] for entry in announcement.interruptions} <= {"gateway-moves", "mac-changes"}
    moves = [entry for entry in announcement.interruptions if entry["kind"] == "gateway-moves"]
    for move in moves:
        expected ^= {(move["entity"], host) for host in move["hosts"]}
    until(lambda: site.active_gateways() == expected, f"the gateways are {sorted(expected)}", scaled(40))
    site.judge_streams(announcement, before)
    return len(moves)


def test_a_plan_knows_the_host_of_a_vm_right_after_its_migration(site):
    assert site.guest.host == SPARE_HOST
    site.migrate_guest("hv1")
    assert change_hosts(site, WITHOUT_SPARE_HOST) > 0
    assert change_hosts(site, Layout()) > 0
    site.migrate_guest(SPARE_HOST)
    messages = [entry["message"] for entry in plan(site, WITHOUT_SPARE_HOST)]
    assert f"unplugs {GUEST} from network 'pool'" in messages
    assert f"cuts 1 open connection from front to {GUEST}:7" in messages


def test_a_plan_for_a_missing_vlan_names_exactly_the_connections_that_cross_it(site):
    trial = replace(site.layout, vlans=layout.VLANS | {"db": layout.MISTYPED_VLAN})
    messages = [entry["message"] for entry in plan(site, trial)]
    assert "across VLAN 131" in messages[0] and "--confirm" in messages[0]
    assert "may cut 1 open connection from front to store:5001" in messages
    site.judge_streams(try_and_let_expire(site, trial), trial)
    site.open_streams()


def test_a_stopped_vm_has_no_connections_to_cut(site):
    def routes_to_guest():
        reply = body_of(site.any_host().request("POST", f"/topologies/{TOPOLOGY}:plan-destroy"))
        return [entry["route"] for entry in reply["interruptions"] if f"to {GUEST}:" in entry["route"]]

    assert routes_to_guest()
    site.guest.stop()
    until(lambda: not routes_to_guest(), "the connections of the VM are left out")
