"""Use the JSON column `extra_keys` to store topology settings that lack their own column.

New settings can therefore be added without changing the database schema.
"""

import json
from functools import cache
from typing import Any, get_args

from pydantic import BaseModel

from vswitchctl.intent.topologies.tables import Table


@cache
def keys_without_column(table: Table, variant: type[BaseModel] | None = None) -> dict[str, Any]:
    """Return the fields of a table's pydantic model, or of one of its variants, that have no database column.

    The result can be passed to `model_dump(include=...)`. It maps a field to True if the whole field lacks a
    column, and otherwise to the fields of its nested model that lack one.
    """
    stored_elsewhere = {*table.in_parent, *(held.attribute for held in table.holds)}
    if variant is None:
        stored_elsewhere.update(table.constant)
    keys: dict[str, Any] = {}
    entity_model = variant or table.model
    fields = entity_model.model_fields if entity_model else {}
    for name, field in fields.items():
        codec = table.columns.get(name)
        if codec is None and name not in stored_elsewhere:
            keys[name] = True
        elif codec is not None and codec.nested_keys:
            # Unwrap an optional type, so that `Log | None` becomes `Log`.
            model: Any = next(iter(get_args(field.annotation)), field.annotation)
            nested_keys = model.model_fields.keys() - codec.nested_keys
            if nested_keys:
                keys[name] = nested_keys
    return keys


def encode_extra_keys(table: Table, entity: BaseModel) -> str:
    """Encode as JSON the settings of a topology object that have no dedicated database column."""
    variant = type(entity) if type(entity) in table.variants.values() else None
    keys = keys_without_column(table, variant)
    if not keys:
        return ""
    values = entity.model_dump(mode="json", include=keys, exclude_defaults=True)
    values = {name: value for name, value in values.items() if (name, value) not in table.implied.items()}
    # Leave out a nested model that has nothing to store here.
    values = {name: value for name, value in values.items() if value or keys[name] is True}
    return json.dumps(values, ensure_ascii=False, separators=(",", ":")) if values else ""


def merge_extra_keys(text: str, attributes: dict[str, Any]) -> None:
    """Add the settings from the JSON column `extra_keys` to `attributes`, without validating them.

    Raise ValueError if the text is not a JSON object.
    """
    values = json.loads(text)
    if not isinstance(values, dict):
        raise ValueError("expected a JSON object")
    for name, value in values.items():
        is_nested = isinstance(value, dict) and isinstance(attributes.get(name), dict)
        attributes[name] = {**attributes[name], **value} if is_nested else value
