"""Incremental compiler of one bridge's flows, from all apps: runs only those with changed inputs. Pure."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Mapping, Sequence
from dataclasses import fields
from itertools import filterfalse
from operator import is_
from typing import Any

from vswitchctl.errors import InternalError
from vswitchctl.memo import same
from vswitchctl.model.flow import Entry, FlowTable, PartedTable
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.app import App, Part, PartedApp, Parts, ReadingApp, single
from vswitchctl.pipeline.inserted_tables import TableLinker

Inputs = tuple[Any, ...]
Known = tuple[Inputs, FlowTable]
Items = Mapping[Callable[[Any], Part], Sequence[Any]]
"""What makes parts that come together -> the items that each is of."""

EVERYTHING = tuple(spec.name for spec in fields(Switch))


class FlowCompiler:
    """Compiles the flows of one bridge, and caches them."""

    def __init__(self, apps: Sequence[App]) -> None:
        self._apps = [_AppCompiler(app) for app in apps]
        self._linker = TableLinker(apps)

    def compile(self, switch: Switch) -> PartedTable:
        """The flows by app. Raises InternalError where an app gives two flows of the same match."""
        flows = PartedTable({app.name: app.compile(switch) for app in self._apps})
        return self._linker.link(flows, switch.owner)


class _AppCompiler:
    """Cached flows of one app on one bridge."""

    def __init__(self, app: App) -> None:
        self.name = app.name
        self._app = app
        self._reads = app.reads if isinstance(app, ReadingApp) else EVERYTHING
        self._parted = app if isinstance(app, PartedApp) else None  # a protocol is examined slowly
        self._read: Inputs = ()
        self._known: dict[Hashable, Known] = {}
        self._former: dict[Hashable, Known] = {}
        self._alone: list[Hashable] = []  # names of parts, for what makes them may refer to this compiler
        self._items: Items = {}
        self._tables: dict[Hashable, FlowTable] = {}

    def compile(self, switch: Switch) -> Mapping[Hashable, FlowTable]:
        read = tuple(getattr(switch, name) for name in self._reads)
        if not self._read or not same(self._read, read):
            asked = list(self._asked(switch, read))
            count = sum(len(one.items) if isinstance(one, Parts) else 1 for one in asked)
            if self._known:
                self._replace(*_difference(self._alone, self._items, asked), switch)
            if len(self._known) != count:  # the first time, or where two parts have the same name
                self._replace(list(self._known), single(asked), switch)
            self._alone = [part.name for part in asked if isinstance(part, Part)]
            self._read, self._items = read, _items(asked)
        return self._tables

    def _asked(self, switch: Switch, read: Inputs) -> Iterable[Part | Parts]:
        if self._parted is not None:
            return self._parted.parts(switch)
        return (Part("", read, lambda *_: self._app.compile(switch)),)

    def _replace(self, gone: Iterable[Hashable], coming: Iterable[Part], switch: Switch) -> None:
        """Take parts out by their names, and put others in; those with the same inputs as before are kept."""
        known, tables = dict(self._known), dict(self._tables)
        for name in gone:
            known.pop(name, None)
            tables.pop(name, None)
        for name, inputs, make in coming:
            one = self._known.get(name)
            if one is None or one[0] != inputs:
                one = self._former.get(name)
            if one is None or one[0] != inputs:
                one = inputs, self._made(make(*inputs), switch)
            known[name], tables[name] = one, one[1]
        # Of ports that wait for their numbers again: these are what a plan has compiled them with.
        left = ((name, self._known.get(name)) for name in gone)
        self._former = {name: one for name, one in left if one is not None and known.get(name) is not one}
        self._known, self._tables = known, tables

    def _made(self, flows: Iterable[Entry], switch: Switch) -> FlowTable:
        flows = list(flows)
        table: FlowTable = dict(flows)
        if len(flows) != len(table):
            raise InternalError(
                f"app '{self.name}' created a flow with the same match fields as another flow on bridge "
                f"'{switch.name}' (number of duplicates: {len(flows) - len(table)})"
            )
        return table


def _difference(
    alone: Iterable[Hashable], items: Items, now: Iterable[Part | Parts]
) -> tuple[list[Hashable], list[Part]]:
    """The names of parts to be taken out, and parts to be put in: without items that are the same objects."""
    gone, coming = list(alone), [part for part in now if isinstance(part, Part)]
    new_items = _items(now)
    for part in {**items, **new_items}:
        there, here = map(_by_identity, _middles(items.get(part, ()), new_items.get(part, ())))
        gone += [part(there[at]).name for at in filterfalse(here.__contains__, there)]
        coming += [part(here[at]) for at in filterfalse(there.__contains__, here)]
    return gone, coming


def _items(asked: Iterable[Part | Parts]) -> Items:
    return {some.part: some.items for some in asked if isinstance(some, Parts)}


def _middles(some: Sequence[Any], others: Sequence[Any]) -> tuple[Sequence[Any], Sequence[Any]]:
    """Both without what they have in common at their beginnings and ends: mostly all but one item."""
    begin = _alike(some, others)
    some, others = some[begin:], others[begin:]
    end = _alike(some[::-1], others[::-1])
    return some[: len(some) - end], others[: len(others) - end]


def _alike(some: Sequence[Any], others: Sequence[Any]) -> int:
    """The number of items at the beginning that are the same objects."""
    alike = [*map(is_, some, others), False]
    return alike.index(False)


def _by_identity(items: Sequence[Any]) -> dict[int, Any]:
    return dict(zip(map(id, items), items, strict=True))
