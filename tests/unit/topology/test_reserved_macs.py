"""No interface and no NIC that joins by name may have a MAC address that the switch itself uses."""

import re
from dataclasses import replace

import pytest

from tests.support.samples.prepared import prepared
from tests.support.simulation.compiled import allocated
from vswitchctl.changes.requests import NodeRequest
from vswitchctl.compiler.compile import compile_topology, with_placeholder_ofports
from vswitchctl.errors import InvalidTopology
from vswitchctl.model.document.derived_macs import derived_mac
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.flow import Flow
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.state.resources import Facts
from vswitchctl.pipeline.app import load_apps
from vswitchctl.pipeline.decode import describe
from vswitchctl.topology.joined_nics import JoinedNodes, with_joined_nics
from vswitchctl.topology.load import load_text

HOP = "52:54:00:99:99:99"
VRRP = "00:00:5e:00:01:07"
FREE = "52:54:00:00:00:01"
SITE = """
name: site
hosts: {hv1: {address: 192.0.2.1}}
tenants: {red: {}}
networks:
  web: {tenant: red, vlan: 10, subnets: [10.1.0.0/24], gateway: 10.1.0.1, dhcp: true, libvirt: true,
        range: 10.1.0.2-10.1.0.254}
  wan: {tenant: red, subnets: [198.51.100.0/24], gateway: 198.51.100.2, libvirt: true,
        range: 198.51.100.3-198.51.100.254}
  edge: {tenant: red, libvirt: true, portgroups: {firewall: {trunk: all}}}
routers:
  r:
    tenant: red
    networks: [web]
    outside: wan
    nat: 198.51.100.10
    routes:
      - {to: default, via: 198.51.100.1}
      - {to: 10.8.0.0/16, via: 10.1.0.250, mac: "52:54:00:99:99:99"}
      - {to: 10.9.0.0/16, via: 10.1.0.251}
nodes:
  br0: {kind: bridge, host: hv1}
  up0: {kind: uplink, interface: up0, network: web}
  up1: {kind: uplink, interface: up1, network: wan}
  vrrp:
    {kind: namespace, tenant: red, interfaces: {eth0: {network: web, allowed: [{mac: "00:00:5e:00:01:07"}]}}}
links:
  - {ends: [up0, br0]}
  - {ends: [up1, br0]}
  - {ends: ["vrrp:eth0", br0]}
"""
RESERVED = [
    ("web", HOP, "next hop 10.1.0.250 of router 'r'"),
    ("web", derived_mac("site", "gateway::web"), "the gateway of network 'web'"),
    ("web", derived_mac("site", "gateway::web::up0"), "network 'web' uses on uplink 'up0'"),
    ("web", derived_mac("site", "service::web"), "the DHCP and DNS service"),
    ("web", derived_mac("site", "next-hop::web::10.1.0.251"), "next hop 10.1.0.251"),
    ("web", derived_mac("site", "loop-probe"), "loop detection probes"),
    ("web", derived_mac("site", "loop-probe::hv1"), "loop detection probes"),
    ("wan", derived_mac("site", "next-hop::wan::198.51.100.1"), "next hop 198.51.100.1"),
    ("wan", derived_mac("site", "nat::r::198.51.100.1"), "NAT towards next hop 198.51.100.1"),
    ("wan", derived_mac("site", "nat-host::wan"), "NAT into network 'wan'"),
]


def site() -> Stored:
    return allocated(load_text(SITE).require())


def member(network: str, mac: str, portgroup: str = "") -> JoinedNic:
    return JoinedNic(
        host="hv1",
        topology="site",
        network=network,
        portgroup=portgroup,
        domain="u-1",
        name="vm1",
        mac=mac,
        problem="",
        ip="",
        zone=65535,
        meter=16383,
        since=1,
    )


def refusal(network: str, mac: str, portgroup: str = "") -> str:
    return str(with_joined_nics(site(), (member(network, mac, portgroup),)).refused_nics.get("nodes/vm1", ""))


