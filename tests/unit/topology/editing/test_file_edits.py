"""The edits of a form change only their own lines of a topology file."""

import difflib

import pytest

from tests.support.paths import TOPOLOGIES
from vswitchctl.errors import UserError
from vswitchctl.model.views.topology_file import FileEdit
from vswitchctl.topology.editing.file_edits import edit_text
from vswitchctl.topology.load import load_yaml

SHOP = (TOPOLOGIES / "web-shop.yaml").read_text()
SMALL = """\
name: small
networks:
  web: {subnets: 10.1.0.0/24, dhcp: true}
nodes:
  br: {kind: bridge}
  me: {kind: host-port, bridge: br, interfaces: {me0: {network: web, ip: 10.1.0.2/24}}}
  vm: {kind: vm, domain: vm, bridge: br, interfaces: {"52:54:00:aa:00:01": {network: web, ip: auto}}}
acls:
  one: {direction: in, action: allow, from: 10.0.0.0/8}
"""
DENY = {"direction": "in", "action": "deny"}
NEVER = {"from": {"outside": True}, "to": {"network": "web"}}


def edit(op, *path, **rest):
    return FileEdit(op=op, path=path, **rest)


def changed_lines(text, *edits):
    edited = edit_text(text, edits)
    load_yaml(edited, "edited.yaml").require()
    lines = list(difflib.unified_diff(text.splitlines(), edited.splitlines(), n=0))[2:]
    return [line for line in lines if line[0] != "@"]


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (edit("insert", "acls", "web", index=0, value=DENY), ["+    - {direction: in, action: deny}"]),
        (edit("remove", "acls", "db", 1), ["-    - {direction: in, action: allow, protocol: icmp}"]),
        (
            edit("move", "acls", "web", 2, index=0),
            ["+    - {direction: out, action: allow}", "-    - {direction: out, action: allow}"],
        ),
        (
            edit("add", "networks", "lab", value={"subnets": ["10.9.0.0/24"]}),
            ["+  lab: {subnets: [10.9.0.0/24]}"],
        ),
        (
            edit("add", "networks", "db", "portgroups", "open", value={}),
            ["-    portgroups: {default: {acls: db}}", "+    portgroups: {default: {acls: db}, open: {}}"],
        ),
        (
            edit("add", "routers", "edge", "floating", "198.51.100.11", value="try-web"),
            ["+    floating: {198.51.100.11: try-web}"],
        ),
        (
            edit("remove", "routers", "edge", "forwards", 0),
            [
                '-    forwards: [{port: 443, to: "web/web1:443"}]     # The VM web1 does not have '
                "to exist yet.",
                "+    # The VM web1 does not have to exist yet.",
            ],
        ),
        (
            edit("insert", "expect", "never", value=NEVER),
            ["+  never:", "+    - {from: {outside: true}, to: {network: web}}"],
        ),
    ],
)
def test_an_edit_changes_only_its_lines(change, expected):
    assert changed_lines(SHOP, change) == expected


@pytest.mark.parametrize(
    ("change", "old", "new"),
    [
        (edit("set", "acls", "one", 0, "action", value="deny"), "allow", "deny"),
        (edit("set", "acls", "one", 0, "from"), ", from: 10.0.0.0/8", ""),
        (edit("set", "acls", "one", 0, "log"), "", ""),
        (edit("set", "acls", "one", value=[{"from": {"cidr": "10.0.0.0/9"}, **DENY}]),
         "allow, from: 10.0.0.0/8", "deny, from: 10.0.0.0/9"),
        (edit("set", "networks", "web", "dhcp", "domain", value="lan"), "true", "{domain: lan}"),
        (edit("set", "nodes", "vm", "interfaces", "52:54:00:aa:00:01", "ip", value=["10.1.0.7/24"]),
         "auto", "10.1.0.7/24"),
        (edit("add", "networks", "db", value={"tenant": "small"}), "nodes:", "  db: {}\nnodes:"),
    ],
)  # fmt: skip
def test_short_forms_stay(change, old, new):
    assert edit_text(SMALL, [change]) == SMALL.replace(old, new)


def test_a_new_rule_keeps_the_implied_rules_of_a_host_port():
    text = edit_text(SMALL, [edit("insert", "acls", "host-port", index=1, value={**DENY, "action": "allow"})])
    rules = load_yaml(text, "").require().acls["host-port"]
    assert [(rule.direction, rule.action) for rule in rules] == [
        ("out", "allow"),
        ("in", "allow"),
        ("in", "deny"),
    ]


def test_the_last_assertion_takes_the_section_expect_with_it():
    edits = [edit("insert", "expect", "never", value=NEVER), edit("remove", "expect", "never", 0)]
    assert edit_text(SMALL, edits) == SMALL


def test_a_fixed_address_replaces_the_automatic_one_in_regenerated_text():
    text = SMALL.replace("ip: auto", "ip: [10.1.0.9/24], chosen: [10.1.0.9/24]")
    change = edit("set", "nodes", "vm", "interfaces", "52:54:00:aa:00:01", "ip", value=["10.1.0.7/24"])
    assert edit_text(text, [change]) == SMALL.replace("auto", "[10.1.0.7/24]")


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (edit("add", "networks", "web", value={}), "cannot add networks.web: it exists already"),
        (edit("remove", "networks", "db"), "the file does not contain it"),
        (edit("remove", "acls", "one", 1), "no position 1"),
        (edit("remove", "acls", "one", -1), "no position -1"),
        (edit("insert", "acls", "one", index=2, value=DENY), "no position 2"),
        (edit("move", "acls", "one", 0, index=1), "no position 1"),
        (edit("move", "acls", "one", index=0), "only an item of a list"),
        (edit("set", "name", "x", value=1), "name is not a mapping"),
        (edit("insert", 0, value=1), "must begin with a key"),
        (edit("set", "nodes", "extra", "host", value="a"), "node 'extra' is not in the topology file"),
    ],
)
def test_an_edit_that_does_not_fit_is_refused(change, message):
    with pytest.raises(UserError, match=message):
        edit_text(SMALL, [change], ["extra"])


def test_an_item_that_changes_and_moves_keeps_its_comment() -> None:
    text = "name: t\nacls:\n  a:\n    - {direction: in, action: deny}  # why\n"
    text += "    - {direction: out, action: deny}\n"
    edits = edit("set", "acls", "a", 0, "action", value="reject"), edit("move", "acls", "a", 0, index=1)
    assert edit_text(text, edits).splitlines()[3:] == [
        "    - {direction: out, action: deny}",
        "    - {direction: in, action: reject}  # why",
    ]
