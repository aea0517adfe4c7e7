"""A VM that joins a routed LAN does not get the address of a machine that the router knows."""

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

SITE = """
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, range: 10.1.0.50-10.1.0.59, libvirt: true}
routers: {edge: {networks: [web]}}
nodes:
  br0: {kind: bridge}
  up0: {kind: uplink, interface: up0, network: web, bridge: br0}
"""
FREE = "10.1.0.54"


def test_a_joining_vm_avoids_learned_addresses(host: Hypervisor, stack: HypervisorStack) -> None:
    def joined_addresses() -> list[str]:
        return [address for interface in stack.get("/interfaces") for address in interface["addresses"]]

    host.run("ip", "netns", "add", "lan")
    host.run("ip", "link", "add", "up0", "up", "type", "veth", "peer", "name", "eth0", "netns", "lan")
    host.run("ip", "-n", "lan", "link", "set", "eth0", "up")
    stack.apply_text(SITE)
    for address in {f"10.1.0.{number}" for number in range(50, 60)} - {FREE}:
        host.run("ip", "-n", "lan", "address", "add", f"{address}/24", "dev", "eth0")
        host.run(
            "ip", "netns", "exec", "lan", "busybox", "arping", "-fw9", "-Ieth0", "-s", address, "10.1.0.1"
        )
    host.define("new", Nic("52:54:00:aa:00:01", kind="network", source="web"))
    host.virsh("start", "new", "--paused")
    until(joined_addresses, "the VM has joined")
    assert joined_addresses() == [f"{FREE}/24"]
    host.virsh("destroy", "new")
    host.virsh("undefine", "new")
    stack.cli("destroy", "site", "--yes")
    host.run("ip", "netns", "delete", "lan")
