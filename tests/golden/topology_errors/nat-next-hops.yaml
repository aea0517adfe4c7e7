name: nat-next-hops
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.254}
routers:
  edge:
    networks: [web]
    outside: wan
    nat: 198.51.100.10
    routes:
      - {to: 203.0.113.1/32, via: 198.51.100.1}
      - {to: 203.0.113.2/32, via: 198.51.100.2}
      - {to: 203.0.113.3/32, via: 198.51.100.3}
      - {to: 203.0.113.4/32, via: 198.51.100.4}
      - {to: 203.0.113.5/32, via: 198.51.100.5}
nodes:
  br0: {kind: bridge}
  s1: {kind: bridge, controller: 'unix:/run/app', network: wan, bridge: br0}
  lb1: {kind: linux-bridge, network: wan, bridge: br0}
  h1: {kind: namespace, bridge: s1, interfaces: {eth0: {network: wan, ip: 198.51.100.1/24}}}
  h2: {kind: namespace, bridge: lb1, interfaces: {eth0: {network: wan, ip: 198.51.100.2/24}}}
  h3: {kind: namespace, bridge: br0, interfaces: {eth0: {network: wan, ip: 198.51.100.3/24, port_security: false}}}
  h4:
    kind: namespace
    bridge: br0
    interfaces:
      eth0: {network: wan, ip: 198.51.100.14/24, allowed: [{ip: 198.51.100.4}, {ip: 198.51.100.5}, {ip: 0.0.0.0/0}]}
  h5: {kind: namespace, bridge: br0, interfaces: {eth0: {network: wan, ip: 198.51.100.5/24, port_security: false}}}
  web1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24}}}
