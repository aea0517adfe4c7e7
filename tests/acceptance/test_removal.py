"""The package can be removed and purged in every state of a host, and it refuses a harmful downgrade."""

import json
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.support.installed.checkout import native_release
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.packages import prepared_package
from tests.support.installed.rack import MANAGEMENT_NIC, Rack
from tests.support.installed.roots import PLAIN_HOST, prepared_root
from tests.support.scenarios.manual_networks import dhcp_example
from tests.support.waiting import until

pytestmark = pytest.mark.timeout(900)

STATE = "/var/lib/vswitchctl"
SETTINGS = "/etc/vswitchctl/vswitchctl.conf"
ARCHIVE = "/var/backups/vswitchctl-*.tar"
SERVER = "unix:/run/vswitchctl/intent.sock"
INSTALL = "dpkg -i /var/tmp/vswitchctl_*.deb"
PING_HOST = "ip netns exec lan ping -c 1 -w 60 192.0.2.1"

MOVE_ADDRESSES = """
from vswitchctl.daemon.cleanup import NO_SWITCH
from vswitchctl.drivers.netlink import NetlinkDriver
from vswitchctl.model.state.host_device import host_port, host_port_peer
from vswitchctl.model.state.owner import Owner
from vswitchctl.model.state.resources import ROOT, HostPortSpec, NetlinkState, OvsState, VethEnd, VethSpec
from vswitchctl.reconcile.device_diff import plan_wiring

owner, driver = Owner("named", "nodes/wan"), NetlinkDriver()
ends = (VethEnd(ROOT, name, 1500) for name in sorted([host_port("eth0"), host_port_peer("eth0")]))
desired = NetlinkState(
    veths={owner.text: VethSpec(owner, *ends)}, host_ports={"eth0": HostPortSpec(owner, host_port("eth0"))}
)
plan = plan_wiring(desired, OvsState(), driver.read(), NO_SWITCH)
assert not driver.apply(plan.netlink_up) and not driver.apply(plan.host_up)
driver.close()
"""


def boot(hosts: Hosts, name: str, rack: Rack | None = None) -> Host:
    root = prepared_root(native_release(), PLAIN_HOST, prepared_package())
    return hosts.boot(name, root, rack.plug_nics if rack else None)


def install(host: Host) -> Host:
    host.install_package(prepared_package())
    return host


def apply(host: Host) -> None:
    host.write("/root/topology.yaml", dhcp_example())
    host.run("vswitchctl apply /root/topology.yaml --yes")


def share_the_nic(host: Host) -> None:
    """Give the host a NIC that leads to the namespace `lan`, and move its address as a shared uplink does.

    The daemon moves addresses only on the kernel datapath, which this machine may lack, so the netlink driver
    is called directly. The host is then unreachable until its address returns to the NIC.
    """
    host.run("""
        ip netns add lan
        ip link add eth0 up type veth peer name eth0 netns lan
        ip address add 192.0.2.1/24 dev eth0
        ip -n lan address add 192.0.2.9/24 dev eth0
        ip -n lan link set eth0 up
    """)
    host.run(f"systemctl stop vswitchctl; /usr/lib/vswitchctl/bin/python3 -c '{MOVE_ADDRESSES}'")
    assert "192.0.2.1/24" in host.run("ip address show dev eth0-host")
    assert not host.succeeds("ip netns exec lan ping -c 1 -w 1 192.0.2.1")


def create_cluster(host: Host, address: str) -> None:
    host.run(
        f"vswitchctl pki init; vswitchctl pki issue --here --address {address}; vswitchctl db init {address}"
    )


def purge(host: Host, arguments: str = "") -> str:
    """Purge the package, check that nothing of it remains, and return the output of apt."""
    output = host.run(f"apt-get purge -y vswitchctl {arguments} 2>&1")
    assert not any(text in output for text in ("Traceback", "not deleted", "next boot")), output
    assert not host.succeeds("dpkg --status vswitchctl")
    assert host.run("dpkg --audit; find /etc /usr /var/lib /run -name '*vswitchctl*'") == "", output
    assert set(host.run("ip netns list | cut -d ' ' -f 1").split()) <= {"lan"}, output
    assert " alias " not in host.run("ip link"), output
    processes = host.run("ps -e -o args=")
    assert "vswitchctl" not in processes and "dnsmasq" not in processes, processes
    return output


