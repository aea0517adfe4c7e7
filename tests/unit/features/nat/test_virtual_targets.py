"""A floating IP or a port forward can lead to a virtual IP."""

import pytest

from vswitchctl.model.document.used_keys import required_releases
from vswitchctl.topology.document import Document
from vswitchctl.topology.load import load_text
from vswitchctl.topology.queries.tenants import extract_tenant_part
from vswitchctl.topology.resolved.nat import find_floating_ips_without_forwards

SITE = """
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1, libvirt: true,
    portgroups: {pair: {allowed: {ip: 10.1.0.200}}}}
  wan: {subnets: 192.0.2.0/24, gateway: 192.0.2.2}
routers:
  edge: {networks: web, outside: wan, nat: 192.0.2.10, routes: {to: default, via: 192.0.2.1}, NAT}
nodes:
  br0: {kind: bridge}
  out: {kind: uplink, bridge: br0, interface: wan0, network: wan}
  lb1: {kind: namespace, bridge: br0,
    interfaces: {eth0: {network: web, ip: 10.1.0.11/24, allowed: {ip: 10.1.0.100}}}}
  lb2: {kind: namespace, bridge: br0,
    interfaces: {eth0: {network: web, ip: 10.1.0.12/24, allowed: {ip: 10.1.0.11}}}}
"""


def load(nat: str) -> Document:
    return load_text(SITE.replace("NAT", nat))


@pytest.mark.parametrize("address", ["10.1.0.100", "10.1.0.11", "10.1.0.200"])
def test_a_virtual_ip_is_a_target_once_all_hosts_know_that(address: str) -> None:
    for nat in (f"floating: {{192.0.2.99: {address}}}", f'forwards: {{port: 80, to: "{address}:8080"}}'):
        topology = load(nat).require()
        assert required_releases(topology)["0.13.0"] == {"floating" if "floating" in nat else "to"}
        # The holder can be on any host, so the address stays on the active gateway host.
        assert find_floating_ips_without_forwards(topology, "edge") == {}
        part = extract_tenant_part(topology, "site")
        assert part is not None
        own = part.document.routers["edge"]
        assert own.floating or own.forwards
        assert part.has_target(address) and not part.has_target("10.9.0.1")


def test_a_named_target_needs_no_new_release() -> None:
    assert "0.13.0" not in required_releases(load("floating: {192.0.2.99: lb1}").require())


@pytest.mark.parametrize(
    ("nat", "advice"),
    [
        ("floating: {192.0.2.99: 10.1.0.50}", "add 'allowed: {ip: 10.1.0.50}'"),
        ("floating: {192.0.2.99: 10.1.0.12}", "write the name of the endpoint: 'lb2:eth0'"),
        ("floating: {192.0.2.99: 10.1.0.1}", "is the gateway"),
        ("floating: {192.0.2.99: 10.9.0.1}", "in no subnet"),
        ('floating: {192.0.2.99: "fd00::1"}', "only IPv4"),
        ('floating: {192.0.2.99: "10.1.0.100:80"}', "only a port forward"),
        ("floating: {192.0.2.98: lb1, 192.0.2.99: 10.1.0.11}", "already has the floating IP 192.0.2.98"),
        ("floating: {192.0.2.99: web/10.1.0.100}", "means a VM whose name is 10.1.0.100"),
    ],
)
def test_another_address_is_explained(nat: str, advice: str) -> None:
    assert any(advice in f"{finding.message} {finding.remedy}" for finding in load(nat).findings)
