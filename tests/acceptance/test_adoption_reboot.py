"""The installed service adopts libvirt's network `default`, and both directions survive a power cut."""

from tests.support.installed.checkout import native_release
from tests.support.installed.hosts import Hosts
from tests.support.installed.hypervisors import QEMU_CONF
from tests.support.installed.packages import prepared_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.installed.vms import Vm, upload_image
from tests.support.waiting import until

CONNECT_TO_LAN = """
ip netns add lan; ip link add wan up type veth peer name eth0 netns lan
ip -n lan address add 192.0.2.1/24 dev eth0; ip -n lan link set eth0 up
ip address add 192.0.2.10/24 dev wan; ip route add default via 192.0.2.1
"""


def test_an_adopted_vm_keeps_its_address_through_power_cuts(hosts: Hosts) -> None:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), HYPERVISOR, package))
    host.install_package(package)
    upload_image(host)
    host.write("/etc/libvirt/qemu.conf", QEMU_CONF)
    host.run(f"{CONNECT_TO_LAN} systemctl restart libvirtd; virsh net-autostart default")
    host.run("virsh net-list --name | grep -q default || virsh net-start default")
    vm = Vm("web1", host)
    hosts.callback(vm.close)
    vm.create("--network network=default --autostart")
    vm.attach_console(host)
    address = vm.request_lease()
    definition = host.run("virsh net-dumpxml --inactive default")

    def assert_works_after_a_power_cut(*, is_adopted: bool) -> None:
        host.power_off()
        host.boot()
        host.run(CONNECT_TO_LAN)
        until(lambda: vm.name in host.run("virsh list --name"), "libvirt has started the VM")
        vm.attach_console(host)
        until(lambda: ("vnet" in host.run("ip link show master virbr0")) != is_adopted, "the NIC is in place")
        assert vm.request_lease() == address
        for target in ("192.168.122.1", "192.0.2.1"):
            vm.run(f"timeout 60 sh -c 'until ping -c1 -W1 {target}; do :; done'")
        assert address in host.run("virsh domifaddr web1")
        assert "web1" not in host.run("vswitchctl status")
        assert host.run("virsh net-dumpxml --inactive default") == definition

    assert " answers" in host.run("cd /root; vswitchctl adopt default --yes")
    assert "through_host: true" in host.run("cat /root/default.yaml")
    assert_works_after_a_power_cut(is_adopted=True)
    host.run("vswitchctl destroy default --yes --no-wait")
    assert_works_after_a_power_cut(is_adopted=False)
