"""A pool of addresses for source NAT."""

POOL = """
name: pool
tenants: {red: {}, site: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    tenant: red
    networks: web
    outside: wan
    routes: {to: default, via: 198.51.100.1}
    nat: 198.51.100.2-5
    forwards: {port: 80-81, to: [web1, web2, web3]}
nodes:
  br: {kind: bridge}
  up: {kind: uplink, interface: eth1, network: wan}
  web1: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  web2: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.12/24}}}
  web3: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: 10.1.0.13/24}}}
links:
  - {ends: [up, br]}
  - {ends: ["web1:eth0", br]}
  - {ends: ["web2:eth0", br]}
  - {ends: ["web3:eth0", br]}
"""
