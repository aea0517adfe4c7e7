"""Tables that apps insert into a stage are connected to the built-in tables."""

import re
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from tests.support.samples.pipeline_document import SAMPLE, compiled
from vswitchctl.errors import InternalError
from vswitchctl.model.flow import Flow, PartedTable, table_id
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline import tables
from vswitchctl.pipeline.actions import clone, ct, output, resubmit
from vswitchctl.pipeline.app import collect_tables
from vswitchctl.pipeline.decode import describe
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.inserted_tables import TableLinker
from vswitchctl.pipeline.stages import Stage
from vswitchctl.pipeline.tables import NEXT, Table

BRIDGE = Owner("sample", "nodes/br-a")
FIRST = Table(113, "first", sets=frozenset({"ct", "output"}), next=frozenset({"output"}), stage=Stage.OUTPUT)
SECOND = Table(115, "second", stage=Stage.OUTPUT)


def app_with(*inserted: Table) -> Any:
    return SimpleNamespace(name="demo", tables=inserted)


def parted(*flows: Flow) -> PartedTable:
    return PartedTable({"demo": {key: {key: value} for key, value in flows}})


def actions_of(flows: PartedTable) -> dict[tuple[int, int], str]:
    decoded = ((key[0], describe(Flow(key, value))) for key, value in flows.items())
    return {(table, text.priority): text.actions_text for table, text in decoded}


@pytest.mark.parametrize("stage", Stage)
def test_free_numbers_lie_between_a_stage_and_all_tables_that_lead_to_it(stage: Stage) -> None:
    entry = tables.BY_ID[stage.entry_id]
    sources = [table.id for table in tables.TABLES if entry.name in table.next and table is not entry]
    if stage is Stage.OUTPUT:  # Mirrored copies enter table output directly, and skip the inserted tables.
        for table in (tables.MIRROR_FROM, tables.MIRROR_REPLY, tables.MIRROR_ONCE):
            sources.remove(table.id)
    if stage is Stage.ROUTING:  # A packet in table forward_reply has already passed the inserted tables.
        assert [table for table in tables.TABLES if tables.FORWARD_REPLY.name in table.next] == [entry]
        sources.remove(tables.FORWARD_REPLY.id)
    if stage is Stage.INBOUND_ACL:  # Table hairpin returns to table ct_to only what has come from there.
        sources.remove(tables.HAIRPIN.id)
        sources.remove(tables.HAIRPIN_REPLY.id)  # This table does the same for replies.
    assert max(sources) < min(stage.free_ids) and max(stage.free_ids) < entry.id
    assert tables.BY_ID.keys().isdisjoint(stage.free_ids)


@pytest.mark.parametrize("stage", Stage)
def test_every_jump_into_the_stage_is_redirected_and_nothing_else_changes(stage: Stage) -> None:
    table = Table(stage.free_ids[0], "demo", stage=stage)
    built_in = compiled(SAMPLE).flows["br-a"]
    flows = PartedTable({**built_in.apps, **parted(flow(table, 1, {}, goto=NEXT)).apps})
    linked = TableLinker([app_with(table)]).link(flows, BRIDGE)
    jump = re.compile(rf"(goto_table:|resubmit\(,){stage.entry_id}\b")
    for key, value in built_in.items():
        text = describe(Flow(key, value)).text
        has_entered = table_id(key) == stage.entry_id
        expected = text if has_entered else jump.sub(rf"\g<1>{table.id}", text)
        assert describe(Flow(key, linked[key])).text == expected
    assert any(linked[key] != value for key, value in built_in.items())
    assert actions_of(linked)[table.id, 0] == f"goto_table:{stage.entry_id}"


def test_tables_of_one_stage_run_in_the_order_of_their_numbers() -> None:
    nested = [output(120), clone(resubmit(tables.OUTPUT)), ct(1, table=tables.OUTPUT)]
    flows = parted(flow(tables.QOS_TO, 0, {}, goto=NEXT), flow(FIRST, 1, {}, nested), flow(SECOND, 0, {}))
    assert actions_of(TableLinker([app_with(SECOND, FIRST)]).link(flows, BRIDGE)) == {
        (110, 0): "goto_table:113",
        (113, 1): "output:120,clone(resubmit(,115)),ct(table=115,zone=1)",
        (113, 0): "goto_table:115",
        (115, 0): "drop",
    }


def test_linked_parts_are_reused_until_the_tables_in_use_change() -> None:
    apps = [app_with(FIRST, SECOND)]
    linker = TableLinker(apps)
    entering = dict([flow(tables.QOS_TO, 0, {}, goto=NEXT)])
    parts = []
    for used in ([SECOND], [SECOND], [FIRST, SECOND], []):
        own = dict(flow(table, 1, {}, goto=NEXT) for table in used)
        flows = PartedTable({"demo": {"entering": entering, "own": own}})
        linked = linker.link(flows, BRIDGE)
        assert linked == TableLinker(apps).link(flows, BRIDGE)
        parts.append(linked.apps["demo"]["entering"])
    assert parts[0] is parts[1] and parts[1] != parts[2] and parts[3] is entering


def test_invalid_declarations_are_refused() -> None:
    with pytest.raises(InternalError, match="must be one of 112"):
        replace(FIRST, id=35)
    with pytest.raises(InternalError, match="learned flows"):
        replace(FIRST, learned=True)
    with pytest.raises(InternalError, match="same name or number"):
        collect_tables([app_with(replace(FIRST, name="flood"))])
    with pytest.raises(InternalError, match="no stage follows"):
        flow(tables.OUTPUT, 0, {}, goto=NEXT)
    with pytest.raises(InternalError, match="not allowed to send"):
        flow(tables.UNDERLAY, 0, {}, goto=NEXT)
