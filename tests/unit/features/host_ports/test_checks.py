"""A host port is closed by default, and its mistakes are refused."""

import pytest

from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.topology.formats.networkx_io import dump_yaml
from vswitchctl.topology.load import load_text

FILE = """
name: t
hosts: {hv1: {address: 192.0.2.1}}
networks:
  web: {subnets: 10.1.0.0/24}
  mgmt: {subnets: 192.0.2.0/24}
nodes:
  br-a: {kind: bridge, host: hv1}
  host: {kind: host-port, bridge: br-a, interfaces: {%s}%s}
"""
PORT = "host0: {network: web, ip: 10.1.0.9/24}"


def load(interfaces, keys="", more=""):
    return load_text(FILE % (interfaces, keys) + more, "t.yaml")


def test_an_interface_without_acls_may_only_open_connections():
    topology = load(PORT).require()
    assert topology.interface("host:host0").acls == ("host-port",)
    assert [(rule.direction, rule.action) for rule in topology.acls["host-port"]] == [
        ("out", "allow"),
        ("in", "deny"),
    ]
    assert load_text(dump_yaml(topology), "t.yaml").require() == topology


def test_the_file_can_define_the_default_acl():
    topology = load(PORT, more="acls: {host-port: [{direction: in, action: allow}]}").require()
    assert [rule.direction for rule in topology.acls["host-port"]] == ["in"]


def test_an_acl_without_inbound_rules_is_refused_because_it_would_allow_everything():
    loaded = load(PORT.replace("}", ", acls: out}"), more="acls: {out: [{direction: out, action: allow}]}")
    assert any("needs an ACL with an inbound rule" in str(finding) for finding in loaded.findings)


@pytest.mark.parametrize("nat", ["floating: {192.0.2.9: host}", "forwards: [{port: 22, to: 'host:2222'}]"])
def test_a_host_port_is_no_nat_target(nat):
    loaded = load(PORT, more=f"routers: {{r: {{networks: [web], outside: mgmt, nat: 192.0.2.8, {nat}}}}}")
    assert any("cannot be a NAT target" in str(finding) for finding in loaded.findings)


def test_older_hosts_must_be_upgraded_first():
    assert "0.9.0" in required_releases(load(PORT).require())


@pytest.mark.parametrize(
    ("interfaces", "keys", "error"),
    [
        ("host0: {network: web}", "", "needs an address"),
        ("host0: {network: web, ip: 10.1.0.9/32}", "", "no route"),
        ("host0: {network: web, ip: auto, acls: []}", "", "needs an ACL"),
        ("eth0-host: {network: web, ip: auto}", "", "reserved"),
        ("br-a: {network: web, ip: auto}", "", "node 'br-a' already uses the device"),
        ("host0: {network: mgmt, ip: 192.0.2.9/24}", "", "tunnel address of host 'hv1'"),
        (PORT, ", movable: true", "movable"),
        (PORT, ", routes: [{to: default, via: 10.1.0.1}]", "routes"),
    ],
)
def test_a_mistake_is_refused(interfaces, keys, error):
    (finding,) = [finding for finding in load(interfaces, keys).findings if finding.severity == "error"]
    assert error in str(finding)


def test_two_tenants_cannot_give_one_host_overlapping_subnets():
    text = """
    name: t
    tenants: {red: {}, blue: {}}
    networks: {a: {tenant: red, subnets: 10.1.0.0/24}, b: {tenant: blue, subnets: 10.1.0.0/16}}
    nodes:
      br-a: {kind: bridge}
      one: {kind: host-port, tenant: red, bridge: br-a, interfaces: {red0: {network: a, ip: auto}}}
      two: {kind: host-port, tenant: blue, bridge: br-a, interfaces: {blue0: {network: b, ip: auto}}}
    """
    (finding,) = [finding for finding in load_text(text, "t.yaml").findings if finding.severity == "error"]
    assert "already reaches the subnet 10.1.0.0/24" in str(finding)
