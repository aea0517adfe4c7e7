"""The story of a site: an administrator follows the manual from the installation to the purge.

Each step is a function in `STEPS`, and continues where the previous step ended. To cover a new feature, add
its keys to shop.yaml and a step that checks the feature with real packets.

No step may print a warning that `EXPECTED_WARNINGS` lacks, and the everyday commands must be silent after it.

To try single steps after the shortest setup, name them in the environment: SITE_STEPS="resolve_names ...".
"""

import json
import os
import socket
import time
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from tests.support.documents import block
from tests.support.installed.assertion_steps import state_what_must_never_happen
from tests.support.installed.audit_steps import derive_a_rule_in_audit_mode
from tests.support.installed.bgp_steps import announce_routes_with_bgp
from tests.support.installed.capture_steps import capture_the_packets_of_a_vm
from tests.support.installed.checkout import RELEASES
from tests.support.installed.checks_steps import balance_connections
from tests.support.installed.cluster_steps import form_the_cluster, replace_the_first_host
from tests.support.installed.host import Host
from tests.support.installed.hosts import Hosts
from tests.support.installed.maintenance_steps import (
    reboot_each_host_in_turn,
    shut_down_the_nat_host_without_the_mode,
)
from tests.support.installed.mirror_steps import mirror_to_a_sensor
from tests.support.installed.power_cut import start_one_host_after_a_power_cut, start_the_other_hosts
from tests.support.installed.rack import MANAGEMENT_NIC, TRUNK_NIC
from tests.support.installed.restore_steps import restore_the_site_after_a_total_loss
from tests.support.installed.sflow_steps import export_sflow_samples
from tests.support.installed.silence import accept_the_clock, run_the_everyday_commands, unexpected_warnings
from tests.support.installed.site import (
    BLOCKED_TIMEOUT,
    DATABASE_ADDRESS,
    ECHO_PORT,
    FLOATING_IP,
    FORWARDED_PORT,
    HTTP_PORT,
    INTERNET_SERVER,
    NAT_ADDRESS,
    VLANS,
    WAN_GATEWAY,
    Site,
    assert_only_echo_is_allowed,
    connect_from_vm,
    fetch_vm_name,
    source_address,
)
from tests.support.installed.sockets import assert_echoes, connect, open_socket
from tests.support.installed.used_host_steps import (
    adopt_the_vm_of_br0,
    open_the_firewalls,
    put_the_hosts_to_use,
    reach_a_vm_from_its_host,
)
from tests.support.installed.web_ui_steps import load_the_web_ui
from tests.support.soak.markers import for_soak
from tests.support.traffic.host_stack import commands_for_a_vm, listening, macs_of
from tests.support.waiting import until


def install_the_package(site: Site) -> None:
    """Follow docs/how-to/install.md, and turn on the helper that TFTP needs on the userspace datapath."""
    site.on_each_hypervisor(lambda host: host.install_package(site.package))
    turn_on = "echo 'ftp_helpers = on' >>/etc/vswitchctl/vswitchctl.conf && vswitchctl restart"
    site.on_each_hypervisor(lambda host: host.run(f"mkdir -p /etc/vswitchctl && {turn_on}"))


def let_libvirt_listen(site: Site) -> None:
    """Run the commands of docs/how-to/migrate-a-vm.md."""
    commands = block("sh", "systemctl stop libvirtd")
    site.on_each_hypervisor(lambda host: host.run(commands))

    def doctor(host: Host) -> str:
        return host.call("vswitchctl doctor --json").stdout

    # A daemon needs up to 5 seconds to notice that libvirtd is back, and plugs no NIC until then.
    until(
        lambda: all("does not reply" not in doctor(host) for host in site.hypervisors),
        "the daemons have connected to libvirt again",
    )


def write_a_first_file(site: Site) -> None:
    """Follow docs/how-to/start-a-file.md. The file is not applied, because the site has a file of its own."""
    site.hv1.run(f"vswitchctl init /root/first.yaml --template trunk --interface {TRUNK_NIC}")
    site.hv1.run("vswitchctl validate --strict /root/first.yaml")
    assert "hosts: [hv1, hv2, hv3]" in site.hv1.run("cat /root/first.yaml")


def apply_the_file(site: Site) -> None:
    """Nothing but vswitchctl sets the trunk's device up, now and after a reboot."""
    site.hv2.upload(Path(__file__).with_name("shop.yaml"), "/root/shop.yaml")
    site.hv2.run("vswitchctl apply /root/shop.yaml --yes")
    until(lambda: site.rack.gets_arp_reply("outside", WAN_GATEWAY), "the gateway replies on its VLAN")
    until(lambda: site.rack.gets_arp_reply("outside", NAT_ADDRESS), "a host replies for the NAT address")


