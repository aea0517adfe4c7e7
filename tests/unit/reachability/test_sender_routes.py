"""Assertions and traces follow the routes of a sender that has several interfaces or VLANs."""

import pytest

from tests.support.simulation.compiled import allocated
from vswitchctl.diagnostics.tracing.entry import Sender
from vswitchctl.diagnostics.tracing.packet import first_packet
from vswitchctl.model.document.topology import Expect
from vswitchctl.model.views.trace import TraceRequest
from vswitchctl.reachability.check import decide_assertions
from vswitchctl.topology import load_text

TOPOLOGY = """
name: t
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  db: {subnets: 10.2.0.0/24, gateway: 10.2.0.1}
  lab: {subnets: 10.3.0.0/24, gateway: 10.3.0.1}
routers: {edge: {networks: [web, db, lab]}}
nodes:
  br0: {kind: bridge}
  rack: {kind: uplink, bridge: br0, interface: eno1, trunk: {web: 10, db: 20}}
  db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: 10.2.0.11/24}}}
  lab1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lab, ip: 10.3.0.11/24}}}
  both:
    kind: namespace
    bridge: br0
    interfaces: {eth0: {network: web, ip: 10.1.0.14/24}, eth1: {network: db, ip: 10.2.0.14/24}}
"""


@pytest.mark.parametrize(
    ("source", "to", "status"),
    [
        ("db1:eth0", "both:eth0", "broken"),
        ("db1:eth0", "both:eth1", "holds"),
        ("lab1:eth0", "both:eth0", "holds"),
        ("lab1:eth0", "both:eth1", "broken"),
    ],
)
def test_always_needs_the_reply_to_leave_through_the_same_interface(
    source: str, to: str, status: str
) -> None:
    expect = Expect.model_validate({"always": [{"from": {"interface": source}, "to": {"interface": to}}]})
    topology = load_text(TOPOLOGY).require().model_copy(update={"expect": expect})
    assert [outcome.status for outcome in decide_assertions(topology).values()] == [status]


@pytest.mark.parametrize(("address", "tag"), [("10.1.0.99", "10"), ("10.2.0.99", "20"), ("192.0.2.1", "20")])
def test_a_packet_from_a_trunk_begins_in_the_vlan_of_its_sender(address: str, tag: str) -> None:
    stored = allocated(load_text(TOPOLOGY).require())
    trunk = Sender(stored, "rack", "br0", 1, entity="nodes/rack")
    server = Sender(stored, "db1:eth0", "br0", 2)
    fields = first_packet(TraceRequest(source="rack", to="db1"), {"nw_src": address}, trunk, server).fields
    assert fields["dl_vlan"] == tag
    assert fields["dl_dst"] == (stored.topology.gateway_mac("web") if tag == "10" else server.mac)


@pytest.mark.parametrize(("dhcp", "status"), [("true", "holds"), ("false", "broken")])
def test_an_advertised_route_replaces_a_missing_default_route(dhcp: str, status: str) -> None:
    text = """
    name: t
    networks:
      web: {subnets: "fd00:1::/64", gateway: "fd00:1::1", dhcp: DHCP}
      db: {subnets: "fd00:2::/64", gateway: "fd00:2::1"}
    routers: {edge: {networks: [web, db]}}
    nodes:
      br0: {kind: bridge}
      db1: {kind: namespace, bridge: br0, interfaces: {eth0: {network: db, ip: "fd00:2::9/64"}}}
      web1:
        {kind: namespace, bridge: br0, default_route: false,
         interfaces: {eth0: {network: web, ip: "fd00:1::9/64"}}}
    expect: {always: {from: {interface: "web1:eth0"}, to: {network: db}}}
    """
    topology = load_text(text.replace("DHCP", dhcp)).require()
    assert [outcome.status for outcome in decide_assertions(topology).values()] == [status]
