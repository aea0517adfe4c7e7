"""A number has one owner at a time, also while a host lags behind."""

import pytest

from tests.support.database.clients import acl, connect, overtaken, write_of
from tests.support.database.intent_server import unclustered_server
from tests.support.waiting import until
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest, NodeRequest
from vswitchctl.errors import Conflict
from vswitchctl.intent.topologies import allocation
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.load import load_text

__all__ = ["connect"]

server = unclustered_server

HOSTS = "{hv1: {address: 192.0.2.1/24}, hv2: {address: 192.0.2.2/24}}"


def site(networks, nodes="", name="t", hosts=HOSTS):
    port = 4000 + ord(name)
    text = f"""
name: {name}
hosts: {hosts}
tenants: [red, green]
networks: {{{networks}}}
acls: {{closed: [{{direction: in, action: deny}}]}}
nodes:
  {name}-fabric: {{kind: overlay, hosts: all, bridge_prefix: {name}-, port: {port}, encryption: none}}
{nodes}"""
    return DocumentRequest(TopologyDocument(topology=load_text(text).require()))


def endpoint(name, bridge, tenant="red", movable=False):
    nic = "{eth0: {network: lan, acls: closed}}"
    keys = f"tenant: {tenant}, bridge: {bridge}, movable: {movable}, interfaces: {nic}"
    return f"  {name}: {{kind: namespace, {keys}}}\n"


def node(name, bridge, **keys):
    interfaces = {"eth0": {"network": "lan", "acls": "closed"}}
    body = {"kind": "namespace", "tenant": "red", "interfaces": interfaces, **keys}
    document = NodeDocument.model_validate({"node": body, "links": [{"ends": [f"{name}:eth0", bridge]}]})
    return NodeRequest("t", name, document)


LAN = "lan: {tenant: red}"
RED = "red: {tenant: red}"
GREEN = "green: {tenant: green}"


class Hosts:
    """The registered hosts hv1 and hv2. The first one writes."""

    def __init__(self, connect):
        self.clients = {name: connect(host=name) for name in ("hv1", "hv2")}
        self.db = self.clients["hv1"]
        for client in self.clients.values():
            client.register()
        self.sync()

    def sync(self):
        """Make each client see all earlier writes, by a write of its own."""
        for client in self.clients.values():
            client.write(load_text("name: barrier").require(), {})

    def catch_up(self, *names, status="in-sync"):
        self.sync()
        for name in names:
            intent = self.clients[name].read()
            for topology, stored in intent.items():
                if name in stored.hosts:
                    self.clients[name].report(topology, stored.generation, status, "")
            self.clients[name].report_removed([t for t, stored in intent.items() if name in stored.hosts], {})
        self.sync()

    def warnings(self, request):
        return tuple(map(str, prepare(request, self.db.basis(request.name)).warnings))


@pytest.fixture
def hosts(connect):
    return Hosts(connect)


def numbers(stored, network):
    return stored.tags[network], stored.vnis[network]


@pytest.mark.parametrize("successor", [GREEN, "red: {tenant: green}"])
def test_a_new_network_does_not_get_the_numbers_that_the_same_change_frees(hosts, successor):
    assert numbers(hosts.db.submit(site(RED)), "red") == (1, 1)
    assert numbers(hosts.db.submit(site(successor)), successor.partition(":")[0]) == (2, 2)


@pytest.mark.parametrize("status", [None, "failed", "pending"])
def test_a_freed_number_is_held_back_until_every_host_has_applied_the_change(hosts, server, status):
    hosts.db.submit(site(RED))
    hosts.catch_up("hv1", "hv2")
    hosts.db.submit(site(""))
    hosts.catch_up("hv1")
    if status:
        hosts.catch_up("hv2", status=status)
    assert numbers(hosts.db.submit(site(GREEN)), "green") == (2, 2)
    assert numbers(hosts.db.submit(site(GREEN, name="u")), "green") == (1, 3)
    hosts.catch_up("hv2")
    assert numbers(hosts.db.submit(site(f"{GREEN}, {LAN}")), "lan") == (1, 1)
    assert server.rows("Freed_Numbers") == []


