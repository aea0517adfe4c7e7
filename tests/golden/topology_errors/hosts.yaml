name: hosts
hosts:
  hv1: {address: 192.0.2.1, underlay: eth1, routes: [{to: 198.51.100.0/24, via: 203.0.113.1}]}
  hv2: {address: 192.0.2.1}
  hv3: {}
  hv4: {address: "2001:db8::4", routes: [{to: default, via: "2001:db8::1"}]}
tenants: {red: {}}
networks: {lan: {tenant: red}}
nodes:
  a1: {kind: bridge, host: hv1}
  a2: {kind: bridge, host: hv1}
  b1: {kind: bridge, host: hv2}
  c1: {kind: bridge, host: hv3}
  d1: {kind: bridge, host: hv4}
  lost: {kind: bridge}
  far: {kind: bridge, host: hv9}
  fabric: {kind: overlay, encryption: none}
  other: {kind: overlay, encapsulation: geneve, encryption: none}
  web: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan, mtu: 1480}, eth1: {network: lan}}}
  db: {kind: namespace, tenant: red, interfaces: {eth0: {network: lan}}}
  nowhere: {kind: namespace, tenant: red}
links:
  - {ends: [a1, fabric]}
  - {ends: [a2, fabric]}
  - {ends: [b1, fabric], kind: vxlan}
  - {ends: [c1, fabric], port: 4790}
  - {ends: [a1, b1]}
  - {ends: [a2, b1], kind: patch}
  - {ends: [a1, a2], kind: geneve}
  - {ends: [d1, c1], port: 4791}
  - {ends: [fabric, other]}
  - {ends: ["db:eth0", fabric]}
  - {ends: ["web:eth0", a1]}
  - {ends: ["web:eth1", b1]}
