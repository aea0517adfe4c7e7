"""A real VM does not reach the IP stack of its host, whichever way its NIC is connected."""

import shutil
import sys

import pytest

from tests.support.paths import ROOT
from tests.support.traffic.host_stack import commands_for_a_vm, listening, macs_of
from tests.support.vms.hypervisor import Nic
from tests.support.waiting import until

MAC = "52:54:00:aa:00:01"

FLUSH_RULESET = "from vswitchctl.drivers.netlink.bridge_guard import unguard; unguard()"
"""This deletes our only nftables table, as `nft flush ruleset` would."""

NETWORK = """
name: site
tenants: {shop: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], range: 10.1.0.1-10.1.0.1, libvirt: true}
nodes:
  br0: {kind: bridge}
  lbr: {kind: linux-bridge, network: web}
  ns1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
links:
  - {ends: ["ns1:eth0", br0]}
  - {ends: [lbr, br0]}
"""


def declared(bridge):
    interfaces = f'{{"{MAC}": {{network: web, ip: 10.1.0.1/24}}}}'
    node = f"  a1: {{kind: vm, domain: a1, tenant: shop, interfaces: {interfaces}}}"
    return NETWORK.replace("links:\n", f'{node}\nlinks:\n  - {{ends: ["a1:{MAC}", {bridge}]}}\n')


def by_name(**options):
    return Nic(MAC, "10.1.0.1/24", kind="network", source="web", **options)


def reaching_the_host(host, console):
    with listening(host.machine.pid) as received_from:
        counter = f"/sys/class/net/{host.tap('a1', MAC)}/statistics/rx_packets"
        macs, before = macs_of(host.run("ip", "-j", "link")), int(host.run("cat", counter))
        console.run(commands_for_a_vm(macs))
        assert int(host.run("cat", counter)) >= before + len(macs), "the VM has sent its frames"
        return received_from(MAC)


@pytest.mark.parametrize(
    ("topology", "nic"),
    [
        pytest.param(NETWORK, by_name(offload=True), id="checksum detour"),
        pytest.param(NETWORK, by_name(), id="TAP as a port"),
        pytest.param(declared("br0"), Nic(MAC, "10.1.0.1/24"), id="type ethernet"),
        pytest.param(declared("lbr"), Nic(MAC, "10.1.0.1/24", "bridge", "lbr"), id="our Linux bridge"),
    ],
)
def test_a_connected_vm_does_not_reach_the_host(host, stack, topology, nic):
    stack.apply_text(topology)
    host.define("a1", nic)
    console = host.boot("a1")
    until(host.pings, "the VM is connected")
    stack.kill_daemon()
    host.run(sys.executable, "-c", FLUSH_RULESET)
    assert reaching_the_host(host, console) == set()
    stack.cli("up")


def test_a_refused_vm_does_not_reach_the_host_through_libvirts_bridge(host, stack):
    stack.apply_text(NETWORK.replace("ip: 10.1.0.9/24", f'ip: 10.1.0.9/24, mac: "{MAC}"'))
    host.define("a1", by_name())
    console = host.boot("a1")
    assert host.master(host.tap("a1", MAC)).startswith("vsweb"), "the NIC is refused, as its MAC is in use"
    assert reaching_the_host(host, console) == set()


def test_the_hooks_protect_the_host_while_no_daemon_runs(host, stack):
    """libvirt creates the bridge and the TAP device on its own, as it does when the host boots."""
    stack.apply_text(NETWORK)
    host.define("a1", by_name(offload=True))
    stack.kill_daemon()
    host.virsh("net-destroy", "web")
    host.kill_libvirtd()
    for driver in ("network", "qemu"):
        directory = host.machine.path(f"/etc/libvirt/hooks/{driver}.d")
        directory.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / "vswitchctl/etc/libvirt-hook", directory / "vswitchctl")
    host.start_libvirtd()
    host.virsh("net-start", "web", check=False)
    console = host.boot("a1")
    assert reaching_the_host(host, console) == set()
    # The daemon recognizes the filters of the hooks as its own.
    assert not [one for one in stack.json("doctor", code=1) if "lacks the tc filter" in one["found"]]
    stack.cli("up")
    until(host.pings, "the VM is connected")


def test_a_nic_in_a_foreign_bridge_is_named_and_gets_its_device_back_unfiltered(host, stack):
    host.run("sh", "-c", "ip link add theirs type bridge && ip link set theirs up")
    stack.apply_text(declared("br0"))
    host.define("a1", Nic(MAC, "10.1.0.1/24", "bridge", "theirs"))
    console = host.boot("a1")
    until(host.pings, "the VM is connected")
    assert reaching_the_host(host, console) == set()
    (finding,) = [one for one in stack.json("doctor") if one["check"] == "host protection" and one["remedy"]]
    assert (finding["level"], finding["entity"]) == ("warning", f"interfaces/a1:{MAC}")
    assert "attaches the TAP device to bridge 'theirs'" in finding["found"]
    assert "late-protection" in {one["kind"] for one in stack.json("verify", "site")["assumptions"]}

    stack.cli("destroy", "site", "--yes")
    assert "clsact" not in host.run("tc", "qdisc", "show", "dev", host.tap("a1", MAC))
    assert reaching_the_host(host, console)