@pytest.mark.parametrize("late", ["hv1", "hv2"])
def test_the_vni_of_a_destroyed_topology_waits_for_the_last_host(hosts, late):
    hosts.db.submit(site(RED))
    hosts.catch_up("hv1", "hv2")
    hosts.db.delete("t")
    hosts.catch_up(*hosts.clients.keys() - {late})
    assert prepare(site(GREEN, name="u"), hosts.db.basis("u")).after.vnis == {"green": 2}
    assert numbers(prepare(site(GREEN), hosts.db.basis("t")).after, "green") == (2, 2)
    hosts.catch_up(late)
    assert hosts.db.submit(site(GREEN, name="u")).vnis == {"green": 1}


def test_a_host_that_was_removed_while_it_lagged_still_holds_back_numbers(hosts):
    def on(*names):
        return "{" + ", ".join(f"{name}: {{address: 192.0.2.{name[-1]}/24}}" for name in names) + "}"

    hosts.db.submit(site(RED))
    hosts.catch_up("hv1", "hv2")
    for networks in (RED, ""):
        hosts.db.submit(site(networks, hosts=on("hv1", "hv3")))
        hosts.catch_up("hv1")
    assert numbers(hosts.db.submit(site(GREEN, hosts=on("hv1", "hv3"))), "green") == (2, 2)
    hosts.catch_up("hv2")
    assert numbers(hosts.db.submit(site(f"{GREEN}, {LAN}")), "lan") == (1, 1)


def test_a_plan_warns_while_a_change_awaits_confirmation(hosts):
    hosts.db.submit(site(RED))
    hosts.db.submit(site(LAN), confirm=600)
    (warning,) = hosts.warnings(site(LAN))
    assert "generation 2 is not confirmed yet" in warning
    hosts.db.confirm("t")
    assert not hosts.warnings(site(LAN))


def test_a_forgotten_host_holds_back_no_number(hosts):
    hosts.db.submit(site(RED))
    hosts.db.delete("t")
    hosts.catch_up("hv1")
    hosts.db.forget_host("hv2")
    assert hosts.db.submit(site(GREEN)).vnis == {"green": 1}


def test_an_unconfirmed_change_frees_nothing_because_a_reboot_returns_to_the_confirmed_one(hosts):
    hosts.db.submit(site(RED))
    hosts.db.submit(site(""), confirm=600)
    hosts.catch_up("hv1", "hv2")
    assert prepare(site(GREEN, name="u"), hosts.db.basis("u")).after.vnis == {"green": 2}
    hosts.db.confirm("t")
    assert hosts.db.submit(site(GREEN, name="u")).vnis == {"green": 1}


def test_a_network_that_returns_gets_the_numbers_that_the_lagging_host_still_uses(hosts):
    hosts.db.submit(site(RED))
    hosts.db.submit(site(GREEN))
    assert hosts.warnings(site(RED)) == ()
    assert numbers(hosts.db.submit(site(RED), rolled_back_to=1), "red") == (1, 1)


@pytest.mark.parametrize(("key", "noun"), [("vni", "VNI"), ("vlan", "VLAN tag")])
def test_a_declared_number_is_accepted_with_a_warning_while_a_host_may_use_it(hosts, key, noun):
    green = site(f"green: {{tenant: green, {key}: 1}}")
    hosts.db.submit(site(RED))
    (warning,) = hosts.warnings(green)
    assert f"gets the {noun} 1, which a host that applies this change late may still use" in warning
    hosts.db.submit(site(""))
    hosts.catch_up("hv1")
    (warning,) = hosts.warnings(green)
    assert "a lagging host (hv2) may still use for networks/red of tenant red in topology 't'" in warning
    hosts.catch_up("hv2")
    assert hosts.warnings(green) == ()
    assert numbers(hosts.db.submit(green), "green") == (1, 1)


def test_a_vlan_of_the_physical_lan_that_passes_to_another_network_causes_a_warning(hosts):
    def on_lan(network):
        name = network.partition(":")[0]
        return site(
            network,
            f"  rack: {{kind: lan, hosts: all, bridge_prefix: t-, interface: eth2, trunk: {{{name}: 70}}}}",
        )

    hosts.db.submit(on_lan(RED))
    (warning,) = hosts.warnings(on_lan(GREEN))
    assert "gets the VLAN tag 70" in warning


