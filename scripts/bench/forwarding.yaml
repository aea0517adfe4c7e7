# Two hosts: the ways that scripts/bench/forwarding sends packets, each between two namespaces.
name: ways
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
tenants: {red: {}}
networks:
  open: {tenant: red, subnets: [10.1.0.0/24], local_mtu: true}
  fenced: {tenant: red, subnets: [10.2.0.0/24], local_mtu: true}
  inner: {tenant: red, subnets: [10.3.0.0/24], gateway: 10.3.0.1, local_mtu: true}
  outer: {tenant: red, subnets: [10.4.0.0/24], gateway: 10.4.0.1, local_mtu: true}
  wide: {tenant: red, subnets: [10.5.0.0/24]}
  site: {tenant: red, subnets: [10.6.0.0/24]}
  spare: {tenant: red}
  hidden: {tenant: red, subnets: [10.10.0.0/24], gateway: 10.10.0.1, local_mtu: true}
  wan: {tenant: red, subnets: [198.51.100.0/24], gateway: 198.51.100.2, local_mtu: true}
routers:
  red: {tenant: red, networks: [inner, outer]}
  nat:
    tenant: red
    networks: [hidden]
    outside: wan
    nat: 198.51.100.10
    routes: [{to: default, via: 198.51.100.1}]
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  fabric: {kind: overlay, encryption: none}
  rack: {kind: lan, interface: eno1, trunk: {site: 101}}
  spare-rack: {kind: lan, interface: eno2, trunk: {spare: 102}}  # its devices are for the plain bridges
  open-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: open, ip: 10.1.0.11/24}}}
  open-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: open, ip: 10.1.0.12/24}}}
  fenced-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: fenced, ip: 10.2.0.11/24, acls: web}}}
  fenced-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: fenced, ip: 10.2.0.12/24, acls: web}}}
  inner-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: inner, ip: 10.3.0.11/24}}}
  outer-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: outer, ip: 10.4.0.12/24}}}
  wide-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: wide, ip: 10.5.0.11/24}}}
  wide-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: wide, ip: 10.5.0.12/24}}}
  site-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: site, ip: 10.6.0.11/24}}}
  site-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: site, ip: 10.6.0.12/24}}}
  hidden-a: {kind: namespace, tenant: red, interfaces: {eth0: {network: hidden, ip: 10.10.0.11/24}}}
  world-b: {kind: namespace, tenant: red, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
links:
  - {ends: [br-1, rack]}
  - {ends: [br-2, rack]}
  - {ends: [br-1, spare-rack]}
  - {ends: [br-2, spare-rack]}
  - {ends: [br-1, fabric]}
  - {ends: [br-2, fabric]}
  - {ends: ["open-a:eth0", br-1]}
  - {ends: ["open-b:eth0", br-1]}
  - {ends: ["fenced-a:eth0", br-1]}
  - {ends: ["fenced-b:eth0", br-1]}
  - {ends: ["inner-a:eth0", br-1]}
  - {ends: ["outer-b:eth0", br-1]}
  - {ends: ["hidden-a:eth0", br-1]}
  - {ends: ["world-b:eth0", br-1]}
  - {ends: ["wide-a:eth0", br-1]}
  - {ends: ["wide-b:eth0", br-2]}
  - {ends: ["site-a:eth0", br-1]}
  - {ends: ["site-b:eth0", br-2]}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [5201]}
    - {direction: out, action: allow}
