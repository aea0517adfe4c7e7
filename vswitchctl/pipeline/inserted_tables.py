"""Connect the OpenFlow tables that plugins add to the rest of a bridge's pipeline.

A plugin knows nothing about the tables of other plugins, so its flows would jump past them. This module
rewrites those jumps to include the added tables. Empty tables are left out.
"""

from collections.abc import Hashable, Iterator, Mapping, Sequence
from struct import unpack_from

from vswitchctl.model.flow import FlowTable, FlowValue, PartedTable, table_id
from vswitchctl.model.state.resources import Owner
from vswitchctl.pipeline.actions import NICIRA
from vswitchctl.pipeline.app import App
from vswitchctl.pipeline.cookies import cookie
from vswitchctl.pipeline.encode import flow
from vswitchctl.pipeline.flow_kinds import HEAD
from vswitchctl.pipeline.stages import STAGE_AHEAD
from vswitchctl.pipeline.tables import NEXT, Table

# The OpenFlow type codes of Goto-Table, Apply-Actions and experimenter actions.
# See OpenFlow 1.4.1 sections 7.2.4 and 7.2.5.
_GOTO_TABLE = 1
_APPLY_ACTIONS = 4
_EXPERIMENTER = 0xFFFF


# The experimenter ID and the subtype of the Nicira actions that can contain a table number.
_RESUBMIT = (NICIRA, 14)
_CT = (NICIRA, 35)
_CLONE = (NICIRA, 42)
_TABLE_OFFSETS = {_RESUBMIT: 12, _CT: 18}
"""The byte offset of the table number in a resubmit or ct action (lib/ofp-actions.c of Open vSwitch)."""

_TYPE_AND_LENGTH_BYTES = 4
_APPLY_ACTIONS_HEADER_BYTES = 8
_CLONE_HEADER_BYTES = 16
_MIN_ELEMENT_BYTES = 8
"""The length of the shortest instruction or action."""

AppFlows = Mapping[Hashable, FlowTable]
"""The OpenFlow flows of one plugin, divided into named groups that are cached separately."""


class TableLinker:
    """Connects plugin tables to a bridge's pipeline by rewriting table jumps, and caches the result."""

    def __init__(self, apps: Sequence[App]) -> None:
        inserted = {table: app.name for app in apps for table in app.tables if table.stage is not None}
        self._app_names = dict(sorted(inserted.items(), key=lambda item: item[0].id))
        """The name of the plugin that adds each table, in the order of the table numbers."""
        self._cache_inputs: tuple[list[Table], Owner] | None = None
        """The tables in use and the bridge, for which `_previous` is valid."""
        self._previous: dict[str, tuple[AppFlows, AppFlows]] = {}
        """A cache of each plugin's original and rewritten flows, used to avoid rewriting them again."""

    def link(self, flows: PartedTable, bridge: Owner) -> PartedTable:
        """Return the bridge's flows, rewritten so that packets visit the tables that plugins add."""
        tables = [table for table, app in self._app_names.items() if _has_flows(flows.apps[app], table)]
        if self._cache_inputs != (tables, bridge):
            self._cache_inputs = (tables, bridge)
            self._previous = {}
        if not tables:
            return flows
        return PartedTable(
            {app: self._link_app(app, parts, tables, bridge) for app, parts in flows.apps.items()}
        )

    def _link_app(self, app: str, parts: AppFlows, tables: Sequence[Table], bridge: Owner) -> AppFlows:
        old_parts, old_linked = self._previous.get(app, ({}, {}))
        if parts is old_parts:
            return old_linked
        linked: dict[Hashable, FlowTable] = {}
        for name, part in parts.items():
            is_unchanged = part is old_parts.get(name)
            linked[name] = old_linked[name] if is_unchanged else _redirect_part(part, tables)
        for table in tables:
            if self._app_names[table] == app:
                # If the plugin has no table-miss flow, add one that continues to the next table.
                miss_key, miss_value = flow(table, 0, {}, goto=NEXT, cookie=cookie(bridge))
                if not any(miss_key in part for part in parts.values()):
                    part_name = ("default flow", table)
                    linked[part_name] = _redirect_part({miss_key: miss_value}, tables)
        self._previous[app] = parts, linked
        return linked


def _has_flows(parts: AppFlows, table: Table) -> bool:
    return any(table_id(key) == table.id for part in parts.values() for key in part)


def _redirect_part(part: FlowTable, tables: Sequence[Table]) -> FlowTable:
    redirected = {key: _redirect_flow(table_id(key), value, tables) for key, value in part.items()}
    # Return the original object if nothing changed, so that no second copy is kept.
    return part if redirected == part else redirected


def _redirect_flow(source_id: int, value: FlowValue, tables: Sequence[Table]) -> FlowValue:
    """Rewrite a flow's table jumps, so that packets visit the tables that plugins add.

    If a plugin has inserted a table in front of a jump's target, the jump goes to that table instead. A jump
    is never redirected backwards, because that would create a loop.
    """
    for offset in _find_jumps(value):
        target_id = value[offset]
        for table in tables:
            # `table` is inserted in front of the stage `STAGE_AHEAD[table.id]`.
            if table.id > source_id and target_id == STAGE_AHEAD[table.id].entry_id:
                value = value[:offset] + bytes([table.id]) + value[offset + 1 :]
                break
    return value


def _find_jumps(value: FlowValue) -> Iterator[int]:
    """Yield the byte offset of the target table number in each goto_table, resubmit and ct of a flow."""
    # The instructions follow a header of `HEAD` bytes.
    for kind, start, end in _split(value, HEAD, len(value)):
        if kind == _GOTO_TABLE:
            yield start + _TYPE_AND_LENGTH_BYTES
        elif kind == _APPLY_ACTIONS:
            yield from _find_action_jumps(value, start + _APPLY_ACTIONS_HEADER_BYTES, end)


def _find_action_jumps(value: FlowValue, list_start: int, list_end: int) -> Iterator[int]:
    for kind, start, end in _split(value, list_start, list_end):
        if kind == _EXPERIMENTER:
            experimenter_and_subtype = unpack_from(">IH", value, start + _TYPE_AND_LENGTH_BYTES)
            if experimenter_and_subtype == _CLONE:
                yield from _find_action_jumps(value, start + _CLONE_HEADER_BYTES, end)
            elif experimenter_and_subtype in _TABLE_OFFSETS:
                yield start + _TABLE_OFFSETS[experimenter_and_subtype]


def _split(value: FlowValue, start: int, end: int) -> Iterator[tuple[int, int, int]]:
    """Yield (type, start offset, end offset) for each encoded OpenFlow instruction or action."""
    while start < end:
        kind, length = unpack_from(">HH", value, start)
        yield kind, start, start + length
        start += max(length, _MIN_ELEMENT_BYTES)
