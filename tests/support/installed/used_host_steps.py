"""Steps of the site test for hosts that are already in use, with firewalls and a VM on a Linux bridge."""

from tests.support.documents import block
from tests.support.installed.hypervisors import configure_nic
from tests.support.installed.network_manager import ignore_veth_devices_except
from tests.support.installed.rack import MANAGEMENT_NIC
from tests.support.installed.site import ECHO_PORT, Site
from tests.support.installed.sockets import assert_echoes, connect
from tests.support.installed.vms import Vm
from tests.support.waiting import until

OLD_VM_ADDRESS = "192.0.2.50"
NETWORKD = "/etc/systemd/network"


def put_the_hosts_to_use(site: Site) -> None:
    """hv1 gets ufw, and hv2 gets firewalld and NetworkManager. hv3 has its address and a VM on br0."""
    filter_bridges = "sysctl -w net.bridge.bridge-nf-call-iptables=1"  # Docker does this.
    site.hv1.run(f"{filter_bridges}; ufw --force enable; systemctl enable --now systemd-resolved")

    site.hv2.run(f"""
        {filter_bridges}
        systemctl disable --now systemd-networkd.socket systemd-networkd
        ip address flush dev {MANAGEMENT_NIC}
        systemctl enable firewalld NetworkManager
        systemctl start firewalld
    """)
    ignore_veth_devices_except(site.hv2, MANAGEMENT_NIC)
    site.hv2.run(f"""
        nmcli connection add type ethernet ifname {MANAGEMENT_NIC} con-name management \\
            ipv4.method manual ipv4.addresses {site.addresses[site.hv2]}/24 ipv6.method disabled
        nmcli connection up management
    """)

    site.hv3.write(f"{NETWORKD}/br0.netdev", "[NetDev]\nName=br0\nKind=bridge\n")
    port = f"[Match]\nName={MANAGEMENT_NIC}\n[Network]\nBridge=br0\n"
    site.hv3.write(f"{NETWORKD}/{MANAGEMENT_NIC}.network", port)
    configure_nic(site.hv3, "br0", f"{site.addresses[site.hv3]}/24")
    old = Vm("old", site.hv3)
    old.create("--network bridge=br0")
    old.attach_console(site.hv3)
    old.run(f"ip address add {OLD_VM_ADDRESS}/24 dev eth0; ip link set eth0 up")
    old.close()


def open_the_firewalls(site: Site) -> None:
    """Follow docs/how-to/use-a-firewall.md."""
    site.hv1.run(block("sh", "ufw allow from"))
    site.hv2.run(block("sh", "firewall-cmd --reload"))


def adopt_the_vm_of_br0(site: Site) -> None:
    """Follow docs/how-to/adopt-running-vms.md. A connection from another machine of the LAN stays open."""
    commands = block("sh", "vswitchctl adopt br0").replace("br0", "br0 --yes")
    with connect(site.hv1.path("/proc/1/ns/net"), OLD_VM_ADDRESS, ECHO_PORT) as connection:
        site.hv3.run(f"cd /root; {commands}")
        assert "vnet" not in site.hv3.run("ip -brief link show master br0")
        assert_echoes(connection, "after the adoption")
        site.hv3.run("vswitchctl destroy br0 --yes")
        assert_echoes(connection, "after the return")
    site.hv3.run("virsh destroy old; virsh undefine old")


def reach_a_vm_from_its_host(site: Site) -> None:
    """The host port of shop.yaml carries TCP, and the host knows the names of the VMs."""
    until(
        lambda: site.leases[site.web1] in site.hv1.call("getent hosts web1.web.internal").stdout,
        "the host resolves the name of the VM",
    )
    with connect(site.hv1.path("/proc/1/ns/net"), site.leases[site.web1], ECHO_PORT) as connection:
        assert_echoes(connection, "from the host")
