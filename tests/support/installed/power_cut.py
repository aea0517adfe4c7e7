"""The steps of the site test that cut the power of all hosts. Both VMs run on hv1 before and after."""

import time

from tests.support.installed.site import (
    DATABASE_ADDRESS,
    FLOATING_IP,
    INTERNET_SERVER,
    NAT_ADDRESS,
    Site,
    assert_only_echo_is_allowed,
    source_address,
)
from tests.support.waiting import until
from vswitchctl.hosts.recovery.saved_intent import SAVE_INTERVAL


def start_one_host_after_a_power_cut(site: Site) -> None:
    """The database has no quorum. The VMs get their leases, and reach each other and the LAN."""
    time.sleep(4 * SAVE_INTERVAL)  # No command shows when a host has saved the latest migration.
    site.on_each_hypervisor(lambda host: host.power_off())
    site.hv1.boot()
    site.hv1.wait_for_service()
    site.hv1.run("virsh start web1")
    until(lambda: "web2" in site.hv1.run("virsh list --name"), "libvirt has started web2")
    for vm, address in site.leases.items():
        vm.attach_console(site.hv1)
        assert vm.request_lease() == address
    assert site.web2.run(f"wget -q -O - http://{site.leases[site.web1]}/").strip() == "web1"
    assert source_address(site.web1, site.outside, INTERNET_SERVER, 8000) == FLOATING_IP
    assert source_address(site.web2, site.outside, INTERNET_SERVER, 8000) == NAT_ADDRESS
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)
    assert not site.hv1.succeeds("vswitchctl db status")
    assert any("ACLs may be out of date" in problem["reason"] for problem in site.problems())


def start_the_other_hosts(site: Site) -> None:
    """hv1 catches up without a restart of its daemon."""
    for host in (site.hv2, site.hv3):
        host.boot()
        host.wait_for_service()
    site.wait_for_problems()
    for vm, address in site.leases.items():
        assert source_address(vm, site.database, DATABASE_ADDRESS, 5432) == address
