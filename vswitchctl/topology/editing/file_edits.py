"""Make the edits that a form asks for in the text of a topology file."""

from collections.abc import Collection, Iterable
from typing import Any

from vswitchctl.errors import UserError
from vswitchctl.model.views.topology_file import FileEdit
from vswitchctl.topology.editing.current_text import meaning_of, read_data
from vswitchctl.topology.editing.matching import as_list, find_origins
from vswitchctl.topology.editing.splicing import splice
from vswitchctl.topology.formats.networkx_io import plain
from vswitchctl.topology.loading.marked_data import MAX_DEPTH, Path, Place, mark, path_text


def edit_text(text: str, edits: Iterable[FileEdit], standalone: Collection[str] = ()) -> str:
    """Return the text of a valid file after some edits, each of which sees the result of the one before.

    The result is not validated. Raises UserError if an edit does not fit the file, or if it concerns one of
    the `standalone` nodes, which the file lacks.
    """
    original = read_data(text)
    data = original
    has_moved = False
    for edit in edits:
        if edit.op == "move" and not has_moved:
            # Write the earlier edits first. A splice does not recognize an item that both changes and moves,
            # and would leave its comments behind. This is done only before the first move, because a form
            # moves only one item, and a splice for each move would be slow.
            text = splice(text, data)
            has_moved = True
        _check_depth(edit)
        _check_path(edit, data, standalone)
        data = _with_implied_acl(edit, data, original)
        data = _edited(data, _without_implied_tenant(edit, data), depth=0)
    return splice(text, data)


def _check_depth(edit: FileEdit) -> None:
    try:
        mark(edit.value, Place(""), depth=len(edit.path))  # This fails if the value is nested too deeply.
    except ValueError:
        raise _refusal(edit, f"the value is nested more than {MAX_DEPTH} levels deep") from None


def _check_path(edit: FileEdit, data: dict[str, Any], standalone: Collection[str]) -> None:
    """Refuse a path that begins with an index, and a change to a node that exists only outside the file."""
    match edit.path:
        case (int(), *_):
            raise _refusal(edit, "the path must begin with a key")
        case ("nodes", node, *keys) if node in standalone and node not in (data.get("nodes") or ()):
            if keys or edit.op == "remove":
                raise UserError(
                    f"node '{node}' is not in the topology file",
                    "change the node with 'vswitchctl node set', or add it to the file",
                )


def _with_implied_acl(edit: FileEdit, data: dict[str, Any], original: dict[str, Any]) -> dict[str, Any]:
    """Write out the ACL that a host port or a VPN client implies if the edit concerns it."""
    match edit.path:
        case ("acls", str(name), *_) if name not in (data.get("acls") or {}):
            implied_rules = plain(meaning_of(original)).get("acls", {}).get(name)
            if implied_rules and name not in (original.get("acls") or {}):
                return {**data, "acls": {**(data.get("acls") or {}), name: implied_rules}}
    return data


def _without_implied_tenant(edit: FileEdit, data: dict[str, Any]) -> FileEdit:
    """Remove the implied tenant from a new object if the file declares no tenants.

    In such a file, either no object or every object must name its tenant.
    """
    match edit.path, edit.value:
        case ("networks" | "nodes" | "routers", _), {"tenant": tenant, **rest}:
            if not data.get("tenants") and tenant == data.get("name"):
                return edit.model_copy(update={"value": rest})
    return edit


def _edited(value: Any, edit: FileEdit, depth: int) -> Any:
    """Return a copy of the value at `edit.path[:depth]` that has the edit. None stands for a missing key."""
    if depth == len(edit.path):
        return _new_value(value, edit)
    step = edit.path[depth]
    if isinstance(step, int):
        return _edited_list(value, edit, depth, step)
    if isinstance(value, bool):  # 'dhcp: true' and 'log: true' are short for a mapping.
        value = None
    if not isinstance(value, dict | None):
        raise _refusal(edit, f"{path_text(edit.path[:depth])} is not a mapping")
    mapping = dict(value or {})
    child = _edited(mapping.get(step), edit, depth + 1)
    is_removed = child is None
    if is_removed and step not in mapping:
        return value  # The key was already missing.
    if is_removed or (not child and _is_optional_collection(edit.path[: depth + 1])):
        mapping.pop(step, None)
    else:
        mapping[step] = child
    if step == "ip":
        # Regenerated text has the key `chosen`, which would ask for automatic addresses.
        mapping.pop("chosen", None)
    return mapping


def _edited_list(value: Any, edit: FileEdit, depth: int, index: int) -> Any:
    items = as_list(value)
    _check_index(edit, index, len(items) - 1)
    is_last_step = depth + 1 == len(edit.path)
    if is_last_step and edit.op == "move":
        _check_index(edit, edit.index, len(items) - 1)
        destination = edit.index or 0  # The check above has ruled out None.
        items.insert(destination, items.pop(index))
    else:
        item = _edited(items[index], edit, depth + 1)
        if item is None:
            del items[index]
        else:
            items[index] = item
    # A single value that was written without a list keeps that form.
    return items[0] if len(items) == 1 and not isinstance(value, list) else items


def _new_value(value: Any, edit: FileEdit) -> Any:
    if edit.op == "insert":
        items = as_list(value)
        index = len(items) if edit.index is None else edit.index
        _check_index(edit, index, len(items))
        return [*items[:index], edit.value, *items[index:]]
    if edit.op == "move":
        raise _refusal(edit, "only an item of a list can move")
    if edit.op == "add" and value is not None:
        raise _refusal(edit, "it exists already", "choose another name")
    if edit.op == "remove" and value is None:
        raise _refusal(edit, "the file does not contain it")
    return None if edit.op == "remove" else _spelled_like(value, edit.value)


def _spelled_like(written: Any, value: Any) -> Any:
    """Return a new value with the order of keys and the short forms of the value that it replaces."""
    if isinstance(written, dict) and isinstance(value, dict):
        # The union lists the written keys first, followed by the new ones.
        ordered_keys = [key for key in written | value if key in value]
        return {key: _spelled_like(written.get(key), value[key]) for key in ordered_keys}
    if isinstance(written, list) and isinstance(value, list):
        origins = find_origins(written, value)
        return [
            item if origin is None else _spelled_like(written[origin], item)
            for origin, item in zip(origins, value, strict=True)
        ]
    if written is not None and isinstance(value, list) and len(value) == 1:
        return _spelled_like(written, value[0])  # The file has a single value in place of a list.
    if isinstance(written, str) and isinstance(value, dict) and value.keys() == {"cidr"}:
        return value["cidr"]
    if written is True and value == {}:  # For example, 'dhcp: true' is short for 'dhcp: {}'.
        return True
    return value


def _is_optional_collection(path: Path) -> bool:
    """Check whether a key goes away with its last entry. An empty `expect` would forbid all traffic."""
    match path:
        case (_,) | ("expect", _) | ("networks", _, "portgroups" | "addresses"):
            return True
        case ("routers", _, "forwards" | "floating" | "routes"):
            return True
    return False


def _check_index(edit: FileEdit, index: int | None, highest: int) -> None:
    if index is None or not 0 <= index <= highest:
        raise _refusal(edit, f"the list has no position {index}")


def _refusal(edit: FileEdit, reason: str, remedy: str = "compare the edit with the file") -> UserError:
    return UserError(f"cannot {edit.op} {path_text(edit.path)}: {reason}", remedy)
