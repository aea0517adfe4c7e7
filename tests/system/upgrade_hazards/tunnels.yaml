# Release 0.14.0 applies this file, whose overlay does not say that it is plain.
name: tunnels
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
networks:
  wan: {subnets: 10.9.0.0/24}
nodes:
  fabric: {kind: overlay, hosts: all}