def create_two_vms(site: Site) -> None:
    """Follow docs/how-to/connect-a-vm.md. Both VMs get their address by DHCP."""
    site.web1.create("--network network=web")
    site.web2.create("--network network=web --autostart")
    for vm in (site.web1, site.web2):
        vm.attach_console(site.hv1)
        site.leases[vm] = vm.request_lease()
        assert site.leases[vm].startswith("10.1.0.")
    assert site.leases[site.web1] != site.leases[site.web2]


def read_the_leases(site: Site) -> None:
    """A VM gets the lease time of the file, and libvirt knows the VM's address."""
    assert "lease time 7200" in site.web1.run("udhcpc -i eth0 -n -q -t 60 -T 1 -s /bin/true")
    address = f" {site.leases[site.web1]}/"
    until(lambda: address in site.hv1.run("virsh domifaddr web1"), "libvirt knows the address of web1")


def resolve_names(site: Site) -> None:
    """The VMs resolve the database's name. The database, on another host, resolves the names of the VMs."""
    for vm in (site.web1, site.web2):
        assert f"Address: {DATABASE_ADDRESS}" in vm.run("nslookup -timeout=60 pg.db.internal").splitlines()
    until(lambda: site.resolve("web1.web.internal") == [site.leases[site.web1]], "hv3 resolves web1")
    until(lambda: site.resolve("web2.web.internal") == [site.leases[site.web2]], "hv3 resolves web2")


def route_over_the_trunk(site: Site) -> None:
    """The database is on another host and in another network. The hosts have no tunnel between them."""
    for vm, address in site.leases.items():
        assert source_address(vm, site.database, DATABASE_ADDRESS, 5432) == address
        assert fetch_vm_name(site.database, address) == vm.name


def reach_the_outside(site: Site) -> None:
    assert source_address(site.web1, site.outside, INTERNET_SERVER, 8000) == FLOATING_IP
    assert source_address(site.web2, site.outside, INTERNET_SERVER, 8000) == NAT_ADDRESS


def reach_a_neighbour_on_the_outside_lan(site: Site) -> None:
    """The site's router does not forward packets, so they must reach the neighbour directly."""
    desk = site.rack.add_server("desk", VLANS["wan"], "198.51.100.50/24")
    assert source_address(site.web2, desk, "198.51.100.50", 8000) == NAT_ADDRESS
    assert source_address(site.web1, desk, "198.51.100.50", 8000) == FLOATING_IP


def fetch_a_file_by_tftp(site: Site) -> None:
    """The server sends the file from a new port (RFC 1350), through source NAT and the VM's ACL."""
    with (
        open_socket(site.outside, socket.SOCK_DGRAM) as listener,
        open_socket(site.outside, socket.SOCK_DGRAM) as transfer,
    ):
        listener.bind((INTERNET_SERVER, 69))
        transfer.bind((INTERNET_SERVER, 0))
        site.web2.run(f"(tftp -g -r boot -l /dev/null {INTERNET_SERVER} >/dev/null 2>&1 &)")
        _, client = listener.recvfrom(100)
        transfer.sendto(b"\0\3\0\1the only block", client)
        assert transfer.recv(100) == b"\0\4\0\1", "the VM acknowledges the block"


def reach_the_vm_from_outside(site: Site) -> None:
    """The ACL opens the web server to the database's network, and only the echo service to the outside."""
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)
    with connect(site.outside, NAT_ADDRESS, FORWARDED_PORT) as connection:
        assert_echoes(connection, "the port forward leads to web2")


def reach_a_vm_of_the_port_group(site: Site) -> None:
    """Only the rules that name the port group admit this connection."""
    assert site.web2.run(f"wget -q -O - http://{site.leases[site.web1]}/").strip() == "web1"


def list_the_objects(site: Site) -> None:
    """Follow docs/how-to/use-the-command-line.md, on a host that has no VM."""
    addresses = site.hv3.run("vswitchctl show addresses web")
    for vm, address in site.leases.items():
        assert any(vm.name in line and address in line for line in addresses.splitlines()), addresses
    assert FLOATING_IP in site.hv3.run("vswitchctl nat list -o json")
    site.hv2.run("vswitchctl verify /root/shop.yaml")


def assert_the_database_is_cut_off(site: Site) -> None:
    with pytest.raises(OSError):
        connect(site.database, site.leases[site.web1], HTTP_PORT, BLOCKED_TIMEOUT).close()
    assert site.hv1.call("vswitchctl trace web1 pg --tcp 5432").returncode == 2


