name: short-hosts
hosts: [hv1, hv2, hv3, hv4, hv1]
networks: {web: {}}
nodes:
  br-hv1: {kind: linux-bridge, network: web, host: hv1}
  left: {kind: bridge, host: hv2}
  right: {kind: bridge, host: hv2}
  rack: {kind: lan, hosts: all, interface: eno1, network: web}
  some: {kind: overlay, hosts: [hv3, hv44], encryption: none}
  every: {kind: overlay, hosts: true, encryption: none}
  text: {kind: overlay, hosts: "hv3, hv4", encryption: none}
  prefix: {kind: overlay, hosts: [], bridge_prefix: much-too-long-, encryption: none}
  alone: {kind: overlay, bridge_prefix: lab-, encryption: none}
  br0: {kind: bridge, host: hv2, hosts: all}
