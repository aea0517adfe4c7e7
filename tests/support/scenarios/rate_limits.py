"""A topology with rate limits, a packet rate and storm control."""

LIMITS = """\
name: limits
tenants: {red: {}}
networks:
  red-web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], storm: {broadcast: 100pps, multicast: 200pps}}
qos:
  gold: {max_rate: {in: 10mbit, out: 20mbit}}
  voice: {max_pps: {out: 500}, dscp: ef}
nodes:
  br-fast: {kind: bridge}
  server:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.11/24, "fd00:1::11/64"], qos: gold}}
  client:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.21/24, "fd00:1::21/64"], qos: voice}}
  other:
    kind: namespace
    tenant: red
    interfaces: {eth0: {network: red-web, ip: [10.1.0.22/24, "fd00:1::22/64"]}}
links:
  - {ends: ["server:eth0", br-fast]}
  - {ends: ["client:eth0", br-fast]}
  - {ends: ["other:eth0", br-fast]}
"""


def example() -> str:
    return LIMITS
