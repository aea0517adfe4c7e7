"""Find the endpoints that a topology refers to, and the vswitchctl releases that it requires."""

from collections.abc import Iterable, Iterator
from functools import cache
from operator import attrgetter
from typing import Any, Literal

from pydantic import BaseModel

from vswitchctl.model.document.declaration import DeclaredKey, Model, declared_keys

KeyPath = tuple[str | int, ...]


def required_releases(part: object) -> dict[str, set[str]]:
    """Find the vswitchctl releases that a topology, or a section of it, requires.

    The result maps each release to the YAML keys that require it.
    """
    releases: dict[str, set[str]] = {}
    for release, name in _find_releases(_flatten([part])):
        releases.setdefault(release, set()).add(name)
    return releases


def _find_releases(entities: list[Any]) -> Iterator[tuple[str, str]]:
    """Yield (release, YAML key) for each key in use that requires a minimum vswitchctl release.

    For speed, all objects of the same type are checked together.
    """
    for model in set(map(type, entities)):
        if not issubclass(model, BaseModel):
            continue
        instances = [entity for entity in entities if type(entity) is model]
        for declared in _keys_leading_to(model, "since"):
            yield from _find_releases_of_key(declared, instances)


def _find_releases_of_key(declared: DeclaredKey, instances: list[Any]) -> Iterator[tuple[str, str]]:
    """Yield (release, YAML key) for one key of the given objects, and for the keys nested in it."""
    default = declared.default
    options = declared.options
    # The test of identity quickly skips unset keys. A remaining value can still be equal to the default.
    values = [value for value in map(attrgetter(declared.name), instances) if value is not default]
    # If the key holds a tuple or a dictionary, the items are its elements.
    items = _flatten(values) if declared.containers else values
    if options.since is not None:
        if options.since_if:
            needs_release = any(map(options.since_if, items))
        else:
            needs_release = any(value != default for value in values)
        if needs_release:
            yield options.since, declared.name
    for release, is_new in options.later_values:
        if any(map(is_new, items)):
            yield release, declared.name
    if declared.models:
        yield from _find_releases(items)


def _flatten(values: Iterable[Any]) -> list[Any]:
    """Flatten nested tuples and dictionaries into one list of their values."""
    items = []
    for value in values:
        if isinstance(value, (dict, tuple)):
            items += _flatten(value.values() if isinstance(value, dict) else value)
        else:
            items.append(value)
    return items


def endpoint_references(entity: BaseModel, path: KeyPath = ()) -> Iterator[tuple[KeyPath, str]]:
    """Yield (YAML path, name) for each node or interface that a topology object refers to.

    Only fields with `refers_to_endpoint=True` are searched.
    """
    for declared in _keys_leading_to(type(entity), "refers_to_endpoint"):
        for item_path, item in _items_with_paths(getattr(entity, declared.name), (*path, declared.name)):
            if isinstance(item, BaseModel):
                yield from endpoint_references(item, item_path)
            elif item and declared.options.refers_to_endpoint:
                yield item_path, item


def _items_with_paths(value: Any, path: KeyPath) -> Iterator[tuple[KeyPath, Any]]:
    if isinstance(value, (dict, tuple)):
        children = value.items() if isinstance(value, dict) else enumerate(value)
        for step, item in children:
            yield from _items_with_paths(item, (*path, step))
    else:
        yield path, value


@cache
def _keys_leading_to(model: Model, option: Literal["since", "refers_to_endpoint"]) -> tuple[DeclaredKey, ...]:
    """Return the fields of a model that have `option` set, either directly or in a nested model."""
    return tuple(
        declared
        for declared in declared_keys(model).values()
        if getattr(declared.options, option)
        or any(_keys_leading_to(child, option) for child in declared.models)
    )
