# A rented server, whose guests share the host's address.
name: first
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true, libvirt: true, portgroups: {public: {acls: http}}}
  db: {subnets: 10.2.0.0/24, dhcp: true}
routers:
  edge: {networks: [web, db], through_host: true}
nodes:
  br0: {kind: bridge}
  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.9/24}}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.9/24, acls: closed}}}
acls:
  http: [{direction: in, action: allow, protocol: tcp, ports: 80}]
  closed: [{direction: out, action: deny}]