def errors(text: str) -> str:
    return "\n".join(str(finding) for finding in load_text(text).findings if finding.severity == "error")


def with_node(kind: str, interface: str, keys: str) -> str:
    node = f'  new: {{kind: {kind}, tenant: red, interfaces: {{"{interface}": {{{keys}}}}}}}\n'
    return SITE.replace("links:\n", f'{node}links:\n  - {{ends: ["new:{interface}", br0]}}\n')


@pytest.mark.parametrize(("network", "mac", "use"), RESERVED)
def test_a_nic_that_joins_by_name_is_refused(network: str, mac: str, use: str) -> None:
    reason = refusal(network, mac)
    assert mac in reason and use in reason and reason.endswith("give the NIC another MAC address")


@pytest.mark.parametrize(("network", "mac", "use"), RESERVED)
def test_a_declared_interface_is_refused(network: str, mac: str, use: str) -> None:
    assert use in errors(with_node("namespace", "eth0", f'network: {network}, allowed: [{{mac: "{mac}"}}]'))
    expected = "not to next hop 10.1.0.250" if mac == HOP else use
    assert expected in errors(with_node("namespace", "eth0", f'network: {network}, mac: "{mac}"'))
    assert expected in errors(with_node("vm, domain: new", mac, f"network: {network}"))
    node = {"kind": "namespace", "tenant": "red", "interfaces": {"eth0": {"network": network, "mac": mac}}}
    with pytest.raises(InvalidTopology, match=expected):
        prepared(
            NodeRequest(site().topology.name, "new", NodeDocument.model_validate({"node": node})), site()
        )


def test_every_mac_address_in_the_flows_is_refused() -> None:
    """This test fails if the compiler gets a new kind of MAC address that is not reserved."""
    stored = site()
    facts = Facts(host="hv1")
    apps = load_apps()
    desired = compile_topology(
        stored, with_placeholder_ofports(compile_topology(stored, facts, apps), facts), apps
    )
    text = " ".join(str(describe(Flow(*flow))) for flow in desired.flows["br0"].entries())
    macs = set(re.findall(r"(?:[0-9a-f]{2}:){5}[0-9a-f]{2}", text))
    assert {HOP, stored.topology.service_mac("web")} <= macs
    assert [mac for mac in macs if not refusal("web", mac) and not refusal("wan", mac)] == []


def test_a_next_hop_cannot_have_the_mac_address_of_the_service() -> None:
    assert "reserved for the DHCP" in errors(SITE.replace(HOP, derived_mac("site", "service::web")))


def test_an_interface_may_share_a_virtual_ip_with_a_next_hop() -> None:
    keys = f'network: web, allowed: [{{mac: "{HOP}", ip: 10.1.0.250}}]'
    assert errors(with_node("namespace", "eth0", keys)) == ""


def test_a_trunk_is_checked_in_all_of_its_networks() -> None:
    assert refusal("edge", HOP) == refusal("edge", FREE, "firewall") == ""
    assert "next hop 10.1.0.250" in refusal("edge", HOP, "firewall")
    assert "MAC address is already used by 'vrrp:eth0'" in refusal(
        "edge", derived_mac("site", "vrrp:eth0"), "firewall"
    )


def test_a_nic_cannot_have_an_allowed_multicast_or_zero_address() -> None:
    assert "listed under the key 'allowed' of 'vrrp:eth0'" in refusal("web", VRRP)
    assert "multicast" in refusal("web", "01:00:5e:00:00:01")
    assert "all zeros" in refusal("web", "00:00:00:00:00:00")


def test_a_new_route_overrides_a_nic_that_has_joined() -> None:
    join = JoinedNodes()
    stored = site()
    members = (member("web", FREE),)
    assert not join(stored, members).refused_nics
    routers = load_text(SITE.replace(HOP, FREE)).require().routers
    changed = replace(stored, topology=stored.topology.model_copy(update={"routers": routers}))
    assert "next hop 10.1.0.250" in str(join(changed, members).refused_nics["nodes/vm1"])
