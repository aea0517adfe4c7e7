"""A listed NIC has a warning, which can be accepted, only if it has no other remark."""

import pytest

from tests.support.samples import many_vms
from tests.support.samples.observed_nics import domain, netlink, nic, ovs
from vswitchctl.compiler.vm_nic_facts import vm_facts
from vswitchctl.compiler.wiring import compile_wiring
from vswitchctl.diagnostics.inventory.views import Statuses
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.resources import Facts, Owner, TapSpec
from vswitchctl.reconcile.passes import Pass, outcomes
from vswitchctl.topology.graph.mtu import find_mtu_problems
from vswitchctl.vms.inventory import _VmSnapshot


def listed_nic(stored, compiled, listed):
    """Return the view of the VM `listed`, after a pass that has seen it as `compiled`."""
    kernel = netlink({"vnet0": ""}, {"vnet0": TapSpec(Owner("t", "links/vm0"))} if compiled.active else {})
    host = min(stored.topology.hosts)
    facts = Facts(host=host, vms=vm_facts(ObservedDomains((compiled,)), kernel, ovs()))
    remarks = compile_wiring(stored.topology, facts, stored.home).remarks
    intent = {stored.topology.name: stored}
    states = Statuses(Pass(outcomes=outcomes(intent, {}, {}, {}, remarks)))
    (view,) = _VmSnapshot(ObservedDomains((listed,)), kernel, ovs(), intent).vm(listed, states, {}).nics
    return view


@pytest.mark.parametrize("has_other_remark", [False, True])
def test_the_mtu_is_a_warning_only_without_another_remark(has_other_remark):
    stored = many_vms.stored("overlay", 2)
    warning = next(find_mtu_problems(stored.topology, lambda _: 9000))
    vm = domain(nic(mac=many_vms.mac(0), mtu=9000, outbound=8 * has_other_remark), name="vm0")
    view = listed_nic(stored, vm, vm)
    text = f"{warning.message}; {warning.remedy}"
    if has_other_remark:
        assert text in view.reason
        assert view.warning is None
    else:
        assert view.reason == text
        assert (view.warning.code, view.warning.message) == ("vm-mtu-too-large", warning.message)


def test_the_code_belongs_to_the_reason_even_if_the_vm_has_changed_since():
    stopped = domain(nic(mac=many_vms.mac(0), device=""), name="vm0", state="shut off", active=False)
    running = domain(nic(mac=many_vms.mac(0)), name="vm0")
    assert listed_nic(many_vms.stored("overlay", 2), stopped, running).code == "no-tap"
