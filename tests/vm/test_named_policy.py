"""ACL peers, NAT and `allowed` for VMs that join by a network's name, checked with real packets."""

from tests.support.vms.console import Console
from tests.support.vms.hypervisor import Hypervisor, HypervisorStack, Nic
from tests.support.waiting import until

MAC, FLOATING, VIRTUAL = "52:54:00:aa:00:01", "198.51.100.11", "10.1.0.200"
TOPOLOGY = """
name: site
tenants: {shop: {}, site: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    gateway: 10.1.0.1
    range: 10.1.0.100-10.1.0.100
    libvirt: true
    portgroups: {lb: {allowed: [{ip: 10.1.0.200}]}}
  office: {tenant: shop, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    tenant: shop
    networks: [web, office]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web/Web+1}
nodes:
  br0: {kind: bridge}
  ns1: {kind: namespace, tenant: site, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
  office: {kind: namespace, tenant: shop, interfaces: {eth0: {network: office, ip: 10.2.0.9/24}}}
  named: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.2/24, acls: named}}}
  lb: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.3/24, acls: lb}}}
  rest: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.4/24, acls: rest}}}
links:
  - {ends: ["ns1:eth0", br0]}
  - {ends: ["office:eth0", br0]}
  - {ends: ["named:eth0", br0]}
  - {ends: ["lb:eth0", br0]}
  - {ends: ["rest:eth0", br0]}
groups: {front: {members: [web/Web+1]}}
acls:
  named: [{direction: in, action: allow, from: {group: front}}]
  lb: [{direction: in, action: allow, from: {portgroup: web/lb}}]
  rest: [{direction: in, action: allow, from: {portgroup: web/default}}]
"""


def test_rules_and_a_floating_ip_follow_the_name_of_a_vm(host: Hypervisor, stack: HypervisorStack) -> None:
    def pings(namespace: str, address: str) -> bool:
        return host.succeeds("ip", "netns", "exec", namespace, "ping", "-c1", "-W1", address)

    stack.apply_text(TOPOLOGY)
    assert not host.pings(FLOATING)
    assert not any(pings("office", f"10.1.0.{number}") for number in (2, 3, 4)), "no rule matches any peer"
    stack.cli("trace", "office", VIRTUAL, code=2)
    stack.cli("trace", "ns1", FLOATING, code=2)

    nic = Nic(MAC, "10.1.0.100/24,10.1.0.1", kind="network", source="web", portgroup="lb")
    host.define("Web+1", nic)
    console = host.boot("Web+1")
    until(lambda: host.pings(FLOATING), "the floating IP leads to the VM")
    assert console.succeeds("ping -c1 -W30 10.1.0.2") and console.succeeds("ping -c1 -W30 10.1.0.3")
    assert not console.succeeds("ping -c1 -W2 10.1.0.4")
    console.run(f"ip addr add {VIRTUAL}/24 dev eth0; ip addr add 10.1.0.201/24 dev eth0")
    until(lambda: pings("office", VIRTUAL), "the router finds the virtual IP")
    assert not console.succeeds("ping -c1 -W2 -I 10.1.0.201 10.2.0.9")
    stack.cli("verify", "site")
    console.close()

    # The VM stays under the references that named it, but a similar name does not match it.
    host.virsh("destroy", "Web+1")
    host.virsh("domrename", "Web+1", "shop1")
    host.virsh("start", "shop1")
    console = Console.when_there(host.console_path("Web+1"))
    console.wait_for_shell()
    until(lambda: host.pings(FLOATING), "the floating IP leads to the renamed VM")
    assert console.succeeds("ping -c1 -W30 10.1.0.2")
    stack.cli("trace", "shop1", "named")
    stack.apply_text(TOPOLOGY.replace("web/Web+1", "web/shop1"))
    assert host.answers(FLOATING) and console.succeeds("ping -c1 -W30 10.1.0.2")
    stack.apply_text(TOPOLOGY.replace("web/Web+1", "web/Web-1"))
    assert not host.pings(FLOATING)
    assert "blocked" in stack.cli("trace", "shop1", "named", code=2)
    console.close()
    host.virsh("destroy", "shop1")
    host.virsh("undefine", "shop1")
