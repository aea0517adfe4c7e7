name: 12
tenants: 7
networks:
  web: {tenant: red, subnets: 10.1.0.0/24, mtu: big, vlan: 5000}
  db: {tenant: 7, mtu: 12.5}
nodes: []
links: {a: b}
qos: {gold: {max_rate: 100, burst: 10parsec, min_rate: fast}}
expect: [a]
