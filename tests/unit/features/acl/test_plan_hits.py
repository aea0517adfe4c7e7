"""A plan names the rules that it removes or narrows, and adds up their hits on all hosts."""

from datetime import UTC, datetime, timedelta

import pytest

from tests.support.samples.named_vms import edited_text, named
from vswitchctl.cli.rule_hits_text import rule_hit_lines
from vswitchctl.features.acl.plan_hits import list_shrinking
from vswitchctl.model.views.acls import RuleHits, merge_rule_hits

FIRST = "    - {direction: in, action: allow, protocol: tcp, ports: [5432], from: {group: frontends}}\n"
SECOND = "    - {direction: in, action: allow, protocol: tcp, ports: [6379], from: {portgroup: web/app}}\n"
NARROWED = [("db", 1, "narrowed")]
REMOVED = [("db", 1, "removed")]


@pytest.mark.parametrize(
    ("edits", "expected"),
    [
        ([(SECOND, "")], [("db", 2, "removed")]),
        ([("[5432]", "[5433]")], REMOVED),
        (
            [(FIRST, ""), ("{portgroup: web/app}", "{group: frontends}")],
            [("db", 1, "removed"), ("db", 2, "narrowed")],
        ),
        ([("[5432]", "[5000-6000]")], []),
        ([("[web/web1]}", "[web/web2]}")], NARROWED),
        ([("[web/web1]}", "[web/web1, web/web2]}")], []),
        ([(", from: {group: frontends}", "")], []),
        ([("{group: frontends}", "10.1.0.0/28")], NARROWED),
        ([("allow, protocol: tcp, ports: [5432]", "deny, protocol: tcp, ports: [5432]")], REMOVED),
        ([("[5432],", "[5432], log: true, description: backup,")], []),
        ([(FIRST + SECOND, SECOND + FIRST)], []),
        ([(FIRST + SECOND, "    - {direction: in, action: allow}\n")], []),
        ([("acls:\n  db:", "acls:\n  data:"), ("acls: db", "acls: data")], []),
        ([("acls:\n  db:\n" + FIRST, "acls:\n  data:\n"), ("acls: db", "acls: data")], REMOVED),
    ],
)
def test_a_rule_is_named_unless_a_new_rule_matches_all_its_traffic(edits, expected):
    assert list(list_shrinking(named().topology, named(text=edited_text(*edits)).topology)) == expected


def test_the_rules_of_an_unused_acl_are_not_named():
    unused = (", acls: db", "")
    old = named(text=edited_text(unused)).topology
    assert not list(list_shrinking(old, named(text=edited_text(unused, (SECOND, ""))).topology))


def test_the_hits_of_the_hosts_are_added_and_each_gap_is_named():
    start = datetime(2026, 1, 5, 12, tzinfo=UTC)

    def hits(host, packets, since):
        missing = tuple(sorted({"hv1", "hv2", "hv3"} - {host}))
        rule = {"acl": "db", "number": 2, "change": "removed", "words": "allow tcp 873"}
        return RuleHits(**rule, packets=packets, since={host: since}, missing_hosts=missing)

    rebooted = start + timedelta(days=20)
    merged = merge_rule_hits([hits("hv1", 3, start)], [[hits("hv2", 4, rebooted)], []])
    _, [(text, _)] = rule_hit_lines(merged, verbose=False)
    assert text == (
        f"  db #2 (allow tcp 873): 7 packets, counted since {start.astimezone():%Y-%m-%d %H:%M} or earlier, "
        f"but on host hv2 perhaps only since {rebooted.astimezone():%Y-%m-%d %H:%M}; the hits on hv3 are "
        "unknown"
    )