def purge_with_dependencies(host: Host) -> str:
    host.run("apt-mark auto openvswitch-switch libvirt0 dnsmasq-base; apt-mark manual iproute2")
    output = purge(host, "--autoremove -o APT::AutoRemove::SuggestsImportant=false")
    assert not host.succeeds("command -v ovsdb-tool"), output
    return output


def wait_for_members(host: Host, count: int) -> None:
    """Wait until ovsdb-server lists this number of members, and check that the cluster accepts a change."""
    status = "ovs-appctl -t /run/vswitchctl/intent.ctl cluster/status $(ovsdb-tool db-name %s/intent.db)"
    until(lambda: host.run(status % STATE).count(" at ssl:") == count, f"the cluster has {count} members")
    until(lambda: host.succeeds("vswitchctl token create --role viewer"), "the cluster is writable")


def test_a_purge_together_with_the_dependencies_leaves_the_host_reachable(hosts: Hosts) -> None:
    host = install(boot(hosts, "hv1"))
    apply(host)
    share_the_nic(host)
    purge_with_dependencies(host)
    host.run(PING_HOST)
    assert "shop1" in host.run(f"tar -xOf {ARCHIVE} ./intent.db")


@pytest.mark.parametrize("state", [STATE, "/srv/state"])
def test_the_archive_of_a_purge_brings_a_single_host_back(hosts: Hosts, state: str) -> None:
    host = boot(hosts, "hv1")
    host.write(SETTINGS, f"state_dir = {state}\n")
    apply(install(host))
    host.run(f"mkdir -p {state}/backups; vswitchctl db backup {state}/backups/mine.db")
    backup = host.path(f"{state}/backups/mine.db").read_bytes()

    assert f"{state} are saved in /var/backups" in purge(host)
    assert not host.path(f"{state}/intent.db").exists()
    assert host.run(f"stat -c %a {ARCHIVE}") == "600\n"

    host.run(f"""
        rm -rf {state}
        install -d -m 700 {state}
        tar -x -C {state} -f {ARCHIVE}
        install -D -m 644 {state}/vswitchctl.conf {SETTINGS}
    """)
    install(host)
    host.run("until ip netns exec shop1 ping -c 1 -W 1 10.1.0.12; do sleep 0.5; done")
    assert host.path(f"{state}/backups/mine.db").read_bytes() == backup


def test_a_purge_keeps_the_data_that_it_cannot_archive(hosts: Hosts) -> None:
    host = install(boot(hosts, "hv1"))
    apply(host)
    host.run("mount -t tmpfs -o size=4k tmpfs /var/backups")
    assert "could not be saved in /var/backups" in host.run("apt-get purge -y vswitchctl 2>&1")
    host.run(f"grep -q shop1 {STATE}/intent.db; test -e {SETTINGS}")
    assert host.run("ls /var/backups; ip netns list") == ""

    install(host)
    host.run("test -x /etc/libvirt/hooks/qemu.d/vswitchctl; vswitchctl show topologies | grep named")


@pytest.mark.parametrize("dependency", ["openvswitch-common", "libvirt0"])
def test_a_purge_succeeds_after_a_dependency_was_removed(hosts: Hosts, dependency: str) -> None:
    host = install(boot(hosts, "hv1"))
    apply(host)
    share_the_nic(host)
    host.write("/etc/vswitchctl/vswitchctl.conf", "log_level = a mistake\n")
    output = host.run("apt-get remove -y vswitchctl 2>&1")
    assert "addresses were moved from eth0 to eth0-host" in output
    host.run("ip netns exec shop1 ping -c 1 -w 60 10.1.0.12")

    host.run(f"apt-get remove -y {dependency}")
    purge(host)
    host.run(PING_HOST)
    assert host.call("ovs-vsctl list-br").stdout == ""


