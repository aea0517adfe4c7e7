"""Validate a user's data with pydantic, without letting its errors fill the memory.

Pydantic collects every error, and each takes over a kilobyte, although three bytes of input can cause
several. Large data therefore goes to two variants of the type's validator. The first one stops at the first
wrong item of each list and mapping, and costs valid data next to nothing. Only if it fails, the second one
lists the errors, and skips the remaining items when it has enough.

Both are built from the type's core schema, so a new model or key needs no declaration.

`NounRoute` applies these validators to each declared body, and the loader to each file. Code that parses a
body itself must call this module instead of `model_validate`.
"""

from collections.abc import Callable, Mapping
from contextvars import ContextVar
from dataclasses import dataclass
from functools import cache, partial
from itertools import islice
from typing import Any, Final, cast

from pydantic import TypeAdapter, ValidationError, ValidatorFunctionWrapHandler
from pydantic_core import PydanticOmit, SchemaValidator, core_schema, from_json

from vswitchctl.runtime.nested_data import walk

MAX_ERRORS: Final = 10_000
"""A ValidationError with more errors than this may be incomplete. Only this many of them are reliable."""

MAX_SMALL_VALUES: Final = 2_000
MAX_SMALL_BYTES: Final = 4_096
"""Data up to this size cannot have many errors, so it is not worth building further validators."""

MAX_KEY_LENGTH: Final = 100
"""Each error has a copy of the keys above it, so the value of a longer key gets only its first error."""


_Schema = dict[str, Any]

# The keys of a core schema that hold other schemas (pydantic_core/core_schema.py).
_NESTED: Final = (
    "schema", "items_schema", "keys_schema", "values_schema", "lax_schema", "strict_schema", "json_schema",
    "python_schema", "steps", "definitions", "choices", "fields",
)  # fmt: skip
_SEQUENCES: Final = ("list", "tuple", "set", "frozenset")


@dataclass(slots=True)
class _Budget:
    """How many more errors and unknown keys a validation may report, and whether the last key was long."""

    errors: int
    unknown_keys: int
    after_long_key: bool = False


_BUDGET: Final = ContextVar[_Budget]("budget")


def validate[T](annotation: type[T], data: Any, context: Any = None) -> T:
    """Convert decoded data to a type, or raise a ValidationError of a limited size."""
    if not is_small(data):
        return validate_large(annotation, data, context)
    return cast(T, _adapter(cast(Any, annotation)).validate_python(data, context=context))


def validate_json[T](annotation: type[T], text: bytes, decoded: Any = None) -> T:
    """Convert JSON to a type, as `validate` does. Pass `decoded` if you have parsed the text already."""
    if len(text) > MAX_SMALL_BYTES:
        data = decode_json(text) if decoded is None else decoded
        if data is not None:
            return validate(annotation, data)
    return cast(T, _adapter(cast(Any, annotation)).validate_json(text))


def decode_json(text: bytes) -> Any:
    """Parse JSON. Return None if it has a syntax error, which `validate_json` then reports."""
    try:
        return from_json(text)
    except ValueError:
        return None


def is_small(data: Any) -> bool:
    for count, (_, step, _) in enumerate(walk(data)):
        if count == MAX_SMALL_VALUES or _is_long(step):
            return False
    return True


def validate_large[T](annotation: type[T], data: Any, context: Any = None) -> T:
    """Do what `validate` does with data that is not small."""

    def run(limit_items: Callable[[_Schema], None], errors: int) -> T:
        validator = _validator(cast(Any, annotation), limit_items)
        token = _BUDGET.set(_Budget(errors, unknown_keys=errors))
        try:
            return cast(T, validator.validate_python(data, context=context))
        finally:
            _BUDGET.reset(token)

    try:
        return run(_stop_at_first_error, 1)
    except ValidationError:
        run(_count_errors, MAX_ERRORS + 1)
        raise  # The result of the second run may lack items, so it is never returned.


