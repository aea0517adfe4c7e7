# Release 0.14.0 applies this file. Each comment names what later releases treat differently.
name: shop
networks:
  # Queries pass an ACL that denies everything.
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: true}
  # Queries pass an assertion.
  logs: {subnets: 10.6.0.0/24, gateway: 10.6.0.1, dhcp: true}
  # A VM without a port group has no ACL.
  web: {subnets: 10.3.0.0/24, gateway: 10.3.0.1, libvirt: true, portgroups: {locked: {acls: closed}}}
  # An ACL that only allows cuts off the physical machines.
  office: {subnets: 10.4.0.0/24, gateway: 10.4.0.1}
  dual: {subnets: [10.5.0.0/24, "2001:db8:2::/64"], gateway: [10.5.0.1, "2001:db8:2::1"]}
routers:
  edge: {networks: [db, logs, web, office, dual], through_host: true, transit: [198.19.0.0/30, "fd00:7::/64"]}
nodes:
  br0: {kind: bridge}
  cable: {kind: uplink, bridge: br0, interface: to-pc, network: office}
  box: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: closed}}}
  log: {kind: namespace, bridge: br0, interfaces: {eth0: {network: logs, ip: 10.6.0.9/24, acls: inward}}}
  mail: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.3.0.9/24, acls: nomail}}}
  desk: {kind: namespace, bridge: br0, interfaces: {eth0: {network: office, ip: 10.4.0.9/24, acls: surf}}}
  host: {kind: host-port, bridge: br0, interfaces: {dual0: {network: dual, ip: 10.5.0.250/24}}}
  app:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: dual, ip: [10.5.0.9/24, "2001:db8:2::9/64"], acls: [ipv4, admin]}}
acls:
  closed: [{direction: out, action: deny}]
  inward: [{direction: out, action: allow, to: {network: logs}}]
  # A lone denial closes its whole direction.
  nomail: [{direction: out, action: deny, protocol: tcp, ports: 25}]
  surf: [{direction: out, action: allow, protocol: tcp, ports: 80}, {direction: out, action: allow}]
  ipv4: [{direction: out, action: allow, to: 0.0.0.0/0}]
  # The host's IPv6 connections come from this address.
  admin: [{direction: in, action: allow, from: "fd00:7::1/128"}]
expect:
  never: [{from: {network: logs}, to: outside}]
  always:
    # This holds only in IPv4.
    - {from: {interface: "app:eth0"}, to: outside, protocol: tcp, ports: 80}
