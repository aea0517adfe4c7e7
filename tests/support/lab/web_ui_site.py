"""The topology of the browser tests: three hosts on a physical LAN, with a router and an ACL."""

SITE = """\
name: site
hosts: {hv1: {}, hv2: {}, hv3: {}}
tenants: {shop: {}, world: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  db: {tenant: shop, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  backup: {tenant: shop, subnets: [10.3.0.0/24]}
routers:
  edge: {tenant: shop, networks: [web, db]}
acls:
  postgres:
    - {direction: in, action: allow, protocol: tcp, ports: 5432}
    - {direction: in, action: allow, protocol: icmp}
nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  br-hv3: {kind: bridge, host: hv3}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, db: 102, backup: 103}}
  web-1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
  app-2:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: backup, ip: 10.3.0.12/24}, eth1: {network: db, ip: 10.2.0.12/24}}
  db-3:
    kind: namespace
    tenant: shop
    interfaces: {eth0: {network: db, ip: 10.2.0.13/24, acls: [postgres]}}
links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: [br-hv3, rack]}
  - {ends: ["web-1:eth0", br-hv1]}
  - {ends: ["app-2:eth0", br-hv2]}
  - {ends: ["app-2:eth1", br-hv2]}
  - {ends: ["db-3:eth0", br-hv3]}
"""
