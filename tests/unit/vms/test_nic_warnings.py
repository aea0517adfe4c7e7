"""A listed NIC has a warning, which can be accepted, only if it has no other remark."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from tests.support.samples import many_vms
from tests.support.samples.observed_nics import domain, netlink, nic, ovs
from vswitchctl.compiler.libvirt_protection import join_sentences
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.views.common import Status
from vswitchctl.topology.graph.mtu import find_mtu_problems
from vswitchctl.vms.inventory import _VmSnapshot


@pytest.mark.parametrize("other_remark", ["", "libvirt's port isolation has no effect on Open vSwitch"])
def test_the_mtu_is_a_warning_only_without_another_remark(other_remark):
    stored = many_vms.stored("overlay", 2)
    warning = next(find_mtu_problems(stored.topology, lambda _: 9000))
    reason = join_sentences((f"{warning.message}; {warning.remedy}", other_remark))
    vm = domain(nic(mac=many_vms.mac(0), mtu=9000), name="vm0")
    snapshot = _VmSnapshot(ObservedDomains((vm,)), netlink({"vnet0": ""}), ovs(), {"t": stored})
    (view,) = snapshot.vm(vm, SimpleNamespace(of=lambda _: (Status.IN_SYNC, reason)), {}).nics
    assert view.reason == reason
    if other_remark:
        assert view.warning is None
    else:
        assert (view.warning.code, view.warning.message) == ("vm-mtu-too-large", warning.message)