def _is_long(key: object) -> bool:
    return isinstance(key, str) and len(key) > MAX_KEY_LENGTH


@cache
def _adapter(annotation: Any) -> TypeAdapter[Any]:
    adapter = TypeAdapter[Any](annotation)
    adapter.rebuild()  # A model can defer its schema.
    return adapter


@cache
def _validator(annotation: Any, limit_items: Callable[[_Schema], None]) -> SchemaValidator:
    schema = _limited(_adapter(annotation).core_schema, limit_items)
    # By default, pydantic would ignore the schema of a model, and use the validator that its class has.
    return SchemaValidator(schema, _use_prebuilt=False)


def _limited(schema: Any, limit_items: Callable[[_Schema], None]) -> Any:
    """Copy a core schema, or a collection of them, and limit the errors of each container and model."""
    if isinstance(schema, list | tuple):
        return type(schema)(_limited(part, limit_items) for part in schema)
    if not isinstance(schema, Mapping):  # This is the label of a union's choice.
        return schema
    if not isinstance(schema.get("type"), str):  # These are fields or choices by name.
        return {name: _limited(part, limit_items) for name, part in schema.items()}
    copy = dict(schema)
    for key in _NESTED:
        if key in copy:
            copy[key] = _limited(copy[key], limit_items)
    if copy["type"] in (*_SEQUENCES, "dict"):
        limit_items(copy)
    elif copy["type"] == "model" and copy["cls"].model_config.get("extra") == "forbid":
        _limit_unknown_keys(copy)
    return copy


def _stop_at_first_error(container: _Schema) -> None:
    container["fail_fast"] = True


def _count_errors(container: _Schema) -> None:
    counted = partial(core_schema.no_info_wrap_validator_function, _check_item)
    if container["type"] == "dict":
        keys = container["keys_schema"]
        container["keys_schema"] = core_schema.no_info_wrap_validator_function(_check_key, keys)
        container["values_schema"] = counted(container["values_schema"])
    elif container["type"] != "tuple":
        container["items_schema"] = counted(container["items_schema"])
    elif "variadic_item_index" in container:  # Any other tuple has a fixed length.
        container["items_schema"] = [counted(item) for item in container["items_schema"]]


def _check_key(key: Any, validate_key: ValidatorFunctionWrapHandler) -> Any:
    try:
        return _check_item(key, validate_key)
    finally:
        _BUDGET.get().after_long_key = _is_long(key)


def _check_item(item: Any, validate_item: ValidatorFunctionWrapHandler) -> Any:
    """Validate an item and charge its errors to the budget, or skip it if the budget is spent."""
    budget = _BUDGET.get()
    remaining = budget.errors
    if remaining <= 0:
        raise PydanticOmit
    if budget.after_long_key:
        budget.after_long_key = False
        budget.errors = 1
    try:
        return validate_item(item)
    except ValidationError as error:
        remaining -= error.error_count()
        raise
    finally:
        # This replaces the charges of nested items, whose errors a union may have discarded.
        budget.errors = remaining


def _limit_unknown_keys(model: _Schema) -> None:
    parent = model
    while parent["schema"]["type"] != "model-fields":  # The model's own validators come first.
        parent = parent["schema"]
    fields = parent["schema"]["fields"]
    known = frozenset(field.get("validation_alias", name) for name, field in fields.items())

    def drop_excess(data: Any) -> Any:
        if not isinstance(data, dict) or known.issuperset(data):
            return data
        budget = _BUDGET.get()
        allowed = max(1, min(budget.errors, budget.unknown_keys))  # One is needed to refuse the data.
        unknown = list(islice((key for key in data if key not in known), allowed))
        budget.unknown_keys -= len(unknown)
        if len(unknown) < allowed:
            return data
        return {key: data[key] for key in (*(known & data.keys()), *unknown)}

    parent["schema"] = core_schema.no_info_before_validator_function(drop_excess, parent["schema"])
