"""VMs with autostart reach nothing until the daemon plugs them, in any order of the services."""

import shutil

from tests.support.paths import ROOT
from tests.support.traffic.host_stack import commands_for_a_vm, listening, macs_of
from tests.support.vms.console import Console
from tests.support.vms.domain import Nic
from tests.support.waiting import until

MACS = {"vm1": "52:54:00:aa:00:01", "vm2": "52:54:00:aa:00:02"}
ADDRESSES = {"vm1": "10.1.0.1", "vm2": "10.1.0.2"}

TOPOLOGY = """
name: site
tenants: {shop: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    range: 10.1.0.1-10.1.0.2
    libvirt: true
    portgroups: {default: {acls: inbound}}
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  old: {kind: vm, domain: old, tenant: shop,
        interfaces: {"52:54:00:aa:00:03": {network: web, ip: 10.1.0.3/24}}}
links: [{ends: ["ns1:eth0", br0]}, {ends: ["old:52:54:00:aa:00:03", br0]}]
acls: {inbound: [{direction: in, action: allow}, {direction: out, action: deny}]}
"""


def install_hooks(host):
    for driver in ("network", "qemu"):
        directory = host.machine.path(f"/etc/libvirt/hooks/{driver}.d")
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "vswitchctl/etc/libvirt-hook", directory / "vswitchctl")


def define_with_autostart(host, stack, name, **options):
    host.define(name, Nic(MACS[name], f"{ADDRESSES[name]}/24", "network", "web", **options))
    host.virsh("autostart", name)
    until(lambda: name in stack.get("/topologies/site")["document"]["nodes"], "the VM has joined")


def shut_libvirt_down(host):
    """Stop libvirt and its VMs, so that the next start of libvirtd is like the first start after a boot."""
    for name in host.virsh("list", "--name").split():
        host.virsh("destroy", name)
    host.virsh("net-destroy", "web")
    host.kill_libvirtd()
    for driver in ("network", "qemu"):
        host.machine.path(f"/run/libvirt/{driver}/autostarted").unlink()


def open_console(host, name):
    """Open the console of a VM that may have finished booting already."""
    console = Console.when_there(host.console_path(name))
    console.wait_for_shell()
    return console


def test_autostart_vms_are_isolated_until_they_have_their_acls(host, stack):
    def check_connected(console):
        until(lambda: all(map(host.pings, ADDRESSES.values())), "the VMs are connected")
        assert not console.succeeds("ping -c1 -W1 10.1.0.2"), "the ACL denies outbound connections"

    install_hooks(host)
    stack.apply_text(TOPOLOGY)
    define_with_autostart(host, stack, "vm1", offload=True)
    define_with_autostart(host, stack, "vm2")

    # libvirtd starts first, and the daemon starts late.
    stack.kill_daemon()
    shut_libvirt_down(host)
    with listening(host.machine.pid) as received_from:
        host.start_libvirtd()
        first, second = (open_console(host, name) for name in MACS)
        first.run(commands_for_a_vm(macs_of(host.run("ip", "-j", "link"))))
        assert received_from(MACS["vm1"]) == set()
    assert not first.succeeds("ping -c1 -W1 10.1.0.2")
    assert MACS["vm1"] not in second.run("cat /proc/net/arp")[1]
    stack.cli("up")
    check_connected(first)

    # The daemon starts before libvirtd.
    stack.kill_daemon()
    shut_libvirt_down(host)
    stack.cli("up")
    host.start_libvirtd()
    check_connected(open_console(host, "vm1"))


def test_port_from_before_a_boot_does_not_connect_another_vm(host, stack):
    """libvirt numbers its TAP devices from 0 after a boot, and does not reply until all VMs have started."""
    stack.apply_text(TOPOLOGY)
    define_with_autostart(host, stack, "vm1")
    host.virsh("start", "vm1", "--paused")
    tap = host.tap("vm1", MACS["vm1"])
    until(lambda: stack.port_bridge(tap) == "br0", "the NIC is plugged")
    stack.kill_daemon()
    shut_libvirt_down(host)
    host.run("ip", "tuntap", "add", tap, "mode", "tap")
    stack.cli("up")
    until(lambda: not stack.port_bridge(tap), "the old port is deleted")
    assert not host.links()[tap].get("ifalias")


def test_doctor_names_the_vms_that_start_unprotected(host, stack):
    def remedies():
        warnings = [finding for finding in stack.json("doctor") if finding["check"] == "autostart"]
        return {warning["found"].split("'")[1]: warning["remedy"] for warning in warnings}

    stack.apply_text(TOPOLOGY)
    host.define("old", Nic("52:54:00:aa:00:03", kind="bridge", source="theirs", openvswitch=True))
    define_with_autostart(host, stack, "vm1")
    define_with_autostart(host, stack, "vm2", extra="<port isolated='no'/>")
    until(lambda: remedies().keys() == {"vm1", "vm2"}, "doctor names the joined VMs")
    assert "/etc/libvirt/hooks/qemu.d/vswitchctl" in remedies()["vm1"]

    install_hooks(host)
    host.virsh("autostart", "old")
    until(lambda: remedies().keys() == {"old", "vm2"}, "doctor names the declared VM")
    assert "virsh autostart --disable old" in remedies()["old"]
    assert "<port isolated='no'/>" in remedies()["vm2"]

    host.virsh("undefine", "old")
    host.define("old", Nic("52:54:00:aa:00:03", kind="bridge", source="theirs"))
    host.virsh("autostart", "old")
    until(lambda: remedies().keys() == {"vm2"}, "the hook holds a NIC in a Linux bridge")
