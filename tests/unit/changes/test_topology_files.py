"""The text of a file follows all other writes, and a plan names the writes that an older file undoes."""

from functools import partial
from random import Random
from unittest.mock import Mock

import pytest

from tests.support.database.clients import acl, connect
from tests.support.database.intent_server import unclustered_server
from vswitchctl.api.topology_parsing import FileParser
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest, NodeRequest
from vswitchctl.changes.topology_files import TopologyFiles
from vswitchctl.changes.writer import TopologyWriter
from vswitchctl.errors import Conflict, Outdated
from vswitchctl.intent.topologies import history_rows
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.plan import PlanView
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.model.views.topology_file import FileEdits

__all__ = ["connect"]

server = unclustered_server

RULE = "    - {direction: in, action: allow, protocol: tcp, ports: 80}  # the shop\n"
OTHER_RULE = "    - {direction: out, action: deny}\n"
TEXT = f"""\
# Ticket 4711
name: shop
acls:
  web:
{RULE}networks:
  web: {{subnets: 10.1.0.0/24, gateway: 10.1.0.1}}
routers:
  edge: {{networks: web, through_host: true}}
nodes:
  br0: {{kind: bridge}}
  app: {{kind: namespace, bridge: br0, interfaces: {{eth0: {{network: web, ip: auto}}}}}}
"""
UNROUTED = TEXT.replace(", through_host: true", "")
HOST_PORT = "  me: {kind: host-port, bridge: br0, interfaces: {me0: {network: web, ip: 10.1.0.2/24}}}\n"


class Shop:
    """The topology `shop` in a real database."""

    def __init__(self, store, directory):
        self.store = store
        self.files = TopologyFiles(store, directory, directory)

    def parse(self, text):
        return FileParser()(text.encode(), "shop.yaml", lambda _: None)[0]

    def apply(self, text, *, edited=False, file="shop.yaml"):
        stored = self.files.encrypt("shop", file, text.encode())
        origin = "edit" if edited else "file"
        document = self.parse(text)
        self.store.submit(
            DocumentRequest(document),
            text=stored.indirect() if edited else stored,
            text_matches=self.files.find_match(document.topology, text, origin),
            origin=origin,
        )

    def apply_as_json(self, text, origin="document"):
        self.store.submit(DocumentRequest(self.parse(text)), origin=origin)

    def set_port(self, port):
        self.store.write_policy("shop", acl("web", port))

    def set_node(self, name, **interface):
        node = {
            "kind": "namespace",
            "tenant": "shop",
            "interfaces": {"eth0": {"network": "web", **interface}},
        }
        self.store.submit(NodeRequest("shop", name, NodeDocument.model_validate({"node": node})))

    def roll_back(self, generation):
        topology, sources = self.store.document("shop", generation)
        document = TopologyDocument(topology=topology, sources=dict(sources), exact=True)
        self.store.submit(DocumentRequest(document), rolled_back_to=generation)

    def text(self, generation=None):
        return self.files.view("shop", generation).text

    def plan(self, text, origin="file", is_yaml=True):
        plan = PlanView(topology="shop", generation=1, changes=())
        plan = self.files.with_undone(plan, self.parse(text).topology, origin, text if is_yaml else None)
        assert not plan.warnings
        return plan

    def undone(self, text, **how):
        return [entry.generation for entry in self.plan(text, **how).undone]

    def blocking(self, text, **how):
        return [entry.generation for entry in self.plan(text, **how).undone if entry.needs_overwrite]


@pytest.fixture
def shop(connect, tmp_path):
    shop = Shop(connect(), tmp_path)
    shop.apply(TEXT)
    return shop


def with_port(port):
    return TEXT.replace("ports: 80", f"ports: {port}")


