"""The work to list one VM does not depend on the number of other VMs."""

from tests.support.call_counts import calls
from tests.support.samples import many_vms
from tests.support.samples.observed_nics import domain, netlink, nic, ovs
from vswitchctl.diagnostics.inventory.views import Statuses
from vswitchctl.model.state.domains import ObservedDomains
from vswitchctl.model.state.resources import OvsPortSpec, Owner, PortKey
from vswitchctl.reconcile.passes import Pass
from vswitchctl.vms.inventory import _VmSnapshot


def calls_for_the_last_of(count: int) -> int:
    last = count - 1
    vm = domain(nic(mac=many_vms.mac(last), device=f"vnet{last}"), name=f"vm{last}")
    ports = {PortKey("br0", f"vnet{n}"): OvsPortSpec(Owner("t", f"links/{n}")) for n in range(count)}
    intent = {"t": many_vms.stored("overlay", count)}
    snapshot = _VmSnapshot(ObservedDomains((vm,)), netlink({f"vnet{last}": ""}), ovs(ports), intent)
    states = Statuses(Pass())
    assert [view.bridge for view in snapshot.vm(vm, states, {}).nics] == ["br0"]
    return calls(lambda: snapshot.vm(vm, states, {}))


def test_listing_a_vm_costs_the_same_among_ten_times_as_many() -> None:
    assert calls_for_the_last_of(50) == calls_for_the_last_of(5)
