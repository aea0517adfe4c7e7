"""A second copy of a VM does not get the VM's traffic."""

from dataclasses import replace

import pytest

from vswitchctl.model.state.migrated_vms import Arrival
from vswitchctl.vms.migration.state_machine import Guest, GuestState, desired_reports

LEAVING = Guest("site", "vm1", home="hv1", base="br1", state=GuestState.LEAVING, ported=True)


def destinations(guest):
    return [move.to for move in desired_reports("hv1", [guest]).moves]


@pytest.mark.parametrize("state", [GuestState.LEAVING, GuestState.ABSENT])
def test_a_vm_that_runs_on_two_other_hosts_is_handed_to_neither(state):
    second = Arrival("hv2", "site", "vm1", ported=True, running=True)
    third = second._replace(host="hv3")
    assert destinations(replace(LEAVING, state=state, arrivals=(third,))) == ["hv3"]
    assert destinations(replace(LEAVING, state=state, arrivals=(second, third))) == []
