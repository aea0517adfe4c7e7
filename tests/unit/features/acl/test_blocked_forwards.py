"""A plan warns about a port forward only if the ACLs certainly block its outside clients."""

import pytest

from vswitchctl.features.acl.plan_forwards import warn_about_forwards
from vswitchctl.topology.load import load_text

TOPOLOGY = """
name: t
networks: {web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true, portgroups: {default: {acls: a}}}}
routers: {edge: {networks: web, through_host: true, forwards: [{port: 8080, to: ["ns:80", "web/vm1:80"]}]}}
nodes:
  br0: {kind: bridge}
  ns: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.7/24, acls: a}}}
acls:
  a:
"""


@pytest.mark.parametrize(
    ("rules", "warnings"),
    [
        (["in, action: allow, protocol: tcp, ports: 8080"], 2),
        (["in, action: allow, protocol: udp", "in, action: allow, from: {network: web}"], 2),
        (["in, action: reject, from: outside", "in, action: allow"], 2),
        (["in, action: deny, from: {cidr: 192.0.2.0/24}", "in, action: allow"], 0),
        (["in, action: allow, protocol: tcp, ports: 70-90, from: {cidr: 192.0.2.1}", "in, action: deny"], 0),
        (["in, action: allow, from: {cidr: 10.1.0.0/25}"], 2),
        (["in, action: allow, from: {interface: 'ns:eth0'}"], 2),
        (["in, action: deny, from: {cidr: 0.0.0.0/0}", "in, action: allow"], 2),
        (["out, action: deny"], 0),
    ],
)
def test_each_blocked_target_is_named(rules: list[str], warnings: int) -> None:
    text = TOPOLOGY + "".join(f"    - {{direction: {rule}}}\n" for rule in rules)
    assert len(list(warn_about_forwards(load_text(text).require(), None))) == warnings
    audited = load_text(text.replace("acls: a}", "acls: a, audit: true}")).require()
    assert not list(warn_about_forwards(audited, None))


@pytest.mark.parametrize("peer", ["network: wan", "portgroup: wan/default", "interface: wan/vm2"])
def test_a_future_vm_of_the_outside_network_is_a_client(peer: str) -> None:
    for_vms = "libvirt: true, range: 192.0.2.100-192.0.2.199, portgroups: {default: {}}"
    wan = f"wan: {{subnets: 192.0.2.0/24, gateway: 192.0.2.1, {for_vms}}}"
    text = TOPOLOGY.replace("networks: {", f"networks: {{{wan}, ")
    text = text.replace(
        "through_host: true", "outside: wan, nat: 192.0.2.2, routes: [{to: default, via: 192.0.2.9}]"
    )
    text = text.replace("nodes:", "nodes:\n  up: {kind: uplink, interface: eth1, network: wan, bridge: br0}")
    text += f"    - {{direction: in, action: allow, from: {{{peer}}}}}\n"
    assert not list(warn_about_forwards(load_text(text).require(), None))
