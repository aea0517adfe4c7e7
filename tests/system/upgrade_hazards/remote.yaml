# Release 0.14.0 applies this file. Each comment names what later releases treat differently.
name: remote
networks:
  vpn: {subnets: 10.7.0.0/24}
nodes:
  br2: {kind: bridge}
  gate:
    kind: tun
    bridge: br2
    ip: 10.8.0.1/24
    interfaces: {eth0: {network: vpn, ip: 10.7.0.20/24, allowed: [{ip: 10.8.0.0/24}]}}
  jump: {kind: namespace, bridge: br2, interfaces: {eth0: {network: vpn, ip: 10.7.0.9/24, acls: ssh}}}
acls:
  ssh: [{direction: in, action: allow, protocol: tcp, ports: 22, from: 10.7.0.0/24}]
expect:
  # This subnet includes the machines behind the TUN device.
  always: [{from: {cidr: 10.0.0.0/8}, to: {interface: "jump:eth0"}, protocol: tcp, ports: 22}]
