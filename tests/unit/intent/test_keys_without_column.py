"""A key without a column is stored as JSON, and is read back with the same value."""

import json
from dataclasses import replace
from typing import Any

import pytest

from vswitchctl.intent.topologies.row_decoding import _decode
from vswitchctl.intent.topologies.rows import entity_part
from vswitchctl.intent.topologies.tables import ACL_RULE, EXTRA_KEYS
from vswitchctl.model.document.acl import Log, Rule
from vswitchctl.model.document.declaration import key


class FutureLog(Log):
    level: str = key("info", since="9.0.0")


class FutureRule(Rule):
    enabled: bool = key(True, since="9.0.0")
    source_ports: tuple[int, ...] = key((), since="9.0.0")
    log: FutureLog | None = None


FUTURE_RULE = replace(ACL_RULE, model=FutureRule)


@pytest.mark.parametrize(
    ("keys", "extra_keys"),
    [
        ({"enabled": True, "log": {"rate": 5}}, ""),
        ({"enabled": False, "source_ports": [2, 1]}, {"enabled": False, "source_ports": [2, 1]}),
        ({"log": {"rate": 5, "level": "debug"}}, {"log": {"level": "debug"}}),
    ],
)
def test_only_the_keys_without_a_column_are_json(keys: dict[str, Any], extra_keys: object) -> None:
    rule = FutureRule(direction="in", action="allow", **keys)
    part = entity_part(FUTURE_RULE, "", rule, {})
    text = part.columns[EXTRA_KEYS]
    assert (text and json.loads(text)) == extra_keys
    assert _decode(part) == rule


def test_a_row_is_decoded_again_if_only_its_json_changes() -> None:
    part = entity_part(FUTURE_RULE, "", FutureRule(direction="in", action="allow", enabled=False), {})
    assert not _decode(part).enabled
    assert _decode(part.renewed(part.columns | {EXTRA_KEYS: ""}, {})).enabled
