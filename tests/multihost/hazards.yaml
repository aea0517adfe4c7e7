# Release 0.14.0 applies this file. Later releases refuse it, or ask for consent, for each reason in a comment.
name: hazards
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
networks:
  # A VLAN without a gateway forwards DNS queries.
  vault: {subnets: 10.1.0.0/24, dhcp: {address: 10.1.0.2}}
  # Queries pass an ACL that denies everything, and an assertion.
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1, dhcp: true}
  # A VM without a port group has no ACL.
  web:
    subnets: 10.3.0.0/24
    gateway: 10.3.0.1
    range: 10.3.0.20-10.3.0.20
    libvirt: true
    portgroups: {locked: {acls: echo}}
  # The first ACL in this network limits what its physical machines reach.
  office: {subnets: 10.4.0.0/24, gateway: 10.4.0.1}
  # A machine on the LAN has the address of this gateway too.
  outside: {subnets: 198.51.100.0/24, gateway: 198.51.100.10}
routers:
  edge: {networks: [db, web, office], outside: outside, nat: 198.51.100.10, routes: [{to: default, via: 198.51.100.1}]}
nodes:
  # The overlay does not say that it is plain.
  fabric: {kind: overlay, hosts: all}
  rack: {kind: lan, interface: eno2, trunk: {outside: 100, vault: 101, office: 104}, hosts: all}
  # This port hides a part of a route of the host.
  host: {kind: host-port, bridge: br-hv1, interfaces: {web0: {network: web, ip: 10.3.0.250/24}}}
  # This VM has rules, but no hook holds it.
  declared:
    kind: vm
    domain: declared
    bridge: br-hv2
    interfaces: {"52:54:00:aa:00:01": {network: web, ip: 10.3.0.10/24, acls: echo}}
  client: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: web, ip: 10.3.0.11/24}}}
  safe1: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: vault, ip: 10.1.0.11/24}}}
  safe3: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: vault, ip: 10.1.0.13/24}}}
  db2: {kind: namespace, bridge: br-hv2, interfaces: {eth0: {network: db, ip: 10.2.0.12/24, acls: closed}}}
  mail: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: web, ip: 10.3.0.13/24, acls: nomail}}}
  desk: {kind: namespace, bridge: br-hv3, interfaces: {eth0: {network: office, ip: 10.4.0.13/24, acls: echo}}}
acls:
  echo: [{direction: in, action: allow, protocol: tcp, ports: 7}]
  closed: [{direction: out, action: deny}]
  # A lone denial closes its whole direction.
  nomail: [{direction: out, action: deny, protocol: tcp, ports: 25}]
expect:
  never: [{from: {network: db}, to: outside}]
