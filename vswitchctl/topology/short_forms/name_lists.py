"""Expand shorthand such as `hosts: [hv1, hv2]` and `tenants: [shop, lab]` into mappings."""

from typing import Any, Final

from vswitchctl.topology.loading.error_messages import kind_of
from vswitchctl.topology.loading.marked_data import MarkedDict, MarkedList, shown
from vswitchctl.topology.short_forms.expansion import Expansion, Origin

ALL: Final = "all"

_EXAMPLES: Final = {
    "hosts": ("[hv1, hv2]", "{hv1: {address: 192.0.2.1}, hv2: {address: 192.0.2.2}}"),
    "tenants": ("[shop, lab]", "{shop: {description: the web shop}}"),
}
"""Examples for error messages that show how to write `hosts` and `tenants` as a list or a mapping."""


def expand_name_lists(expansion: Expansion) -> None:
    """Convert `hosts` and `tenants` from lists of names to mappings with empty settings for each name."""
    for section, (as_list, _) in _EXAMPLES.items():
        value = expansion.data.get(section)
        if value is None:
            continue
        origin = Origin((section,), expansion.data.places[section])
        if isinstance(value, MarkedDict):
            for name in [name for name, entry in value.items() if entry is None]:
                expansion.replace(section, name, MarkedDict(value.places[name]))
        elif section == "hosts" and value == ALL:
            remedy = f"list the hosts by name, as in 'hosts: {as_list}'"
            expansion.report(
                origin, "'hosts: all' is valid only on a node of kind 'lan' or 'overlay'", remedy
            )
            expansion.broken.add("hosts/*")
            expansion.data[section] = None
        elif isinstance(value, MarkedList | str):
            names = read_names(expansion, value, origin)
            if names is None:
                expansion.broken.add(f"{section}/*")
            entries = MarkedDict(origin.place)
            for name, item in (names or {}).items():
                entries.put(name, MarkedDict(item.place), item.place)
            expansion.data[section] = entries


def read_names(expansion: Expansion, value: MarkedList | str, origin: Origin) -> dict[str, Origin] | None:
    """Return the names in a list with their file positions, or None if an item is not a string.

    A single name is treated as a list that contains only that name.
    """
    if isinstance(value, str):
        if "," not in value and len(value.split()) < 2:
            return {value: origin}
        listed = shown(", ".join(value.replace(",", " ").split()), quoted=False)
        expansion.report(
            origin, f"the value {shown(value)} is a single string, not a list of names", f"write [{listed}]"
        )
        return None
    names: dict[str, Origin] = {}
    complete = True
    for index, (name, place) in enumerate(zip(value, value.places, strict=True)):
        item = Origin((*origin.path, index), place)
        if not isinstance(name, str):
            expansion.report(item, f"expected a name, but found {kind_of(name)}", _remedy(name, origin))
            complete = False
        elif name in names:
            expansion.report(
                item, f"the name {shown(name)} appears twice in the list", "remove one of the two entries"
            )
        else:
            names[name] = item
    return names if complete else None


def _remedy(item: Any, origin: Origin) -> str:
    if isinstance(item, int | float):
        return f'put the name in quotes: "{str(item).lower()}"'
    section = str(origin.path[-1])
    as_list, as_mapping = _EXAMPLES[section]
    if isinstance(item, MarkedDict) and len(origin.path) == 1:
        return (
            "a list can contain only names. To give settings for each name, use a YAML mapping such as "
            f"'{section}: {as_mapping}'"
        )
    return f"write names only, as in '{section}: {as_list}'"
