"""A host and its VMs come back after real reboots under systemd.

These hosts may have no kernel datapath. tests/kernel/test_boot.py covers what only that datapath does.
"""

from tests.support.documents import block
from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.hypervisors import QEMU_CONF, configure_nic
from tests.support.installed.packages import prepared_package
from tests.support.installed.rack import MANAGEMENT_NIC, TRUNK_NIC, Rack
from tests.support.installed.roots import HYPERVISOR, NETPLAN_HOST, PLAIN_HOST, prepared_root
from tests.support.installed.site import assert_only_echo_is_allowed
from tests.support.installed.vms import Vm, upload_image
from tests.support.waiting import until
from vswitchctl.model.state.host_device import host_port, host_port_peer

HOST, SERVER, VLAN = "192.0.2.1", "10.1.0.250", 101

TOPOLOGY = f"""
name: shop
networks:
  web:
    subnets: [10.1.0.0/24]
    range: 10.1.0.2-10.1.0.254
    libvirt: true
    dhcp: {{address: 10.1.0.254, resolvers: []}}
    portgroups: {{default: {{acls: web}}}}
nodes:
  br-a: {{kind: bridge}}
  wan: {{kind: uplink, interface: {TRUNK_NIC}, trunk: {{web: {VLAN}}}, bridge: br-a}}
acls:
  web:
    - {{direction: in, action: allow, protocol: tcp, ports: [7]}}
    - {{direction: out, action: allow, protocol: tcp, ports: [8000]}}
"""

NETPLAN_FILE = "/etc/netplan/50-cloud-init.yaml"
CLOUD_INIT = """
network:
  version: 2
  ethernets:
    eth0: {dhcp4: true, dhcp-identifier: mac, match: {macaddress: "02:aa:00:00:00:10"}, set-name: eth0}
"""
"""The file of cloud-init, with the identifier that the manual has you set before you share the NIC."""


def boot_rack_and_host(hosts: Hosts) -> tuple[Host, Rack, Host]:
    """Return the host of the switches, their rack, and a hypervisor with the package."""
    package = prepared_package()
    root = prepared_root(native_release(), HYPERVISOR, package)
    switch = hosts.boot("rack", root)
    rack = Rack(switch, (VLAN,))
    switch.run("ip address add 192.0.2.254/24 dev management")
    host = hosts.boot("hv1", root, rack.plug_nics)
    host.install_package(package)
    return switch, rack, host


def cut_power(host: Host) -> None:
    host.power_off()
    host.boot()


def count_pings(host: Host, prefix: str = "") -> int:
    """Return how many ICMP echo requests an IP stack has received."""
    return int(host.run(f"{prefix} nstat -asz IcmpInEchos").split()[2])


def test_the_host_is_reachable_in_every_state_of_the_package(hosts: Hosts) -> None:
    switch, _, host = boot_rack_and_host(hosts)
    port, peer = host_port(MANAGEMENT_NIC), host_port_peer(MANAGEMENT_NIC)

    def assert_reachable(state: str) -> None:
        until(lambda: switch.succeeds(f"ping -c 1 -W 1 {HOST}"), f"the host replies {state}")
        assert not host.succeeds("systemctl is-active vswitchctl")

    # Release 0.3.0 leaves these ports for a shared NIC, and its manual puts the address on the host port.
    host.run(f"""
        systemctl disable --now vswitchctl
        systemctl enable systemd-networkd
        ovs-vsctl add-br br-a -- set Bridge br-a datapath_type=netdev fail_mode=secure
        add_port() {{ ovs-vsctl add-port br-a $1 $2 -- set Interface $1 $2; }}
        add_port {MANAGEMENT_NIC} external_ids:vswitchctl=lan/links/br-a--wan
        add_port {peer} external_ids:vswitchctl=lan/nodes/wan
        add_port {TRUNK_NIC} external_ids:vswitchctl=lan/links/br-a--trunk
    """)
    host.write("/etc/systemd/network/host.network", f"[Match]\nName={port}\n[Network]\nAddress={HOST}/24\n")
    cut_power(host)
    assert_reachable("while the service is disabled")
    assert host.run("ovs-vsctl list-ports br-a").split() == [TRUNK_NIC]

    host.run("systemctl restart openvswitch-switch")
    assert_reachable("after a restart of Open vSwitch")

    host.run("systemctl enable vswitchctl; mv /usr/lib/vswitchctl/lib /root/lib")
    host.reboot()
    assert_reachable("while the daemon cannot start")

    host.run("""
        systemctl stop vswitchctl
        mv /root/lib /usr/lib/vswitchctl/lib
        apt remove -y vswitchctl openvswitch-switch
    """)
    host.reboot()
    assert_reachable("after the removal of vswitchctl and Open vSwitch")
    assert "ordering cycle" not in host.journal()


