"""A joined VM that has its address from elsewhere is routed, healthy, and traced with that address."""

from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

ADDRESS = "10.1.0.77"
TOPOLOGY = """
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, external_dhcp: true}
  office: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
routers: {edge: {networks: [web, office]}}
nodes:
  br0: {kind: bridge}
  desk: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.2.0.9/24}}}
"""


def test_a_vm_keeps_the_address_of_another_server(host: Hypervisor, stack: HypervisorStack) -> None:
    stack.apply_text(TOPOLOGY)
    host.define("pc", Nic("52:54:00:aa:00:01", f"{ADDRESS}/24,10.1.0.1", kind="network", source="web"))
    console = host.boot("pc")
    ping = ("ip", "netns", "exec", "desk", "ping", "-c1", "-W1", ADDRESS)
    until(lambda: host.succeeds(*ping), "the router finds the VM")
    assert "would carry a reply" in stack.cli("trace", "desk", "web/pc")
    assert ADDRESS in stack.cli("macs", "--kind", "declared")
    assert "All is well" in stack.cli("status")
    assert console.succeeds("ip -4 address flush dev eth0")
    silent = f"does not reply at its last address {ADDRESS}"
    until(lambda: silent in " ".join(stack.call("status").stdout.split()), "status misses the VM")
    assert console.succeeds("ip address add 10.1.0.78/24 dev eth0; ping -c1 -W2 10.1.0.1")
    until(lambda: "All is well" in stack.call("status").stdout, "status follows the new address")
