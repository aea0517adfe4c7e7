"""A joined VM works under enforced AppArmor profiles, and with an Open vSwitch that is not root."""

import re
import shutil
from collections.abc import Iterator

import pytest

from tests.support.commands import run
from tests.support.installed.neighbours import APPARMOR, prepared_neighbour
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic, hypervisor
from tests.support.waiting import until
from vswitchctl.drivers.libvirt.hooks import HOOK_SOURCE, HOOKS
from vswitchctl.lab.libvirt import QEMU_CONF

MAC = "52:54:00:aa:00:01"

TOPOLOGY = """
name: site
networks:
  web:
    subnets: 10.1.0.0/24
    gateway: 10.1.0.1
    dhcp: true
    libvirt: true
    portgroups: {default: {}, servers: {acls: servers}}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge: {networks: [web], outside: wan, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  br0: {kind: bridge}
  rack: {kind: uplink, bridge: br0, interface: eth1, network: wan}
  ns1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
acls:
  servers:
    - {direction: in, action: allow, protocol: tcp, ports: 80}
    - {direction: out, action: allow}
"""

PROFILES = "/etc/apparmor.d/usr.sbin.libvirtd /etc/apparmor.d/usr.lib.libvirt.virt-aa-helper"
DNSMASQ_PROFILE = "/etc/apparmor.d/usr.sbin.dnsmasq"

INSTALL_APPARMOR = f"""
mount -t securityfs securityfs /sys/kernel/security
test -e /sys/kernel/security/apparmor || {{ echo "boot with: scripts/kernel-vm --apparmor" >&2; exit 1; }}
mount -t overlay -o "lowerdir=$0/usr/sbin:/usr/sbin" overlay /usr/sbin
mount -t overlay -o "lowerdir=$0/usr/share:/usr/share" overlay /usr/share
cp -r "$0"/etc/apparmor "$0"/etc/apparmor.d /etc
cd /etc/apparmor.d
mkdir -p local/abstractions
touch local/usr.lib.libvirt.virt-aa-helper local/abstractions/libvirt-qemu
# Where these programs are links to uutils, the profile does not cover them.
echo 'audit deny /usr/bin/{{cat,readlink}} x,' >local/usr.sbin.libvirtd
# scripts/kernel/init puts a script in the place of this link.
echo '/etc/alternatives/iptables PUx,' >>local/usr.sbin.libvirtd
apparmor_parser --replace {PROFILES} {DNSMASQ_PROFILE}
"""

ENFORCE_DNSMASQ = f"sed -i 's/complain,//' {DNSMASQ_PROFILE} && apparmor_parser --replace {DNSMASQ_PROFILE}"

START_SWITCH = """
rm /run/openvswitch
install -d -o nobody -g nogroup /run/openvswitch
cd /run/openvswitch
ovsdb-tool create conf.db
chown nobody conf.db .conf.db.~lock~
options='--user nobody:nogroup --pidfile --detach -vconsole:off'
ovsdb-server /run/openvswitch/conf.db --remote=punix:/run/openvswitch/db.sock $options
ovs-vsctl --no-wait init -- set Open_vSwitch . "ovs_version=$(ovs-vswitchd -V | sed -n '1s/.* //p')"
ovs-vswitchd $options
"""
"""Start the system's Open vSwitch with a user of its own, as the units in rhel/ of its sources do."""

START_OUTSIDE = """
ip netns add outside
ip link add eth1 up type veth peer name eth0 netns outside
ip -n outside address add 198.51.100.1/24 dev eth0
ip -n outside link set eth0 up
mkdir /run/www
echo outside >/run/www/index.html
ip netns exec outside busybox httpd -h /run/www
"""
"""This server has no route to the inside network, so it can reply only to the address of the NAT."""


@pytest.fixture
def host() -> Iterator[Hypervisor]:
    with hypervisor() as host:
        host.kill_libvirtd()
        host.run("sh", "-ec", INSTALL_APPARMOR, str(prepared_neighbour(APPARMOR)))
        try:
            host.machine.path("/etc/libvirt/qemu.conf").write_text(QEMU_CONF.replace('"none"', '"apparmor"'))
            for hook in map(host.machine.path, HOOKS):
                hook.parent.mkdir(parents=True)
                shutil.copy(HOOK_SOURCE, hook)
            host.start_libvirtd()
            host.run("sh", "-ec", START_SWITCH)
            host.run("sh", "-ec", START_OUTSIDE)
            host.stack.cli("up")
            yield host
        finally:
            print(run("dmesg"))
            # Profiles belong to the kernel, so they would outlive this host.
            host.run("sh", "-ec", f"apparmor_parser --remove {PROFILES} {DNSMASQ_PROFILE}")


def confinement(host: Hypervisor, pidfile: str) -> str:
    return host.run("sh", "-c", f"cat /proc/$(cat {pidfile})/attr/current").strip()


def follow_the_remedy(host: Hypervisor, stack: HypervisorStack) -> None:
    status, reason = stack.entity("site", "networks/web")
    assert status == "failed" and "AppArmor" in reason
    assert "AppArmor" in stack.cli("status", code=1)
    host.run("sh", "-ec", reason.partition("run: ")[2])
    until(lambda: stack.in_sync("site"), "dnsmasq has started")


@pytest.mark.timeout(400)
def test_a_confined_vm_has_dhcp_its_acl_and_nat(host: Hypervisor) -> None:
    stack = host.stack
    stack.apply_text(TOPOLOGY.replace("10.1.0.9/24", "10.1.0.8/24"))
    # The profile is enforced while dnsmasq runs, which then could not load a change.
    host.run("sh", "-ec", ENFORCE_DNSMASQ)
    stack.apply_text(TOPOLOGY, code=1)
    follow_the_remedy(host, stack)

    host.define("web1", Nic(MAC, "dhcp", kind="network", source="web", offload=True, portgroup="servers"))
    guest = host.boot("web1")
    until(lambda: guest.succeeds("grep -q nameserver /etc/resolv.conf"), "the VM has a lease")
    address = re.search(r"inet ([\d.]+)/24", guest.run("ip address show dev eth0")[1])[1]
    assert "10.1.0.9" in guest.run("nslookup ns1.web.internal")[1]
    assert host.download(f"http://{address}/") == "web1\n"
    assert host.is_dropped(address, 7), "the guest listens on this port too"
    assert "outside" in guest.run("wget -q -O - http://198.51.100.1/")[1]

    assert confinement(host, "/run/libvirtd.pid") == "libvirtd (enforce)"
    assert re.fullmatch(r"libvirt-\S+ \(enforce\)", confinement(host, "/run/libvirt/qemu/web1.pid"))
    assert confinement(host, "/run/vswitchctl-dhcp/*/pid") == "dnsmasq (enforce)"
    assert host.run("ps", "-o", "user=", "-C", "ovs-vswitchd").split() == ["nobody"]
    stack.cli("status")  # The exit code is 1 if a part has failed.

    # Without the daemon, only the hooks protect the host.
    stack.kill_daemon()
    host.virsh("destroy", "web1")
    host.virsh("net-destroy", "web")
    host.virsh("net-start", "web")
    host.virsh("start", "web1", "--paused")
    tap = host.tap("web1", MAC)
    for device in (tap, host.master(tap)):
        assert "handle 0x76" in host.run("tc", "filter", "show", "dev", device, "ingress")
    host.virsh("destroy", "web1")
