"""Rules as the API shows them."""

from typing import Any

import pytest

from tests.support.samples.acl_lan import lan
from vswitchctl.features.acl.rule_words import rule_words
from vswitchctl.features.acl.views import acl_views
from vswitchctl.model.document.acl import Rule
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.cookies import DEFAULT_DENY_RULES, cookie

IN, OUT = {"direction": "in", "action": "allow"}, {"direction": "out", "action": "deny"}


@pytest.mark.parametrize(
    ("rule", "words"),
    [
        (IN, "any"),
        ({**IN, "protocol": "tcp", "ports": [80, "8000-8100"]}, "tcp 80, 8000-8100"),
        ({**IN, "protocol": "icmp", "icmp_type": 8, "from": "10.0.0.0/8"}, "icmp type 8 from 10.0.0.0/8"),
        ({**OUT, "protocol": 47, "to": {"group": "g"}}, "47 to group g"),
        ({**OUT, "stateful": False, "to": {"interface": "a:b"}}, "any to interface a:b stateless"),
    ],
)
def test_a_rule_in_words(rule: dict[str, Any], words: str) -> None:
    assert rule_words(Rule.model_validate(rule)) == words


def test_the_last_rule_of_a_direction_has_the_counters_of_the_default_deny() -> None:
    owner = Owner("lan", "acls/a")
    counts = {
        cookie(owner, DEFAULT_DENY_RULES["in"]): (3, 180),
        cookie(owner, DEFAULT_DENY_RULES["out"]): (1, 60),
    }
    views = acl_views(Stored(lan({"a": [IN, OUT, IN], "b": [IN]}), 1, {}, {}), counts)
    of_two_hosts = [view.plus(view) for view in views]
    assert [(view.default_deny_packets, view.default_deny_bytes) for view in of_two_hosts] == [
        (0, 0),
        (2, 120),
        (6, 360),
        (0, 0),
    ]


def test_each_rule_has_what_hit_it_by_its_cookie() -> None:
    topology = lan({"a": [IN, OUT], "b": [{**IN, "description": "why"}]})
    counts = {
        cookie(Owner("lan", "acls/a"), 2): (3, 180),
        cookie(Owner("lan", "acls/b"), 1): (1, 60),
        cookie(Owner("other", "acls/a"), 1): (9, 9),
    }
    views = list(acl_views(Stored(topology, 1, {}, {"acls/a": "lan.yaml:7"}), counts))
    assert [(v.acl, v.number, v.packets, v.bytes, v.source) for v in views] == [
        ("a", 1, 0, 0, "lan.yaml:7"),
        ("a", 2, 3, 180, "lan.yaml:7"),
        ("b", 1, 1, 60, None),
    ]
    assert views[2].description == "why"
