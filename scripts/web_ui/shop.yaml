# The site that the screenshots of the manual show. screenshots.py adds its VMs.
name: shop
description: a web shop and a test lab on three hosts
hosts: [hv1, hv2, hv3]
tenants: [shop, lab, world]

networks:
  web:
    tenant: shop
    subnets: 10.1.0.0/24
    gateway: 10.1.0.1
    range: 10.1.0.2-10.1.0.254
    dhcp: {resolvers: []}
    libvirt: true
    portgroups: {default: {acls: frontend}}
  db:
    tenant: shop
    subnets: 10.2.0.0/24
    gateway: 10.2.0.1
    range: 10.2.0.2-10.2.0.254
    dhcp: {resolvers: []}
    libvirt: true
    portgroups: {default: {acls: postgres}}
  test: {tenant: lab, subnets: 10.3.0.0/24}
  wan: {tenant: world, subnets: 198.51.100.0/24, gateway: 198.51.100.2}

routers:
  edge:
    tenant: shop
    networks: [web, db]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web/web-1}
    forwards: [{port: 443, to: [web/web-2, web/web-3]}]

acls:
  frontend:
    - {direction: in, action: allow, protocol: tcp, ports: [80, 443]}
    - {direction: in, action: allow, protocol: icmp}
  postgres:  # Only the web servers may query the database.
    - {direction: in, action: allow, protocol: tcp, ports: 5432, from: {network: web}}
    - {direction: in, action: allow, from: {network: db}, description: replication}
    - {direction: in, action: reject, protocol: tcp, ports: 22, log: true}

nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101, db: 102, test: 103, wan: 104}}
  monitor: {kind: namespace, tenant: shop, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.5/24}}}
  runner-1: {kind: namespace, tenant: lab, bridge: br-hv1, interfaces: {eth0: {network: test, ip: 10.3.0.11/24}}}
  runner-2: {kind: namespace, tenant: lab, bridge: br-hv3, interfaces: {eth0: {network: test, ip: 10.3.0.12/24}}}
  upstream:
    kind: namespace
    tenant: world
    bridge: br-hv1
    interfaces: {eth0: {network: wan, ip: 198.51.100.1/24, allowed: [{ip: 0.0.0.0/0}]}}

expect:
  never: [{from: {tenant: lab}, to: {network: db}, description: tests stay away from the database}]
  always: [{from: {network: web}, to: {portgroup: db/default}, protocol: tcp, ports: 5432}]
