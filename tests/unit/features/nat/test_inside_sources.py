"""The source addresses that a router with NAT refuses from outside."""

import re
from ipaddress import IPv4Network, ip_address

from tests.support.samples.pipeline_document import lines_of
from tests.support.simulation.compiled import allocated, compiled_with_ports
from vswitchctl.pipeline.tables import NAT_IN
from vswitchctl.topology.load import load_text

FILE = """
name: nat
tenants: {red: {}, blue: {}, site: {}}
networks:
  web: {tenant: red, subnets: [192.168.1.0/24, "fd00:1::/64"], gateway: [192.168.1.1, "fd00:1::1"]}
  db: {tenant: blue, subnets: [192.168.2.0/24], gateway: 192.168.2.1}
  wan: {tenant: site, subnets: [10.5.0.0/24], gateway: 10.5.0.2}
routers:
  r:
    tenant: red
    connects: [blue]
    networks: [web, db]
    outside: wan
    nat: 10.6.0.10
    routes:
      - {to: default, via: 192.168.1.9}
      - {to: 10.0.0.0/8, via: 192.168.1.9}
      - {to: 10.7.0.0/16, via: 10.5.0.1}
      - {to: 10.7.7.0/24, via: 192.168.1.9}
      - {to: 192.168.0.0/16, via: 10.5.0.1}
nodes:
  br-a: {kind: bridge}
  up: {kind: uplink, interface: eth1, network: wan}
  vpn: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 192.168.1.9/24}}}
links: [{ends: [up, br-a]}, {ends: ["vpn:eth0", br-a]}]
"""


def test_the_longest_prefix_decides_whether_a_source_is_inside() -> None:
    desired = compiled_with_ports(allocated(load_text(FILE).require()))
    lines = [line for table, line in lines_of(desired.flows["br-a"].items()) if table == NAT_IN.id]
    dropped = [
        IPv4Network(text) for text in re.findall(r"nw_src=([\d./]+),\S+ actions=drop", "\n".join(lines))
    ]
    inside = ["192.168.1.7", "192.168.2.7", "10.0.0.1", "10.6.0.11", "10.7.7.1", "10.255.0.1"]
    outside = ["203.0.113.5", "10.5.0.1", "10.6.0.10", "10.7.0.1", "192.168.3.1"]
    assert [text for text in inside + outside if any(ip_address(text) in net for net in dropped)] == inside