def find_a_pulled_cable(site: Site) -> None:
    """Follow docs/how-to/troubleshoot.md."""
    site.wait_for_problems()
    site.hv1.run("vswitchctl trace web1 pg --tcp 5432")
    site.rack.set_carrier(site.hv3, False)
    (problem,) = site.wait_for_problems("uplink")
    assert problem["hosts"] == ["hv3"] and TRUNK_NIC in problem["reason"]
    assert_the_database_is_cut_off(site)
    site.rack.set_carrier(site.hv3, True)
    site.wait_for_problems()
    route_over_the_trunk(site)


def find_a_missing_vlan(site: Site) -> None:
    site.rack.set_vlans(site.hv3, (VLANS["web"], VLANS["wan"]))
    (problem,) = site.wait_for_problems("vlan")
    assert str(VLANS["db"]) in problem["reason"]
    assert_the_database_is_cut_off(site)
    site.rack.set_vlans(site.hv3, VLANS.values())
    site.wait_for_problems()
    route_over_the_trunk(site)


def stay_away_from_the_host(site: Site) -> None:
    """A VM does not reach its host, even if the VM starts while the service is stopped."""
    site.hv1.run("systemctl stop vswitchctl; virsh destroy web2; virsh start web2")
    site.web2.attach_console(site.hv1)
    site.web2.run("ip link set eth0 up; ip address add 10.1.0.77/24 dev eth0")
    commands = commands_for_a_vm(macs_of(site.hv1.run("ip -j link")))
    with listening(site.hv1.pid) as received_from:
        site.web2.run(commands)
        assert received_from(site.web2.run("cat /sys/class/net/eth0/address")) == set()
        site.web2.run("ip address flush dev eth0")
        site.hv1.run("systemctl start vswitchctl")
        assert site.web2.request_lease() == site.leases[site.web2]
        site.web2.run(commands)
        assert received_from(site.web2.run("cat /sys/class/net/eth0/address")) == set()
    checked = [json.loads(host.run("vswitchctl doctor --json")) for host in site.hypervisors]
    assert {one["level"] for found in checked for one in found if one["check"] == "host protection"} == {"ok"}


def migrate_with_open_connections(site: Site, destination: Host) -> None:
    """Follow docs/how-to/migrate-a-vm.md. The connections, the lease and the ACL of web1 move with it."""
    with (
        connect(site.outside, FLOATING_IP, ECHO_PORT) as inbound,
        connect_from_vm(site.web1, site.outside, INTERNET_SERVER, 8000) as outbound,
    ):
        assert_echoes(inbound, "before the migration")
        assert_echoes(outbound, "before the migration")
        destination.run(f"vswitchctl migrate web1 --to {destination.name}")
        assert destination.run("virsh domstate web1").strip() == "running"
        # The server sends first. The ACL admits this packet only if the connection was transferred.
        assert_echoes(outbound, "after the migration")
        assert_echoes(inbound, "after the migration")
    site.web1.attach_console(destination)
    assert site.web1.request_lease() == site.leases[site.web1]
    assert_only_echo_is_allowed(site.outside, FLOATING_IP)


def migrate_to_another_host(site: Site) -> None:
    migrate_with_open_connections(site, site.hv2)


def reboot_a_host(site: Site) -> None:
    """The VM on hv2 keeps its connection. The VM on hv1 starts with its host, and has its network again."""
    with connect(site.outside, FLOATING_IP, ECHO_PORT) as connection:
        assert_echoes(connection, "before the reboot")
        # The small image ignores the power button, so the host's shutdown would wait five minutes for the VM.
        site.hv1.run("virsh destroy web2")
        site.hv1.reboot()
        assert_echoes(connection, "after the reboot")
    site.hv1.wait_for_service()
    until(lambda: "web2" in site.hv1.run("virsh list --name"), "libvirt has started web2")
    site.web2.attach_console(site.hv1)
    assert site.web2.request_lease() == site.leases[site.web2]
    resolve_names(site)
    route_over_the_trunk(site)
    reach_the_outside(site)
    reach_a_vm_from_its_host(site)


def migrate_back_to_the_rebooted_host(site: Site) -> None:
    migrate_with_open_connections(site, site.hv1)


def run_the_doctor(site: Site) -> None:
    site.on_each_hypervisor(lambda host: host.run("vswitchctl doctor"))
    site.on_each_hypervisor(lambda host: host.run("vswitchctl status"))


