"""Add the keys of an upgrade to a topology, and take them out again. See docs/design/topology-keys.md."""

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import Any

from pydantic import BaseModel

from vswitchctl.model.derived import derived
from vswitchctl.model.document.spellings import STORED
from vswitchctl.model.document.topology import Topology
from vswitchctl.model.state.intent import Stored
from vswitchctl.model.state.upgrade_keys import UpgradeKey, UpgradeKeys
from vswitchctl.runtime.grouping import group_by


def with_upgrade_keys[T: Topology](topology: T, keys: UpgradeKeys) -> T:
    if not keys:
        return topology
    return topology.model_copy(update=_sections_with(topology, keys, "value"))


def without_upgrade_keys(topology: Topology, keys: UpgradeKeys) -> Topology:
    if not keys:
        return topology
    return topology.model_copy(update=_sections_with(topology, keys, "written"))


def as_written(stored: Stored) -> Stored:
    """Return a topology as its users wrote it, which is how the rows and the history store it."""
    if not stored.upgrade_keys:
        return stored
    return replace(stored, topology=without_upgrade_keys(stored.declared, stored.upgrade_keys), document=None)


def present_keys(topology: Topology, keys: UpgradeKeys) -> UpgradeKeys:
    """Return the keys whose values the topology has. If it has all, the result is `keys` itself."""
    return _present_keys(topology, keys) if keys else keys


@derived("networks", "nodes")
def _present_keys(topology: Topology, keys: UpgradeKeys) -> UpgradeKeys:
    present = tuple(key for key in keys if value_at(topology, key.path) == key.value)
    return keys if len(present) == len(keys) else present


def value_at(topology: Topology, path: Sequence[str]) -> Any:
    """Return the value of a key in the form of JSON, or None if it has its default or no owner."""
    section, name, *steps = path
    entity = getattr(topology, section).get(name)
    value = None if entity is None else _dump(entity)
    for step in steps:
        value = None if value is None else value.get(step)
    return value


@derived("networks", "nodes")
def _sections_with(topology: Topology, keys: UpgradeKeys, field: str) -> dict[str, Any]:
    """Return the sections that change if each key gets the value of one of its fields."""
    sections: dict[str, Any] = {}
    for (section, name), entity_keys in group_by(keys, lambda key: key.path[:2]).items():
        if section not in sections:
            sections[section] = dict(getattr(topology, section))
        if name in sections[section]:
            sections[section][name] = _entity_with(sections[section][name], entity_keys, field)
    return sections


def _entity_with(entity: BaseModel, keys: Iterable[UpgradeKey], field: str) -> BaseModel:
    data = _dump(entity)
    for key in keys:
        *steps, last = key.path[2:]
        owner = data
        for step in steps:
            owner = owner.get(step, {})
        value = getattr(key, field)
        if value is None:
            owner.pop(last, None)
        else:
            owner[last] = value
    return type(entity).model_validate(data, context=STORED)


def _dump(entity: BaseModel) -> dict[str, Any]:
    return entity.model_dump(mode="json", exclude_defaults=True)
