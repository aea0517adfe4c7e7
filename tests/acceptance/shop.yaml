# The file that the site test applies. The servers of a shop are behind a router with NAT.
# The VMs web1 and web2 join the network web by its name, after the file is applied.
name: shop
hosts: [hv1, hv2, hv3]

networks:
  web:
    subnets: [10.1.0.0/24]
    gateway: 10.1.0.1
    range: 10.1.0.2-10.1.0.254
    libvirt: true
    dhcp: {resolvers: [], lease_time: 2h}
    portgroups: {default: {acls: web}}
  db: {subnets: [10.2.0.0/24], gateway: 10.2.0.1, dhcp: {resolvers: []}}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}

routers:
  edge:
    networks: [web, db]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: web/web1}
    forwards: [{port: 7007, to: "web/web2:7"}]

nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101, db: 102, wan: 104}}
  admin: {kind: host-port, bridge: br-hv1, interfaces: {web0: {network: web, ip: 10.1.0.2/24}}}
  pg: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: db, ip: 10.2.0.13/24}}}

acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [7]}
    - {direction: in, action: allow, protocol: tcp, ports: [80], from: {network: db}}
    - {direction: in, action: allow, protocol: tcp, ports: [80], from: {portgroup: web/default}}
    - {direction: out, action: allow, protocol: tcp, ports: [80], to: {portgroup: web/default}}
    - {direction: out, action: allow, protocol: tcp, ports: [5432, 8000]}
    - {direction: out, action: allow, protocol: udp, ports: [69]}
