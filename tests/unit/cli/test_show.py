"""`show NOUN [NAME]` lists and finds objects, counts addresses, and shows a tenant only its own objects."""

import json
from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.api.command_line import CommandLine
from tests.support.api.served_api import served_api
from tests.support.api.served_tls import served_tls
from vswitchctl.api_client.client import Client
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.cli.common.short_names import display_line, short_names
from vswitchctl.cli.show.catalog import CATALOG
from vswitchctl.cli.show.commands import COMMANDS
from vswitchctl.cli.show.leases import lease_state
from vswitchctl.cli.show.nouns import SPELLINGS
from vswitchctl.diagnostics.inventory.address_use import subnet_views
from vswitchctl.diagnostics.inventory.endpoints import short_name_views
from vswitchctl.errors import Conflict
from vswitchctl.features.nat.views import nat_views
from vswitchctl.features.routing.views import route_views
from vswitchctl.model.identifiers import strip_prefix_length
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.health import Blockage, HealthView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.vms import NicView, VmView
from vswitchctl.topology.addresses.pools import NamedAddresses, NetworkPools
from vswitchctl.topology.load import load_text

MAC = "52:54:00:00:00:01"

SHOP = """\
name: shop
tenants: {shop: {}, site: {}}
networks:
  web:
    tenant: shop
    subnets: [10.1.0.0/24, "fd00:1::/64"]
    gateway: 10.1.0.1
    range: 10.1.0.100-199
    reserved: [10.1.0.100-109]
    dhcp: true
    libvirt: true
    portgroups: {default: {}, front: {acls: open}}
  wan: {tenant: site, subnets: [198.51.100.0/24], gateway: 198.51.100.2}
routers:
  edge:
    tenant: shop
    networks: [web]
    outside: wan
    routes: [{to: default, via: 198.51.100.1}]
    nat: 198.51.100.16/30
    floating: {198.51.100.11: web/later}
    forwards: [{port: 8080, to: "client:80"}]
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, interface: wan0, network: wan}
  client: {kind: namespace, tenant: shop, interfaces: {eth0: {network: web, ip: 10.1.0.9/24, acls: open}}}
  app: {kind: vm, tenant: shop, domain: app1, interfaces: {"MAC": {network: web, ip: 10.1.0.150/24}}}
links: [{ends: [up, br0]}, {ends: ["client:eth0", br0]}, {ends: ["app:MAC", br0]}]
qos: {gold: {max_rate: 10mbit}}
groups: {known: {members: [web/later, "client:eth0"]}}
acls: {open: [{direction: in, action: allow, from: {group: known}}]}
""".replace("MAC", MAC)

OTHER = "name: other\ntenants: {lab: {}}\nnetworks: {web: {tenant: lab, subnets: [10.9.0.0/31]}}\n"


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    with served_api() as api:
        shell = CommandLine(api.socket, tmp_path_factory.mktemp("show"))
        for file, text in (("shop.yaml", SHOP), ("other.yaml", OTHER)):
            loaded = load_text(text, "yaml", file)
            api.service.apply(
                DocumentRequest(
                    TopologyDocument(topology=loaded.require(), sources=loaded.sources), is_checked=False
                )
            )
            shell.write(file, text)
        interface = {"topology": "shop", "entity": f"interfaces/app:{MAC}"}
        nic = NicView(mac=MAC, network="web", status="in-sync", **interface)
        api.service.vm_views = (VmView(domain="app1", state="running", nics=(nic,)),)
        api.service.health_views = (HealthView(kind="vm-interface", name="app", health="ok", **interface),)
        yield shell


def shown(cli: CommandLine, *arguments: str) -> Any:
    result = cli.run("show", *arguments, "--json")
    assert result.code == 0, result.err
    return json.loads(result.out)


def test_every_noun_has_an_implementation() -> None:
    assert SPELLINGS.keys() <= CATALOG.keys() | COMMANDS.keys()


@pytest.mark.full
@pytest.mark.parametrize("noun", sorted(SPELLINGS.keys() - {"labs", "tokens"}))
def test_every_noun_is_listed(cli: CommandLine, noun: str) -> None:
    assert cli.run("show", noun).code == 0
    assert isinstance(shown(cli, (*SPELLINGS[noun], noun)[0]), list)


@pytest.mark.full
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("host hv1", "in-sync"),
        ("tenant site", "198.51.100.0/24"),
        ("network shop/web", "client:eth0"),
        ("router edge", "tcp 8080"),
        ("vm web/app1", "10.1.0.150/24"),
        ("node up", "wan0"),
        ("interface client", "shop.yaml:26"),
        ("acl open", "web/front"),
        ("group known", "10.1.0.9/24"),
        ("portgroup front", "acls open"),
        ("qos gold", "max_rate"),
        ("bridge br0", "shop.yaml:24"),
        ("port p1", "links/br0--up"),
        ("link up--br0", "shop.yaml:28"),
        ("routes edge", "198.51.100.1"),
        ("leases web", "taken"),
        ("networks list", "wan"),
        ("app1", "running"),
        ("198.51.100.18", "edge"),
        ("shop.yaml", "routers/edge"),
        ("topology shop.yaml", "routers/edge"),
    ],
)
def test_a_name_selects_an_object(cli: CommandLine, arguments: str, expected: str) -> None:
    result = cli.run("show", *arguments.split())
    assert (result.code, expected in result.out) == (0, True), result
    assert shown(cli, *arguments.split())


