# scripts/bench/full-host fills hv1 with VMs that join the network `pool`, and migrates one of them to hv2.
name: full
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
networks:
  pool:
    subnets: 10.9.0.0/22
    gateway: 10.9.0.1
    mtu: 1450
    dhcp: true
    libvirt: true
    portgroups: {default: {acls: guest}}
routers:
  edge: {networks: [pool]}
acls:
  guest:
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: allow, protocol: tcp, ports: 22}
nodes:
  fabric: {kind: overlay, hosts: all, encryption: none}
  probe: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: pool, ip: 10.9.0.2/22}}}
