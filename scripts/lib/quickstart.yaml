# The example of scripts/quickstart. Two tenants share two bridges, and use the same addresses.
name: quickstart
tenants: {red: {}, blue: {}}
networks:
  red-lan:  {tenant: red,  subnets: 10.1.0.0/24}
  blue-lan: {tenant: blue, subnets: 10.1.0.0/24}
nodes:
  br-clients: {kind: bridge}
  br-servers: {kind: bridge}
  red-client:
    {kind: namespace, tenant: red, bridge: br-clients, interfaces: {eth0: {network: red-lan, ip: 10.1.0.11/24}}}
  red-server:
    {kind: namespace, tenant: red, bridge: br-servers, interfaces: {eth0: {network: red-lan, ip: 10.1.0.21/24, acls: web, qos: slow}}}
  blue-client:
    {kind: namespace, tenant: blue, bridge: br-clients, interfaces: {eth0: {network: blue-lan, ip: 10.1.0.11/24}}}
  blue-server:
    {kind: namespace, tenant: blue, bridge: br-servers, interfaces: {eth0: {network: blue-lan, ip: 10.1.0.21/24, acls: web}}}
links:
  - {ends: [br-clients, br-servers]}
acls:
  web:
    - {direction: in, action: allow, protocol: icmp}
    - {direction: in, action: allow, protocol: tcp, ports: 80}
qos:
  slow: {max_rate: {out: 8mbit}}
