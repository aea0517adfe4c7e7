name: shape-routers
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24], gateway: 10.1.0.1/24}
  db: {tenant: red, gateways: 10.2.0.1}
routers:
  r1: {tenant: red}
  r2: {tenant: red, networks: web, snat: 198.51.100.10}
  r3: {tenant: red, networks: [web], routes: [{to: default}, {to: 10.9.0.1/16, via: 10.1.0.9, dev: eth0}]}
  r4: {networks: [], connects: 7}
nodes:
  web1: {kind: namespace, tenant: red, default_route: 1}
