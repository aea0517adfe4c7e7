name: short-bridges
hosts: [hv1, hv2]
networks: {web: {}, db: {}}
nodes:
  rack: {kind: lan, hosts: all, interface: eno1, trunk: {web: 101, db: 102}}
  typo:
    kind: namespace
    bridge: br-hw1
    interfaces: {eth0: {network: web}, eth1: {network: db}}
  host: {kind: namespace, interfaces: {eth0: {network: web, bridge: hv2}}}
  lan: {kind: namespace, bridge: rack, interfaces: {eth0: {network: web}}}
  list: {kind: namespace, bridge: [br-hv1, br-hv2], interfaces: {eth0: {network: web}}}
  twice: {kind: namespace, interfaces: {eth0: {network: web, bridge: br-hv1}}}
  vlan: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web}, eth0.7: {network: db, bridge: br-hv2}}}
  far: {kind: namespace, host: hv2, bridge: br-hv1, interfaces: {eth0: {network: web}}}
  unused: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web}}}
  key: {kind: namespace, brigde: br-hv1, interfaces: {eth0: {network: web}}}
links:
  - {ends: ["twice:eth0", br-hv2]}
  - {ends: ["unused:eth0", br-hv2]}
