"""A change that takes the last rule of a direction away must say whether that direction is open or closed."""

import pytest

from tests.support.samples.prepared import errors_of, prepared
from vswitchctl.changes.requests import DocumentRequest, NodeRequest, PolicyRequest
from vswitchctl.model.document.node_change import NodeDocument
from vswitchctl.model.state.intent import PolicyChange
from vswitchctl.model.views.topology import TopologyDocument
from vswitchctl.topology.load import load_text

SSH = "{direction: in, action: allow, protocol: tcp, ports: 22}"
CLOSED = "{direction: in, action: deny}"
OUT = "{direction: out, action: allow}"
SHOP = f"""\
name: shop
networks:
  lan: {{subnets: 10.1.0.0/24}}
acls:
  login: [{SSH}]
  egress: [{OUT}]
nodes:
  br0: {{kind: bridge}}
  db:
    kind: namespace
    bridge: br0
    interfaces: {{eth0: {{network: lan, ip: 10.1.0.9/24, acls: [login, egress]}}}}
"""
WITHOUT_SSH = SHOP.replace(SSH, OUT)


def file(text, **options):
    document = load_text(text, "yaml", "shop.yaml")
    return DocumentRequest(TopologyDocument(topology=document.require(), sources=document.sources), **options)


def refusals(before, after):
    return [str(error) for error in errors_of(file(after), prepared(file(before)))]


def test_the_refusal_names_the_line_the_interface_and_both_rules():
    (refusal,) = refusals(SHOP, WITHOUT_SSH)
    assert refusal.startswith("shop.yaml:5: error: acls.login: no inbound rule would remain for db:eth0")
    assert f"add the rule {CLOSED} to ACL 'login'" in refusal
    assert "{direction: in, action: allow}" in refusal


@pytest.mark.parametrize(
    ("after", "word"),
    [
        (SHOP.replace("direction: in", "direction: out"), "inbound"),
        (SHOP.replace("[login, egress]", "egress"), "inbound"),
        (WITHOUT_SSH.replace("  db:", "  renamed:"), "inbound"),
        (WITHOUT_SSH.replace("login", "renamed"), "inbound"),
    ],
    ids=["turned", "detached", "renamed-node", "renamed-acl"],
)
def test_each_way_to_lose_the_last_rule_is_refused(after, word):
    (refusal,) = refusals(SHOP, after)
    assert f"no {word} rule would remain" in refusal


def test_an_outbound_direction_is_guarded_unless_it_allowed_everything():
    without_out = SHOP.replace(OUT, CLOSED)
    (refusal,) = refusals(SHOP.replace(OUT, SSH.replace("in,", "out,")), without_out)
    assert "no outbound rule would remain" in refusal
    assert refusals(SHOP, without_out) == []


def test_a_host_port_can_get_its_first_inbound_rule():
    port = "  host: {kind: host-port, bridge: br0, interfaces: {lan0: {network: lan, ip: 10.1.0.2/24ACLS}}}\n"
    assert refusals(SHOP + port.replace("ACLS", ""), SHOP + port.replace("ACLS", ", acls: login")) == []


@pytest.mark.parametrize(
    ("rules", "is_refused"),
    [
        (CLOSED, False),
        (f"{SSH}, {CLOSED}", True),
        (f"{SSH.replace('allow', 'deny')}, {SSH.replace('22', '80')}", True),
    ],
)
def test_only_a_rule_that_blocks_everything_may_go_without_a_successor(rules, is_refused):
    assert bool(refusals(SHOP.replace(SSH, rules), WITHOUT_SSH)) == is_refused


@pytest.mark.parametrize(
    "after",
    [
        SHOP.replace(SSH, CLOSED),
        SHOP.replace(SSH, "{direction: in, action: allow}"),
        WITHOUT_SSH.replace(f"egress: [{OUT}]", f"egress: [{CLOSED}]"),
        SHOP.replace(", acls: [login, egress]", ""),
    ],
    ids=["closed", "open", "other-acl", "no-acl"],
)
def test_a_file_that_says_what_it_wants_is_accepted(after):
    assert refusals(SHOP, after) == []


def test_rules_that_were_not_enforced_may_go():
    for old, new in (("acls: [", "audit: true, acls: ["), ("[login, egress]", "egress")):
        assert refusals(SHOP.replace(old, new), WITHOUT_SSH.replace(old, new)) == []


def test_a_port_group_is_protected_before_any_vm_has_joined():
    group = "10.1.0.0/24, libvirt: true, portgroups: {default: {acls: login}}}"
    before = SHOP.replace("[login, egress]", "egress").replace("10.1.0.0/24}", group)
    (refusal,) = refusals(before, before.replace(SSH, OUT))
    assert "for port group lan/default," in refusal


def test_the_remedy_does_not_hide_the_later_rules_of_another_interface():
    before = SHOP.replace("nodes:", f"  web: [{SSH.replace('22', '80')}]\nnodes:")
    before += (
        "  app: {kind: namespace, bridge: br0, interfaces: {eth0: {network: lan, acls: [login, web]}}}\n"
    )
    (refusal,) = refusals(before, before.replace(SSH, OUT))
    assert "for db:eth0," in refusal and "to a further ACL of theirs" in refusal


def test_a_single_acl_or_node_is_refused_like_a_file():
    stored = prepared(file(SHOP))
    interface = {"network": "lan", "ip": "10.1.0.9/24", "acls": "egress"}
    node = {"kind": "namespace", "tenant": "shop", "interfaces": {"eth0": interface}}
    for request in (
        PolicyRequest("shop", PolicyChange("acls", "login", stored.topology.acls["egress"])),
        NodeRequest("shop", "db", NodeDocument.model_validate({"node": node})),
    ):
        (error,) = errors_of(request, stored)
        assert error.message.startswith("no inbound rule would remain for db:eth0")


def test_a_rollback_the_timer_and_a_restore_are_not_refused():
    earlier = prepared(file(WITHOUT_SSH))
    stored = prepared(file(SHOP), earlier)
    for options in (
        {"older_versions": lambda: [earlier.topology]},
        {"is_checked": False},
        {"is_from_backup": True},
    ):
        assert prepared(file(WITHOUT_SSH, **options), stored).topology == earlier.topology
