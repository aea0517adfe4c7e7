"""A declared VM with rules has no network until the daemon enforces them, even on a host without hooks."""

import pytest

from tests.support.vms.adoption import GATEWAY, reaches
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until

HOOK = "/etc/libvirt/hooks/qemu.d/vswitchctl-hold"
MAC = "52:54:00:aa:00:01"
BRIDGE = f"ip link add theirs up type bridge; ip address add {GATEWAY}/24 dev theirs"
SITE = f"""\
name: site
networks: {{vault: {{subnets: 192.168.122.0/24}}}}
acls: {{closed: [{{direction: in, action: allow}}, {{direction: out, action: deny}}]}}
nodes:
  br0: {{kind: bridge}}
  ns1: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: vault, ip: 192.168.122.9/24}}}}}}
  box:
    kind: vm
    domain: box
    bridge: br0
    interfaces: {{"{MAC}": {{network: vault, ip: 192.168.122.2/24, acls: closed}}}}
"""
WITHOUT_RULES = SITE.replace("acls: closed", "port_security: false")


def define(host, name):
    host.define(name, Nic(MAC, "192.168.122.2/24", "bridge", "theirs"))


def is_locked(host, name):
    return "locked on" in host.run("bridge", "-details", "link", "show", "dev", host.tap(name, MAC))


def starts_locked(host, name):
    host.virsh("start", "--paused", name)
    locked = is_locked(host, name)
    host.virsh("destroy", name)
    return locked


@pytest.mark.both_datapaths
def test_the_first_rule_installs_a_hook_that_holds_the_vm_until_a_purge(host, stack):
    host.run("sh", "-ec", BRIDGE)
    define(host, "box")
    assert HOOK not in stack.apply_text(WITHOUT_RULES)
    assert not host.machine.path(HOOK).exists()
    said = " ".join(stack.apply_text(SITE).split())
    assert f"installs the hook {HOOK}" in said and "vswitchctl service install" in said

    stack.cli("down")
    box = host.boot("box")
    assert not box.succeeds(f"ping -c2 -W1 {GATEWAY}")
    assert MAC not in host.run("ip", "neighbour")
    stack.cli("up")
    until(lambda: host.pings("192.168.122.2"), "the VM is plugged")
    assert not box.succeeds("ping -c1 -W1 192.168.122.9")
    assert HOOK not in stack.apply_text(SITE.replace(".9/", ".8/"))

    stack.cli("down", "--purge", "--accept", "vm-disconnected")
    assert not host.machine.path(HOOK).exists()
    assert not host.machine.path("/var/lib/libvirt/vswitchctl").exists()
    reaches(box, GATEWAY)
    stack.cli("up")


def test_a_renamed_vm_waits_but_another_vm_with_its_mac_address_does_not(host, stack):
    host.run("sh", "-ec", BRIDGE)
    define(host, "box")
    define(host, "copy")
    stack.apply_text(SITE)
    host.kill_libvirtd()
    stack.cli("restart")
    stack.cli("down")
    host.start_libvirtd()
    assert starts_locked(host, "box") and not starts_locked(host, "copy")

    host.virsh("undefine", "copy")
    host.virsh("domrename", "box", "crate")
    stack.cli("up")
    host.virsh("start", "--paused", "crate")
    assert is_locked(host, "crate")
    until(lambda: "domain: crate" in stack.call("status").stdout, "status gives the remedy")
    stack.apply_text(SITE.replace("domain: box", "domain: crate"))
    until(lambda: stack.port_bridge(host.tap("crate", MAC)) == "br0", "the VM is plugged")

    stack.apply_text(WITHOUT_RULES.replace("domain: box", "domain: crate"))
    until(lambda: not host.machine.path(HOOK).exists(), "the hook goes with the last rule")
    host.virsh("destroy", "crate")


def test_a_rule_needs_consent_if_no_hook_can_be_installed(host, stack):
    host.run("sh", "-ec", "mkdir -p /etc/libvirt/hooks; mount -t tmpfs -o ro tmpfs /etc/libvirt/hooks")
    stack.apply_text(WITHOUT_RULES)
    file = host.directory / "site.yaml"
    file.write_text(SITE)
    refused = stack.call("apply", str(file), "--yes")
    assert refused.returncode == 1
    assert "--accept vm-starts-unfiltered" in refused.stderr and "/etc/libvirt/hooks" in refused.stderr

    stack.apply(file, accept="vm-starts-unfiltered")
    until(lambda: "no libvirt hook" in " ".join(stack.call("status").stdout.split()), "status warns")
    stack.apply_text(SITE.replace(".9/", ".8/"))
    host.run("umount", "/etc/libvirt/hooks")
    until(host.machine.path(HOOK).exists, "the daemon tries again")
