"""Compile the flows of one bridge incrementally. An OpenFlow app runs only if its inputs have changed."""

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import fields
from itertools import filterfalse
from typing import Any, Final

from vswitchctl.errors import InternalError
from vswitchctl.model.flow import Entry, FlowTable, PartedTable
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import App, Part, PartedApp, Parts, ReadingApp, single
from vswitchctl.pipeline.inserted_tables import TableLinker
from vswitchctl.runtime.differences import common_prefix_length
from vswitchctl.runtime.memo import same
from vswitchctl.runtime.priority import give_way

Inputs = tuple[Any, ...]
CachedPart = tuple[Inputs, FlowTable]
"""The inputs of a part and its flows. This is a plain tuple, because every port has several."""
ItemsByFunction = Mapping[Callable[[Any], Part], Sequence[Any]]
"""Maps a flow-generating function to the objects, such as ports, for which it is called."""

# These are the positions in a `CachedPart`.
_INPUTS: Final = 0
_TABLE: Final = 1

ALL_SWITCH_FIELDS = tuple(spec.name for spec in fields(Switch))


class FlowCompiler:
    """Compiles the flows of one bridge, and caches them."""

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = [_AppCompiler(app) for app in apps]
        self._linker = TableLinker(apps)

    def compile(self, switch: Switch) -> PartedTable:
        """Return the flows of the bridge, grouped by OpenFlow app.

        Raise InternalError if an app creates two flows with the same match.
        """
        flows = PartedTable({app.name: app.compile(switch) for app in self._apps})
        return self._linker.link(flows, switch.owner)


class _AppCompiler:
    """Compiles and caches the flows of one OpenFlow app on one bridge."""

    def __init__(self, app: App) -> None:
        self.name = app.name
        self._app = app
        self._reads = app.reads if isinstance(app, ReadingApp) else ALL_SWITCH_FIELDS
        # Remember the result of `isinstance`, because checking against a `Protocol` is slow.
        self._parted = app if isinstance(app, PartedApp) else None
        self._last_inputs: Inputs = ()
        self._cached_parts: dict[Hashable, CachedPart] = {}
        self._removed_parts: dict[Hashable, CachedPart] = {}
        # Store names instead of `Part` objects, to avoid a reference cycle.
        self._single_part_names: list[Hashable] = []
        self._items: ItemsByFunction = {}
        self._tables: dict[Hashable, FlowTable] = {}

    def compile(self, switch: Switch) -> Mapping[Hashable, FlowTable]:
        inputs = tuple(getattr(switch, name) for name in self._reads)
        if self._last_inputs and same(self._last_inputs, inputs):
            return self._tables
        give_way()
        parts = list(self._list_parts(switch, inputs))
        part_count = sum(len(part.items) if isinstance(part, Parts) else 1 for part in parts)
        if self._cached_parts:
            removed, added = _diff_parts(self._single_part_names, self._items, parts)
            self._replace(removed, added, switch)
        # Rebuild the flow cache if its size is wrong, as on the first run or with duplicate keys.
        if len(self._cached_parts) != part_count:
            all_parts = single(parts)  # This expands each group into its individual parts.
            self._replace(removed=list(self._cached_parts), added=all_parts, switch=switch)
        self._single_part_names = [part.name for part in parts if isinstance(part, Part)]
        self._items = _group_items(parts)
        self._last_inputs = inputs
        return self._tables

    def _list_parts(self, switch: Switch, inputs: Inputs) -> Iterable[Part | Parts]:
        if self._parted is not None:
            return self._parted.parts(switch)
        # An app that does not split its flows into parts is cached as one unnamed part.
        return (Part("", inputs, lambda *_: self._app.compile(switch)),)

    def _replace(self, removed: Iterable[Hashable], added: Iterable[Part], switch: Switch) -> None:
        """Update the flow cache: remove the keys in `removed`, and add the entries in `added`.

        Cached flows are reused if their inputs are unchanged.
        """
        cached = dict(self._cached_parts)
        tables = dict(self._tables)
        for name in removed:
            cached.pop(name, None)
            tables.pop(name, None)
        for name, inputs, build_flows in added:
            # Reuse the current entry, or else a recently removed one, if it has the same inputs.
            entry = self._cached_parts.get(name)
            if entry is None or entry[_INPUTS] != inputs:
                entry = self._removed_parts.get(name)
            if entry is None or entry[_INPUTS] != inputs:
                entry = inputs, self._build_table(build_flows(*inputs), switch)
            cached[name] = entry
            tables[name] = entry[_TABLE]
        # Cache the removed flows until the next update, in case they are added again.
        # A new port's flows are built for a preview, dropped, and needed again once the port exists.
        self._removed_parts = {}
        for name in removed:
            entry = self._cached_parts.get(name)
            if entry is not None and cached.get(name) is not entry:
                self._removed_parts[name] = entry
        self._cached_parts = cached
        self._tables = tables

    def _build_table(self, flows: Iterable[Entry], switch: Switch) -> FlowTable:
        flows = list(flows)
        table: FlowTable = dict(flows)
        if len(flows) != len(table):
            raise InternalError(
                f"app '{self.name}' created a flow with the same match fields as another flow on bridge "
                f"'{switch.name}' (number of duplicates: {len(flows) - len(table)})"
            )
        return table


def _diff_parts(
    old_single_names: Iterable[Hashable], old_items: ItemsByFunction, parts: Iterable[Part | Parts]
) -> tuple[list[Hashable], list[Part]]:
    """Return the keys to remove from the flow cache, and the new entries to add.

    Unchanged objects, such as ports, keep their cached flows. Objects are compared by identity.
    """
    removed = list(old_single_names)
    added = [part for part in parts if isinstance(part, Part)]
    new_items = _group_items(parts)
    # Merging the dicts gives each function once, in a stable order.
    for make_part in {**old_items, **new_items}:
        old, new = _strip_common_items(old_items.get(make_part, ()), new_items.get(make_part, ()))
        old_by_id = _by_identity(old)
        new_by_id = _by_identity(new)
        # Remove the parts of the objects that are only in `old`, and add those that are only in `new`.
        for identity in filterfalse(new_by_id.__contains__, old_by_id):
            removed.append(make_part(old_by_id[identity]).name)
        for identity in filterfalse(old_by_id.__contains__, new_by_id):
            added.append(make_part(new_by_id[identity]))
    return removed, added


def _group_items(parts: Iterable[Part | Parts]) -> ItemsByFunction:
    return {group.part: group.items for group in parts if isinstance(group, Parts)}


def _strip_common_items(some: Sequence[Any], others: Sequence[Any]) -> tuple[Sequence[Any], Sequence[Any]]:
    """Remove the common prefix and suffix of two sequences, and return what remains of each."""
    begin = common_prefix_length(some, others)
    some = some[begin:]
    others = others[begin:]
    end = common_prefix_length(some[::-1], others[::-1])
    return some[: len(some) - end], others[: len(others) - end]


def _by_identity(items: Sequence[Any]) -> dict[int, Any]:
    return dict(zip(map(id, items), items, strict=True))