def purge_the_package(site: Site) -> None:
    """Uninstall the package as docs/how-to/upgrade.md says."""
    for vm in (site.web1, site.web2):
        vm.host.run(f"virsh destroy {vm.name}; virsh undefine {vm.name}")
    # The hosts leave the cluster first, because they are purged at the same time.
    for host in reversed(site.hypervisors):
        host.run("vswitchctl db leave")
    site.on_each_hypervisor(lambda host: host.run("apt purge -y vswitchctl"))


def find_nothing_left(site: Site) -> None:
    for address in (WAN_GATEWAY, NAT_ADDRESS):
        assert not site.rack.gets_arp_reply("outside", address)
    for host in site.hypervisors:
        devices = set(host.run("ls /sys/class/net").split())
        # Open vSwitch keeps the device of its userspace datapath after the last bridge is deleted.
        assert devices - {"ovs-netdev"} == {"lo", MANAGEMENT_NIC, TRUNK_NIC}
        assert host.run("ovs-vsctl list-br; ip netns list") == ""
        assert "web" not in host.run("virsh net-list --all --name").split()
        processes = host.run("ps -e -o args=")
        assert "vswitchctl" not in processes and "dnsmasq" not in processes, processes
        assert host.run("find /etc /usr /var/lib /var/log /run -name '*vswitchctl*'") == ""


STEPS = (
    put_the_hosts_to_use,
    install_the_package,
    open_the_firewalls,
    form_the_cluster,
    let_libvirt_listen,
    accept_the_clock,
    adopt_the_vm_of_br0,
    write_a_first_file,
    apply_the_file,
    create_two_vms,
    read_the_leases,
    resolve_names,
    reach_a_vm_from_its_host,
    route_over_the_trunk,
    reach_the_outside,
    reach_a_neighbour_on_the_outside_lan,
    fetch_a_file_by_tftp,
    reach_the_vm_from_outside,
    reach_a_vm_of_the_port_group,
    list_the_objects,
    capture_the_packets_of_a_vm,
    mirror_to_a_sensor,
    derive_a_rule_in_audit_mode,
    state_what_must_never_happen,
    balance_connections,
    export_sflow_samples,
    announce_routes_with_bgp,
    load_the_web_ui,
    find_a_pulled_cable,
    find_a_missing_vlan,
    migrate_to_another_host,
    reboot_a_host,
    stay_away_from_the_host,
    migrate_back_to_the_rebooted_host,
    reboot_each_host_in_turn,
    shut_down_the_nat_host_without_the_mode,
    start_one_host_after_a_power_cut,
    start_the_other_hosts,
    replace_the_first_host,
    restore_the_site_after_a_total_loss,
    run_the_doctor,
    purge_the_package,
    find_nothing_left,
)

SHORTEST_SETUP = (
    install_the_package,
    form_the_cluster,
    let_libvirt_listen,
    accept_the_clock,
    apply_the_file,
    create_two_vms,
)

EXPECTED_WARNINGS: dict[Callable[[Site], None], tuple[str, ...]] = {
    mirror_to_a_sensor: ("will no longer receive the traffic",),
    derive_a_rule_in_audit_mode: ("are in audit mode", "audit mode ends", "network 'web' lose NAT"),
    export_sflow_samples: ("sflow: packet headers", "can slow down a busy host"),
}
"""The warnings that a step needs, because its own change weakens the site or it causes a fault."""

ENDING_WITHOUT_A_SITE = (start_one_host_after_a_power_cut, purge_the_package, find_nothing_left)


def chosen_steps() -> Sequence[Callable[[Site], None]]:
    names = os.environ.get("SITE_STEPS", "").split()
    by_name = {step.__name__: step for step in STEPS}
    return (*SHORTEST_SETUP, *(by_name[name] for name in names)) if names else STEPS


@pytest.mark.timeout(3000)
@pytest.mark.parametrize("release", [min(RELEASES), *for_soak(sorted(RELEASES)[1:])], ids="debian{}".format)
def test_a_site_from_installation_to_purge(hosts: Hosts, release: int) -> None:
    start = time.monotonic()
    site = Site(hosts, release)
    noise: list[str] = []
    is_applied = False
    for step in chosen_steps():
        print(f"{time.monotonic() - start:4.0f} s: {step.__name__.replace('_', ' ')}")
        step(site)
        warnings = list(unexpected_warnings(site, EXPECTED_WARNINGS.get(step, ())))
        is_applied |= step is apply_the_file
        if is_applied and step not in ENDING_WITHOUT_A_SITE:
            run_the_everyday_commands(site)
            warnings += unexpected_warnings(site)
        for warning in warnings:
            print(f"        {warning}")
            noise.append(f"{step.__name__}: {warning}")
    assert not noise, "\n".join(noise)
