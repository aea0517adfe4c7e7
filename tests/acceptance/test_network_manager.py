"""A host that shares its NIC gets its address from NetworkManager after a boot."""

import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.network_manager import NETWORK_MANAGER_HOST, ignore_veth_devices_except
from tests.support.installed.packages import prepared_package
from tests.support.installed.rack import MANAGEMENT_NIC, TRUNK_NIC, Rack
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.waiting import until
from vswitchctl.model.state.host_device import host_port, host_port_peer

ADDRESS = "192.0.2.1"

LONG_NAME = "enp129s0f0np0"
"""The host port of this NIC has a name that looks like the name of its peer."""


def device_states(host: Host) -> dict[str, str]:
    return dict(line.split(":") for line in host.run("nmcli -t -f DEVICE,STATE device").splitlines())


@pytest.mark.parametrize("nic", [MANAGEMENT_NIC, LONG_NAME])
def test_network_manager_configures_the_host_port_and_leaves_the_nic_alone(hosts: Hosts, nic: str) -> None:
    package = prepared_package()
    switch = hosts.boot("rack", prepared_root(native_release(), PLAIN_HOST, package))
    rack = Rack(switch, (101,))
    switch.run("ip address add 192.0.2.254/24 dev management")

    def plug_nics(host: Host) -> None:
        rack.plug_nics(host)
        host.run(f"ip link set {MANAGEMENT_NIC} name {nic}")

    host = hosts.boot("hv1", prepared_root(native_release(), NETWORK_MANAGER_HOST, package), plug_nics)
    host.install_package(package)
    ignore_veth_devices_except(host, nic, TRUNK_NIC)
    port, peer = host_port(nic), host_port_peer(nic)
    # The daemon leaves this record on the kernel datapath, which these hosts may lack.
    host.write(f"/var/lib/vswitchctl/shared-nics/{nic}", "lan/nodes/wan 1500\n")
    host.run(f"""
        nmcli connection add type ethernet con-name site ifname {nic} ip4 {ADDRESS}/24
        nmcli connection modify site connection.interface-name {port} ethernet.mac-address ''
    """)
    # Without the daemon, the record stays, and the boot service alone has to connect the host.
    host.run("systemctl disable vswitchctl")
    host.power_off()
    host.boot()

    until(lambda: device_states(host).get(port) == "connected", "NetworkManager has activated the profile")
    states = device_states(host)
    assert (states[nic], states[peer]) == ("unmanaged", "unmanaged")
    assert states[TRUNK_NIC] != "unmanaged"
    assert f"{ADDRESS}/24" in host.run(f"ip -brief address show dev {port}")
    assert host.run("stat -c %a /run/NetworkManager") == "755\n"
    until(lambda: switch.succeeds(f"ping -c 1 -W 1 {ADDRESS}"), "the host replies")


def test_the_udev_rule_hides_our_devices_that_look_like_nics(hosts: Hosts) -> None:
    package = prepared_package()
    host = hosts.boot("hv1", prepared_root(native_release(), NETWORK_MANAGER_HOST, package))
    host.install_package(package)
    peer = host_port_peer("eth0")
    host.run(f"ip link add {peer} type veth peer name eth0-backup")

    def is_unmanaged(device: str) -> bool:
        return "NM_UNMANAGED=1" in host.run(f"udevadm test /sys/class/net/{device} 2>/dev/null").split()

    assert is_unmanaged(peer)
    assert not is_unmanaged("eth0-backup")
