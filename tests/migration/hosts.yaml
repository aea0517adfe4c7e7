name: moving
hosts:
  hv1: {address: 192.0.2.1/24, underlay: eth1}
  hv2: {address: 192.0.2.2/24, underlay: eth1}
  hv3: {address: 192.0.2.3/24, underlay: eth1}
tenants: {red: {}}
networks:
  web:
    tenant: red
    subnets: [10.1.0.0/24, "fd00:1::/64"]
  named:                                    # for `test_member.py`
    tenant: red
    subnets: [10.5.0.0/24]
    dhcp: true
    libvirt: true
    portgroups: {default: {acls: answers}}
  spare: {tenant: red}                      # on a physical LAN, for `test_physical_lan.py`
qos: {slow: {max_rate: {in: 1mbit, out: 500kbit}}}
nodes:
  br-1: {kind: bridge, host: hv1}
  br-2: {kind: bridge, host: hv2}
  br-3: {kind: bridge, host: hv3}
  fabric: {kind: overlay, encryption: none}
  rack: {kind: lan, interface: eth9, trunk: {spare: 101}}
  db:
    kind: vm
    tenant: red
    domain: db
    interfaces:
      "52:54:00:aa:00:01":
        network: web
        ip: [10.1.0.10/24, "fd00:1::10/64"]
        acls: opens
        allowed: [{mac: "52:54:00:bb:00:01"}]
  web:
    kind: vm
    tenant: red
    domain: web
    interfaces: {"52:54:00:aa:00:02": {network: web, ip: 10.1.0.20/24, acls: answers, qos: slow}}
  gate:
    kind: namespace
    tenant: red
    movable: true
    interfaces: {eth0: {network: web, ip: 10.1.0.4/24, acls: opens}}
  peer: {kind: namespace, tenant: red, interfaces: {eth0: {network: web, ip: [10.1.0.3/24, "fd00:1::3/64"]}}}
  client: {kind: namespace, tenant: red, interfaces: {eth0: {network: named, ip: 10.5.0.3/24}}}
links:
  - {ends: [br-1, fabric]}
  - {ends: [br-2, fabric]}
  - {ends: [br-3, fabric]}
  - {ends: [br-1, rack]}
  - {ends: [br-2, rack]}
  - {ends: [br-3, rack]}
  - {ends: ["db:52:54:00:aa:00:01", br-1]}
  - {ends: ["gate:eth0", br-1]}
  - {ends: ["web:52:54:00:aa:00:02", br-2]}
  - {ends: ["peer:eth0", br-3]}
  - {ends: ["client:eth0", br-3]}
acls:
  opens:                                    # it may open connections, and be pinged; nobody may open one to it
    - {direction: out, action: allow}
    - {direction: in, action: allow, protocol: icmp}
  answers:                                  # the other way round
    - {direction: out, action: deny}
    - {direction: in, action: allow}
