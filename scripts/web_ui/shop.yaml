# The site that the screenshots of the manual show.
name: shop
description: a web shop and a test lab on three hosts
hosts: [hv1, hv2, hv3]
tenants: {shop: {}, lab: {}, world: {}}

networks:
  web: {tenant: shop, subnets: [10.1.0.0/24], gateway: 10.1.0.1}
  db: {tenant: shop, subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  test: {tenant: lab, subnets: [10.3.0.0/24]}
  wan: {tenant: world, subnets: [198.51.100.0/24], gateway: 198.51.100.2}

routers:
  edge:
    tenant: shop
    networks: [web, db]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    forwards: [{port: 443, to: [web-1, web-2, web-3]}]

acls:
  frontend:
    - {direction: in, action: allow, protocol: tcp, ports: [80, 443]}
    - {direction: in, action: allow, protocol: icmp}
  postgres:  # Only the web servers may query the database.
    - {direction: in, action: allow, protocol: tcp, ports: 5432, from: {network: web}}
    - {direction: in, action: allow, from: {network: db}, description: replication}
    - {direction: in, action: deny}

nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  br-hv3: {kind: bridge, host: hv3}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, db: 102, test: 103, wan: 104}}
  web-1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: frontend}}}
  web-2: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.12/24, acls: frontend}}}
  web-3: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.13/24, acls: frontend}}}
  db-1:
    kind: namespace
    tenant: shop
    movable: true
    interfaces: {eth0: {network: db, ip: 10.2.0.11/24, acls: postgres}}
  db-2: {kind: namespace, tenant: shop, interfaces: {eth0: {network: db, ip: 10.2.0.12/24, acls: postgres}}}
  runner-1: {kind: namespace, tenant: lab, interfaces: {eth0: {network: test, ip: 10.3.0.11/24}}}
  runner-2: {kind: namespace, tenant: lab, interfaces: {eth0: {network: test, ip: 10.3.0.12/24}}}
  upstream: {kind: namespace, tenant: world, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24, allowed: [{ip: 0.0.0.0/0}]}}}

links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: [br-hv3, rack]}
  - {ends: ["web-1:eth0", br-hv1]}
  - {ends: ["web-2:eth0", br-hv2]}
  - {ends: ["web-3:eth0", br-hv3]}
  - {ends: ["db-1:eth0", br-hv2]}
  - {ends: ["db-2:eth0", br-hv3]}
  - {ends: ["runner-1:eth0", br-hv1]}
  - {ends: ["runner-2:eth0", br-hv3]}
  - {ends: ["upstream:eth0", br-hv1]}
