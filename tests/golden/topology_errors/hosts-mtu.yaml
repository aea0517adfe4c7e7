name: hosts-mtu
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1, mtu: 9000}
  hv2: {address: 192.0.2.2}
tenants: {red: {}}
networks: {lan: {tenant: red, mtu: 9000}, here: {tenant: red, local_mtu: true}}
nodes:
  a: {kind: bridge, host: hv1}
  b: {kind: bridge, host: hv2}
  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, mtu: 1480}, eth1: {network: here, mtu: 1480}}}
  db: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, mtu: 1450}}}
links:
  - {ends: [a, b], port: 4790}
  - {ends: ["web:eth0", a], port: 5}
  - {ends: ["web:eth1", a]}
  - {ends: ["db:eth0", b]}
