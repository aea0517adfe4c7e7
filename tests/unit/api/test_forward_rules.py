"""The daemon says which ACL rules a port forward lacks, and which exist only for it."""

import pytest

from tests.support.samples.named_vms import edited_text, named
from vswitchctl.api.forward_rules import judge_forward

OWN = "{direction: in, action: allow, protocol: tcp, ports: 80, from: outside}"


def judge(*rules: str, forwards: str = '{port: 8080, to: "db:80"}', port: str = "8080"):
    listed = "".join(f"    - {rule}\n" for rule in rules)
    text = edited_text(
        ("acls:\n  db:\n", f"acls:\n  db:\n{listed}"), ('{port: 8080, to: "web/web1:80"}', forwards)
    )
    return judge_forward(named(text=text), "edge", ["db:80"], "tcp", port, replaced=0)


def test_a_missing_rule_comes_after_the_blocks_of_particular_clients():
    (missing,) = judge("{direction: in, action: deny, from: 203.0.113.0/24}").missing
    assert (missing.index, missing.ports, missing.overrides) == (3, "80", False)


def test_a_target_behind_a_deny_rule_is_not_unguarded():
    found = judge("{direction: in, action: deny, protocol: tcp, ports: 80}", "{direction: in, action: allow}")
    assert [(rule.index, rule.overrides) for rule in found.missing] == [(0, True)] and not found.unguarded
    assert judge("{direction: in, action: allow}").unguarded == ("db",)


def test_a_rule_belongs_to_a_forward_only_while_no_other_needs_it():
    assert [rule.index for rule in judge(OWN).own] == [0] and not judge(OWN).missing
    assert not judge(OWN, forwards='{port: 8080, to: "db:80"}, {port: 80, to: db}').own
    assert not judge(OWN.replace("80", "[80, 443]")).own


@pytest.mark.parametrize("addition", ["description: the shop", "log: true"])
def test_a_rule_still_belongs_to_its_forward_with_a_description_or_a_log(addition):
    assert [rule.index for rule in judge(OWN.replace("}", f", {addition}}}")).own] == [0]
