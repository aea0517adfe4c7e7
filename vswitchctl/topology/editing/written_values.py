"""Repeat the difference between two topologies in the data of a file, and keep the file's short forms.

Three values take part in each step. `written` is what the file says, `old` is what that means in the long
form, and `new` is what it must mean. None stands for a missing key.
"""

from typing import Any

from vswitchctl.model.document.assigned_addresses import normalise_entry
from vswitchctl.runtime.differences import look_up_each
from vswitchctl.topology.editing.matching import as_list, find_origins, fingerprint
from vswitchctl.topology.loading.marked_data import Path


def carry_over(written: Any, old: Any, new: Any, path: Path = ()) -> Any:
    """Return a copy of `written` that has the changes from `old` to `new`."""
    if fingerprint(old) == fingerprint(new):
        return written
    is_section = len(path) == 1
    if is_section and isinstance(written, dict | None) and isinstance(old or new, dict):
        # Short forms add entries to a section, which need not be written as long as they stay the same.
        section = _carry_keys(written or {}, old or {}, new or {}, path)
        is_removed = new is None and not section
        return None if is_removed else section
    if new is None:
        # A list that a short form implies can be removed only by writing an empty list.
        is_implied_list = written is None and isinstance(old, list)
        return [] if is_implied_list else None
    if isinstance(written, dict) and isinstance(old, dict) and isinstance(new, dict):
        return _carry_keys(written, old, new, path)
    if written is not None and isinstance(old, list) and isinstance(new, list):
        items = _carry_items(as_list(written), old, new, path)
        # A single value that was written without a list keeps that form.
        return items[0] if len(items) == 1 and not isinstance(written, list) else items
    return _shorten(new, path)


def _carry_keys(written: dict[str, Any], old: dict[str, Any], new: dict[str, Any], path: Path) -> Any:
    if path[::2] == ("networks", "addresses"):
        written = {normalise_entry(entry): value for entry, value in written.items()}
    result = dict(written)
    for key in new | old:
        if fingerprint(old.get(key)) == fingerprint(new.get(key)):
            continue
        value = carry_over(written.get(key), old.get(key), new.get(key), (*path, key))
        if value is None:
            result.pop(key, None)
        else:
            result[key] = value
    is_interfaces_of_node = len(path) == 3 and path[2] == "interfaces"
    if is_interfaces_of_node:  # Use their new order, which decides which one has the default route.
        return look_up_each(result, new)
    return result


def _carry_items(written: list[Any], old: list[Any], new: list[Any], path: Path) -> list[Any]:
    implied = old[len(written) :]  # A short form appends its items, such as the route of `through_host`.
    new_items = [item for item in new if item not in implied]
    old_items = old[: len(written)]
    origins = find_origins(old_items, new_items)
    items = []
    for position, (origin, item) in enumerate(zip(origins, new_items, strict=True)):
        if origin is None:
            items.append(_shorten(item, (*path, position)))
        else:
            items.append(carry_over(written[origin], old_items[origin], item, (*path, position)))
    return items


def _shorten(value: Any, path: Path) -> Any:
    """Return a new value in the form in which people write it."""
    match path, value:
        case ("acls", _, _, "from" | "to"), {"cidr": subnet}:
            return subnet
        case ("acls", _, _, "from" | "to"), {"outside": True}:
            return "outside"
        case ("acls", _, _, "log") | ("networks", _, "dhcp"), dict() if not value:
            return True
        case ("nodes", _, "interfaces", _, "ip") | ("networks", _, "addresses", _), [address]:
            return address
        case ("hosts" | "tenants",), dict() if not any(value.values()):
            return list(value)
        case _, dict():
            value = {key: _shorten(item, (*path, key)) for key, item in value.items()}
        case _, list():
            value = [_shorten(item, (*path, index)) for index, item in enumerate(value)]
    return value
