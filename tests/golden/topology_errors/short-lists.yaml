name: short-lists
hosts:
  - hv1
  - 2
  - hv3: {address: 192.0.2.3}
tenants: shop, lab
networks: {web: {}}
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, network: web}
  web1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web}}}