def test_netplan_gives_the_lease_of_a_shared_nic_to_its_host_port(hosts: Hosts) -> None:
    package = prepared_package()
    switch = hosts.boot("rack", prepared_root(native_release(), PLAIN_HOST, package))
    rack = Rack(switch, (VLAN,))
    switch.run("""
        ip address add 192.0.2.254/24 dev management
        ip address add 2001:db8::254/64 dev management nodad
        systemd-run dnsmasq --keep-in-foreground --port=0 --no-ping --interface=management \\
            --dhcp-range=192.0.2.10,192.0.2.200 --dhcp-range=2001:db8::,ra-only
    """)

    def plug_nics(host: Host) -> None:
        rack.plug_nics(host)
        host.run(f"ip link set {MANAGEMENT_NIC} name eth0 address 02:aa:00:00:00:10")

    def wait_for_addresses(device: str) -> list[str]:
        def read() -> list[str]:
            words = host.run(f"ip -brief address show dev {device} scope global").split()
            return sorted(word.partition("/")[0] for word in words if "/" in word)

        until(lambda: len(read()) == 2, f"{device} has an address of each IP version")
        return read()

    host = hosts.boot("hv1", prepared_root(native_release(), NETPLAN_HOST, package), plug_nics)
    host.install_package(package)
    # netplan selects the NIC by its permanent MAC address, which a veth device lacks.
    host.write("/etc/systemd/network/10-netplan-eth0.network.d/veth.conf", "[Match]\nPermanentMACAddress=\n")
    host.write(NETPLAN_FILE, CLOUD_INIT)
    host.run("netplan generate; systemctl restart systemd-networkd")
    addresses = wait_for_addresses("eth0")

    host.write(NETPLAN_FILE, block("yaml", f"# {NETPLAN_FILE}"))
    # The daemon leaves this record on the kernel datapath. Without the daemon, the record stays.
    host.write("/var/lib/vswitchctl/shared-nics/eth0", "lan/nodes/wan 1500\n")
    host.run("systemctl disable vswitchctl")
    cut_power(host)

    assert wait_for_addresses("eth0-host") == addresses
    for address in addresses:
        until(lambda to=address: switch.succeeds(f"ping -c 1 -W 1 {to}"), f"the host replies at {address}")
    # Once the NIC is a port of the bridge, a route through it would lead nowhere.
    assert host.run("ip -4 route show dev eth0; ip -6 route show dev eth0 proto ra") == ""


def test_a_vm_with_autostart_reaches_nothing_before_its_acls_are_in_place(hosts: Hosts) -> None:
    switch, rack, host = boot_rack_and_host(hosts)
    server = rack.add_server("server", VLAN, f"{SERVER}/24")
    configure_nic(host, MANAGEMENT_NIC, f"{HOST}/24")
    upload_image(host)
    host.write("/etc/libvirt/qemu.conf", QEMU_CONF)
    host.write("/root/shop.yaml", TOPOLOGY)
    host.run("systemctl restart libvirtd; vswitchctl apply /root/shop.yaml --yes")
    vm = Vm("web1", host)
    hosts.callback(vm.close)
    vm.create("--network network=web --autostart")
    until(lambda: "attached-mac" in host.run("ovs-vsctl list Interface"), "the VM has its port")

    def cut_power_and_wait_for_vm() -> None:
        cut_power(host)
        until(lambda: vm.name in host.run("virsh list --name"), "libvirt has started the VM")
        vm.attach_console(host)

    # libvirtd waits for the daemon, as it does if it needs storage behind a network of the daemon.
    drop_in = "/etc/systemd/system/libvirtd.service.d/storage.conf"
    wait = "until systemctl is-active -q vswitchctl; do sleep 0.2; done"
    host.write(drop_in, f"[Service]\nTimeoutStartSec=infinity\nExecStartPre=sh -c '{wait}'\n")
    cut_power_and_wait_for_vm()
    address = vm.request_lease()
    assert_only_echo_is_allowed(server, address)  # Only the daemon sets the uplink's NIC up.

    host.run(f"rm {drop_in}; systemctl mask vswitchctl")
    cut_power_and_wait_for_vm()
    assert "attached-mac" not in host.run("ovs-vsctl list Interface"), "the old port of the VM is gone"
    vm.run(f"ip link set eth0 up; ip address add {address}/24 dev eth0; ip route add default dev eth0")
    for target in (HOST, SERVER):
        vm.run(f"! arping -f -w 2 -I eth0 {target}")
        vm.run(f"(ping -q -i 0.05 -w 300 {target} >/dev/null &)")

    host.run("systemctl unmask vswitchctl; systemctl start vswitchctl")
    assert vm.request_lease() == address
    assert_only_echo_is_allowed(server, address)
    assert len(vm.run("pidof ping").split()) == 2
    assert (count_pings(host), count_pings(switch, "ip netns exec server")) == (0, 0)
