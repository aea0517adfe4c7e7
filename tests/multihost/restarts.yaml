# The declared VM db is in a network that uses tunnels. The VM web1 joins a network on the LAN by name.
name: restarts
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks:
  web: {subnets: [10.1.0.0/24], gateway: 10.1.0.1, range: 10.1.0.2-10.1.0.254, libvirt: true, dhcp: {resolvers: []}}
  back: {subnets: [10.2.0.0/24], gateway: 10.2.0.1}
  wan: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, back]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    floating: {198.51.100.11: web/web1, 198.51.100.12: db}
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  br-3: {kind: bridge, host: hv3}
  fabric: {kind: overlay, encryption: none}
  rack: {kind: lan, interface: eno1, trunk: {web: 101, wan: 104}}
  db:
    kind: vm
    domain: db
    bridge: br-1
    interfaces: {"52:54:00:aa:00:02": {network: back, ip: 10.2.0.10/24, acls: http}}
  client: {kind: namespace, bridge: br-3, interfaces: {eth0: {network: back, ip: 10.2.0.3/24}}}
links:
  - {ends: [br-1, fabric]}
  - {ends: [br-2, fabric]}
  - {ends: [br-3, fabric]}
  - {ends: [br-1, rack]}
  - {ends: [br-2, rack]}
  - {ends: [br-3, rack]}
acls:
  http: [{direction: in, action: allow, protocol: tcp, ports: [80]}]
