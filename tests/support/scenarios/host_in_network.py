"""A topology in which the host itself is a member of a network."""

SITE = """
name: lan
tenants: {red: {}}
networks: {site: {tenant: red, subnets: [192.0.2.0/24]}}
nodes:
  br-a: {kind: bridge}
  wan: {kind: uplink, interface: eth0, network: site, shared_with_host: true}
  guest: {kind: namespace, tenant: red, interfaces: {eth0: {network: site, ip: 192.0.2.11/24}}}
links:
  - {ends: [wan, br-a]}
  - {ends: ["guest:eth0", br-a]}
"""
