"""A topology in which the endpoints of two hosts have the same conntrack zone."""

from vswitchctl.model.state.intent import Stored
from vswitchctl.topology.load import load_text

TEXT = """
name: lan
hosts: [hv1, hv2]
tenants: [{tenant}, blue]
networks:
  first: {{tenant: {tenant}, subnets: 10.1.0.0/24}}
  second: {{tenant: blue, subnets: 10.2.0.0/24}}
acls:
  a: [{{direction: in, action: deny, log: true}}]
nodes:
  br1: {{kind: bridge, host: hv1}}
  br2: {{kind: bridge, host: hv2}}
  red1:
    {{kind: namespace, tenant: {tenant}, bridge: {bridge}, movable: {movable},
     interfaces: {{eth0: {{network: first, ip: 10.1.0.1/24, acls: a}}}}}}
  blue1:
    {{kind: namespace, tenant: blue, bridge: br2,
     interfaces: {{eth0: {{network: second, ip: 10.2.0.1/24, acls: a}}}}}}
"""


def two_hosts(first_tenant: str = "red", bridge: str = "br1", *, movable: bool = False) -> Stored:
    """Return the topology with zone 1 for both endpoints. The arguments describe the endpoint red1."""
    topology = load_text(TEXT.format(tenant=first_tenant, bridge=bridge, movable=movable)).require()
    return Stored(topology, 1, {"first": 1, "second": 2}, zones={"red1:eth0": 1, "blue1:eth0": 1})
