# The first three hosts are the members. The range leaves one address for the VM that joins by name.
name: upgrade
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
  hv4: {address: 192.0.2.4/24, underlay: eth1}
networks:
  web: {subnets: [10.1.0.0/24], range: 10.1.0.20-10.1.0.20, libvirt: true}
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  br-3: {kind: bridge, host: hv3}
  br-4: {kind: bridge, host: hv4}
  fabric: {kind: overlay, encryption: none}
  db: {kind: vm, domain: db, bridge: br-1, interfaces: {"52:54:00:aa:00:01": {network: web, ip: 10.1.0.10/24}}}
  n1: {kind: namespace, bridge: br-1, interfaces: {eth0: {network: web, ip: 10.1.0.1/24}}}
  n2: {kind: namespace, bridge: br-2, interfaces: {eth0: {network: web, ip: 10.1.0.2/24}}}
  peer: {kind: namespace, bridge: br-3, interfaces: {eth0: {network: web, ip: 10.1.0.3/24}}}
  n4: {kind: namespace, bridge: br-4, interfaces: {eth0: {network: web, ip: 10.1.0.4/24}}}
links:
  - {ends: [br-1, fabric]}
  - {ends: [br-2, fabric]}
  - {ends: [br-3, fabric]}
  - {ends: [br-4, fabric]}