def test_the_vni_of_another_topology_is_refused_with_its_owner(hosts):
    hosts.db.submit(site(RED))
    with pytest.raises(Conflict, match="because topology 't' uses that VNI for its object networks/red"):
        hosts.db.submit(site("green: {tenant: green, vni: 1}", name="u"))


@pytest.mark.parametrize("receiver", ["hv1", "hv2"])
def test_a_second_topology_gets_a_free_zone_whichever_host_receives_it(hosts, receiver):
    hosts.db.submit(site(LAN, endpoint("a", "t-hv1") + endpoint("b", "t-hv2")))
    second = site(LAN, endpoint("c", "u-hv1") + endpoint("d", "u-hv2"), name="u")
    assert hosts.clients[receiver].submit(second).zones == {"c:eth0": 2, "d:eth0": 2}


@pytest.mark.parametrize("request_", [node("a", "t-hv1", movable=True), node("a", "t-hv2")])
def test_a_node_whose_zone_is_taken_in_its_new_scope_gets_another_one(hosts, connect, request_):
    first = hosts.db.submit(site(LAN, endpoint("a", "t-hv1") + endpoint("b", "t-hv2")))
    assert first.zones == {"a:eth0": 1, "b:eth0": 1}
    hosts.db.submit(request_)
    assert connect().read()["t"].zones == {"a:eth0": 2, "b:eth0": 1}


def test_a_movable_endpoint_and_a_concurrent_endpoint_of_another_topology_get_different_zones(hosts):
    """The index of the table Claim cannot see this conflict, because the two rows name different hosts."""
    movable = site(LAN, endpoint("a", "t-hv1", movable=True))
    fixed = site("lan: {tenant: red, vni: 9}", endpoint("b", "u-hv2"), name="u")
    stored = hosts.db.commit(overtaken(write_of(movable), lambda: hosts.clients["hv2"].submit(fixed)))
    assert (hosts.db.read()["u"].zones, stored.zones) == ({"b:eth0": 1}, {"a:eth0": 2})


def test_an_interface_that_passes_to_another_tenant_gets_another_zone(hosts):
    assert hosts.db.submit(site(LAN, endpoint("a", "t-hv1"))).zones == {"a:eth0": 1}
    assert hosts.db.submit(site("lan: {tenant: green}", endpoint("a", "t-hv1", "green"))).zones == {
        "a:eth0": 2
    }


@pytest.mark.parametrize("by_file", [True, False])
def test_any_write_mends_a_stored_collision_and_keeps_all_other_numbers(hosts, server, by_file):
    request = site(
        LAN, endpoint("a", "t-hv1", movable=True) + endpoint("b", "t-hv2") + endpoint("c", "t-hv2")
    )
    assert hosts.db.submit(request).zones == {"a:eth0": 1, "b:eth0": 2, "c:eth0": 3}
    server.transact({"op": "update", "table": "Interface", "where": [["zone", "==", 1]], "row": {"zone": 2}})
    until(lambda: hosts.db.read()["t"].zones["a:eth0"] == 2, "the collision is stored")
    mended = hosts.db.submit(request) if by_file else hosts.db.write_policy("t", acl("web", 80))
    assert (mended.generation, mended.zones) == (2, {"a:eth0": 1, "b:eth0": 2, "c:eth0": 3})
    assert hosts.db.read()["t"].zones == mended.zones
    assert hosts.db.document("t", 1)[0] == request.document.topology


def test_held_tags_are_named_as_the_reason_if_no_tag_is_left(hosts, monkeypatch):
    monkeypatch.setattr(allocation, "_TAGS", allocation._TAGS._replace(numbers=range(1, 2)))
    hosts.db.submit(site(RED))
    hosts.db.submit(site(""))
    with pytest.raises(
        Conflict, match=r"no VLAN tag is left.*Bring these hosts in sync, or forget them: hv1, hv2"
    ):
        hosts.db.submit(site(GREEN))
