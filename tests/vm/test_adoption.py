"""`import libvirt --plug` moves running VMs off Linux bridges, and their connections stay open."""

from pathlib import Path

import pytest
import yaml

from tests.support.installed.sockets import assert_echoes, connect
from tests.support.vms.hypervisor import Nic
from tests.support.vms.libvirt_networks import NAT, A, start_network
from tests.support.waiting import until
from vswitchctl.runtime.time_scale import scaled

GUEST, ECHO_PORT, HTTP_PORT = "10.1.0.1", 7, 80
ONLY_ECHO = "acls: {echo: [{direction: in, action: allow, protocol: tcp, ports: [7]}]}\n"


def on_br0(host):
    """The bridge has no MAC address of its own, so it takes the lowest address of its ports."""
    host.run("ip", "link", "add", "br0", "type", "bridge")
    host.run("ip", "link", "add", "eno1", "address", "fc:00:00:00:00:01", "master", "br0", "type", "veth")
    host.run("sh", "-c", "ip address add 10.1.0.254/24 dev br0 && ip link set br0 up")
    return "br0", Nic(A, f"{GUEST}/24", "bridge", "br0", offload=True)


def on_virbr0(host):
    start_network(host, "default", NAT)
    return "virbr0", Nic(A, f"{GUEST}/24", "network", "default", offload=True)


@pytest.mark.parametrize(
    "prepare", [pytest.param(on_br0, marks=[pytest.mark.ci, pytest.mark.both_datapaths]), on_virbr0]
)
def test_a_vm_keeps_its_connections_and_gets_its_acl(host, stack, prepare, datapath):
    bridge, nic = prepare(host)
    host.define("a1", nic)
    host.boot("a1").close()
    until(lambda: host.succeeds("ping", "-c1", "-W1", GUEST), "the host reaches the VM")
    namespace, mac = Path(f"/proc/{host.machine.pid}/ns/net"), host.links()[bridge]["address"]
    with connect(namespace, GUEST, ECHO_PORT) as connection:
        imported = stack.cli("import", "libvirt", "--plug", "--name", "t")
        stack.apply_text(imported)
        assert host.master(host.tap("a1", A)) == ""
        assert_echoes(connection, "a segment that needs a checksum")
        assert host.links()[bridge]["address"] == mac
        host.run("ip", "link", "set", host.tap("a1", A), "mtu", "1400")
        assert host.succeeds("ping", "-c1", f"-w{scaled(5):.0f}", "-Mdo", "-s1472", GUEST)
        assert "larger than" not in stack.call("status").stdout
        host.run("ip", "link", "set", host.tap("a1", A), "mtu", "1500")

        stack.kill_daemon()
        host.kill_libvirtd()
        host.start_libvirtd()
        until(lambda: host.master(host.tap("a1", A)) == bridge, "libvirtd has put the TAP device back")
        if datapath == "netdev":
            assert_echoes(connection, "the detour still works")
        else:
            assert not host.succeeds("ping", "-c1", "-W2", GUEST), "libvirtd has deleted the port"
        stack.cli("up")
        until(lambda: host.master(host.tap("a1", A)) == "", "the daemon has taken the TAP device out")
        assert_echoes(connection, "plugged again")

        stack.apply_text(with_acl(imported))
        with pytest.raises(TimeoutError):
            connect(namespace, GUEST, HTTP_PORT, 3).close()
        with connect(namespace, GUEST, ECHO_PORT) as allowed:
            assert_echoes(allowed, "the ACL allows this port")

        stack.cli("destroy", "t", "--yes")
        assert host.master(host.tap("a1", A)) == bridge
        until(lambda: host.succeeds("ping", "-c1", "-W1", GUEST), "the Linux bridge forwards again")
        assert_echoes(connection, "back on the Linux bridge")


def with_acl(text):
    document = yaml.safe_load(text)
    document["nodes"]["a1"]["interfaces"][A]["acls"] = "echo"
    return yaml.safe_dump(document) + ONLY_ECHO


def start_vm_beside_lan0(host, stack):
    """Start a VM in libvirt's bridge, create a second bridge, and return the VM's TAP device."""
    _, nic = on_virbr0(host)
    host.run("ip", "link", "add", "lan0", "up", "type", "bridge")
    host.define("a1", nic)
    host.virsh("start", "--paused", "a1")
    until(lambda: "virbr0]" in stack.cli("import", "libvirt"), "the daemon has seen the VM")
    return host.tap("a1", A)


def test_a_tap_that_was_moved_by_hand_returns_to_that_bridge(host, stack):
    tap = start_vm_beside_lan0(host, stack)
    host.run("ip", "link", "set", tap, "master", "lan0")
    until(lambda: "lan0]" in stack.cli("import", "libvirt"), "the daemon has seen the move")
    file = host.directory / "t.yaml"
    file.write_text(stack.cli("import", "libvirt", "--plug", "--name", "t"))
    said = stack.call("apply", str(file), "--yes", "--wait")
    assert said.returncode == 0, said.stderr
    assert host.master(tap) == ""
    stack.cli("destroy", "t", "--yes")
    assert host.master(tap) == "lan0"
    assert "out of Linux bridge 'lan0'" in " ".join((said.stdout + said.stderr).split())


def test_a_declared_tap_that_is_moved_by_hand_returns_and_stays(host, stack):
    tap = start_vm_beside_lan0(host, stack)
    stack.apply_text(stack.cli("import", "libvirt", "--name", "t"))
    host.run("ip", "link", "set", tap, "master", "lan0")

    def is_back_and_released():
        link = host.links()[tap]
        return link.get("master") == "virbr0" and not link.get("ifalias")

    until(is_back_and_released, "the daemon has put the TAP device back")
    assert all(is_back_and_released() for _ in range(20))
    stack.cli("destroy", "t", "--yes")
    assert host.master(tap) == "virbr0"
