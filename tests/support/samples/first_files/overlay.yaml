# Two hosts, which tunnels connect.
name: first
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv2: {address: 192.0.2.2/24, underlay: eth1}}
networks:
  web: {subnets: 10.1.0.0/24}
nodes:
  fabric: {kind: overlay, hosts: all}
  app: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.1.0.8/24}}}
  db1: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
