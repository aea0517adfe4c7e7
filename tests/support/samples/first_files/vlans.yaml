# Two VLANs of an office, whose router has both gateways. The host has an access port in each.
name: first
networks:
  lan: {subnets: 192.168.1.0/24, gateway: 192.168.1.1, dhcp: true}
  servers: {subnets: 192.168.2.0/24, gateway: 192.168.2.1, dhcp: true}
nodes:
  br0: {kind: bridge}
  wire1: {kind: uplink, bridge: br0, interface: to-lan1, network: lan}
  wire2: {kind: uplink, bridge: br0, interface: to-lan2, network: servers}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, ip: auto}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: servers, ip: auto}}}
