"""The `Noun` class, which defines how `show` reads, names and prints one type of object."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from vswitchctl.cli.show.site import Site

Reader = Callable[["Site"], Sequence[Any]]
Relation = Callable[[Any, Any], bool]
"""A function that returns whether its second argument belongs to its first, such as a port to a bridge."""


def own_name(view: Any) -> Iterable[str]:
    return (view.name,)


@dataclass(frozen=True)
class Noun:
    """The definition of one type of object that `show` can print, such as networks.

    `label` is the singular name for messages. Each item of `columns` is a field of the object, a key of
    `cells`, or `health`. A column in `optional` is omitted if all its cells are empty. `names` returns the
    names that select an object, with the primary name first. `related` maps other object types to a function
    that selects the objects to list in the details. `print_list` replaces the standard table.

    If `is_table` is true, a name filters the rows of the table instead of selecting one object. `no_match` is
    a custom error message for a name that matches nothing, with `{}` as the placeholder for the name.
    """

    label: str
    read: Reader
    columns: tuple[str, ...] = ()
    optional: tuple[str, ...] = ()
    cells: Mapping[str, Callable[[Any], object]] = field(default_factory=dict)
    names: Callable[[Any], Iterable[str]] = own_name
    related: Mapping[str, Relation] = field(default_factory=dict)
    print_list: Callable[[Sequence[Any]], None] | None = None
    no_match: str = ""
    is_table: bool = False

    @property
    def has_health(self) -> bool:
        """Return whether the table has a health column that needs a separate request to the daemon."""
        return "health" in self.columns and not self.is_table

    def all_names(self, view: Any) -> list[str]:
        """Return the names of an object, each also with the prefix 'TOPOLOGY/'."""
        names = [name for name in self.names(view) if name]
        return [*names, *(f"{topology}/{name}" for topology in topologies_of(view) for name in names)]

    def select(self, views: Iterable[Any], name: str) -> list[Any]:
        """Return the objects with the given name. A match of the primary name overrides alias matches."""
        matches = [view for view in views if name in self.all_names(view)]
        exact = [view for view in matches if name == next(iter(self.names(view)))]
        return matches if self.is_table else exact or matches


def topologies_of(view: Any) -> list[str]:
    """Return the topologies to which an object belongs. A VM can have NICs in several topologies."""
    topologies = (getattr(part, "topology", "") for part in getattr(view, "nics", (view,)))
    return [topology for topology in dict.fromkeys(topologies) if topology]
