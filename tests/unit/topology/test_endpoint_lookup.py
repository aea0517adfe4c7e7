"""One lookup finds an endpoint by each of its names, and has one error."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from vswitchctl.api.tap_devices import name_tap_device
from vswitchctl.changes.past.ends import parse_end
from vswitchctl.diagnostics.tracing.source_address import find_next_hop_before
from vswitchctl.errors import NotFound, UserError
from vswitchctl.model.state.domains import Domain, DomainInterface, ObservedDomains
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.joined_nics import JoinedNic
from vswitchctl.model.views.tokens import CALLER, tenant_name
from vswitchctl.topology import load_text
from vswitchctl.topology.joined_nics import with_joined_nics
from vswitchctl.topology.resolved.lookup import find_endpoint, find_endpoints

SHOP = """
name: shop
tenants: {red: {}, blue: {}}
networks:
  web: {tenant: red, subnets: [10.1.0.0/24, "fd00:1::/64"], gateway: 10.1.0.1, libvirt: true}
  other: {tenant: blue, subnets: 10.1.0.0/24}
routers:
  edge: {tenant: red, networks: [web], routes: [{to: 10.8.0.0/16, via: 10.1.0.20}]}
nodes:
  br0: {kind: bridge}
  vpn:
    kind: tun
    tenant: red
    bridge: br0
    ip: 10.8.0.1/24
    interfaces:
      eth0: {network: web, ip: 10.1.0.20/24, allowed: [{ip: 10.8.0.0/16}, {ip: 10.1.0.99}]}
  db:
    kind: vm
    tenant: red
    domain: database
    bridge: br0
    interfaces: {"52:54:00:00:00:0d": {network: web, ip: [10.1.0.13/24, "fd00:1::13/64"]}}
  twin: {kind: namespace, tenant: blue, bridge: br0, interfaces: {eth0: {network: other, ip: 10.1.0.20/24}}}
"""
DB = "db:52:54:00:00:00:0d"
APP = "app:52:54:00:00:00:0a"
NIC = JoinedNic("", "shop", "web", "", "uuid-a", "app", "52:54:00:00:00:0a", "", "10.1.0.50/24", 1, 1, 1)
INTENT = {"shop": with_joined_nics(Stored(load_text(SHOP).require(), 1, {}), (NIC,))}
NAMES = {
    DB: ["db", DB, DB.replace("0d", "0D"), "web/database", "database", "10.1.0.13", "FD00:1:0::13/64"],
    APP: ["app", "web/app", "web/app:52:54:00:00:00:0a", "10.1.0.50/24", "52-54-00-00-00-0A"],
    "vpn:eth0": ["vpn", "10.1.0.99"],
}


@pytest.mark.parametrize("prefix", ["", "shop/"])
@pytest.mark.parametrize(("end", "text"), [(end, text) for end, texts in NAMES.items() for text in texts])
def test_each_name_finds_the_endpoint(end, text, prefix):
    assert find_endpoint(INTENT, prefix + text).end == end


@pytest.mark.parametrize("text", ["app", "shop/app", "shop/web/app", "52:54:00:00:00:0a", f"shop/{APP}"])
def test_the_history_follows_each_name_of_a_vm(text):
    topology = INTENT["shop"].topology
    named = parse_end(text, topology)
    assert named.name in ("app", "web/app", APP)
    assert named.find_in(topology).interfaces == {APP}


def test_an_address_of_two_tenants_is_refused():
    with pytest.raises(UserError, match="give one of these endpoints: shop/vpn:eth0, shop/twin:eth0"):
        find_endpoints(INTENT, "10.1.0.20")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("apq", "endpoint 'apq' does not exist; did you mean 'app'"),
        ("shop/vpn:eth1", "did you mean 'vpn:eth0'"),
        ("web/ap", "did you mean 'web/app'"),
        ("br0", "endpoint 'br0' does not exist"),
        ("10.1.0.0/24", "no endpoint has the address 10.1.0.0/24"),
        ("10.8.0.2", "no endpoint has the address 10.8.0.2"),
    ],
)
def test_an_unknown_name_gets_a_suggestion(text, message):
    with pytest.raises(NotFound, match=message):
        find_endpoints(INTENT, text)


def name_tap(device, text, tenant=None):
    nic = DomainInterface(mac=NIC.mac, type="network", device=device)
    domains = ObservedDomains((Domain("qemu:///system", "app", "uuid-a", "running", True, (nic,)),))
    loop = SimpleNamespace(domains=SimpleNamespace(read=lambda: domains))
    with CALLER.set(SimpleNamespace(tenant=tenant and tenant_name(tenant))):
        return name_tap_device(loop, lambda: INTENT, text)


def test_a_tap_device_names_its_endpoint_unless_a_node_has_that_name():
    assert name_tap("vnet7", "vnet7") == name_tap("vnet7", "vnet7", "red") == f"shop/{APP}"
    assert name_tap("vnet7", "vnet8") == "vnet8"
    assert name_tap("db", "db") == "db"


def test_the_tap_device_of_another_tenant_names_nothing():
    assert name_tap("vnet7", "vnet7", "blue") == "vnet7"


def test_an_address_behind_a_next_hop_enters_at_that_hop():
    assert find_next_hop_before(INTENT, "10.8.0.2", None).end == "vpn:eth0"
    assert find_next_hop_before(INTENT, "10.1.0.77", None) is None
    everything = load_text(SHOP.replace("to: 10.8.0.0/16", "to: default")).require()
    assert (
        find_next_hop_before({"shop": replace(INTENT["shop"], topology=everything)}, "10.8.0.2", None) is None
    )
