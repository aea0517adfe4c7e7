"""A restore reports an address as lost only if its former holder may still exist."""

from types import SimpleNamespace

import pytest

from vswitchctl.intent.joined_nics.reserved_nics import AddressedNic, plan_addresses


def only_nic(mac: str, vm: str, host: str) -> SimpleNamespace:
    nic = AddressedNic("shop", "web", mac, ("10.1.0.11/24",), vm, uuid=mac, host=host)
    return SimpleNamespace(joined=[nic], reserved=[])


@pytest.mark.parametrize(("vm", "host", "lost"), [("web1", "hv1", 0), ("web2", "hv1", 1), ("web1", "hv2", 1)])
def test_a_vm_that_was_created_again_takes_the_address_from_nobody(vm: str, host: str, lost: int) -> None:
    backup = only_nic("52:54:00:00:00:01", "web1", "hv1")
    plan = plan_addresses(backup, only_nic("52:54:00:00:00:02", vm, host), {"shop"})
    assert len(plan.lost) == lost
    assert not plan.renumbered and not plan.reserved
