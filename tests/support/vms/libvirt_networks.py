"""libvirt's own networks, and a topology that takes NICs from them."""

from tests.support.vms.hypervisor import Hypervisor

A = "52:54:00:aa:00:01"

TOPOLOGY = """
name: t
tenants: {red: {}}
networks: {web: {tenant: red, subnets: [10.1.0.0/24]}}
nodes:
  br-a: {kind: bridge}
  ns1: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  a1:
    kind: vm
    domain: a1
    tenant: red
    interfaces: {"52:54:00:aa:00:01": {network: web, ip: 10.1.0.1/24}}
links:
  - {ends: ["ns1:eth0", br-a]}
  - {ends: ["a1:52:54:00:aa:00:01", br-a]}
"""

NAT = """
<network><name>default</name><forward mode='nat'/><bridge name='virbr0'/>
<ip address='10.1.0.254' netmask='255.255.255.0'>
<dhcp><range start='10.1.0.100' end='10.1.0.199'/></dhcp>
</ip>
</network>
"""
OPEN_VSWITCH = """
<network><name>lan</name><forward mode='bridge'/><bridge name='theirs'/><virtualport type='openvswitch'/>
<portgroup name='web'><vlan><tag id='42'/></vlan></portgroup>
</network>
"""


def start_network(host: Hypervisor, name: str, xml: str) -> None:
    file = host.directory / f"{name}.xml"
    file.write_text(xml)
    host.virsh("net-define", str(file))
    host.virsh("net-start", name)
