# The file that the site test applies. The servers of a shop are behind a router with NAT.
name: shop
hosts: {hv1: {}, hv2: {}, hv3: {}}
tenants: {shop: {}, site: {}}

networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24]
    gateway: 10.1.0.1
    libvirt: true
    dhcp: {resolvers: []}
    portgroups: {default: {acls: web}}
  db: {tenant: shop, subnets: [10.2.0.0/24], gateway: 10.2.0.1, dhcp: {resolvers: []}}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}

routers:
  edge:
    tenant: shop
    networks: [web, db]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web1}

nodes:
  br-hv1: {kind: bridge, host: hv1}
  br-hv2: {kind: bridge, host: hv2}
  br-hv3: {kind: bridge, host: hv3}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, db: 102, wan: 104}}
  pg: {kind: namespace, tenant: shop, interfaces: {eth0: {network: db, ip: 10.2.0.13/24}}}
  # Workaround: `floating` cannot name a VM that joins by the network's name, so the file declares web1.
  # The second VM, web2, is not declared.
  web1:
    kind: vm
    domain: web1
    tenant: shop
    interfaces: {"52:54:00:aa:00:01": {network: web, ip: auto, acls: web}}

links:
  - {ends: [br-hv1, rack]}
  - {ends: [br-hv2, rack]}
  - {ends: [br-hv3, rack]}
  - {ends: ["pg:eth0", br-hv3]}
  - {ends: ["web1:52:54:00:aa:00:01", br-hv1]}

acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [7]}
    - {direction: in, action: allow, protocol: tcp, ports: [80], from: {network: db}}
    - {direction: out, action: allow, protocol: tcp, ports: [5432, 8000]}
