"""`always` holds only for a connection whose reply returns to its sender."""

import pytest

from tests.support.samples.asserted_shop import edited, errors_in

SITE = """\
name: site
networks:
  web: {subnets: 10.1.0.0/24, gateway: 10.1.0.1}
  office: {subnets: 192.168.7.0/24, gateway: 192.168.7.1}
  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}
routers:
  edge:
    networks: [web, office]
    floating: {198.51.100.11: shop}
    outside: wan
    nat: 198.51.100.10
    routes: [{to: 10.50.0.0/16, via: 192.168.7.2}, {to: default, via: 198.51.100.1}]
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, interface: nic, network: wan, bridge: br0}
  desk: {kind: uplink, interface: lan, network: office, bridge: br0}
  shop: {kind: namespace, bridge: br0, interfaces: {eth0: {network: web, ip: 10.1.0.11/24, acls: shop}}}
acls:
  shop: [{direction: in, action: allow, from: any}]
"""
THROUGH_HOST = edited(
    ("  wan: {subnets: 198.51.100.0/24, gateway: 198.51.100.2}\n", ""),
    ("  up: {kind: uplink, interface: nic, network: wan, bridge: br0}\n", ""),
    ("    outside: wan\n    nat: 198.51.100.10\n", "    through_host: true\n    forwards: []\n"),
    ("{to: default, via: 198.51.100.1}", "{to: 10.20.0.0/24}"),
    text=SITE,
)
SHOP = '{interface: "shop:eth0"}'


def status(text, sender, receiver=SHOP):
    errors = errors_in(
        f"{text}expect: {{always: {{from: {sender}, to: {receiver}, protocol: tcp, ports: 443}}}}"
    )
    if not errors:
        return "holds"
    (error,) = errors
    assert "the assertion" in error
    return "broken" if "is broken" in error else "undecided"


def with_node(name, network, address):
    interfaces = f"{{eth0: {{network: {network}, ip: {address}}}}}"
    return "acls:\n", f"  {name}: {{kind: namespace, bridge: br0, interfaces: {interfaces}}}\nacls:\n"


def test_the_internet_does_not_enter_by_an_inside_lan_and_hairpin_nat():
    assert status(SITE, "outside") == "holds"
    narrowed = edited(("from: any", "from: 198.51.100.0/24"), text=SITE)
    assert status(narrowed, "outside") == "broken"
    assert status(narrowed, "10.50.0.0/16") == "holds"


def test_the_internet_does_not_reach_the_outside_network_by_an_inside_lan():
    text = edited(with_node("dmz", "wan", "198.51.100.50/24"), text=SITE)
    assert status(text, "203.0.113.5", '{interface: "dmz:eth0"}') == "broken"
    assert status(text, "10.50.0.5", '{interface: "dmz:eth0"}') == "holds"


def test_a_router_sends_the_reply_to_an_undeclared_machine_of_an_inside_network():
    assert status(SITE, "192.168.7.50") == "holds"
    assert status(SITE, "192.168.7.2") == "holds"


@pytest.mark.parametrize(
    ("network", "next_hop", "sender"),
    [("office", "192.168.7.2", "10.50.0.5"), ("wan", "198.51.100.1", "outside")],
)
def test_a_reply_to_a_declared_next_hop_does_not_return_through_the_uplink(network, next_hop, sender):
    assert status(SITE, sender) == "holds"
    assert status(edited(with_node("hop", network, f"{next_hop}/24"), text=SITE), sender) == "broken"


@pytest.mark.parametrize(
    ("sender", "expected"),
    [
        ("outside", "holds"),
        ("203.0.113.5", "holds"),
        ("10.50.0.5", "holds"),
        ("10.20.0.0/24", "undecided"),
        ("172.16.0.5", "undecided"),
    ],
)
def test_an_exit_host_may_drop_a_private_sender(sender, expected):
    assert status(THROUGH_HOST, sender) == expected


def test_an_exit_host_may_drop_a_public_sender_in_a_further_network():
    assert status(edited(("10.20.0.0/24", "203.0.113.0/24"), text=THROUGH_HOST), "203.0.113.5") == "undecided"


def test_a_forward_on_a_public_host_address_is_open_to_the_further_networks():
    forward = "forwards: [{port: 443, to: shop, host_address: 203.0.113.9}]"
    text = edited(("forwards: []", forward), text=THROUGH_HOST)
    assert status(text, "10.20.0.0/24") == "holds"
    assert status(text, "10.21.0.0/24") == "undecided"


def test_only_a_destination_behind_the_exit_host_is_in_doubt():
    assert status(THROUGH_HOST, SHOP, "10.50.0.5") == "holds"
    assert status(THROUGH_HOST, SHOP, "172.16.0.5") == "undecided"


@pytest.mark.parametrize("address", ["192.168.7.2", "10.50.0.5"])
def test_a_system_inside_one_router_is_not_behind_the_uplink_of_another(address):
    other = (
        "  other: {networks: [far], outside: wan, nat: 198.51.100.20, floating: {198.51.100.21: far1},\n"
        "    routes: [{to: default, via: 198.51.100.1}]}\nnodes:"
    )
    far = "  far: {subnets: 10.9.0.0/24, gateway: 10.9.0.1}\nrouters:"
    text = edited(("nodes:", other), ("routers:", far), with_node("far1", "far", "10.9.0.11/24"), text=SITE)
    far1 = '{interface: "far1:eth0"}'
    assert status(text, far1, address) == "undecided"
    assert status(text, address, far1) == "holds"
    assert status(edited(("    nat: 198.51.100.10\n", ""), text=text), address, far1) == "undecided"
    assert status(text, far1, "172.16.0.5") == "holds"
    assert status(text, SHOP, address) == "holds"


def test_a_further_network_of_the_host_is_open_only_to_the_router_that_lists_it():
    other = "  other: {networks: [far], through_host: true}\nnodes:"
    far = "  far: {subnets: 10.9.0.0/24, gateway: 10.9.0.1}\nrouters:"
    far1 = with_node("far1", "far", "10.9.0.11/24")
    text = edited(("nodes:", other), ("routers:", far), far1, text=THROUGH_HOST)
    assert status(text, SHOP, "10.20.0.5") == "holds"
    assert status(text, '{interface: "far1:eth0"}', "10.20.0.5") == "undecided"


def test_a_system_behind_a_router_may_reach_an_exit_host_through_the_outside():
    other = "  other: {networks: [far], through_host: true, floating: {203.0.113.21: far1}}\nnodes:"
    far = "  far: {subnets: 10.9.0.0/24, gateway: 10.9.0.1}\nrouters:"
    far1 = with_node("far1", "far", "10.9.0.11/24, acls: public")
    public = ("  shop: [", "  public: [{direction: in, action: allow, from: outside}]\n  shop: [")
    text = edited(("nodes:", other), ("routers:", far), far1, public, text=SITE)
    assert status(text, "192.168.7.2", '{interface: "far1:eth0"}') == "undecided"
