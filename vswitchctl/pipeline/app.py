"""The interface for apps, which are plugins that generate the OpenFlow flows of a network feature."""

from abc import ABC, abstractmethod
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
"""A cache of the OpenFlow tables of all loaded plugins, keyed by table number.

A running daemon keeps using the cached tables, even if another plugin is installed later.
"""

_third_party_apps: set[str] = set()
"""The names of the loaded apps that do not come with vswitchctl."""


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
    """A plugin that uses OpenFlow meters.

    The method `meters` yields the meters for one bridge, and must be a pure function.
    """

    def meters(self, switch: Switch) -> Iterator[Meter]: ...


class Part(NamedTuple):
    """A group of OpenFlow flows that is generated and cached as a unit, such as the flows of a port.

    `make(*inputs)` generates the flows, and must be a pure function. `name` is the cache key, and must be
    unique within the plugin.
    """

    name: Hashable
    inputs: tuple[Any, ...]
    make: Callable[..., Iterable[Entry]]


class Parts(NamedTuple):
    """A list of items, such as ports, with a function that returns the flows for each item.

    The function `part` must be pure, because its result is cached for each item object.
    """

    items: Sequence[Any]
    part: Callable[[Any], Part]


def single(parts: Iterable[Part | Parts]) -> Iterator[Part]:
    """Flatten a mix of `Part` objects and `Parts` collections into individual `Part` objects."""
    for group in parts:
        if isinstance(group, Parts):
            yield from map(group.part, group.items)
        else:
            yield group


class BuiltFromParts(ABC):
    """The base class of the built-in apps that implement `PartedApp`."""

    @abstractmethod
    def parts(self, switch: Switch) -> Iterator[Part | Parts]: ...

    def compile(self, switch: Switch) -> Iterator[Entry]:
        """Yield the flows of all parts of one bridge, without caching them."""
        for part in single(self.parts(switch)):
            yield from part.make(*part.inputs)


@runtime_checkable
class ReadingApp(App, Protocol):
    """A plugin that declares which bridge settings its flows depend on.

    `reads` lists the attribute names of these settings in `Switch`. The flows are rebuilt only if one of the
    settings changes.
    """

    @property
    def reads(self) -> Sequence[str]: ...


@runtime_checkable
class PartedApp(ReadingApp, Protocol):
    """A plugin that generates its flows in groups, so that a change rebuilds only the affected groups."""

    def parts(self, switch: Switch) -> Iterator[Part | Parts]: ...


def load_apps() -> tuple[App, ...]:
    """Load all built-in and third-party apps of the entry-point group `vswitchctl.apps`, sorted by name.

    An entry point refers to an app or to a list of apps. Raises InternalError if no app is installed, or if
    the tables of two apps conflict.
    """
    apps: list[App] = []
    for entry in entry_points(group=APP_GROUP):
        registered = entry.load()
        loaded = registered if isinstance(registered, list) else [registered]
        apps += loaded
        if entry.module.partition(".")[0] != "openflow_apps":
            _third_party_apps.update(app.name for app in loaded)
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


def is_third_party(app: str) -> bool:
    """Check whether the loaded app with this name comes from another package."""
    return app in _third_party_apps


def collect_tables(apps: Iterable[App]) -> dict[int, Table]:
    """Return the built-in OpenFlow tables and the tables that plugins add, keyed by table number.

    A plugin adds its tables only if at least one of them names a `stage`, which is the place in the pipeline
    where the table is inserted. Raises InternalError if two tables have the same name or number.
    """
    tables = dict(BY_ID)
    for app in apps:
        if not any(table.stage for table in app.tables):
            continue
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
    """Return the built-in OpenFlow tables and the installed plugins' tables, keyed by table number."""
    if not _installed_tables:
        load_apps()
    return _installed_tables


def find_table(table_id: int) -> Table | None:
    """Return the OpenFlow table with this number, or None.

    The built-in tables are searched first, to avoid loading the plugins.
    """
    return BY_ID.get(table_id) or installed_tables().get(table_id)


def is_learned_table(table_id: int) -> bool:
    """Check whether an OpenFlow table is filled by learn actions instead of by the controller."""
    table = find_table(table_id)
    return table is not None and table.learned
