# A home server, whose guests are in the LAN of the home router.
name: first
networks:
  lan: {subnets: 192.168.1.0/24, gateway: 192.168.1.1, libvirt: true}
nodes:
  br0: {kind: bridge}
  wire: {kind: uplink, bridge: br0, interface: to-lan1, network: lan}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, acls: nomail}}}
acls:
  nomail: [{direction: out, action: deny, protocol: tcp, ports: 25}]
