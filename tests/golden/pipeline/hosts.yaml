name: hosts
hosts: {hv1: {address: 192.0.2.1/24, underlay: eth1}, hv2: {address: 192.0.2.2/24, underlay: eth1}}
nodes: {br-1: {kind: bridge, host: hv1}, br-2: {kind: bridge, host: hv2}}
links: [{ends: [br-1, br-2], encryption: none}]
