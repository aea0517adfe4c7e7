# Together, these topologies use every key of the file. They have no errors and no warnings.
name: keys
description: Every key
hosts:
  hv1:
    address: 192.0.2.1/24
    underlay: eth9
    routes: [{to: 192.0.3.0/24, via: 192.0.2.254, description: away}]
    mtu: 9000
    labels: {rack: a}
    description: first
  hv2: {address: 192.0.2.2/24, mtu: 9000}
tenants: {red: {description: first, vpn: {address: vpn.example.org, port: 51821, host: hv1}}, blue: {}, green: {}}
networks:
  web:
    tenant: red
    description: servers
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: [10.1.0.1, "fd00:1::1"]
    range: 10.1.0.100-10.1.0.199
    reserved: 10.1.0.150
    vni: 7
    mtu: 1400
    mac_ageing: 60
    storm: {broadcast: 100pps, multicast: 200pps, unknown_unicast: 300pps}
    dhcp:
      boot_file: pxelinux.0
      boot_server: 10.1.0.11
      options: {66: 10.1.0.11}
      lease_time: 1h
      default_route: true
      domain: web.example
      search: corp.example
      records: {api: 10.1.0.11}
      resolvers: [192.0.2.53]
      forward: listed
      ntp: 192.0.2.123
      routes: [{to: 10.8.0.0/16, via: 10.1.0.1}]
    libvirt: true
    addresses: {joined: 10.1.0.50}
    portgroups:
      front:
        description: open
        audit: true
        mirror: {to: "ids:eth0"}
        port_security: true
        dhcp_server: false
        router: false
        acls: web
        qos: slow
        storm: {broadcast: 50pps}
        allowed: {ip: 10.1.0.60}
        dhcp: {lease_time: 2h}
      default: {}
  flat:
    tenant: blue
    subnets: 10.2.0.0/24
    mtu: 1400
    range: 10.2.0.100-10.2.0.199
    vm_subnets: {pods: 10.244.1.0/24}
    vlan: 20
    libvirt: true
    dhcp: {address: 10.2.0.2, gateway: 10.2.0.11, resolvers: []}
    portgroups:
      all: {trunk: all, port_security: false, learn_limit: 9}
  back: {tenant: blue, subnets: 10.3.0.0/24, gateway: 10.3.0.1, vlan: 30, mtu: 1400, local_mtu: true, external_dhcp: true}
  home: {tenant: green, subnets: 10.4.0.0/24, gateway: 10.4.0.1, mtu: 1400, any_source: true,
    exempt_ipv6: true}
  wan: {tenant: red, subnets: 198.51.100.0/24, gateway: 198.51.100.2, mtu: 1400}
  sensor: {tenant: red, mtu: 1400}
  own: {tenant: green, subnets: 10.5.0.0/24}
  old: {tenant: green, subnets: 10.6.0.0/24, mtu: 1400}
  exit: {tenant: green, subnets: 10.7.0.0/30, mtu: 1400}
  far: {tenant: green, mtu: 1400}
routers:
  edge:
    tenant: red
    description: joins
    networks: [web, back]
    connects: blue
    outside: wan
    nat: 198.51.100.10
    floating: {198.51.100.11: web1}
    forwards:
      - port: 8080
        to: ["web1:80", "web2:80"]
        protocol: tcp
        address: 198.51.100.10
        check: tcp
        affinity: client
        description: balanced
    routes:
      - {to: default, via: 198.51.100.1, network: wan, mac: "02:00:00:00:00:fe", description: out}
  private:
    tenant: green
    networks: [home]
    through_host: hv1
    transit: 172.31.255.0/30
    bridge: br-hv1
    routes: [{to: 172.16.0.0/16, through_host: true}]
    forwards: [{port: 2222, to: "vpn:22", host_address: 203.0.113.5}]
qos:
  slow: {max_rate: 10mbit, burst: 1mbit, max_pps: 2kpps, dscp: 10, description: slow}
  sure: {min_rate: 1mbit}
  ways:
    max_rate: {in: 10mbit, out: 20mbit}
    burst: {in: 1mbit, out: 2mbit}
    max_pps: {in: 1kpps, out: 2kpps}
    mechanism: meter
