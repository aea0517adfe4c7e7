"""Provide `key()`, which defines a YAML key of the topology file.

The JSON Schema, the documentation and the version checks are derived from these definitions. See
docs/design/topology-keys.md.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cache
from typing import Any, Literal, get_args, get_origin

from pydantic import BaseModel, Field
from pydantic.fields import FieldInfo

from vswitchctl.model.document.spellings import ANY_CASE, ONE_OR_MANY
from vswitchctl.runtime.grouping import without_duplicates

Model = type[BaseModel]


@dataclass(frozen=True)
class Quantity:
    """The name and the unit of a numeric setting, for use in error messages.

    An example is `Annotated[int, Quantity("a MAC ageing time", "seconds")]`.
    """

    noun: str = "a number"
    unit: str = ""


@dataclass(frozen=True, eq=False)
class KeyOptions:
    """vswitchctl's own metadata for a key of the topology file, such as examples and JSON Schema."""

    since: str | None = None
    since_if: Callable[[Any], bool] | None = None
    later_values: Sequence[tuple[str, Callable[[Any], bool]]] = ()
    refers_to_endpoint: bool = False
    accepts_boolean: bool = False
    schema: Mapping[str, Any] | None = None
    examples: Sequence[Any] = ()
    placeholder: str = "..."


def key(
    default: Any = ...,
    *,
    since: str | None = None,
    since_if: Callable[[Any], bool] | None = None,
    later_values: Sequence[tuple[str, Callable[[Any], bool]]] = (),
    refers_to_endpoint: bool = False,
    accepts_boolean: bool = False,
    schema: Mapping[str, Any] | None = None,
    examples: Sequence[Any] = (),
    placeholder: str = "...",
    **field_arguments: Any,
) -> Any:
    """Declare a key of the topology file.

    Args:
        default: The value of the key if the file omits it. A key without a default is required.
        since: The release that introduced the key. Every key that is newer than release 0.2.0 needs it.
        since_if: A test that selects the values which need `since`, if older releases accept other values.
            The test receives each item of a list or mapping separately.
        later_values: Further pairs of a release and such a test, for a key that has `since`.
        refers_to_endpoint: True if the value is 'node' or 'node:interface', or a list of such names. The
            endpoint must then exist, and its node cannot be removed.
        accepts_boolean: True if a validator converts `true` and `false` to the type of the key.
        schema: The JSON Schema of the values that the key's validators accept. For a list with
            `ONE_OR_MANY`, give the schema of one item.
        examples: The examples for editors and for the reference page.
        placeholder: The value that an error message suggests if a required key is missing.
        **field_arguments: The arguments for pydantic's `Field`, such as `description`, `ge` and `le`.
            With `exclude_if=None`, documents list a key that has `since` even while it is unused.
    """
    is_optional = default is not ... or "default_factory" in field_arguments
    if since is not None and since_if is None and is_optional:
        # Omit unused new keys when saving a topology, so that older daemons can still read it.
        unused = field_arguments["default_factory"]() if "default_factory" in field_arguments else default
        field_arguments.setdefault("exclude_if", lambda value: value == unused)
    field: Any = Field(default, **field_arguments)
    field.metadata.append(
        KeyOptions(
            since=since,
            since_if=since_if,
            later_values=later_values,
            refers_to_endpoint=refers_to_endpoint,
            accepts_boolean=accepts_boolean,
            schema=schema,
            examples=examples,
            placeholder=placeholder,
        )
    )
    return field


class DeclaredKey:
    """The definition of one key of the topology file, including its default value and its type.

    For a key of the type `dict[Name, tuple[Rule, ...]]`:

    - `containers` is `(dict, tuple)`, which are the container types from the outside inwards.
    - `models` is `(Rule,)`, which is the nested pydantic model.
    """

    def __init__(self, name: str, field: FieldInfo) -> None:
        parts = (*_flatten_type(field.annotation), *field.metadata)
        self._parts = parts
        self.name = name
        self.default = field.get_default(call_default_factory=True)
        self.options = next((part for part in parts if isinstance(part, KeyOptions)), KeyOptions())
        self.containers = tuple(part for part in parts if part is dict or part is tuple)
        self.models = tuple(part for part in parts if isinstance(part, type) and issubclass(part, BaseModel))
        self.accepts_boolean = bool in parts or self.options.accepts_boolean
        self.accepts_single_item = ONE_OR_MANY in field.metadata
        self.accepts_any_case = ANY_CASE in parts

    def describe_range(self) -> str:
        """Describe the allowed values, as in 'an MTU from 68 to 65535'. Return '' if they are unbounded."""
        lowest = self._bound("ge")
        highest = self._bound("le")
        if lowest is None or highest is None:
            return ""
        quantity = next((part for part in self._parts if isinstance(part, Quantity)), Quantity())
        return f"{quantity.noun} from {lowest} to {highest} {quantity.unit}".rstrip()

    def _bound(self, name: str) -> Any:
        """Return the value of a pydantic constraint such as 'ge', or None if the key lacks it."""
        for part in self._parts:
            if hasattr(part, name):
                return getattr(part, name)
        return None


def _flatten_type(annotation: Any) -> Iterator[Any]:
    """Yield every class, validator and constraint in a nested type annotation, outermost first."""
    origin = get_origin(annotation)
    if isinstance(annotation, FieldInfo):
        yield from annotation.metadata
    elif origin is not Literal:
        yield origin or annotation
        for argument in get_args(annotation):
            yield from _flatten_type(argument)


@cache
def declared_keys(model: Model) -> Mapping[str, DeclaredKey]:
    """Return the definition of each field of a pydantic model, by name and in declaration order."""
    return {name: DeclaredKey(name, field) for name, field in model.model_fields.items()}


@cache
def nested_models(model: Model) -> tuple[Model, ...]:
    """Return a model and all models that it contains, at any depth."""
    models = [model]
    for declared in declared_keys(model).values():
        for child in declared.models:
            models += nested_models(child)
    return without_duplicates(models)
