# yaml-language-server: $schema=../docs/topology.schema.json
#
# This file uses the short form to describe a complete site: three hosts on a VLAN trunk, DHCP, VMs that join by name, NAT and ACLs.
#
#   vswitchctl lab up topologies/web-shop.yaml --libvirt    Try the topology in a lab that simulates all three hosts.
#   vswitchctl apply topologies/web-shop.yaml               Apply the topology on any host of the cluster.
#   virt-install --name web1 --network network=web ...      Create a VM that joins the network `web`.
name: web-shop
description: a site on a VLAN trunk, with DHCP, VMs that join by name, NAT and ACLs

hosts: [kvm1, kvm2, kvm3]
tenants: {shop: {}}      # The only tenant owns everything in this file.

networks:
  web:
    subnets: [10.1.0.0/24]
    gateway: 10.1.0.1
    range: 10.1.0.2-10.1.0.254             # No physical machine in the VLAN uses these addresses.
    dhcp: true
    libvirt: true                          # VMs join this network by its name.
    portgroups: {default: {acls: web}}     # This ACL applies to every VM that joins.
  db:
    subnets: [10.2.0.0/24]
    gateway: 10.2.0.1
    range: 10.2.0.2-10.2.0.254
    dhcp: true
    libvirt: true
    portgroups: {default: {acls: db}}
  outside: {subnets: [198.51.100.0/24], gateway: 198.51.100.2}    # The gateway is a free address of the site.

routers:
  edge:
    networks: [web, db]
    outside: outside
    routes: [{to: default, via: 198.51.100.1}]      # This is the site's router.
    nat: 198.51.100.10                              # The VMs share this address outside.
    forwards: [{port: 443, to: "web/web1:443"}]     # The VM web1 does not have to exist yet.

nodes:
  # Every host gets a bridge, with its device eno1 as the uplink to the trunk.
  rack: {kind: lan, interface: eno1, trunk: {outside: 100, web: 101, db: 102}, hosts: all}

  # These namespaces let you try the networks without a VM. They have no ACL.
  try-web: {kind: namespace, bridge: br-kvm1, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  try-db: {kind: namespace, bridge: br-kvm2, interfaces: {eth0: {network: db, ip: 10.2.0.9/24}}}

acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: [80, 443]}
    - {direction: in, action: allow, protocol: icmp}
    - {direction: out, action: allow}
  db:
    - {direction: in, action: allow, protocol: tcp, ports: [5432], from: {portgroup: web/default}}
    - {direction: in, action: allow, protocol: icmp}
    - {direction: out, action: allow}

expect:
  reachable:
    - ["try-web:eth0", "try-db:eth0"]
