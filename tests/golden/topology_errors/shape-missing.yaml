description: no name, no network, no ends
networks: {web: {}}
nodes:
  web1: {kind: namespace, interfaces: {eth0: {}}}
  lan0: {kind: linux-bridge}
  wan0: {kind: uplink}
links:
  - {}
  - {ends: [lan0]}
