# Release 0.14.0 applies this file. Each comment names what later releases treat differently.
name: home
networks:
  # The IPv6 of this LAN passes a denial of the network.
  lan: {subnets: 192.168.1.0/24}
  # A LAN without a gateway forwards DNS queries.
  vault: {subnets: 10.1.0.0/24, dhcp: {address: 10.1.0.2}}
nodes:
  br1: {kind: bridge}
  wire: {kind: uplink, bridge: br1, interface: to-router, network: lan}
  vlan: {kind: uplink, bridge: br1, interface: to-camera, network: vault}
  guest: {kind: namespace, bridge: br1, interfaces: {eth0: {network: lan, acls: guest}}}
  safe: {kind: namespace, bridge: br1, interfaces: {eth0: {network: vault, ip: 10.1.0.9/24}}}
acls:
  guest: [{direction: out, action: deny, to: {network: lan}}, {direction: out, action: allow}]
