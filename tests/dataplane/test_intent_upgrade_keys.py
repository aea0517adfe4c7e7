"""A topology of an earlier release keeps its former defaults until its user's file is applied again."""

import pytest

from tests.support.database.clients import Client, Open, acl, connect
from tests.support.database.earlier_release import forget_declined_keys, forget_upgrade_keys
from tests.support.database.intent_server import IntentServer, unclustered_server
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest
from vswitchctl.changes.topology_files import TopologyFiles
from vswitchctl.changes.upgrade_keys import loss_warnings
from vswitchctl.intent.topologies.history import decode_patch
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.warnings import WarningView
from vswitchctl.topology.graph.mtu import network_mtus
from vswitchctl.topology.load import load_yaml

__all__ = ["connect"]
pytestmark = pytest.mark.ci
server = unclustered_server

FILE = """
name: site
networks:
  vault: {subnets: 10.1.0.0/24, dhcp: true}
  office: {subnets: 10.2.0.0/24, dhcp: {address: 10.2.0.2, gateway: 10.2.0.1}}
nodes:
  br0: {kind: bridge}
  up: {kind: uplink, bridge: br0, interface: eth1, network: office}
"""
KEPT = {"vault": ("host",), "office": None}
ENDED = {"vault": None, "office": None}


def request(text: str = FILE, **options) -> DocumentRequest:
    document = load_yaml(text, "site.yaml")
    return DocumentRequest(TopologyDocument(topology=document.require(), sources=document.sources), **options)


def resolvers(topology: Topology) -> dict:
    return {name: network.dhcp.resolvers for name, network in topology.networks.items()}


def current(client: Client, generation: int) -> Stored:
    return client.wait_for("site", generation)


@pytest.fixture
def upgraded(server: IntentServer, connect: Open) -> Client:
    """Return a client of a database in which an earlier release has stored two generations."""
    connect().submit(request(FILE + "description: first"))
    assert resolvers(connect().submit(request()).topology) == ENDED
    forget_upgrade_keys(server.remote)
    return connect()


def test_every_generation_of_an_earlier_release_gets_the_key(upgraded: Client) -> None:
    assert resolvers(current(upgraded, 2).topology) == KEPT
    assert resolvers(upgraded.document("site", 1)[0]) == KEPT
    assert [resolvers(version.topology) for version in upgraded.past("site").walk_back()] == [KEPT, KEPT]


def test_edits_keep_the_key_out_of_the_rows_and_give_it_to_no_new_network(
    upgraded: Client, server: IntentServer, connect: Open
) -> None:
    upgraded.write_policy("site", acl("web", 80))
    assert resolvers(current(connect(), 3).topology) == KEPT
    shown = FILE.replace("dhcp: true}", "dhcp: {resolvers: host}}\n  new: {subnets: 10.3.0.0/24, dhcp: true}")
    upgraded.submit(request(shown, is_edit=True))
    stored = current(connect(), 4)
    assert resolvers(stored.topology) == KEPT | {"new": None}
    assert [key.entity for key in stored.upgrade_keys] == ["networks/vault"]
    assert "resolvers" not in str(server.rows("Network"))


def list_losses(asked: DocumentRequest, client: Client) -> list[WarningView]:
    basis = client.basis("site")
    return list(loss_warnings(basis.stored, prepare(asked, basis).after.topology))


def test_the_users_file_ends_the_key_and_its_plan_names_the_loss(upgraded: Client, connect: Open) -> None:
    (warning,) = list_losses(request(), upgraded)
    assert "no longer resolve outside names: vault" in warning.message
    upgraded.submit(request())
    upgraded.submit(request("\n\n" + FILE))  # Moved lines rewrite the last patch of the history.
    upgraded.write_policy("site", acl("web", 80))
    client = connect()
    assert current(client, 4).upgrade_keys == ()
    assert [resolvers(client.document("site", number)[0]) for number in (2, 3)] == [KEPT, ENDED]
    assert client.history("site")[2].summary == "defaults of an earlier release ended"


def test_a_file_with_the_key_makes_it_the_users_own(upgraded: Client, connect: Open) -> None:
    asking = request(FILE.replace("dhcp: true", "dhcp: {resolvers: host}"))
    assert not list_losses(asking, upgraded)
    upgraded.submit(asking)
    stored = current(connect(), 3)
    assert (resolvers(stored.topology), stored.upgrade_keys) == (KEPT, ())


