"""The `Noun` class, which defines how `show` reads, names and prints one type of object."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

lazy from vswitchctl.cli.show.site import Site

Reader = Callable[["Site"], Sequence[Any]]
Relation = Callable[[Any, Any], bool]
"""A function that tests whether one object owns another, such as whether a bridge owns a port."""


def own_name(view: Any) -> Iterable[str]:
    return (view.name,)


@dataclass(frozen=True)
class Noun:
    """Defines how `show` prints one type of object, such as networks.

    - `label` is the singular name of the type, for messages.
    - `columns` lists the table columns. Most columns show the object's field of the same name.
    - `optional` lists the columns to hide when they are empty.
    - `cells` holds the functions that fill computed columns.
    - `names` returns an object's primary name, followed by its aliases.
    - `related` defines the extra tables in the detailed view, such as a router's routes.
    - `parent` is a field, such as 'bridge'. The name of such an object selects the list of its rows.
    - `print_list` is a custom function that prints the list instead of the standard table.
    - `no_match` is a custom "not found" message, in which `{}` stands for the name.
    - `is_table` makes `show TYPE NAME` print all matching rows instead of a detailed view.
    """

    label: str
    read: Reader
    columns: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    cells: Mapping[str, Callable[[Any], object]] = field(default_factory=dict)
    names: Callable[[Any], Iterable[str]] = own_name
    related: Mapping[str, Relation] = field(default_factory=dict)
    parent: str = ""
    print_list: Callable[[Sequence[Any]], None] | None = None
    no_match: str = ""
    is_table: bool = False

    @property
    def has_health(self) -> bool:
        """Check whether `show` needs an extra API request to fill the table's health column."""
        return "health" in self.columns and not self.is_table

    def primary_name(self, view: Any) -> str:
        return next(iter(self.names(view)))

    def all_names(self, view: Any) -> list[str]:
        """Return all names of an object, in both forms: 'NAME' and 'TOPOLOGY/NAME'."""
        names = [name for name in self.names(view) if name]
        qualified_names = []
        for topology in topologies_of(view):
            qualified_names += [f"{topology}/{name}" for name in names]
        return names + qualified_names

    def select(self, views: Iterable[Any], name: str) -> list[Any]:
        """Return the objects with the given name. Prefer matches by primary name to matches by alias."""
        matches = [view for view in views if name in self.all_names(view)]
        exact = [view for view in matches if name == self.primary_name(view)]
        if self.is_table:
            return matches
        return exact or matches


def topologies_of(view: Any) -> list[str]:
    """Return the topologies to which an object belongs. A VM can have NICs in several topologies."""
    topologies = (getattr(part, "topology", "") for part in getattr(view, "nics", (view,)))
    return [topology for topology in dict.fromkeys(topologies) if topology]
