"""The plugin interface of pipeline apps: the tables that a feature owns and the flows it compiles."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from importlib.metadata import entry_points
from typing import Any, NamedTuple, Protocol, runtime_checkable

from vswitchctl.errors import InternalError
from vswitchctl.model.flow import Entry
from vswitchctl.model.meter import Meter
from vswitchctl.model.switch import Switch
from vswitchctl.pipeline.tables import BY_ID, Table

__all__ = ["APP_GROUP", "App", "MeterApp", "Part", "PartedApp", "Parts", "ReadingApp", "load_apps", "single"]

APP_GROUP = "vswitchctl.apps"

_installed_tables: dict[int, Table] = {}
"""The tables that `load_apps` found. With this cache, a running daemon ignores apps installed later."""


class App(Protocol):
    """A plugin that compiles the flows of one network feature.

    `compile` yields all flows of the app for one bridge, in any order. It must be a pure function.
    """

    @property
    def name(self) -> str: ...

    @property
    def tables(self) -> Sequence[Table]: ...

    def compile(self, switch: Switch) -> Iterator[Entry]: ...


@runtime_checkable
class MeterApp(Protocol):
    """An app whose flows use meters. `meters` is a pure function that yields the meters of one bridge."""

    def meters(self, switch: Switch) -> Iterator[Meter]: ...


class Part(NamedTuple):
    """A group of flows that is compiled and cached as a unit.

    `make(*inputs)` returns the flows, and must depend only on `inputs`. `name` is unique within the app, and
    identifies the group from one compilation to the next.
    """

    name: Hashable
    inputs: tuple[Any, ...]
    make: Callable[..., Iterable[Entry]]


class Parts(NamedTuple):
    """A list of items, such as ports, that each have their own group of flows.

    `part(item)` returns the group, and must depend only on the item. The compiler skips an item if the
    identical object was in the previous compilation.
    """

    items: Sequence[Any]
    part: Callable[[Any], Part]


def single(parts: Iterable[Part | Parts]) -> Iterator[Part]:
    """Yield each `Part`, and expand each `Parts` collection into one `Part` for each item."""
    for group in parts:
        if isinstance(group, Parts):
            yield from map(group.part, group.items)
        else:
            yield group


@runtime_checkable
class ReadingApp(App, Protocol):
    """An app that declares which attributes of `Switch` it reads.

    The compiler reuses the app's flows while these attributes do not change.
    """

    @property
    def reads(self) -> Sequence[str]: ...


@runtime_checkable
class PartedApp(ReadingApp, Protocol):
    """An app that compiles its flows in parts, so that a change recompiles only what it affects."""

    def parts(self, switch: Switch) -> Iterator[Part | Parts]: ...


def load_apps() -> tuple[App, ...]:
    """Load all built-in and third-party apps of the entry-point group `vswitchctl.apps`, sorted by name.

    An entry point refers to an app or to a list of apps. Raises InternalError if no app is installed, or if
    the tables of two apps conflict.
    """
    apps: list[App] = []
    for entry in entry_points(group=APP_GROUP):
        registered = entry.load()
        apps += registered if isinstance(registered, list) else [registered]
    apps.sort(key=lambda app: app.name)
    if not apps:
        raise InternalError(
            "no OpenFlow pipeline app is registered as a Python entry point",
            "to install vswitchctl with its pipeline apps, run: pip install .",
        )
    owners: dict[int, str] = {}
    for app in apps:
        for table in app.tables:
            owner = owners.setdefault(table.id, app.name)
            if owner != app.name:
                raise InternalError(
                    f"table '{table.name}' belongs to both app '{owner}' and app '{app.name}'"
                )
    _installed_tables.update(collect_tables(apps))
    return tuple(apps)


def collect_tables(apps: Iterable[App]) -> dict[int, Table]:
    """Return the tables of the pipeline by number. Raises InternalError if two tables have the same name.

    The tables of an app belong to the pipeline if the app inserts at least one of them into a stage.
    """
    tables = dict(BY_ID)
    for app in apps:
        if any(table.stage for table in app.tables):
            for table in app.tables:
                for existing in tables.values():
                    if existing != table and (existing.name == table.name or existing.id == table.id):
                        raise InternalError(
                            f"app '{app.name}' cannot add table {table.id} '{table.name}', because table "
                            f"{existing.id} '{existing.name}' has the same name or number"
                        )
                tables[table.id] = table
    return dict(sorted(tables.items()))


def installed_tables() -> Mapping[int, Table]:
    """Return the built-in tables and the tables that the installed apps insert, by number."""
    if not _installed_tables:
        load_apps()
    return _installed_tables


def find_table(table_id: int) -> Table | None:
    """Return the table with this number. The apps are loaded only if the table is not built in."""
    return BY_ID.get(table_id) or installed_tables().get(table_id)


def is_learned_table(table_id: int) -> bool:
    """Check whether the switch adds the flows of this table itself."""
    table = find_table(table_id)
    return table is not None and table.learned