def test_an_ambiguous_name_is_never_resolved_silently(cli: CommandLine) -> None:
    text = cli.run("show", "network", "web").out
    assert "10.1.0.0/24" in text and "10.9.0.0/31" in text
    refused = cli.run("show", "network", "web", "--json")
    assert refused.code == 1 and "show networks other/web, vswitchctl show networks shop/web" in refused.err
    assert shown(cli, "network", "web", "--topology", "other.yaml")["tenant"] == "lab"


def test_an_unknown_name_suggests_a_similar_name(cli: CommandLine) -> None:
    result = cli.run("show", "router", "egde")
    assert (result.code, result.err) == (1, "error: there is no router named 'egde'; did you mean 'edge'?\n")


def test_nat_lists_each_entry_with_its_line(cli: CommandLine) -> None:
    fields = ("kind", "address", "inside", "state", "source")
    assert [tuple(entry[field] for field in fields) for entry in shown(cli, "nat")] == [
        ("source", "198.51.100.16-198.51.100.19", "", "active", "shop.yaml:15"),
        ("floating", "198.51.100.11", "", "waiting", "shop.yaml:21"),
        ("forward", "198.51.100.16", "10.1.0.9:80", "active", "shop.yaml:22"),
    ]


def test_addresses_are_counted_for_each_subnet(cli: CommandLine) -> None:
    fields = ("size", "used", "reserved", "free", "leased")
    assert {row["subnet"]: tuple(row[field] for field in fields) for row in shown(cli, "addresses")} == {
        "10.1.0.0/24": (254, 3, 162, 89, 1),
        "fd00:1::/64": (2**64 - 1, 1, 0, 2**64 - 2, 0),
        "198.51.100.0/24": (254, 7, 0, 247, 0),
        "10.9.0.0/31": (2, 0, 0, 2, 0),
    }


def test_the_allocator_can_assign_exactly_the_free_addresses() -> None:
    topology = load_text(SHOP, "yaml").require()
    stored = Stored(topology, 1, {})
    free = {view.subnet: view.free for view in subnet_views(stored, route_views(stored), nat_views(stored))}
    for network in topology.networks:
        pool = NetworkPools(topology, network, NamedAddresses(topology)).pools[0]
        used = {
            strip_prefix_length(address)
            for interface in topology.endpoints().values()
            for address in interface.ip
        }
        for _ in range(free[str(pool.subnet)]):
            used.add(strip_prefix_length(pool.free(MAC, used)))
        with pytest.raises(Conflict):
            pool.free(MAC, used)


@pytest.mark.parametrize(
    ("health", "blockage", "states"),
    [
        ("down", Blockage(), ["not taken", "not taken"]),
        ("degraded", Blockage(ip_version=6), ["taken", "not taken"]),
        ("down", Blockage(ip_version=4), ["not taken", "taken"]),
        ("degraded", Blockage(larger_than=1400), ["taken", "taken"]),
        ("unchecked", Blockage(), ["unknown", "unknown"]),
    ],
)
def test_a_fault_affects_only_its_own_leases(health: str, blockage: Blockage, states: list[str]) -> None:
    part = HealthView(kind="vm-interface", name="app", health=health, blocks=(blockage,))
    assert [lease_state(address, part) for address in ("10.1.0.150", "fd00:1::5")] == states


def test_tenants_that_share_an_outside_network_see_nothing_of_each_other() -> None:
    paths = ("/nodes", "/interfaces", "/portgroups", "/routers", "/routes", "/nat", "/subnets", "/addresses")
    with served_tls() as api:
        api.service.apply(
            DocumentRequest(TopologyDocument(topology=load_text(SHOP, "yaml").require()), is_checked=False)
        )
        texts = {}
        for tenant in ("shop", "site"):
            with api.client(api.secret(tenant=tenant)) as http:
                texts[tenant] = "".join(http.get(path).raise_for_status().text for path in paths)
    assert "198.51.100.11" in texts["shop"] and "198.51.100.2" in texts["site"]
    assert [word for word in ("wan", "site", "198.51.100.2") if word in texts["shop"]] == []
    assert [word for word in ("edge", "web", "client", "198.51.100.11") if word in texts["site"]] == []


def test_the_only_nic_of_a_vm_has_the_name_of_the_vm_except_in_documents(cli: CommandLine) -> None:
    for text in (cli.run("show", "interfaces").out, cli.on_terminal("show", "interfaces", columns=200).out):
        assert "app " in text and f"app:{MAC}" not in text
    for line in ("show interface app --json", "show interface app -o yaml", "node show shop app"):
        assert f"app:{MAC}" in cli.run(*line.split()).out, line
    two_nics = SHOP.replace("150/24}", '150/24}, "52:54:00:00:00:02": {network: web, ip: 10.1.0.151/24}')
    assert not list(short_name_views(Stored(load_text(two_nics, "yaml", "shop.yaml").require(), 1, {})))


def test_only_whole_names_are_shortened(cli: CommandLine) -> None:
    nic = f"app:{MAC}"
    kept = f'interfaces/{nic} web/{nic} my-{nic} {nic}--br0 br0--{nic} {nic}.101 {nic}:80 "{nic}"'
    with short_names(lambda: Client(cli.socket)):
        assert display_line(f"{nic}: to shop/{nic} ({nic}), {nic}.") == "app: to shop/app (app), app."
        for line in (kept, f"members: [a, {nic}, b]", f"from: {{interface: {nic}}}", f"write 'to: {nic}'"):
            assert display_line(line) == line
    with short_names(lambda: Client(cli.directory / "no.sock")):
        assert display_line(nic) == nic