expect:
  description: proof
  reachable: [["web1:eth0", "web2:eth0"]]
  never:
    - {from: {tenant: green}, to: {network: web}, protocol: tcp, ports: 23, description: closed}
    - {from: {outside: true}, to: {group: servers}, except: {protocol: tcp, ports: 80}}
    - {from: {cidr: 10.6.0.0/24}, to: {portgroup: web/front}}
  always:
    - {from: {interface: "web1:eth0"}, to: {interface: "web2:eth0"}, protocol: tcp, ports: 80}
sflow: {collectors: 192.0.2.9, sampling: 100, polling: 10, header: 64, description: samples}
groups:
  servers: {members: ["web1:eth0", "web2:eth0"], description: both}
  offices: {addresses: 203.0.113.0/24}
acls:
  web:
    - {direction: in, action: allow, protocol: tcp, ports: 80, from: {cidr: 0.0.0.0/0}, log: {rate: 5}}
    - {direction: in, action: allow, protocol: icmp, icmp_type: 8, from: {network: web}, description: ping}
    - {direction: in, action: allow, protocol: tcp, ports: 22, from: {group: offices}}
    - {direction: out, action: allow, to: {dns: updates.example.org}}
  spare:
    - {direction: in, action: deny, from: {interface: "web1:eth0"}, stateful: false}
    - {direction: in, action: deny, from: {portgroup: web/front}}
  last:
    - {direction: out, action: deny, to: {outside: true}}
nodes:
  rack:
    kind: lan
    description: switch
    hosts: all
    bridge_prefix: br-
    interface: [eno1, eno2]
    bond: {mode: balance-slb, lacp: passive}
    trunk: {wan: 99}
  office: {kind: lan, bridge: br-hv2, interface: eno3, network: far, shared_with_host: true}
  mesh:
    kind: overlay
    description: tunnels
    hosts: [hv1]
    bridge_prefix: br-
    bridge: br-hv2
    encapsulation: geneve
    port: 6082
    encryption: wireguard
  side: {kind: bridge, host: hv1, bridge: br-hv1, datapath: system, description: second}
  third: {kind: bridge, host: hv1}
  s1: {kind: bridge, host: hv1, controller: "tcp:127.0.0.1:6653", dpid: 1, protocols: OpenFlow13, network: own}
  virbr:
    kind: linux-bridge
    description: foreign
    host: hv1
    bridge: side
    network: old
    external: true
    device: virbr7
    learn_limit: 9
  plain: {kind: linux-bridge, host: hv1, bridge: side, network: old}
  cable:
    kind: uplink
    description: own
    host: hv1
    bridge: side
    interface: [eno4, eno5]
    bond: {mode: active-backup}
    trunk: {flat: 20}
    lan: separate
    learn_limit: 9
    storm: {broadcast: 100pps}
    rate: 100mbit
  shared: {kind: uplink, bridge: side, interface: eno6, network: old, lan: separate, shared_with_host: true}
  door: {kind: uplink, bridge: side, interface: door0, network: exit, lan: separate, through_host: false}
  admin:
    kind: host-port
    admit_forwarded: true
    description: the host
    host: hv1
    tenant: red
    bridge: br-hv1
    standalone: false
    resolve_names: true
    interfaces: {adm0: {network: web, ip: 10.1.0.5/24}}
  laptop:
    kind: wireguard
    description: a VPN client
    host: hv1
    tenant: red
    bridge: br-hv1
    key: kX6rRwN71hLq6kenSF5FDCTPW0P/88NcV7Ct+pqKjA8=
    interfaces: {eth0: {network: web, ip: 10.1.0.6/24}}
  vpn:
    kind: tun
    description: tunnel
    host: hv1
    tenant: green
    bridge: br-hv1
    device: tun3
    ip: 10.9.0.1/24
    mtu: 1300
    user: 7
    routes: [{to: 172.17.0.0/16, via: 10.4.0.1}]
    default_route: false
    movable: false
    standalone: false
    interfaces: {eth0: {network: home, ip: 10.4.0.11/24, subnets: 10.244.2.0/24, allowed: {ip: 10.9.0.0/24}}}
  web1:
    kind: namespace
    description: first
    tenant: red
    host: hv1
    movable: false
    standalone: false
    external: false
    default_route: true
    routes: [{to: 10.8.0.0/16, via: 10.1.0.1}]
    interfaces:
      eth0:
        description: main
        network: web
        ip: [10.1.0.11/24, "fd00:1::11/64"]
        mac: "02:00:00:00:00:01"
        mtu: 1400
        acls: web
        audit: true
        qos: slow
        storm: {broadcast: 10pps}
        mirror: {to: "ids:eth0", direction: in, cross_tenant: false, description: watched}
        allowed: [{mac: "00:00:5e:00:01:07", ip: 10.1.0.99, description: VRRP}]
  web2:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: web, ip: 10.1.0.12/24, bridge: br-hv2, router: true}}
  ids: {kind: namespace, tenant: red, bridge: br-hv1, interfaces: {eth0: {network: sensor}}}
  guest:
    kind: vm
    description: boots
    tenant: red
    host: hv1
    domain: guest
    bridge: br-hv1
    standalone: false
    interfaces:
      "52:54:00:00:00:01":
        network: web
        ip: auto
        qos: ways
        dhcp: {boot_file: a.efi, boot_server: 10.1.0.11, options: {66: 10.1.0.12}, lease_time: 1d, default_route: true}
      "52:54:00:00:00:02": {network: wan, ip: 198.51.100.20/24, bypass: true}
  kept:
    kind: vm
    tenant: red
    domain: kept
    interfaces: {"52:54:00:00:00:03": {network: web, ip: 10.1.0.120/24, chosen: [10.1.0.120/24]}}
  tagged:
    kind: namespace
    tenant: blue
    interfaces:
      eth0: {network: flat, ip: 10.2.0.11/24, port_security: false, learn_limit: 9}
      eth0.30: {network: back, ip: 10.3.0.11/24}
  behind: {kind: namespace, tenant: green, interfaces: {eth0: {network: old, ip: 10.6.0.11/24}}}
  h1: {kind: namespace, tenant: green, interfaces: {eth0: {network: own, ip: 10.5.0.11/24}}}
  quiet: {kind: namespace, tenant: blue, bridge: br-hv1, interfaces: {eth0: {network: back, dhcp_server: true}}}
  carrier: {kind: namespace, tenant: blue, bridge: br-hv1, interfaces: {eth0: {network: flat, ip: auto, trunk: all}}}
