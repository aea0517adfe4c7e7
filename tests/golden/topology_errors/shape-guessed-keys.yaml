name: shape-guessed-keys
networks:
  web: {subnets: 10.1.0.0/24, dhcp: {dns: 192.0.2.53, range: 10.1.0.100-10.1.0.199}}
  db: {nat: true, dhcp: {lease: 12h, routes: [{to: 10.9.0.0/16, gateway: 10.2.0.1}]}}
routers:
  edge: {networks: web, nat: true}
  text: {networks: web, nat: masquerade, forwards: [{port: 80, to: web1, proto: tcp}]}
nodes:
  web1: {kind: namespace, interfaces: {eth0: {network: web, dhcp: {bootfile: pxelinux.0}}}}
