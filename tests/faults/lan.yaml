# Three hosts on one physical LAN. The networks have no gateway.
name: lan
hosts: {hv1: {}, hv2: {}, hv3: {}}
tenants: {shop: {}}
networks:
  web: {tenant: shop, subnets: [10.1.0.0/24]}
  db: {tenant: shop, subnets: [10.2.0.0/24]}
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  br-3: {kind: bridge, host: hv3}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, db: 102}}
  web-1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.1/24}}}
  web-3: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.3/24}}}
  db-1: {kind: namespace, tenant: shop, interfaces: {eth0: {network: db, ip: 10.2.0.1/24}}}
  db-2: {kind: namespace, tenant: shop, interfaces: {eth0: {network: db, ip: 10.2.0.2/24}}}
  db-3: {kind: namespace, tenant: shop, interfaces: {eth0: {network: db, ip: 10.2.0.3/24}}}
links:
  - {ends: [br-1, rack]}
  - {ends: [br-2, rack]}
  - {ends: [br-3, rack]}
  - {ends: ["web-1:eth0", br-1]}
  - {ends: ["web-3:eth0", br-3]}
  - {ends: ["db-1:eth0", br-1]}
  - {ends: ["db-2:eth0", br-2]}
  - {ends: ["db-3:eth0", br-3]}