def test_a_rollback_after_a_destroy_brings_the_key_back_as_the_upgrades(upgraded: Client) -> None:
    upgraded.delete("site")
    topology, sources = upgraded.document("site", 2)
    document = TopologyDocument(topology=topology, sources=sources, exact=True)
    stored = upgraded.submit(DocumentRequest(document, restored_keys=upgraded.upgrade_keys("site", 2)))
    assert resolvers(stored.topology) == KEPT
    assert len(stored.upgrade_keys) == 1


OVERLAY = """
name: site
hosts: {hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}
nodes: {fabric: {kind: overlay, hosts: all, encryption: none}}
networks:
  web: {subnets: 10.1.0.0/24, libvirt: true}
"""


def test_a_stored_network_keeps_its_mtu_until_a_file_changes_it(server: IntentServer, connect: Open) -> None:
    assert network_mtus(connect().submit(request(OVERLAY)).topology) == {"web": 1450}
    forget_upgrade_keys(server.remote)
    client = connect()
    assert network_mtus(current(client, 1).topology) == {"web": 1500}
    assert client.submit(request(OVERLAY)).generation == 1
    client.submit(request(OVERLAY + "  db: {subnets: 10.2.0.0/24, libvirt: true}"))
    assert network_mtus(current(connect(), 2).topology) == {"web": 1500, "db": 1450}
    assert "local_mtu" not in str(server.rows("Network"))
    client.submit(request(OVERLAY.replace("libvirt", "mtu: 1450, libvirt")))
    assert not current(connect(), 3).upgrade_keys


def test_an_export_lacks_the_key_but_the_text_for_an_edit_has_it(upgraded: Client, tmp_path) -> None:
    files = TopologyFiles(upgraded, tmp_path, tmp_path)
    current(upgraded, 2)
    for generation in (1, 2):
        assert resolvers(load_yaml(files.view("site", generation).text, "site.yaml").require()) == ENDED
    assert resolvers(load_yaml(files.view("site", upgrade_keys=True).text, "site.yaml").require()) == KEPT


def test_a_vlan_without_a_gateway_keeps_forwarding_only_if_0_14_stored_it(
    server: IntentServer, connect: Open
) -> None:
    vlan = FILE.replace(", gateway: 10.2.0.1", "")
    kept = {"vault": None, "office": ("host",)}
    connect().submit(request(vlan + "description: first"))
    connect().submit(request(vlan))
    client = connect()
    assert resolvers(current(client, 2).topology) == resolvers(client.document("site", 1)[0]) == ENDED

    forget_declined_keys(server.remote)
    client = connect()
    assert resolvers(current(client, 2).topology) == resolvers(client.document("site", 1)[0]) == kept
    client.write_policy("site", acl("web", 80))
    assert resolvers(current(connect(), 3).topology) == kept
    (warning,) = list_losses(request(vlan), client)
    assert "no longer resolve outside names: office" in warning.message
    client.submit(request(vlan))
    client = connect()
    assert resolvers(current(client, 4).topology) == ENDED
    assert resolvers(client.document("site", 3)[0]) == kept


def test_a_direct_tunnel_is_read_as_plain_but_stored_without_the_key(
    server: IntentServer, connect: Open
) -> None:
    bridges = "nodes: {a: {kind: bridge, host: hv1}, b: {kind: bridge, host: hv2}}\n"
    text = OVERLAY.partition("nodes")[0] + bridges + "links: [{ends: [a, b], encryption: none}]\n"
    connect().submit(request(text))
    assert connect().submit(request(text)).generation == 1
    connect().submit(request(text.replace("[a, b],", "[b, a], cost: 2,")))
    client = connect()
    topologies = [current(client, 2).topology, client.document("site", 1)[0]]
    topologies += [version.topology for version in client.past("site").walk_back()]
    assert [link.encryption for topology in topologies for link in topology.links] == ["none"] * 4
    assert "encryption" not in str(server.rows("Link"))
    assert not [row for row in server.rows("Generation") if "encryption" in str(decode_patch(row["back"]))]
