"""The short form of a VPN client, its checks, its configuration, and the keys that a rollback leaves out."""

import pytest

from vswitchctl.features.vpn.client_config import build_config
from vswitchctl.intent.topologies.row_decoding import to_stored
from vswitchctl.intent.topologies.rows import to_part
from vswitchctl.model.views.vpn import VpnClientView
from vswitchctl.topology.editing.current_text import current_text
from vswitchctl.topology.load import load_text
from vswitchctl.topology.revoked_keys import find_revoked

KEY = "kX6rRwN71hLq6kenSF5FDCTPW0P/88NcV7Ct+pqKjA8="
OTHER_KEY = "1Q7pba0GjSF4WTKLUVk5LacaJ57+r1GbNbM+LVYHz0Y="

SITE = f"""\
name: shop
tenants: [red, blue]
networks:
  vms: {{tenant: red, subnets: 10.1.0.0/24, gateway: 10.1.0.1, dhcp: true}}
  old: {{tenant: red, adopted: true, libvirt: default}}
  blue: {{tenant: blue, subnets: 10.3.0.0/24}}
routers:
  edge: {{tenant: red, networks: vms, through_host: true}}
acls:
  ssh: [{{direction: in, action: allow, protocol: tcp, ports: 22}}]
nodes:
  br0: {{kind: bridge}}
  alice: {{kind: wireguard, tenant: red, network: vms, ip: 10.1.0.21/24, key: "{KEY}"}}  # Alice
"""


def load(text: str):
    return load_text(text, "yaml", "shop.yaml")


def with_keys(keys: str) -> str:
    return SITE.replace("kind: wireguard,", f"kind: wireguard, {keys},")


def config_of(text: str, endpoint: str = "192.0.2.1:51820") -> str:
    view = VpnClientView.model_construct(name="alice", tenant="red", hub_key=OTHER_KEY, hub_endpoint=endpoint)
    return build_config(load(text).require(), view).text


@pytest.mark.parametrize("text", [SITE, with_keys("acls: []")])
def test_a_client_without_acls_reaches_only_its_tenant_and_not_the_host(text):
    topology = load(text).require()
    assert topology.nodes["alice"].interfaces["eth0"].acls == ("vpn-red",)
    assert [(rule.direction, rule.action, rule.peer.named) for rule in topology.acls["vpn-red"]] == [
        ("out", "allow", {"network": "vms"}),
        ("out", "allow", {"portgroup": "old/default"}),
        ("out", "deny", {}),
        ("in", "deny", {}),
    ]


@pytest.mark.parametrize(("routed", "is_allowed"), [("vms", False), ("[vms, lab]", True)])
def test_the_default_acl_has_no_network_whose_addresses_the_router_would_seek_outside(routed, is_allowed):
    gateway = ", gateway: 192.168.1.1" if is_allowed else ""
    lab = f"  lab: {{tenant: red, subnets: 192.168.1.0/24{gateway}}}\nrouters:"
    text = SITE.replace("routers:", lab).replace("networks: vms,", f"networks: {routed},")
    peers = [rule.peer.named for rule in load(text).require().acls["vpn-red"]]
    assert ({"network": "lab"} in peers) == is_allowed


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (with_keys("acls: ssh"), "no rule with 'direction: out'"),
        (with_keys("interfaces: {eth0: {port_security: false}}"), "cannot have the key 'port_security'"),
        (with_keys("interfaces: {eth0: {network: vms}}"), "has 'network' too"),
        (with_keys("interfaces: {eth1: {network: vms}}"), "exactly one interface"),
        (with_keys("standalone: true"), "standalone"),
        (SITE.replace(KEY, "secret"), "not a public key"),
        (SITE.replace("[red, blue]", "{red: {vpn: {host: hv9}}, blue: {}}"), "hv9"),
        (SITE + f'  bob: {{kind: wireguard, tenant: red, network: vms, key: "{KEY}"}}', "has the same key"),
        (SITE + "  bob: {kind: wireguard, tenant: blue, network: blue}", "already uses UDP port 51820"),
        (
            SITE.replace("blue: {tenant: blue", "lab: {tenant: red")
            + "  bob: {kind: wireguard, tenant: red, network: lab}",
            "allows lab for other clients",
        ),
        (with_keys("bridge: plain") + "  plain: {kind: linux-bridge, network: vms}", "Open vSwitch bridge"),
    ],
)
def test_an_unsafe_or_unclear_client_is_refused(text, message):
    assert message in " ".join(map(str, load(text).errors))


def test_a_client_returns_from_the_rows_as_it_was():
    topology = load(SITE.replace("[red, blue]", "{red: {vpn: {port: 4500}}, blue: {}}")).require()
    rows = to_part(topology, {}, dict.fromkeys(topology.networks, 1), "hv1", None)
    rows.columns |= {"generation": 1, "revision": 1, "upgrade_keys": "", "upgrade_keys_generation": 0}
    decoded = to_stored(rows).topology
    assert (decoded.nodes, decoded.tenants) == (topology.nodes, topology.tenants)


def test_a_change_of_the_interface_keeps_the_short_form():
    changed = load(with_keys("acls: [ssh, vpn-red]")).require()
    text = current_text(SITE, "shop.yaml", changed).text
    assert text.endswith("acls: [ssh, vpn-red]}  # Alice\n")


def test_a_laptop_sends_its_queries_only_to_a_service_that_resolves_public_names():
    assert "DNS = 10.1.0.1, vms.internal\n" in config_of(SITE)
    for text in (SITE.replace("dhcp: true", "dhcp: {resolvers: []}"), with_keys("subnets: 192.168.7.0/24")):
        assert "DNS =" not in config_of(text)
        assert "resolvectl domain %i vms.internal" in config_of(text)


def test_the_routes_have_neither_the_clients_subnets_nor_the_hub():
    assert "AllowedIPs = 10.1.0.0/24\n" in config_of(
        with_keys("subnets: 192.168.7.0/24"), "vpn.example.org:1"
    )
    assert "AllowedIPs = 10.1.0.0/25, 10.1.0.128/26, " in config_of(SITE, "10.1.0.255:51820")


@pytest.mark.parametrize(
    ("present", "instead"),
    [
        ({"alice": "a", "bob": "b"}, {}),
        ({"renamed": "a", "bob": "b"}, {}),
        ({"bob": "b"}, {"alice": None}),
        ({"alice": "new", "bob": "b"}, {"alice": "new"}),
        ({"alice": "b"}, {"alice": None}),
    ],
)
def test_a_rollback_gives_only_present_keys(present, instead):
    assert find_revoked({"alice": "a", "bob": "b"}, present) == instead
