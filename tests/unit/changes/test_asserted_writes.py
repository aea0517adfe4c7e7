"""Every kind of write keeps the assertions, and the assertions are stored with their lines."""

from dataclasses import replace

import pytest

from tests.support.compiled_parts import change_text
from tests.support.samples.asserted_shop import (
    ALWAYS_LINE,
    NEVER_LINE,
    RULE_LINE,
    SHOP,
    WITHOUT_ASSERTIONS,
    edited,
)
from tests.support.samples.prepared import basis_of, errors_of, prepared
from vswitchctl.changes.declared.view import declared_plan
from vswitchctl.changes.prepare import prepare
from vswitchctl.changes.requests import DocumentRequest, NodeRequest, PolicyRequest
from vswitchctl.errors import Conflict
from vswitchctl.intent.topologies.row_decoding import to_stored
from vswitchctl.intent.topologies.rows import to_part
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.hosts import StoredHost
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.reachability import check
from vswitchctl.topology import dump_graphml, dump_json, dump_node_link, dump_yaml, load_text

OPEN = ("from: {network: app}, protocol", "protocol")


def file(text, **options):
    document = load_text(text, "yaml", "shop.yaml")
    return DocumentRequest(TopologyDocument(topology=document.require(), sources=document.sources), **options)


def rollback(text):
    return file(text, older_versions=lambda: [load_text(text).require()])


def acl(name="db", **keys):
    rule = Rule.model_validate({"direction": "in", "action": "allow", **keys})
    return PolicyRequest("shop", PolicyChange("acls", name, (rule,)))


def node(name, **interface):
    body = {"kind": "namespace", "tenant": "shop", "interfaces": {"eth0": {"ip": "auto", **interface}}}
    return NodeRequest("shop", name, NodeDocument.model_validate({"node": body}))


def warnings_of(request, stored):
    return tuple(map(str, prepare(request, basis_of("shop", stored)).warnings))


@pytest.fixture
def stored():
    return prepared(file(SHOP))


@pytest.mark.parametrize(
    ("change", "line", "words"),
    [
        (file(edited(OPEN)), NEVER_LINE, f"allows the packet (shop.yaml:{RULE_LINE})"),
        (acl(), NEVER_LINE, "rule 1 of ACL 'db' allows the packet"),
        (acl(**{"from": "192.0.2.1"}), ALWAYS_LINE, "no rule of ACL 'db' allows the packet"),
        (node("db2", network="db"), NEVER_LINE, "reaches db2:eth0"),
        (node("web2", network="web", port_security=False), NEVER_LINE, "port security lets the sender"),
        (NodeRequest("shop", "app1", None), ALWAYS_LINE, "'from' selects nothing"),
    ],
)
def test_a_write_that_breaks_an_assertion_is_refused(stored, change, line, words):
    (error,) = errors_of(change, stored)
    assert (error.file, error.line) == ("shop.yaml", line) and words in error.message


def test_a_write_that_keeps_the_assertions_is_stored(stored):
    assert warnings_of(node("db2", network="db", acls="db"), stored) == ()
    assert warnings_of(acl(**{"from": {"network": "app"}}), stored) == ()


def test_an_object_that_an_assertion_names_cannot_be_removed():
    text = edited(
        ("from: {network: web}", "from: {group: g}"),
        ("acls:\n", 'groups: {g: {members: "web1:eth0"}}\nacls:\n'),
    )
    (error,) = errors_of(PolicyRequest("shop", PolicyChange("groups", "g", None)), prepared(file(text)))
    assert (error.line, error.message) == (NEVER_LINE + 1, "unknown group 'g'")


def test_a_rollback_only_warns_and_then_blocks_no_repair(stored):
    (warning,) = warnings_of(rollback(edited(OPEN)), stored)
    assert (
        warning.startswith(f"shop.yaml:{NEVER_LINE}: warning")
        and "'never from network web to network db' is broken" in warning
    )
    broken = prepared(rollback(edited(OPEN)), stored)
    assert [view.status for view in check.stored_assertion_views(broken)] == ["broken", "holds"]
    assert len(warnings_of(acl("spare"), broken)) == 1
    assert [error.line for error in errors_of(acl(protocol="udp"), broken)] == [ALWAYS_LINE]
    assert warnings_of(file(SHOP), broken) == ()


