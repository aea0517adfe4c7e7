"""A VM loses no packet when its host is upgraded from the previous release."""

import re

from tests.support.installed.checkout import native_release
from tests.support.installed.hypervisors import QEMU_CONF
from tests.support.installed.packages import prepared_package
from tests.support.installed.previous_release import previous_package
from tests.support.installed.roots import HYPERVISOR, prepared_root
from tests.support.installed.sockets import assert_echoes, connect
from tests.support.installed.vms import Vm, upload_image
from tests.support.waiting import until

TOPOLOGY = """
name: t
networks: {web: {subnets: 10.1.0.0/24, libvirt: true, dhcp: {resolvers: []}}}
nodes:
  br-a: {kind: bridge, datapath: netdev}
  client: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}}
"""


def test_a_vm_on_the_userspace_datapath_keeps_its_traffic(hosts):
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), HYPERVISOR, package))
    host.write("/etc/libvirt/qemu.conf", QEMU_CONF)
    upload_image(host)
    host.install_package(previous_package())
    host.write("/root/t.yaml", TOPOLOGY)
    host.run("systemctl try-restart libvirtd; vswitchctl apply /root/t.yaml --yes")
    vm = Vm("web1", host)
    hosts.callback(vm.close)
    vm.create("--network network=web")
    vm.attach_console(host)
    address = vm.request_lease()

    with connect(host.path("/run/netns/client"), address, 7) as connection:
        host.run(
            f"ip netns exec client ping -i 0.005 {address} >/root/pings 2>&1 </dev/null & echo $! >/root/pid"
        )
        host.install_package(package)
        until(lambda: host.succeeds("vswitchctl status"), "the new daemon has taken over")
        assert_echoes(connection, "after the upgrade")
        host.run("kill -TERM $(cat /root/pid)")
    answered = sorted(map(int, re.findall(r"bytes from .* icmp_seq=(\d+)", host.run("cat /root/pings"))))
    assert len(answered) > 100 and answered == list(range(1, len(answered) + 1))
    assert vm.request_lease() == address
    host.run("virsh destroy web1")
