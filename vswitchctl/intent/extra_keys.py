"""Store the keys that have no column of their own as JSON, in the column `extra_keys` of their row.

A new key of the topology file therefore needs no change to the database schema. The column is an empty string
if all these keys have their default values.
"""

from __future__ import annotations

import json
from functools import cache
from typing import Any, get_args

from pydantic import BaseModel

from vswitchctl.intent.tables import Table


@cache
def keys_without_column(table: Table) -> dict[str, Any]:
    """Return the keys that belong in `extra_keys`, in the form of pydantic's argument `include`.

    The result also contains nested keys, such as a key of `log`, if the column of the outer key cannot hold
    them.
    """
    stored_elsewhere = {*table.constant, *table.in_parent, *(held.attribute for held in table.holds)}
    keys: dict[str, Any] = {}
    for name, field in table.model.model_fields.items() if table.model else ():
        codec = table.columns.get(name)
        if codec is None and name not in stored_elsewhere:
            keys[name] = True
        elif codec is not None and codec.nested_keys:
            # Unwrap an optional type, so that `Log | None` becomes `Log`.
            model: Any = next(iter(get_args(field.annotation)), field.annotation)
            if nested_keys := model.model_fields.keys() - codec.nested_keys:
                keys[name] = nested_keys
    return keys


def encode_extra_keys(table: Table, entity: BaseModel) -> str:
    """Return the value of the column `extra_keys` for an entity."""
    keys = keys_without_column(table)
    if not keys:
        return ""
    values = entity.model_dump(mode="json", include=keys, exclude_defaults=True)
    values = {name: value for name, value in values.items() if value or keys[name] is True}
    return json.dumps(values, ensure_ascii=False, separators=(",", ":")) if values else ""


def merge_extra_keys(text: str, attributes: dict[str, Any]) -> None:
    """Add the keys of the column `extra_keys` to the attributes that were decoded from the other columns.

    Unknown keys are added too, so that the model refuses them. Raises ValueError if the text is not a JSON
    object.
    """
    values = json.loads(text)
    if not isinstance(values, dict):
        raise ValueError("expected a JSON object")
    for name, value in values.items():
        is_nested = isinstance(value, dict) and isinstance(attributes.get(name), dict)
        attributes[name] = {**attributes[name], **value} if is_nested else value
