"""A VM harms no other tenant by its MAC address, or by the name of its TAP."""

import pytest

from tests.support.daemon.external_app import restart_with_faulty_app
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

HOP = "52:54:00:99:99:99"
RED = """
name: red
tenants: {red: {}}
networks:
  red: {tenant: red, subnets: [10.2.0.0/24], range: 10.2.0.2-10.2.0.254, gateway: 10.2.0.1, libvirt: true}
routers: {r: {tenant: red, networks: [red], routes: []}}
nodes: {br-red: {kind: bridge}, up0: {kind: uplink, interface: up0, network: red}}
links: [{ends: [up0, br-red]}]
"""
ROUTED = RED.replace("routes: []", f'routes: [{{to: default, via: 10.2.0.250, mac: "{HOP}"}}]')
BLUE = """
name: blue
tenants: {blue: {}}
networks: {blue: {tenant: blue, subnets: [10.1.0.0/24]}}
acls: {web: [{direction: in, action: allow}]}
nodes:
  br-blue: {kind: bridge}
  ns1: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.1.0.9/24}}}
  ns2: {kind: namespace, tenant: blue, interfaces: {eth0: {network: blue, ip: 10.1.0.1/24, acls: web}}}
links:
  - {ends: ["ns1:eth0", br-blue]}
  - {ends: ["ns2:eth0", br-blue]}
"""


def start_in_red(host: Hypervisor, stack: HypervisorStack, topology: str) -> str:
    """Apply red, start a VM with the MAC address HOP in its network, and return the TAP of the VM."""
    host.run("ip", "link", "add", "up0", "up", "type", "veth", "peer", "name", "up1")
    host.run("ip", "link", "set", "up1", "up")
    stack.apply_text(topology)
    host.define("new", Nic(HOP, "", kind="network", source="red"))
    host.virsh("start", "--paused", "new")
    return host.tap("new", HOP)


def reasons(stack: HypervisorStack) -> str:
    return " ".join(entity["reason"] for entity in stack.get("/topologies/red")["entities"])


@pytest.mark.ci
def test_a_vm_with_the_mac_address_of_a_next_hop_is_refused(host: Hypervisor, stack: HypervisorStack) -> None:
    stack.apply_text(BLUE)
    until(host.pings, "blue forwards")
    tap = start_in_red(host, stack, ROUTED)
    until(lambda: "next hop" in reasons(stack) or "another flow" in reasons(stack), "the VM was noticed")
    stack.apply_text(BLUE.replace("allow", "deny"))
    assert not host.pings()
    assert "reserved for next hop 10.2.0.250 of router 'r'" in reasons(stack)
    assert stack.port_bridge(tap) == "" and stack.in_sync("red")


def test_a_new_route_overrides_a_vm_that_has_joined(host: Hypervisor, stack: HypervisorStack) -> None:
    tap = start_in_red(host, stack, RED)
    until(lambda: stack.port_bridge(tap) == "br-red", "the VM has joined")
    file = host.directory / "routed.yaml"
    file.write_text(ROUTED)
    plan = stack.call("plan", str(file))
    assert "reserved for next hop 10.2.0.250" in " ".join((plan.stdout + plan.stderr).split())
    stack.apply(file)
    assert stack.port_bridge(tap) == "" and stack.in_sync("red")


def test_a_faulty_topology_keeps_a_vm_until_the_vm_stops(host: Hypervisor, stack: HypervisorStack) -> None:
    """A port that stayed would connect the next VM whose TAP gets the same name."""
    faults = host.directory / "packages"
    restart_with_faulty_app(stack, faults)
    tap = start_in_red(host, stack, RED)
    until(lambda: stack.port_bridge(tap) == "br-red", "the VM has joined")
    (faults / "raise-br-red").touch()
    stack.cli("restart")
    until(lambda: "the demo app fails" in reasons(stack), "red reports the error")
    assert stack.port_bridge(tap) == "br-red"
    host.virsh("destroy", "new")
    until(lambda: stack.vsctl("list-ports", "br-red") == "up0", "the port of the VM is deleted")