def test_small_writes_show_as_edits_and_leave_the_stored_text_alone(shop):
    stored = shop.store.text("shop", 1)
    shop.set_port(81)
    shop.set_node("app", ip="10.1.0.9/24")
    shop.set_node("alone", ip="auto")
    view = shop.files.view("shop")
    assert (view.text, view.original) == (with_port(81).replace("auto", "10.1.0.9/24"), True)
    assert view.standalone_nodes == ("alone",)
    assert [shop.text(1), shop.text(2)] == [TEXT, with_port(81)]
    assert shop.store.text("shop", 1) == stored
    assert [entry.has_text for entry in shop.store.history("shop")] == [True, False, False, False]


def test_a_cited_line_is_found_after_the_lines_have_moved(shop):
    shop.store.write_policy("shop", acl("db", 5432))
    view = shop.files.view("shop")
    assert "br0:" in view.text.splitlines()[view.lines["shop.yaml:11"] - 1]
    assert view.lines["shop.yaml:11"] == 13


def test_the_text_outlives_its_generation(shop, monkeypatch):
    monkeypatch.setattr(history_rows, "MAX_GENERATIONS", 4)
    for number in range(2, 9):
        shop.set_port(number)
    history = shop.store.history("shop")
    assert [(entry.number, entry.kind, entry.has_text) for entry in history] == [
        (number, "policy", False) for number in range(5, 9)
    ]
    assert [shop.text(entry.number) for entry in history] == [with_port(number) for number in range(5, 9)]


def test_a_rollback_returns_to_the_comments_of_its_generation(shop):
    shop.set_port(81)
    shop.apply("# Another file\n" + with_port(82))
    shop.store.delete("shop")
    shop.roll_back(2)
    assert shop.text() == with_port(81)
    assert not shop.store.text("shop", 5).digest  # Release 0.8.0 would take the text for the current one.


@pytest.mark.parametrize(("restored", "undone"), [(3, [2, 3]), (2, [2]), (1, [])])
def test_a_plan_names_the_changes_from_before_a_destroy_that_was_rolled_back(shop, restored, undone):
    shop.set_port(81)
    shop.set_node("app", ip="10.1.0.9/24")
    shop.store.delete("shop")
    shop.roll_back(restored)
    assert shop.undone(TEXT) == undone


def test_a_plan_names_no_change_of_a_destroyed_namesake(shop):
    shop.set_port(81)
    shop.store.delete("shop")
    shop.apply_as_json(with_port(81))
    assert shop.undone(TEXT) == []


def test_a_new_topology_does_not_inherit_the_text_of_a_destroyed_one(shop):
    shop.store.delete("shop")
    shop.apply_as_json(TEXT)
    assert "No YAML file is stored" in shop.files.view("shop").reason


def test_what_a_short_form_no_longer_implies_is_written_out(shop):
    shop.apply(TEXT + HOST_PORT)
    shop.store.submit(NodeRequest("shop", "me", None))
    text = shop.text()
    assert "host-port:\n" in text and "me0" not in text and "# the shop" in text


def test_a_second_tenant_makes_the_file_name_the_first_one(shop):
    owned = TEXT.replace("{subnets", "{tenant: shop, subnets").replace("{networks", "{tenant: shop, networks")
    shop.apply_as_json(owned.replace("namespace,", "namespace, tenant: shop,") + "tenants: [shop, lab]\n")
    text = shop.text()
    assert (
        text.count("tenant: shop") == 3
        and text.endswith("tenants:\n  shop: {}\n  lab: {}\n")
        and "# the shop" in text
    )


def test_a_change_that_a_short_form_cannot_express_regenerates_the_text(shop):
    topology = shop.parse(TEXT).topology
    transit = topology.networks["edge-transit"].model_copy(update={"description": "generated"})
    shop.store.write(
        topology.model_copy(update={"networks": topology.networks | {"edge-transit": transit}}), {}
    )
    view = shop.files.view("shop")
    assert not view.original and "cannot be brought up to date" in view.reason
    assert shop.parse(view.text).topology == shop.store.read()["shop"].topology