def test_a_document_is_no_rollback_unless_the_history_has_it(stored):
    assert errors_of(file(edited(OPEN), older_versions=lambda: [stored.topology]), stored)


@pytest.mark.parametrize("request_of", [file, rollback])
def test_a_change_that_drops_and_breaks_an_assertion_warns(stored, request_of):
    (warning,) = warnings_of(request_of(edited(OPEN, text=WITHOUT_ASSERTIONS)), stored)
    assert "drops the assertion 'never from network web to network db' and breaks it: web1:eth0" in warning
    assert warnings_of(request_of(WITHOUT_ASSERTIONS), stored) == ()


def test_the_plan_shows_weakened_assertions_first(stored):
    text = edited(
        ("name: shop", "name: shop\ndescription: new"),
        (
            "to: {network: db}}",
            "to: {network: db}, except: {protocol: icmp}}\n"
            "    - {from: {network: app}, to: {network: db}, protocol: udp}",
        ),
    ).partition("  always")[0]
    changes = declared_plan(stored, prepared(file(text), stored)).changes
    assert [change_text(change).split(" (")[0].split(":")[0] for change in changes] == [
        "~ assertion never from network web to network db",
        "- assertion always from network app to network db",
        "+ assertion never from network app to network db",
        "~ topology shop",
    ]
    assert [change.cosmetic for change in changes] == [False, False, False, True]
    assert [change.source for change in changes[:2]] == [
        f"shop.yaml:{NEVER_LINE + 1}",
        f"shop.yaml:{ALWAYS_LINE}",
    ]


@pytest.mark.parametrize(
    ("dump", "file_format"),
    [(dump_yaml, "yaml"), (dump_json, "json"), (dump_node_link, "json"), (dump_graphml, "graphml")],
)
def test_each_export_keeps_the_assertions(dump, file_format):
    more = "    - {from: outside, to: any, except: [{protocol: 47}, {protocol: udp}], description: x}\n"
    topology = load_text(SHOP + more).require()
    assert load_text(dump(topology), file_format).require().expect == topology.expect


def test_the_rows_keep_the_assertions_and_their_lines(stored):
    rows = to_part(stored.topology, stored.sources, stored.tags, "", None)
    read = to_stored(replace(rows, columns=rows.columns | {"generation": 1}))
    assert read.topology == stored.topology
    lines = [view.line for view in check.stored_assertion_views(read)]
    assert lines == [f"shop.yaml:{NEVER_LINE}", f"shop.yaml:{ALWAYS_LINE}"]


def test_assertions_need_release_0_9_on_every_host():
    hosts = {"old": StoredHost(name="old", version="0.8.0")}
    prepared(file(WITHOUT_ASSERTIONS), hosts=hosts)
    with pytest.raises(Conflict, match="'never'"):
        prepared(file(SHOP), hosts=hosts)


def test_a_topology_without_assertions_is_not_examined(monkeypatch):
    monkeypatch.delattr(check, "Site")
    prepared(acl(), prepared(file(WITHOUT_ASSERTIONS + 'expect: {reachable: ["app1:eth0", "db1:eth0"]}')))


def test_a_change_that_escapes_an_assertion_through_its_group_is_named():
    def shop(addresses, *replacements):
        groups = f"groups: {{bad: {{addresses: [{addresses}]}}}}\n"
        never = "expect: {never: {from: {group: bad}, to: {network: db}}}\n"
        return file(edited(*replacements, text=WITHOUT_ASSERTIONS) + groups + never)

    stored = prepared(shop("10.1.0.9, 10.1.0.10"))
    assert warnings_of(shop("10.1.0.10"), stored) == ()
    (warning,) = warnings_of(shop("10.1.0.10", ("from: {network: app}", "from: 10.1.0.9")), stored)
    assert "holds only because its group changes: web1:eth0 reaches db1:eth0" in warning
