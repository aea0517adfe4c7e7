# A lab in which a namespace routes between two networks.
name: first
networks:
  left: {subnets: 10.1.0.0/24}
  right: {subnets: 10.2.0.0/24}
nodes:
  br0: {kind: bridge}
  r1:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: left, ip: 10.1.0.1/24}, eth1: {network: right, ip: 10.2.0.1/24}}
  app:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: left, ip: 10.1.0.9/24}}
    routes: [{to: default, via: 10.1.0.1}]
  db1:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: right, ip: 10.2.0.9/24}}
    routes: [{to: 10.1.0.0/24, via: 10.2.0.1}]