def test_an_edit_starts_from_the_current_text_and_reports_errors_by_key(shop):
    shop.set_port(81)
    edits = [{"op": "set", "path": ["networks", "web", "mtu"], "value": 5}]
    with pytest.raises(Outdated):
        shop.files.edit("shop", FileEdits(edits=edits, generation=1))
    edited = shop.files.edit("shop", FileEdits(edits=edits, generation=2))
    assert edited.before.text == with_port(81) == shop.text()
    assert edited.text == with_port(81).replace("10.1.0.1}", "10.1.0.1, mtu: 5}")
    assert [finding.path for finding in edited.findings] == ["networks.web.mtu"]


def test_a_plan_names_only_the_generations_that_it_undoes(shop):
    shop.set_port(81)
    shop.set_node("alone", ip="auto")
    shop.set_node("app", ip="auto", mtu=1400)
    shop.store.write_policy("shop", acl("db", 5432))
    shop.store.write_policy("shop", acl("gone", 1))
    shop.store.write_policy("shop", PolicyChange("acls", "gone", None))
    assert shop.undone(TEXT) == [2, 4, 5]
    assert shop.undone(with_port(81)) == [4, 5]
    assert shop.undone(shop.text()) == []
    assert shop.undone(shop.text().replace("  db:\n", f"{OTHER_RULE}  db:\n")) == []


def test_an_edit_of_the_last_applied_file_undoes_nothing(shop):
    shop.set_port(81)
    shop.apply(shop.text())
    shop.apply(shop.text(), edited=True)
    assert shop.undone(with_port(82)) == []


def test_the_web_ui_a_document_and_a_rollback_count_as_other_means(shop):
    shop.apply(TEXT.replace(RULE, RULE + OTHER_RULE))
    shop.apply(TEXT.replace(RULE, OTHER_RULE + RULE), edited=True)
    assert shop.undone(TEXT.replace(RULE, RULE + OTHER_RULE)) == [3]
    shop.apply(with_port(81))
    shop.roll_back(1)
    assert shop.undone(with_port(81)) == [5]
    shop.apply(TEXT)
    shop.apply_as_json(with_port(82))
    assert shop.undone(TEXT) == [6]


def test_for_a_program_its_last_document_is_the_last_file(shop):
    shop.apply_as_json(with_port(81))
    shop.set_node("app", ip="10.1.0.9/24")
    assert shop.blocking(with_port(82), origin="document", is_yaml=False) == [3]
    assert shop.blocking(with_port(82)) == [2, 3]


def test_a_file_in_another_format_counts_even_if_it_changes_nothing(shop):
    shop.set_port(81)
    assert shop.blocking(TEXT, is_yaml=False) == [2]
    shop.apply_as_json(shop.text(), "file")
    assert shop.undone(TEXT) == []
    shop.apply_as_json(with_port(82), "file")
    assert shop.undone(TEXT) == []


def test_neither_an_automatic_rollback_nor_a_generation_without_a_record_blocks(shop):
    shop.apply(with_port(81))
    shop.roll_back(1)
    assert (shop.undone(with_port(81)), shop.blocking(with_port(81))) == ([3], [])
    shop.apply(TEXT)
    shop.apply_as_json(with_port(82), origin=None)
    assert (shop.undone(TEXT), shop.blocking(TEXT)) == ([4], [])
    assert shop.undone(TEXT, is_yaml=False) == []


def test_an_edit_that_a_rollback_brings_back_is_protected_again(shop):
    shop.set_port(81)
    shop.apply(TEXT)
    shop.roll_back(2)
    assert shop.blocking(TEXT) == [2]
    with_the_edit = with_port(81).replace(", through_host: true", "")
    shop.apply(with_the_edit)
    shop.roll_back(4)
    assert (shop.blocking(TEXT), shop.blocking(with_the_edit)) == ([2], [])