def test_a_removal_together_with_open_vswitch_keeps_the_addresses_and_the_data(hosts: Hosts) -> None:
    host = install(boot(hosts, "hv1"))
    apply(host)
    share_the_nic(host)
    assert "addresses back to eth0" in host.run("apt-get remove -y vswitchctl openvswitch-common 2>&1")
    host.run(f"{PING_HOST}; grep -q shop1 {STATE}/intent.db")
    purge(host)


def test_the_members_of_a_cluster_are_purged_one_after_another(hosts: Hosts) -> None:
    rack = Rack(boot(hosts, "rack"), (1,))
    members = [boot(hosts, f"hv{number}", rack) for number in (1, 2, 3)]
    with ThreadPoolExecutor() as threads:
        hv1, hv2, hv3 = threads.map(install, members)
    for number, host in enumerate(members, 1):
        host.run(f"ip address add 192.0.2.{number}/24 dev {MANAGEMENT_NIC}; ip link set {MANAGEMENT_NIC} up")
    create_cluster(hv1, "192.0.2.1")
    for host, address in ((hv2, "192.0.2.2"), (hv3, "192.0.2.3")):
        for pki in (f"{STATE}/pki", f"{STATE}/pki/database"):
            issue = f"vswitchctl pki issue {host.name} --address {address} -o /root/pki.tar"
            hv1.run(f"rm -f /root/pki.tar; VSWITCHCTL_PKI_DIR={pki} {issue}")
            host.upload(hv1.path("/root/pki.tar"), "/root/pki.tar")
            host.run(f"mkdir -m 700 -p {pki}; tar -x -C {pki} -f /root/pki.tar")
        host.run(f"vswitchctl db join {address} 192.0.2.1; vswitchctl restart")

    # While hv3 is stopped, hv2 cannot leave. Its saved data restores the majority.
    hv3.run("vswitchctl down")
    output = purge(hv2)
    assert "With 1 of 3 members running, the cluster has no majority" in output
    assert "db leave --member" in output
    hv2.run(f"mkdir -m 700 {STATE}; tar -x -C {STATE} -f {ARCHIVE}; rm {ARCHIVE}")
    install(hv2)
    wait_for_members(hv1, 3)
    hv3.run("vswitchctl up")
    wait_for_members(hv3, 3)

    ca_key = hv1.path(f"{STATE}/pki/ca.key").read_text()
    assert "has left the database cluster" in purge_with_dependencies(hv1)
    assert hv1.run(f"tar -xOf {ARCHIVE} ./pki/ca.key") == ca_key
    assert hv1.run(f"stat -c %a {ARCHIVE}") == "600\n"
    wait_for_members(hv3, 2)

    assert "has left the database cluster" in purge(hv2)
    wait_for_members(hv3, 1)

    assert "are saved in /var/backups" in purge(hv3)
    hv3.run(f"tar -tf {ARCHIVE} ./intent.db")


def test_a_cluster_member_refuses_a_package_that_cannot_read_its_database(hosts: Hosts) -> None:
    host = install(boot(hosts, "hv1"))
    create_cluster(host, "127.0.0.1")
    assert "cannot read" not in host.run(f"{INSTALL} 2>&1")
    host.wait_for_service()

    def assert_refused() -> None:
        result = host.call(INSTALL)
        assert result.returncode and "converted the database to schema 99.0.0" in result.stderr, result
        assert "install ok installed" in host.run("dpkg --status vswitchctl")

    schema = json.loads(host.run(f"ovsdb-client get-schema {SERVER}"))
    host.write("/root/newer", json.dumps({**schema, "version": "99.0.0"}))
    host.run(f"systemctl stop vswitchctl; ovsdb-client convert {SERVER} /root/newer")
    assert_refused()
    host.run("ovs-appctl -t /run/vswitchctl/intent.ctl ovsdb-server/compact; vswitchctl down")
    assert_refused()
    host.run(f"mv {STATE} /srv/state; echo 'state_dir = \"/srv/state\"' >/etc/vswitchctl/vswitchctl.conf")
    assert_refused()
