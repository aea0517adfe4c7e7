# The migration benchmark moves a VM between two hypervisors, and its peer is on a third host.
name: moving
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
tenants: {red: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: 10.1.0.1}
  wan: {tenant: red, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:                                     # the guest has two addresses: one is floating, one shares the router's
    tenant: red
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.10
    floating: {198.51.100.11: guest}
    forwards: [{port: 8080, to: guest}]
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  br-3: {kind: bridge, host: hv3}
  fabric: {kind: overlay, encryption: none}
  guest:
    kind: vm
    tenant: red
    domain: guest
    interfaces: {"52:54:00:aa:00:01": {network: web, ip: [10.1.0.10/24, 10.1.0.11/24, "fd00:1::10/64"], acls: opens}}
  peer: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: [10.1.0.3/24, "fd00:1::3/64"]}}}
  outside:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: wan, ip: 198.51.100.1/24, port_security: false}}
links:
  - {ends: [br-1, fabric]}
  - {ends: [br-2, fabric]}
  - {ends: [br-3, fabric]}
  - {ends: ["guest:52:54:00:aa:00:01", br-1]}
  - {ends: ["peer:eth0", br-3]}
  - {ends: ["outside:eth0", br-3]}
acls:
  opens:                                    # it may open connections, and be pinged; others may open one, to its port forward
    - {direction: out, action: allow}
    - {direction: in, action: allow, protocol: tcp, ports: [8080]}
    - {direction: in, action: allow, protocol: icmp}