def test_a_file_that_lacks_a_comment_of_the_web_ui_would_undo_it(shop):
    shop.apply("# A comment from the web UI\n" + TEXT, edited=True)
    assert shop.blocking(TEXT) == shop.blocking(with_port(82)) == [2]
    assert shop.undone(with_port(82), is_yaml=False) == []
    shop.set_port(81)
    shop.apply(shop.text().replace("# Ticket 4711\n", ""), edited=True)
    assert shop.blocking(TEXT) == [2, 3, 4]
    assert shop.blocking("# My comment\n" + shop.text()) == []


def test_a_change_of_comments_is_a_generation_that_a_rollback_undoes(shop):
    shop.apply("# Owned by the firewall team\n" + TEXT)
    shop.roll_back(1)
    shop.roll_back(1)
    assert [entry.summary for entry in shop.store.history("shop")[1:]] == [
        "only the text changed",
        "to generation 1: only the text changed",
    ]
    assert [shop.text(number) for number in (1, 2, 3)] == [
        TEXT,
        "# Owned by the firewall team\n" + TEXT,
        TEXT,
    ]


def test_the_same_text_is_no_change_even_under_another_path_or_after_a_small_write(shop):
    shop.apply(TEXT, file="/etc/shop.yaml")
    shop.set_port(81)
    shop.apply(shop.text())
    assert [entry.number for entry in shop.store.history("shop")] == [1, 2]


def test_the_first_comment_in_a_regenerated_text_can_be_undone(shop):
    shop.store.delete("shop")
    shop.apply_as_json(TEXT)
    regenerated = shop.text()
    shop.apply("# The first comment\n" + regenerated, edited=True)
    shop.roll_back(3)
    assert (shop.text(4), shop.text(5)) == ("# The first comment\n" + regenerated, regenerated)


@pytest.mark.parametrize("seed", range(3))
def test_changes_of_the_text_push_no_other_change_out_of_the_history(shop, monkeypatch, seed):
    monkeypatch.setattr(history_rows, "MAX_GENERATIONS", 4)
    random = Random(seed)
    bridge = "  br0: {kind: bridge}\n"
    seen = {}
    changes = [1]
    for number in range(2, 40):
        seen[number - 1] = describe(shop, number - 1)
        text = shop.text()
        if random.random() < 0.85:
            moved = text.replace(bridge, "") + bridge if random.random() < 0.2 else text
            shop.apply(f"# Note {number}\n{moved}", edited=True)
            continue
        changes.append(number)
        if random.random() < 0.5:
            shop.set_port(number)
        else:
            shop.apply(f"{text}  n{number}: {{kind: namespace}}\n")
    kept = [entry.number for entry in shop.store.history("shop")]
    assert set(changes[-4:]) <= set(kept) and kept[-4:] == [36, 37, 38, 39] and len(kept) <= 12
    assert [describe(shop, number) for number in kept[:-1]] == [seen[number] for number in kept[:-1]]


def describe(shop, generation):
    topology, sources = shop.store.document("shop", generation)
    return shop.text(generation), topology.model_dump_json(), dict(sources)


def test_the_origin_stays_with_its_generation_when_older_ones_expire(shop, monkeypatch):
    monkeypatch.setattr(history_rows, "MAX_GENERATIONS", 3)
    for port in (2, 3, 4):
        shop.set_port(port)
    assert [shop.store.origin("shop", number) for number in (1, 2, 3, 4)] == [None, "edit", "edit", "edit"]


def test_an_edit_that_overtakes_an_apply_is_not_undone(shop):
    pending = [lambda: shop.set_port(81)]

    def commit_late(write):
        while pending:
            pending.pop()()
        return shop.store.commit(write)

    store = Mock(wraps=shop.store, commit=commit_late)
    writer = TopologyWriter(store, Mock(), Mock(prepare=prepare), Mock(), Mock())
    document = shop.parse(with_port(82))
    find_undone = partial(shop.files.list_undone, document.topology, "file", None)
    with pytest.raises(Conflict, match=r"would undo generation 2 \(ACL web changed"):
        writer.apply(DocumentRequest(document), origin="file", find_undone=find_undone)
    assert shop.text() == with_port(81)