links:
  - {ends: [side, third], kind: veth, cost: 2, description: one}
  - {ends: [side, third], number: 2}
  - ends: ["web1:eth0", br-hv1]
    emulate: {rate: 10mbit, delay: 5ms, jitter: 1ms, loss: 1%, queue: 9, description: slow}
  - {ends: ["kept:52:54:00:00:00:03", br-hv2]}
  - {ends: ["tagged:eth0", br-hv1]}
  - {ends: ["behind:eth0", plain]}
  - {ends: ["h1:eth0", s1], ofports: {s1: 3}}
---
# A remote switch supports neither sFlow nor encryption.
name: remote
hosts: {hv1: {address: 192.0.2.1/24}}
networks: {lan: {mtu: 1400}}
nodes:
  br-hv1: {kind: bridge}
  remote:
    kind: bridge
    host: hv1
    ovsdb: "tcp:192.0.2.7:6640"
    openflow: "tcp:192.0.2.7:6653"
    address: 192.0.2.7
    unprotected: true
  one: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: lan}}}
  two: {kind: namespace, bridge: br-hv1, interfaces: {eth0: {network: lan}}}
links:
  - {ends: [remote, br-hv1], kind: vxlan, port: 4790, encryption: none}
---
# An adopted network exists on one host.
name: adopted
networks:
  default:
    subnets: 192.168.122.0/24
    range: 192.168.122.2-192.168.122.254
    libvirt: true
    adopted: {ip: 192.168.122.1, mac: "52:54:00:0a:cd:21"}
nodes:
  br-a: {kind: bridge}
  virbr0: {kind: linux-bridge, external: true, network: default, bridge: br-a}
  h1: {kind: namespace, bridge: br-a, interfaces: {eth0: {network: default, ip: 192.168.122.9/24}}}
